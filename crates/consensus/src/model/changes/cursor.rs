//! Models a consumer that reads from any of three replicas, across elections, resynchronizations and lost history (C1 to C5).

use super::{Model, check, require};

const NODES: usize = 3;

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Bug {
    /// C1.
    RestoreKeepsHistoryId,
    /// C2.
    RestartKeepsTerm,
    /// C3.
    DeliversUncommitted,
    /// C3: a change counts as committed because a later term has committed one.
    ComparesAcrossTerms,
    /// C4.
    ReadsAcrossSnapshotTransfer,
    /// C5.
    ResumesAtOldest,
    /// C5.
    ResumesAtNearest,
    /// C5.
    ResetsWhenBehind,
}

#[derive(Clone, Copy, Debug)]
enum Event {
    Write(usize),
    /// The first node leads, with the vote of the second.
    Elect(usize, usize),
    /// A replica drops the changes that the latest leader lacks, and replays the rest.
    Follow(usize),
    TransferSnapshot(usize),
    Trim(usize),
    /// All replicas lose the last committed change, as a single server can, and restart.
    PowerLoss,
    Restore,
    Read(usize),
}

/// A change or the start of a term.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Record {
    /// The term and the offset.
    position: (u8, u8),
    /// The number of losses and restores before it, which only the checker sees.
    era: u8,
}

#[derive(Clone, Hash)]
struct Replica {
    vote: u8,
    leads: bool,
    /// The records that its data consists of.
    data: Vec<Record>,
    /// The position from which it retains history, and the records since.
    log: Vec<Record>,
}

fn end(records: &[Record]) -> (u8, u8) {
    records[records.len() - 1].position
}

#[derive(Clone, Hash)]
struct World {
    bug: Option<Bug>,
    replicas: [Replica; NODES],
    leader: usize,
    committed: Vec<Record>,
    era: u8,
    history_id: u8,
    /// The history ID of the cursor, whose position is the end of `consumed`.
    cursor_id: u8,
    consumed: Vec<Record>,
    is_wrong: bool,
}

impl World {
    fn append(&mut self, node: usize) {
        let replica = &mut self.replicas[node];
        let position = (replica.vote, end(&replica.data).1 + 1);
        let record = Record {
            position,
            era: self.era,
        };
        replica.data.push(record);
        replica.log.push(record);
    }

    fn elect(&mut self, node: usize, voter: usize) -> Option<()> {
        let term = self.replicas[self.leader].vote + 1;
        require(term <= 3 && end(&self.replicas[node].data) >= end(&self.replicas[voter].data))?;
        for it in [node, voter] {
            (self.replicas[it].vote, self.replicas[it].leads) = (term, it == node);
        }
        self.leader = node;
        self.append(node);
        Some(())
    }

    fn resynchronize(&mut self, node: usize, is_full: bool) -> Option<()> {
        let [replica, leader] = self.replicas.get_disjoint_mut([node, self.leader]).ok()?;
        require(replica.data != leader.data)?;
        if is_full {
            if self.bug != Some(Bug::ReadsAcrossSnapshotTransfer) {
                replica.log.clear();
            }
            replica.log.extend(leader.data.last());
        } else {
            let common = leader.log.iter().rposition(|it| replica.log.contains(it))?;
            replica
                .log
                .retain(|it| it.position < leader.log[common].position);
            replica.log.extend(&leader.log[common..]);
        }
        (replica.vote, replica.leads) = (leader.vote, false);
        replica.data.clone_from(&leader.data);
        self.committed.clone_from(&leader.data);
        Some(())
    }

    /// Lets all replicas go on from fewer records, with a committed one in a term.
    fn restart(&mut self, kept: usize, vote: u8) -> Option<()> {
        require(self.era == 0 && kept > 0)?;
        self.era += 1;
        self.committed.truncate(kept);
        let position = (vote, end(&self.committed).1 + 1);
        self.committed.push(Record {
            position,
            era: self.era,
        });
        (self.replicas, self.leader) = (in_sync(&self.committed), 0);
        Some(())
    }

    fn read(&mut self, node: usize) -> Option<()> {
        let (log, cursor) = (&self.replicas[node].log, end(&self.consumed));
        let limit = match self.bug {
            Some(Bug::DeliversUncommitted) => end(log),
            Some(Bug::ComparesAcrossTerms) => end(&self.committed),
            _ => {
                self.committed
                    .iter()
                    .rfind(|it| it.position.0 == end(log).0)?
                    .position
            }
        };
        let is_own = self.cursor_id == self.history_id;
        require(!is_own || cursor <= end(log) || self.bug == Some(Bug::ResetsWhenBehind))?;
        let base = match self.bug {
            Some(Bug::ResumesAtNearest) => log.iter().rposition(|it| it.position <= cursor),
            Some(Bug::ResumesAtOldest) if cursor < log[0].position => Some(0),
            _ => log.iter().position(|it| it.position == cursor),
        };
        if let Some(base) = base.filter(|_| is_own) {
            self.consumed
                .push(*log.get(base + 1).filter(|it| it.position <= limit)?);
            self.is_wrong = !self.committed.starts_with(&self.consumed);
        } else {
            // A reset needs a reason.
            self.is_wrong =
                is_own && self.committed.starts_with(&self.consumed) && log[0].position <= cursor;
            (self.consumed, self.cursor_id) = (self.committed.clone(), self.history_id);
        }
        Some(())
    }
}

fn in_sync(records: &[Record]) -> [Replica; NODES] {
    std::array::from_fn(|node| Replica {
        vote: end(records).0,
        leads: node == 0,
        data: records.to_vec(),
        log: records.to_vec(),
    })
}

impl Model for World {
    type Bug = Bug;
    type Event = Event;

    fn first(bug: Option<Bug>) -> World {
        let records = [(1, 0), (1, 1)].map(|position| Record { position, era: 0 });
        World {
            bug,
            replicas: in_sync(&records),
            leader: 0,
            committed: records.to_vec(),
            era: 0,
            history_id: 0,
            cursor_id: 0,
            consumed: records.to_vec(),
            is_wrong: false,
        }
    }

    fn events() -> Vec<Event> {
        use Event::*;
        let of = |it| {
            [
                Write(it),
                Elect(it, (it + 1) % NODES),
                Elect(it, (it + 2) % NODES),
                Follow(it),
                TransferSnapshot(it),
                Trim(it),
                Read(it),
            ]
        };
        (0..NODES)
            .flat_map(of)
            .chain([PowerLoss, Restore])
            .collect()
    }

    fn step(&mut self, event: Event) -> Option<()> {
        match event {
            Event::Write(node) => {
                require(self.replicas[node].leads)?;
                self.append(node);
            }
            Event::Elect(node, voter) => self.elect(node, voter)?,
            Event::Follow(node) => self.resynchronize(node, false)?,
            Event::TransferSnapshot(node) => self.resynchronize(node, true)?,
            Event::Trim(node) => {
                let log = &mut self.replicas[node].log;
                require(log.len() > 2)?;
                log.drain(..2);
            }
            Event::PowerLoss => {
                let raise = u8::from(self.bug != Some(Bug::RestartKeepsTerm));
                self.restart(
                    self.committed.len() - 1,
                    self.replicas[self.leader].vote + raise,
                )?;
            }
            Event::Restore => {
                self.restart(1, 1)?;
                self.history_id += u8::from(self.bug != Some(Bug::RestoreKeepsHistoryId));
            }
            Event::Read(node) => self.read(node)?,
        }
        Some(())
    }

    fn is_right(&self) -> bool {
        !self.is_wrong
    }
}

#[test]
fn a_consumer_has_a_prefix_of_the_committed_history() {
    use Bug::*;
    check::<World>(
        6,
        &[
            RestoreKeepsHistoryId,
            RestartKeepsTerm,
            DeliversUncommitted,
            ComparesAcrossTerms,
            ReadsAcrossSnapshotTransfer,
            ResumesAtOldest,
            ResumesAtNearest,
            ResetsWhenBehind,
        ],
    );
}
