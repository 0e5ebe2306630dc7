//! Fetches the histories of some partitions from the node that leads them, in one pass over its log.

use std::collections::BTreeMap;
use std::path::Path;

use coterie::engine::backup::Change;

use super::error::BackupError;
use super::files::Spool;
use super::generation::{Part, file_of};
use super::nodes::{Node, PAUSE, State, ask, fetch};
use crate::client::ClientError;

/// A history that is being fetched.
struct Draft {
    spool: Spool,
    base: u32,
    from_ms: u64,
    /// It had the log up to this offset when the pass began.
    after: u64,
}

pub struct Source<'a> {
    node: Node,
    folder: &'a Path,
    /// The partitions that it is asked for.
    pub partitions: Vec<u16>,
    drafts: BTreeMap<u16, Draft>,
    /// Offset up to which all drafts have the log.
    position: u64,
}

impl<'a> Source<'a> {
    /// Begins to fetch partitions into the folder of a generation.
    pub fn new(node: Node, partitions: Vec<u16>, folder: &'a Path) -> Self {
        let position = node.state.end;
        Source {
            node,
            folder,
            partitions,
            drafts: BTreeMap::new(),
            position,
        }
    }

    /// Goes on with the histories of the generation before, by partition, as far as they are from this log and it has the rest.
    pub fn go_on_from(&mut self, before: &[Option<Part>]) -> Result<(), BackupError> {
        let state = &self.node.state;
        let is_kept = |part: &&Part| part.run == state.run && part.end >= state.oldest;
        for &id in &self.partitions {
            if let Some(part) = before[usize::from(id)].as_ref().filter(is_kept) {
                let spool = Spool::new(file_of(self.folder, id.into()))?;
                let draft = Draft {
                    spool,
                    base: part.base,
                    from_ms: part.from_ms,
                    after: part.end,
                };
                self.drafts.insert(id, draft);
                self.position = self.position.min(part.end);
            }
        }
        self.catch_up()
    }

    /// Whether the partition has a history that the log goes on with.
    pub fn has(&self, id: u16) -> bool {
        self.drafts.contains_key(&id)
    }

    /// Begins the history of a partition anew, in this generation. Returns `false` if a checkpoint has to end first.
    pub fn take_base(&mut self, id: u16, generation: u32) -> Result<bool, BackupError> {
        let client = &mut self.node.client;
        let answer = ask(client, &["BASE", &id.to_string()], |it| {
            Some((it.number("from")?, it.number("time")?, it.number("bytes")?))
        });
        if matches!(&answer, Err(ClientError::Refused(error)) if error.starts_with("TRYAGAIN")) {
            std::thread::sleep(PAUSE);
            return Ok(false);
        }
        let (after, from_ms, length) = answer?;
        let mut spool = Spool::new(file_of(self.folder, id.into()))?;
        spool.append(&fetch(client, length)?)?;
        self.drafts.insert(
            id,
            Draft {
                spool,
                base: generation,
                from_ms,
                after,
            },
        );
        Ok(true)
    }

    /// Fetches the log up to its present end, so that the node need not keep it.
    pub fn catch_up(&mut self) -> Result<(), BackupError> {
        let end = State::ask(&mut self.node.client)?.end;
        self.follow(end)
    }

    fn follow(&mut self, until: u64) -> Result<(), BackupError> {
        loop {
            let ids = 0..self.node.state.partitions.count();
            let wanted: String = ids.map(|id| if self.has(id) { '1' } else { '0' }).collect();
            let words = [
                "LOG",
                &self.position.to_string(),
                &until.to_string(),
                &wanted,
            ];
            let (next, more, length) = ask(&mut self.node.client, &words, |it| {
                Some((it.number("next")?, it.number("more")?, it.number("bytes")?))
            })?;
            let changes = fetch(&mut self.node.client, length)?;
            self.take_in(&changes)?;
            self.position = next;
            if more == 0 {
                return Ok(());
            }
        }
    }

    fn take_in(&mut self, mut changes: &[u8]) -> Result<(), BackupError> {
        let mut items: BTreeMap<u16, Vec<u8>> = BTreeMap::new();
        while !changes.is_empty() {
            let change;
            (change, changes) =
                Change::split(changes).ok_or_else(|| self.node.client.unexpected())?;
            let id = change.partition.0;
            match self.drafts.get(&id) {
                Some(draft) if change.end.to_u64() <= draft.after => {}
                _ if change.item.is_empty() => _ = self.drafts.remove(&id),
                _ => items.entry(id).or_default().extend_from_slice(change.item),
            }
        }
        for (id, items) in items {
            if let Some(draft) = self.drafts.get_mut(&id) {
                draft.spool.append(&items)?;
            }
        }
        Ok(())
    }

    /// Ends the histories at the present. Returns those that the node vouches for, without their keys and digests.
    pub fn cut(&mut self) -> Result<Vec<(u16, Part)>, BackupError> {
        let (until_ms, end, sure, unheard) = ask(&mut self.node.client, &["CUT"], |it| {
            Some((
                it.number("time")?,
                it.number("end")?,
                it.partitions("sure")?,
                it.partitions("unheard")?,
            ))
        })?;
        self.follow(end)?;
        let mut parts = Vec::new();
        for id in sure {
            let Some(draft) = self.drafts.remove(&id) else {
                continue;
            };
            let part = Part {
                base: draft.base,
                file: draft.spool.finish()?,
                run: self.node.state.run.clone(),
                databases: self.node.state.databases,
                end: self.position,
                from_ms: draft.from_ms,
                until_ms,
                unheard: unheard.binary_search(&id).is_ok(),
                keys: 0,
                digest: String::new(),
            };
            parts.push((id, part));
        }
        Ok(parts)
    }
}
