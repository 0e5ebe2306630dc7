//! Fetches the histories of some partitions from the node that leads them, in one pass over its log.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use coterie_engine::backup::{Change, SNAPSHOT_FAILED, TransactionRecord};

use super::error::BackupError;
use super::files::Spool;
use super::generation::{Origin, Part, file_name};
use super::log::Cursor;
use super::nodes::{Fields, Node, State, ask, fetch, is_denied};
use super::pending::Pending;
use crate::client::ClientError;

/// Interval at which all logs are fetched while bases are taken.
const CATCH_UP_EVERY: Duration = Duration::from_millis(200);

/// The answer to `COTERIE.BACKUP SNAPSHOT`, or to `BASE`, which has only one part.
struct BasePart {
    is_first: bool,
    /// In the last part: the offset at which the history goes on, and the time of the base.
    end: Option<(u64, u64)>,
    bytes: u64,
}

impl BasePart {
    fn read(fields: Fields<'_>) -> Option<BasePart> {
        Some(BasePart {
            is_first: fields.number("first") != Some(0),
            end: match fields.number("more") {
                Some(1) => None,
                _ => Some((fields.number("from")?, fields.number("time")?)),
            },
            bytes: fields.number("bytes")?,
        })
    }
}

/// The histories that a round has cut in vain, by partition, each with the run of its node. The next round goes on with them.
#[derive(Default)]
pub struct Unfinished(BTreeMap<u16, (String, Draft)>);

/// The moment at which a node's histories end.
struct Cut {
    until_ms: u64,
    latest_ms: Option<u64>,
    /// The partitions of which some replicas were not heard, in ascending order.
    unheard: Vec<u16>,
}

/// A history that is being fetched.
struct Draft {
    spool: Spool,
    base: u32,
    from_ms: u64,
    bridged: Option<Origin>,
    /// It had the log up to this offset when the pass began.
    after: u64,
}

pub struct Source<'a> {
    pub node: Node,
    folder: &'a Path,
    /// The partitions that it is asked for.
    pub partitions: Vec<u16>,
    drafts: BTreeMap<u16, Draft>,
    /// By partition; empty if the user may not ask for them.
    cursors: Vec<Cursor>,
    /// Offset up to which all drafts have the log.
    position: u64,
    caught_up: Instant,
    /// Offset up to which the log is being fetched, before the next base.
    goal: Option<u64>,
    /// The base of which some parts have been fetched, and the changes since it began.
    base: Option<(Spool, Pending<'a>)>,
    cut: Option<Cut>,
}

impl<'a> Source<'a> {
    /// Begins to fetch partitions into the folder of a generation.
    pub fn new(node: Node, partitions: Vec<u16>, cursors: Vec<Cursor>, folder: &'a Path) -> Self {
        let position = node.state.end;
        Source {
            node,
            folder,
            partitions,
            drafts: BTreeMap::new(),
            cursors,
            position,
            caught_up: Instant::now(),
            goal: None,
            base: None,
            cut: None,
        }
    }

    /// Takes those of the last round's histories that its log can go on with.
    pub fn resume(&mut self, unfinished: &mut Unfinished) {
        let state = &self.node.state;
        for id in &self.partitions {
            let is_kept =
                |(run, draft): &(String, Draft)| *run == state.run && draft.after >= state.oldest;
            if let Some((_, draft)) = unfinished.0.remove(id).filter(is_kept) {
                self.position = self.position.min(draft.after);
                self.drafts.insert(*id, draft);
            }
        }
    }

    /// Leaves its histories to the next round.
    pub fn postpone(self, unfinished: &mut Unfinished) {
        for (id, mut draft) in self.drafts {
            draft.after = draft.after.max(self.position);
            unfinished
                .0
                .insert(id, (self.node.state.run.clone(), draft));
        }
    }

    /// Goes on with the histories of the generation before, by partition, as far as they are from this log and it has the rest.
    pub fn go_on_from(&mut self, before: &[Option<Part>]) -> Result<(), BackupError> {
        let state = &self.node.state;
        let is_kept = |part: &&Part| part.run == state.run && part.end >= state.oldest;
        for &id in &self.partitions {
            if let Some(part) = before[usize::from(id)].as_ref().filter(is_kept)
                && !self.drafts.contains_key(&id)
            {
                let spool = Spool::compressed(self.folder.join(file_name(id.into())))?;
                let draft = Draft {
                    spool,
                    base: part.base,
                    from_ms: part.from_ms,
                    bridged: part.bridged,
                    after: part.end,
                };
                self.drafts.insert(id, draft);
                self.position = self.position.min(part.end);
                self.node.floors_ms[usize::from(id)] = part.floor_ms;
            }
        }
        let end = State::ask(&mut self.node.client)?.end;
        self.follow(end)
    }

    /// Whether the partition has a history that the log goes on with.
    pub fn has(&self, id: u16) -> bool {
        self.drafts.contains_key(&id)
    }

    /// Fetches the next part of a base, with which the history of a partition begins anew in this generation. Returns its
    /// size, or 0 if the node is busy with another copy.
    pub fn take_base(&mut self, id: u16, generation: u32) -> Result<usize, BackupError> {
        let Some(part) = self.ask_for_base(id)? else {
            self.base = None;
            return Ok(0);
        };
        let begin = || Spool::compressed(self.folder.join(file_name(id.into())));
        let begun = self.base.take().filter(|it| it.1.partition == id);
        let (mut spool, pending) = match (begun, part.is_first) {
            (Some(begun), false) => begun,
            // A base that starts over may still need the log from its first start on.
            (Some((_, pending)), true) => (begin()?, pending),
            (None, true) => (begin()?, Pending::new(id, self.folder)?),
            (None, false) => return Err(self.node.client.unexpected().into()),
        };
        fetch(&mut self.node.client, part.bytes, |it| spool.append(it))?;
        if let Some((after, from_ms)) = part.end {
            let draft = Draft {
                spool,
                base: generation,
                bridged: None,
                from_ms,
                after,
            };
            self.drafts.insert(id, draft);
            pending.drain(|changes| append_to_drafts(&mut self.drafts, changes))?;
        } else {
            self.base = Some((spool, pending));
        }
        Ok(part.bytes as usize)
    }

    fn ask_for_base(&mut self, partition: u16) -> Result<Option<BasePart>, BackupError> {
        let client = &mut self.node.client;
        let mut ask_with = |word| ask(client, &[word, &partition.to_string()], BasePart::read);
        let answer = match ask_with("SNAPSHOT") {
            Err(ClientError::Refused(error)) if is_denied(&error, "snapshot") => ask_with("BASE"),
            answer => answer,
        };
        match answer {
            Err(ClientError::Refused(error)) if error.starts_with("TRYAGAIN") => Ok(None),
            Err(ClientError::Refused(error)) => Err(match error.split_once(SNAPSHOT_FAILED) {
                Some((_, reason)) => BackupError::Base {
                    partition,
                    address: self.node.target.address.clone(),
                    reason: reason.to_owned(),
                },
                None => ClientError::Refused(error).into(),
            }),
            answer => Ok(Some(answer?)),
        }
    }

    /// Whether [`Source::keep_up`] has more to fetch before the next base.
    pub fn is_behind(&self) -> bool {
        self.goal.is_some()
    }

    /// Fetches the log from time to time, so that the node need not keep it. Each call is short, since the other nodes give up
    /// their bases if nobody asks for them.
    pub fn keep_up(&mut self) -> Result<(), BackupError> {
        if !self.is_behind() && self.caught_up.elapsed() >= CATCH_UP_EVERY {
            self.goal = Some(State::ask(&mut self.node.client)?.end);
        }
        let began = Instant::now();
        while let Some(goal) = self.goal.filter(|_| began.elapsed() < CATCH_UP_EVERY) {
            if !self.follow_batch(goal)? {
                (self.goal, self.caught_up) = (None, Instant::now());
            }
        }
        Ok(())
    }

    /// Fetches what [`Source::keep_up`] has left, so that the cuts of all nodes follow each other closely.
    pub fn catch_up(&mut self) -> Result<(), BackupError> {
        self.goal.take().map_or(Ok(()), |goal| self.follow(goal))
    }

    fn follow(&mut self, until: u64) -> Result<(), BackupError> {
        while self.follow_batch(until)? {}
        Ok(())
    }

    /// Returns whether there are more batches.
    fn follow_batch(&mut self, until: u64) -> Result<bool, BackupError> {
        // Partitions that have no base yet are read too, since their cursors must see every change.
        let range = (self.position, until);
        let (next, has_more) = self.node.read_batch(range, &self.partitions, |changes| {
            for change in changes {
                if let Some(cursor) = self.cursors.get_mut(change.partition.index()) {
                    cursor.advance(change);
                }
            }
            if let Some((_, pending)) = &mut self.base {
                pending.add(changes)?;
            }
            append_to_drafts(&mut self.drafts, changes)
        })?;
        self.position = next;
        Ok(has_more)
    }

    /// Ends the histories at the present, and keeps those that the node vouches for.
    pub fn cut(&mut self) -> Result<(), BackupError> {
        let (cut, end, sure) = ask(&mut self.node.client, &["CUT"], |it| {
            let (until_ms, unheard) = (it.number("time")?, it.partitions("unheard")?);
            Some((
                Cut {
                    until_ms,
                    latest_ms: it.number("latest"),
                    unheard,
                },
                it.number("end")?,
                it.partitions("sure")?,
            ))
        })?;
        self.follow(end)?;
        self.drafts.retain(|id, _| sure.binary_search(id).is_ok());
        self.cut = Some(cut);
        Ok(())
    }

    /// Closes the files of the histories that were cut. Returns their parts, without keys and digests.
    pub fn finish(self) -> Result<Vec<(u16, Part)>, BackupError> {
        let cut = self
            .cut
            .expect("histories are cut before they are finished");
        let finish = |(id, draft): (u16, Draft)| {
            let part = Part {
                base: draft.base,
                file: draft.spool.finish()?,
                run: self.node.state.run.clone(),
                databases: self.node.state.databases,
                end: self.position,
                from_ms: draft.from_ms,
                until_ms: cut.until_ms,
                latest_ms: cut.latest_ms,
                floor_ms: self.node.floors_ms[usize::from(id)],
                unheard: cut.unheard.binary_search(&id).is_ok(),
                keys: 0,
                digest: String::new(),
                position: self.cursors.get(usize::from(id)).and_then(|it| it.position),
                bridged: draft.bridged,
                may_bridge: None,
                bridge: None,
            };
            Ok((id, part))
        };
        self.drafts.into_iter().map(finish).collect()
    }

    /// Adds the records of distributed transactions since its cut. Returns whether the node vouches that these are all.
    pub fn look_beyond(
        &mut self,
        records: &mut Vec<TransactionRecord>,
    ) -> Result<bool, BackupError> {
        let (end, sure) = ask(&mut self.node.client, &["CUT"], |it| {
            Some((it.number("end")?, it.partitions("sure")?))
        })?;
        let mut is_complete = self.partitions.iter().all(|id| sure.contains(id));
        self.node
            .read_log((self.position, end), &self.partitions, |changes| {
                is_complete &= changes.iter().all(|it| !it.item.is_empty());
                records.extend(changes.iter().filter_map(Change::transaction_record));
                Ok(())
            })?;
        Ok(is_complete)
    }
}

fn append_to_drafts(
    drafts: &mut BTreeMap<u16, Draft>,
    changes: &[Change<'_>],
) -> Result<(), BackupError> {
    let mut items: BTreeMap<u16, Vec<u8>> = BTreeMap::new();
    for change in changes {
        let id = change.partition.0;
        match drafts.get(&id) {
            None => {}
            Some(draft) if change.end.to_u64() <= draft.after => {}
            Some(_) if change.item.is_empty() => _ = drafts.remove(&id),
            Some(_) => items.entry(id).or_default().extend_from_slice(change.item),
        }
    }
    for (id, items) in items {
        if let Some(draft) = drafts.get_mut(&id) {
            draft.spool.append(&items)?;
        }
    }
    Ok(())
}
