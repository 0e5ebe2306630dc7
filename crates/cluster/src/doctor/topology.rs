//! The cluster topology, decoded from the answer to `COTERIE.TOPOLOGY`.

use std::collections::BTreeMap;

use coterie_protocol::Frame;

use super::Connection;

/// Topology of a cluster, as seen by one node.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Topology {
    pub cluster: String,
    pub epoch: i64,
    /// Id of the consensus leader, if it is known.
    pub leader: Option<String>,
    pub has_quorum: bool,
    pub members: Vec<Member>,
    /// By partition: the nodes that hold it, as indices of `members`; -1 for a node that has left.
    pub partitions: Vec<Vec<i64>>,
    pub moves: Vec<Move>,
    /// Id of the node that was asked. Earlier versions send it too.
    pub own: Option<String>,
    /// Partitions that can't be fully used through this node: their number, and whether they can be read and written.
    pub unserved: Vec<(i64, bool, bool)>,
    /// Whether the effective layout is single.
    pub is_single: bool,
}

/// Member of the cluster.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Member {
    pub id: String,
    pub address: String,
    /// Its announced hostname and port, or else its address.
    pub name: String,
    pub zone: String,
    pub weight: i64,
    pub state: String,
    pub liveness: String,
}

/// Move of a partition to other replicas.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Move {
    pub partition: i64,
    pub to: Vec<i64>,
    pub step: String,
    /// Why the move is blocked, if it is.
    pub waits_for: Option<String>,
}

impl Topology {
    /// Asks a node for the topology.
    pub fn ask<C: Connection>(client: &mut C) -> Result<Topology, C::Error> {
        let answer = client.call(&["COTERIE.TOPOLOGY"])?;
        Topology::read(&answer).ok_or_else(|| client.unexpected())
    }

    /// Decodes the reply; `None` if it is no topology.
    pub fn read(frame: &Frame) -> Option<Topology> {
        let numbers = |frame: &Frame| list(frame)?.iter().map(integer).collect();
        let member = |frame: &Frame| {
            let address = text(field(frame, "address")?)?;
            let hostname = field(frame, "hostname").and_then(text).unwrap_or_default();
            let name = match address.rsplit_once(':') {
                Some((_, port)) if !hostname.is_empty() => format!("{hostname}:{port}"),
                _ => address.clone(),
            };
            Some(Member {
                id: text(field(frame, "id")?)?,
                address,
                name,
                zone: text(field(frame, "zone")?)?,
                weight: integer(field(frame, "weight")?)?,
                state: text(field(frame, "state")?)?,
                liveness: text(field(frame, "liveness")?)?,
            })
        };
        let change = |frame: &Frame| {
            Some(Move {
                partition: integer(field(frame, "partition")?)?,
                to: numbers(field(frame, "to")?)?,
                step: text(field(frame, "step")?)?,
                waits_for: field(frame, "waits-for").and_then(text),
            })
        };
        let unserved = |frame: &Frame| {
            let can = |name| field(frame, name).is_some_and(is_true);
            Some((
                integer(field(frame, "partition")?)?,
                can("read"),
                can("write"),
            ))
        };
        let members = list(field(frame, "members")?)?;
        let partitions = list(field(frame, "partitions")?)?;
        let moves = list(field(frame, "moves")?)?;
        let failing = list(field(frame, "unserved")?)?;
        Some(Topology {
            cluster: text(field(frame, "cluster")?)?,
            epoch: integer(field(frame, "epoch")?)?,
            leader: text(field(frame, "leader")?),
            has_quorum: is_true(field(frame, "quorum")?),
            members: members.iter().map(member).collect::<Option<_>>()?,
            partitions: partitions.iter().map(numbers).collect::<Option<_>>()?,
            moves: moves.iter().map(change).collect::<Option<_>>()?,
            is_single: field(frame, "layout")
                .and_then(text)
                .is_some_and(|it| it == "single"),
            own: field(frame, "own").and_then(text),
            unserved: failing.iter().map(unserved).collect::<Option<_>>()?,
        })
    }

    /// Returns the index of the only member whose id starts with `prefix`; `None` if there are none or several.
    pub fn find(&self, prefix: &str) -> Option<usize> {
        let prefix = prefix.to_ascii_lowercase();
        let members = self.members.iter().enumerate();
        let mut found = members.filter(|(_, member)| member.id.starts_with(&prefix));
        match (found.next(), found.next()) {
            (Some((index, _)), None) => Some(index),
            _ => None,
        }
    }

    /// Whether this member is the node that was asked.
    pub fn is_own(&self, member: &Member) -> bool {
        self.own.as_ref() == Some(&member.id)
    }

    /// Returns the id of the node that was asked, if it is no member any more.
    pub fn removed(&self) -> Option<&str> {
        let own = self.own.as_deref();
        own.filter(|own| self.members.iter().all(|member| member.id != *own))
    }

    /// Returns the member at an index of `partitions` or of a move; `None` for a node that has left.
    pub fn member(&self, index: i64) -> Option<&Member> {
        self.members.get(usize::try_from(index).ok()?)
    }

    /// Returns the number of partitions whose first replica is the member at this index.
    pub fn first_of(&self, index: usize) -> usize {
        let firsts = self.partitions.iter().filter_map(|holders| holders.first());
        firsts.filter(|first| **first == index as i64).count()
    }

    /// Returns whether the member at this index leads all data.
    pub fn is_led_by(&self, index: usize) -> bool {
        self.is_single
            && self.members[index].liveness != "down"
            && self.first_of(index) == self.partitions.len()
    }

    /// Returns the reasons for which moves are blocked, each with the number of moves.
    pub fn waits(&self) -> BTreeMap<&str, usize> {
        let mut waits = BTreeMap::new();
        for wait in self.moves.iter().filter_map(|it| it.waits_for.as_deref()) {
            *waits.entry(wait).or_default() += 1;
        }
        waits
    }

    /// Describes what can't be done with a partition; empty if it can be read and written.
    pub fn unserved(&self, partition: usize) -> &'static str {
        let mut failing = self.unserved.iter();
        match failing.find(|(it, ..)| *it == partition as i64) {
            Some((_, false, false)) => "can't be read or written",
            Some((_, false, true)) => "can't be read",
            Some((_, true, false)) => "can't be written",
            _ => "",
        }
    }

    /// Returns the number of partitions that a node holds or is about to get. Also works for a node that has left.
    pub fn held_by(&self, id: &str) -> usize {
        let index = self.members.iter().position(|member| member.id == id);
        let index = index.map_or(-1, |index| index as i64);
        let is_coming = |partition: usize| {
            let mut moves = self.moves.iter();
            moves.any(|it| it.partition == partition as i64 && it.to.contains(&index))
        };
        let partitions = self.partitions.iter().enumerate();
        partitions
            .filter(|(partition, holders)| holders.contains(&index) || is_coming(*partition))
            .count()
    }
}

/// Returns a field of a map.
pub fn field<'a>(frame: &'a Frame, name: &str) -> Option<&'a Frame> {
    let Frame::Map { data, .. } = frame else {
        return None;
    };
    let mut fields = data.iter();
    let named = |key: &Frame| text(key).as_deref() == Some(name);
    fields.find(|(key, _)| named(key)).map(|(_, value)| value)
}

/// Returns the elements of an array.
pub fn list(frame: &Frame) -> Option<&[Frame]> {
    match frame {
        Frame::Array { data, .. } => Some(data),
        _ => None,
    }
}

/// Returns the text of a bulk or verbatim string.
pub fn text(frame: &Frame) -> Option<String> {
    match frame {
        Frame::BlobString { data, .. } | Frame::VerbatimString { data, .. } => {
            Some(String::from_utf8_lossy(data).into_owned())
        }
        _ => None,
    }
}

pub(super) fn is_true(frame: &Frame) -> bool {
    matches!(frame, Frame::Boolean { data: true, .. })
}

/// Returns the value of an integer.
pub fn integer(frame: &Frame) -> Option<i64> {
    match frame {
        Frame::Number { data, .. } => Some(*data),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_no_topology_is_not_read() {
        assert_eq!(Topology::read(&Frame::Null), None);
        let answer = b"%1\r\n$7\r\ncluster\r\n$1\r\n7\r\n";
        let (frame, _) = coterie_protocol::frame::decode(answer).unwrap().unwrap();
        assert_eq!(Topology::read(&frame), None);
    }
}
