//! Reasons why no node of a cluster should be stopped now.

use super::info::Info;
use super::short;
use super::survey::{Answers, survey};
use super::topology::{Member, Topology};
use crate::client::{Client, ClientError, Target};
use crate::output::{escaped, size};

/// Largest lag of a node that has caught up. Under load, some writes are always under way.
const BEHIND_BYTES_MAX: u64 = 4 << 20;

/// Reason why no node should be stopped now. Nodes are named by the first digits of their id.
#[derive(Debug, thiserror::Error)]
pub enum Obstacle {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("node {0} is down")]
    Down(String),
    #[error(
        "node {0} is down and drained; if it will not return, run: coterie-ctl node remove {0}"
    )]
    Drained(String),
    #[error("node {0} can't be queried: {1}")]
    Silent(String, String),
    #[error("node {0} can't reach node {1}")]
    Unheard(String, String),
    #[error("requests fail at node {0}")]
    Failing(String),
    #[error("node {0} is still resynchronizing partitions")]
    Copying(String),
    #[error("node {0} has not caught up ({1})")]
    CatchingUp(String, String),
    #[error("node {0} is {bytes} behind", bytes = size(*.1))]
    Behind(String, u64),
    #[error("node {0} is not replicating from node {1} yet")]
    NotFollowing(String, String),
    #[error("{0} partitions are migrating")]
    Moving(usize),
    #[error("no majority of the nodes is reachable")]
    NoMajority,
}

/// Asks all nodes whether the cluster is well, and every node has caught up.
pub fn check(target: &Target) -> Result<(), Obstacle> {
    let mut client = Client::connect(target)?;
    let topology = Topology::ask(&mut client)?;
    let answers = survey(target, &mut client, &topology, Info::ask)?;
    judge(&topology, &answers)
}

fn judge(topology: &Topology, answers: &Answers<Info>) -> Result<(), Obstacle> {
    let mut heard = Vec::new();
    for (member, answer) in topology.members.iter().zip(answers) {
        match answer {
            None if member.state != "normal" && topology.held_by(&member.id) == 0 => {
                return Err(Obstacle::Drained(name(member)));
            }
            None => return Err(Obstacle::Down(name(member))),
            Some(Err(error)) => return Err(Obstacle::Silent(name(member), error.clone())),
            Some(Ok(info)) => heard.push((member, info)),
        }
    }
    for (member, info) in heard {
        let mut others = topology.members.iter().filter(|it| it.id != member.id);
        others.try_for_each(|other| judge_peer(topology, member, info, other))?;
        if info.failing(topology.partitions.len()) != [0, 0] {
            return Err(Obstacle::Failing(name(member)));
        }
        let awaited = info.text("coterie_catching_up").trim_end_matches('.');
        if !awaited.is_empty() {
            return Err(Obstacle::CatchingUp(
                name(member),
                escaped(awaited.as_bytes()),
            ));
        }
    }
    match topology.moves.len() {
        _ if !topology.has_quorum => Err(Obstacle::NoMajority),
        0 => Ok(()),
        moving => Err(Obstacle::Moving(moving)),
    }
}

/// Judges a node by what a member tells of it.
fn judge_peer(
    topology: &Topology,
    member: &Member,
    info: &Info,
    other: &Member,
) -> Result<(), Obstacle> {
    if info.of_peer(&other.id, "answers") != Some(1) {
        return Err(Obstacle::Unheard(name(member), name(other)));
    }
    if info.of_peer(&other.id, "needs_copies") == Some(1) {
        return Err(Obstacle::Copying(name(other)));
    }
    match info.behind(&other.id) {
        Some(bytes) if bytes > BEHIND_BYTES_MAX => Err(Obstacle::Behind(name(other), bytes)),
        // The lag is unknown until the first acknowledgement, which an idle node gives too once it is connected.
        None if share_a_partition(topology, [member, other]) => {
            Err(Obstacle::NotFollowing(name(other), name(member)))
        }
        _ => Ok(()),
    }
}

fn share_a_partition(topology: &Topology, members: [&Member; 2]) -> bool {
    let indices = members.map(|it| topology.find(&it.id));
    let holds = |holders: &[i64], index: Option<usize>| {
        index.is_some_and(|it| holders.contains(&(it as i64)))
    };
    let mut partitions = topology.partitions.iter();
    partitions.any(|holders| indices.iter().all(|index| holds(holders, *index)))
}

fn name(member: &Member) -> String {
    short(&member.id).to_owned()
}

#[cfg(test)]
mod tests {
    use super::super::topology::tests::topology;
    use super::*;

    /// Returns the obstacle if the first node tells this of the last, and all else is well.
    fn obstacle(topology: &Topology, told: &str) -> Option<String> {
        let peer = |id: &str, fields| format!("coterie_peer_{}:{fields}\n", id.repeat(40));
        let well = ["a", "b", "c"].map(|id| peer(id, "answers=1,behind_bytes=70,needs_copies=0"));
        let well = well.concat();
        let texts = [well.clone() + &peer("c", told), well.clone(), well];
        let answers = texts.map(|text| Some(Ok(Info::read(&text))));
        let judged = judge(topology, &answers.to_vec());
        judged.err().map(|it| it.to_string())
    }

    #[test]
    fn a_node_that_has_not_caught_up_is_waited_for() {
        let mut topology = topology();
        let moving = obstacle(&topology, "answers=1,behind_bytes=0");
        assert_eq!(moving.as_deref(), Some("1 partitions are migrating"));
        topology.moves.clear();
        assert_eq!(obstacle(&topology, "answers=1,behind_bytes=0"), None);
        for (told, expected) in [
            ("answers=0", "node aaaaaaaa can't reach node cccccccc"),
            (
                "answers=1,behind_bytes=5242880",
                "cccccccc is 5.0 MiB behind",
            ),
            ("answers=1,behind_bytes=-1", "cccccccc is not replicating"),
            (
                "answers=1,needs_copies=1",
                "cccccccc is still resynchronizing",
            ),
        ] {
            let found = obstacle(&topology, told).unwrap_or_default();
            assert!(found.contains(expected), "{told}: {found}");
        }
        topology.partitions[3] = vec![1, 2];
        let apart = obstacle(&topology, "answers=1,behind_bytes=-1");
        assert_eq!(apart, None, "they share no partition");
    }
}
