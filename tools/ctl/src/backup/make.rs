//! Drafts a generation of a backup, from a cluster that goes on changing.
//!
//! A round asks each leader for its partitions: first the log since the generation before, then bases for those that it does
//! not complete, and at last the log up to a cut. Only a round that cuts all partitions counts, since cuts from
//! different rounds could split a transaction. If a leader fails or changes, the next round goes on with the other histories.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::Path;

use coterie_engine::backup::TransactionRecord;

use super::bridge::add_bridges;
use super::bucket::Problem;
use super::chain::{Chain, Resources, each_partition};
use super::error::BackupError;
use super::generation::{FORMAT, FUNCTIONS, Generation, INDEXES, METADATA, Manifest, Part, USERS};
use super::location::Location;
use super::log::{Bookmark, Bookmarks, Cursor};
use super::nodes::{Cluster, Node, PAUSE, ask_topology, bytes_of};
use super::policies::{self, Policy};
use super::source::{Source, Unfinished};
use super::{files, oversized, times, users};
use crate::client::{Client, ClientError};
use crate::cluster::progress::Progress;

/// Drafts the next generation in a local folder. If it `is_full`, it needs no earlier one. Also returns the time of
/// the generation before.
pub fn make(
    cluster: Cluster,
    backup: &Location,
    folder: &Path,
    resources: &Resources,
    is_full: bool,
) -> Result<(Generation, Option<u64>), BackupError> {
    let numbers = Generation::numbers(backup)?;
    check_key(backup, &numbers)?;
    let last = numbers.last().copied();
    let before = match last.map(|last| Generation::open(backup, last)).transpose() {
        Err(error) if !is_full => return Err(error),
        before => before.unwrap_or_default(),
    };
    // An encrypted generation needs no unencrypted ones, so that those can be deleted.
    let is_full =
        is_full || backup.key.is_some() && before.as_ref().is_some_and(|it| it.files.key.is_none());
    let generation = last.map_or(1, |last| last.saturating_add(1));
    let mut run = Run::new(cluster, folder, generation, before.as_ref());
    if is_full {
        run.before.fill(None);
    }
    let _holds = run.hold_logs();
    let fetched = run.fetch_all();
    run.progress.end();
    fetched?;
    let mut nodes = run.cluster.nodes();
    run.move_bookmarks(&mut nodes);
    // Of equally recent histories, a restore takes the last.
    nodes.sort_by_key(|it| it.target.address == run.cluster.target.address);
    let mut draft = run.into_draft(before.as_ref())?;
    let before_ms = before.as_ref().map(|it| *it.times().end());
    let since_ms = before_ms.unwrap_or(*draft.times().start());
    add_metadata(&mut nodes, since_ms, &mut draft)?;
    let mut new = with_digests(Chain::of(backup, draft, resources)?, &nodes)?;
    if let Some(before) = before.filter(|_| new.manifest.gaps().next().is_some()) {
        close_gaps(backup, resources, &mut nodes, before, &mut new);
    }
    if new.needs() == generation {
        new.manifest.previous = None;
    }
    for part in new.manifest.parts.iter_mut().filter(|_| is_full) {
        part.may_bridge = part.bridged.take();
    }
    Ok((new, before_ms))
}

/// Fails if any generation needs another key: a forgotten one must not turn encryption off.
fn check_key(backup: &Location, numbers: &[u32]) -> Result<(), BackupError> {
    for number in numbers.iter().rev() {
        match Generation::open(backup, *number) {
            Ok(it) if it.manifest.has_checked_key => break,
            Err(error) if error.problem() == Some(Problem::Archived) => {}
            Err(error @ (BackupError::Encryption(_) | BackupError::Bucket(_))) => {
                return Err(error);
            }
            // Damage must not prevent a full backup.
            _ => {}
        }
    }
    Ok(())
}

/// Adds the nodes' histories of their metadata. Without them, a generation still has what [`Metadata`] has.
fn add_metadata(
    nodes: &mut [Node],
    since_ms: u64,
    draft: &mut Generation,
) -> Result<(), BackupError> {
    let mut histories = Vec::new();
    for node in nodes {
        match node.metadata_since(since_ms) {
            Ok(history) => histories.push(history),
            Err(error) => eprintln!(
                "The backup lacks the settings of {}, and its metadata between backups: {error}",
                node.target.address
            ),
        }
    }
    let bytes = postcard::to_vec(&histories).expect("all lengths are known");
    draft.manifest.metadata = files::write(draft.files.path.join(METADATA), &bytes)?;
    Ok(())
}

/// Adds bridges, and says if a gap remains. That is no reason to give up a whole copy of the present.
fn close_gaps(
    backup: &Location,
    resources: &Resources,
    nodes: &mut [Node],
    before: Generation,
    new: &mut Generation,
) {
    let from = times::show(*before.times().end());
    if before.is_of_other_cluster(new) {
        eprintln!(
            "Generation {} is of another cluster. If this one replaces a lost cluster, restore that generation.",
            before.number()
        );
        return;
    }
    if before.manifest.cluster == new.manifest.cluster
        && before.manifest.parts.len() == new.manifest.parts.len()
        && let Err(error) = add_bridges(backup, resources, nodes, before, new)
    {
        eprintln!("The changes since the last generation can't be added: {error}");
    }
    let (gaps, until) = (
        new.manifest.gaps().count(),
        times::show(*new.times().start()),
    );
    if gaps > 0 {
        eprintln!(
            "The write-ahead logs of {gaps} partitions don't reach back to the last generation, so restore --until \
             can't restore to a time between {from} and {until}. If there were more writes than backup-log-size \
             holds, raise it or back up more often."
        );
    }
}

/// Replays a draft, and notes what its partitions contain.
fn with_digests(mut chain: Chain, nodes: &[Node]) -> Result<Generation, BackupError> {
    let mut large = Vec::new();
    each_partition(
        "partitions checked",
        chain.partitions(),
        |partition, progress| {
            let contents = match chain.contents(partition, None, progress) {
                // The restore began during this run.
                Err(BackupError::HalfRestored) => return Err(BackupError::Restoring),
                contents => contents?.0,
            };
            let part = &mut chain.last.manifest.parts[partition];
            (part.keys, part.digest) = (contents.keys, contents.digest.text());
            large.extend(contents.large);
            Ok(())
        },
    )?;
    let manifest = &mut chain.last.manifest;
    manifest.has_oversized = oversized::warn(large, &manifest.policies, nodes);
    Ok(chain.last)
}

/// Whether the user lacks a permission, which no other round would bring.
fn is_denied(error: &ClientError) -> bool {
    matches!(error, ClientError::Refused(text) if text.starts_with("NOPERM"))
}

/// What a cluster has besides its keys.
struct Metadata {
    functions: Vec<u8>,
    indexes: Vec<u8>,
    /// One node's users, so those that only other nodes' files define are missing. The error, if `ACL LIST` is turned off or
    /// not allowed.
    users: Result<Vec<u8>, String>,
    policies: Vec<Policy>,
    is_single: bool,
}

impl Metadata {
    fn ask(client: &mut Client) -> Result<Metadata, ClientError> {
        let topology = ask_topology(client)?;
        Ok(Metadata {
            is_single: topology.is_single && topology.members.len() > 1,
            functions: bytes_of(client, &["FUNCTION", "DUMP"])?,
            indexes: super::indexes::ask(client)?,
            users: match users::ask(client) {
                Err(ClientError::Refused(error)) => Err(error),
                users => Ok(users?),
            },
            policies: policies::ask(client)?,
        })
    }
}

struct Run<'a> {
    cluster: Cluster,
    folder: &'a Path,
    generation: u32,
    /// By partition: the history that may go on.
    before: Vec<Option<Part>>,
    /// The finished histories, by partition.
    parts: BTreeMap<u16, Part>,
    metadata: Option<Metadata>,
    /// A node that is away keeps its bookmark of an earlier generation.
    bookmarks: Bookmarks,
    /// The cursors from before all cuts, by the runs of the nodes.
    cursors: BTreeMap<String, Vec<Cursor>>,
    beyond: Vec<TransactionRecord>,
    split_times: Vec<Range<u64>>,
    progress: Progress,
}

impl<'a> Run<'a> {
    fn new(
        cluster: Cluster,
        folder: &'a Path,
        generation: u32,
        before: Option<&Generation>,
    ) -> Self {
        let count = usize::from(cluster.partitions.count());
        let bookmarks = before.map(|it| it.manifest.bookmarks.clone());
        let before = before
            .map(|it| &it.manifest.parts)
            .filter(|it| it.len() == count);
        Run {
            cluster,
            folder,
            generation,
            before: (0..count)
                .map(|id| before.map(|parts| parts[id].clone()))
                .collect(),
            parts: BTreeMap::new(),
            metadata: None,
            bookmarks: bookmarks.unwrap_or_default(),
            cursors: BTreeMap::new(),
            beyond: Vec::new(),
            split_times: Vec::new(),
            progress: Progress::of("partitions fetched"),
        }
    }

    /// Returns connections for which the nodes keep the logs that bridges may need.
    fn hold_logs(&mut self) -> Vec<Node> {
        if self.bookmarks.is_empty() {
            return Vec::new();
        }
        let mut nodes = self.cluster.nodes();
        nodes.retain_mut(|node| {
            let from = self.bookmarks.get(&node.id).and_then(Bookmark::start);
            let from = from.filter(|it| *it >= node.state.oldest);
            from.is_some_and(|from| node.read_log((from, from), &[], |_| Ok(())).is_ok())
        });
        nodes
    }

    /// Gives new bookmarks to the nodes that have run from before the cuts until now.
    fn move_bookmarks(&mut self, nodes: &mut [Node]) {
        let members = &self.cluster.topology.members;
        self.bookmarks
            .retain(|id, _| members.iter().any(|it| it.id == *id));
        for node in nodes {
            let (run, end) = (node.state.run.clone(), node.state.end);
            if let Some(cursors) = self.cursors.remove(&run)
                && let Ok(fingerprint) = node.fingerprint(end)
            {
                let bookmark = Bookmark {
                    run,
                    cursors,
                    end,
                    fingerprint,
                };
                self.bookmarks.insert(node.id.clone(), bookmark);
            }
        }
    }

    fn into_draft(self, before: Option<&Generation>) -> Result<Generation, BackupError> {
        let metadata = self.metadata.expect("a leader has answered");
        let users = match metadata.users {
            Ok(users) => files::write(self.folder.join(USERS), &users)?,
            Err(error) => {
                eprintln!("The backup has no users, since ACL LIST was refused: {error}");
                None
            }
        };
        let cluster = Some(self.cluster.topology.cluster);
        let own = before.filter(|it| it.manifest.cluster == cluster);
        let manifest = Manifest {
            format: FORMAT,
            generation: self.generation,
            previous: before.map(|it| it.checksum.clone()),
            functions: files::write(self.folder.join(FUNCTIONS), &metadata.functions)?,
            indexes: files::write(self.folder.join(INDEXES), &metadata.indexes)?,
            parts: self.parts.into_values().collect(),
            users,
            metadata: None,
            policies: metadata.policies,
            was_single: metadata.is_single,
            cluster,
            bookmarks: self.bookmarks,
            beyond: self.beyond,
            may_split_transactions: false,
            split_times: self.split_times,
            has_checked_key: true,
            most_keys_before: own.map_or(0, Generation::most_keys),
            has_oversized: false,
            upload: None,
        };
        Ok(Generation {
            files: Location::local(self.folder.to_owned()),
            manifest,
            checksum: String::new(),
        })
    }

    fn fetch_all(&mut self) -> Result<(), BackupError> {
        let (mut unfinished, mut once_cut) = (Unfinished::default(), BTreeSet::new());
        loop {
            let mut sources = self.cut_all(std::mem::take(&mut unfinished))?;
            let missing = |sources: &[Source<'_>]| {
                (0..self.cluster.partitions.count())
                    .find(|id| !sources.iter().any(|it| it.has(*id)))
            };
            let missing = match missing(&sources) {
                None => self.look_beyond(&mut sources)?,
                missing => missing,
            };
            let Some(missing) = missing else {
                for source in sources {
                    self.parts.extend(source.finish()?);
                }
                return Ok(());
            };
            for source in sources {
                for id in source.partitions.iter().filter(|id| source.has(**id)) {
                    if once_cut.insert(*id) {
                        self.cluster.note_progress();
                    }
                }
                source.postpone(&mut unfinished);
            }
            self.cluster.wait_for(missing)?;
        }
    }

    /// Makes a round. Returns the leaders that have lasted through it.
    fn cut_all(&mut self, mut unfinished: Unfinished) -> Result<Vec<Source<'a>>, BackupError> {
        let (mut sources, before) = (self.sources()?, self.before.clone());
        sources.iter_mut().for_each(|it| it.resume(&mut unfinished));
        // The others' files are about to be written anew.
        drop(unfinished);
        self.with_each(&mut sources, |source| source.go_on_from(&before))?;
        self.take_bases(&mut sources)?;
        self.with_each(&mut sources, Source::cut)?;
        self.split_times.extend(
            sources
                .iter()
                .flat_map(|it| it.node.unaligned.split_times()),
        );
        Ok(sources)
    }

    /// Notes what else the changes before the cuts may depend on. Returns a partition whose leader can't tell, if there is one.
    fn look_beyond(&mut self, sources: &mut Vec<Source<'a>>) -> Result<Option<u16>, BackupError> {
        // The last one was cut after all others.
        let last = sources.pop();
        let mut unsure = BTreeSet::from_iter(sources.iter().map(|it| it.partitions[0]));
        let mut records = Vec::new();
        self.with_each(sources, |source| {
            if source.look_beyond(&mut records)? {
                unsure.remove(&source.partitions[0]);
            }
            Ok(())
        })?;
        sources.extend(last);
        self.beyond = records;
        Ok(unsure.pop_first())
    }

    /// Returns the leaders of the partitions, and notes the metadata and the cursors.
    fn sources(&mut self) -> Result<Vec<Source<'a>>, BackupError> {
        let mut is_open = vec![true; self.before.len()];
        let mut sources = Vec::new();
        for mut node in self.cluster.nodes() {
            if node.state.is_restoring {
                return Err(BackupError::Restoring);
            }
            let cursors = match self.greet(&mut node) {
                Ok(cursors) => cursors,
                Err(error) if error.is_passing() => {
                    self.cluster.note_setback(&error);
                    continue;
                }
                Err(error) => return Err(error.into()),
            };
            // Two nodes may both claim a partition for a moment.
            let led = node.state.led.iter().copied();
            let own: Vec<u16> = led
                .filter(|id| std::mem::take(&mut is_open[usize::from(*id)]))
                .collect();
            if !own.is_empty() {
                sources.push(Source::new(node, own, cursors, self.folder));
            }
        }
        Ok(sources)
    }

    /// Asks a node for all but its keys. Returns its cursors.
    fn greet(&mut self, node: &mut Node) -> Result<Vec<Cursor>, ClientError> {
        // Users from files may differ between nodes, so the given node is preferred. One that leads nothing may have just
        // joined or returned, and be out of date.
        let is_given = node.target.address == self.cluster.target.address;
        if !node.state.led.is_empty() && (is_given || self.metadata.is_none()) {
            self.metadata = Some(Metadata::ask(&mut node.client)?);
        }
        // Before the first backup, only this makes the node keep its WAL and metadata. A refusal is reported later.
        match node.metadata_since(i64::MAX as u64) {
            Ok(_) | Err(ClientError::Refused(_)) => {}
            Err(error) => return Err(error),
        }
        let cursors = match node.cursors() {
            // The permissions of the user may be older than the subcommand.
            Err(ClientError::Refused(_)) => return Ok(Vec::new()),
            cursors => cursors?,
        };
        self.cursors.insert(node.state.run.clone(), cursors.clone());
        Ok(cursors)
    }

    fn take_bases(&mut self, sources: &mut Vec<Source<'a>>) -> Result<(), BackupError> {
        let lacking = |source: &Source<'_>| -> Vec<u16> {
            let ids = source.partitions.iter().copied();
            ids.filter(|id| !source.has(*id)).collect()
        };
        let (generation, count) = (self.generation, self.before.len());
        loop {
            let left: usize = sources.iter().map(|it| lacking(it).len()).sum();
            self.progress.show_steps(count - left, count);
            if left == 0 {
                return self.with_each(sources, |source| source.catch_up());
            }
            let mut bytes = 0;
            self.with_each(sources, |source| {
                if let Some(id) = lacking(source).first().filter(|_| !source.is_behind()) {
                    bytes += source.take_base(*id, generation)?;
                }
                source.keep_up()
            })?;
            self.progress.add_bytes(bytes);
            // Another backup of one node must not slow down the others.
            if bytes == 0 && !sources.iter().any(|it| it.is_behind()) {
                std::thread::sleep(PAUSE);
            }
        }
    }

    /// Does something with each source, and drops those whose node fails.
    fn with_each(
        &mut self,
        sources: &mut Vec<Source<'a>>,
        mut work: impl FnMut(&mut Source<'a>) -> Result<(), BackupError>,
    ) -> Result<(), BackupError> {
        for mut source in std::mem::take(sources) {
            match work(&mut source) {
                Ok(()) => sources.push(source),
                Err(BackupError::Client(error)) if !is_denied(&error) => {
                    self.give_up(&source, &error)
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn give_up(&mut self, source: &Source<'_>, error: &ClientError) {
        self.cluster.note_setback(error);
        if !error.is_passing() {
            // The node can't read that part of its log, so the next round takes bases.
            for id in &source.partitions {
                self.before[usize::from(*id)] = None;
            }
        }
    }
}
