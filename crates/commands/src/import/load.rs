//! Loads Redis' files into a node that has no clients yet.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;

use coterie_disk::wal::NoRoom;
use coterie_executor::metadata::indexes::{Lexicon, SearchMetadata};
use coterie_executor::node::Node;
use coterie_executor::node::checkpoints::is_checkpoint_due;
use coterie_feeds::redis_replication::definitions::{VALKEY_SEARCH, is_encoded_update};
use coterie_feeds::redis_replication::dialect::Dialect;
use coterie_feeds::redis_replication::losses;
use coterie_protocol::{DatabaseId, OwnedRequest, Request};
use coterie_rdb::file::Item;
use tokio::runtime::Runtime;

use super::replay::{LONG_AGO_MS, Replay, count_from_now};
use super::report::shown;
use super::{ImportError, Report, Snapshot, Source, append_only, begins_with_snapshot};
use crate::dump::loader::{KeyLoader, NotLoaded};

/// Most threads that store keys. They share the end of the log.
const THREADS_MAX: usize = 4;

/// The losses that are accepted.
#[derive(Clone, Copy, Debug)]
pub struct Accepted {
    /// Keys, commands and libraries that can't be taken over.
    pub unsupported: bool,
    /// The command or transaction within which the last file ends.
    pub cut_off: bool,
}

/// Is told how many bytes have been loaded.
pub type Progress<'p> = &'p mut (dyn FnMut(u64) + Send);

struct Load<'a> {
    node: &'a Arc<Node>,
    runtime: Runtime,
    replay: Replay<'a>,
    /// The time at which keys expire or not.
    now_ms: u64,
    progress: Progress<'a>,
    /// Size of the files before the present one.
    done_bytes: u64,
    report: Report,
}

/// Loads the files, on a thread outside any runtime. If commands were replayed, only a checkpoint makes the data last.
pub fn load(
    node: &Arc<Node>,
    source: &Source,
    accepted: Accepted,
    progress: Progress<'_>,
) -> Result<Report, ImportError> {
    node.engine.set_importing(true);
    let loaded = load_files(node, source, accepted, progress);
    node.engine.set_importing(false);
    loaded
}

fn load_files(
    node: &Arc<Node>,
    source: &Source,
    accepted: Accepted,
    progress: Progress<'_>,
) -> Result<Report, ImportError> {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let mut load = Load {
        node,
        runtime: runtime
            .enable_time()
            .build()
            .map_err(ImportError::storage)?,
        replay: Replay::new(node),
        now_ms: match source.is_log {
            true => LONG_AGO_MS,
            false => node.now_ms(),
        },
        progress,
        done_bytes: 0,
        report: Report::default(),
    };
    for (index, (path, bytes)) in source.files.iter().enumerate() {
        let has_snapshot = !source.is_log || begins_with_snapshot(path)?;
        let offset = has_snapshot.then(|| load.snapshot(path)).transpose()?;
        if source.is_log {
            let is_last = index + 1 == source.files.len();
            load.commands(path, offset.unwrap_or(0), is_last, accepted)?;
        }
        load.done_bytes += bytes;
    }
    if !accepted.unsupported && !load.report.left_out.is_empty() {
        return Err(ImportError::Unsupported(load.report.unsupported()));
    }
    if load.report.commands > 0 {
        count_from_now(node).map_err(ImportError::storage)?;
    }
    Ok(load.report)
}

impl Load<'_> {
    /// Loads an RDB file. Returns its length.
    fn snapshot(&mut self, path: &Path) -> Result<u64, ImportError> {
        let snapshot = Snapshot::open_in_parts(path, self.node.engine.tiering().is_on())?;
        let (node, now_ms, done_bytes) = (&**self.node, self.now_ms, self.done_bytes);
        let threads = node.config.load().thread_count().min(THREADS_MAX);
        let progress = &mut *self.progress;
        let shares = thread::scope(|scope| {
            let others: Vec<_> = (1..threads)
                .map(|_| scope.spawn(|| store_share(node, &snapshot, now_ms, &mut |_| {})))
                .collect();
            let mut tell = |bytes| progress(done_bytes + bytes);
            let mut shares = vec![store_share(node, &snapshot, now_ms, &mut tell)];
            shares.extend(others.into_iter().map(joined));
            shares
        });
        match shares.into_iter().collect::<Result<Vec<_>, _>>() {
            Ok(shares) => shares.into_iter().for_each(|share| self.add(share)),
            Err(Halt::Failed(error)) => return Err(error),
            Err(Halt::Command) => self.snapshot_in_order(&snapshot, path)?,
        }
        Ok(snapshot.offset())
    }

    fn add(&mut self, share: Share) {
        self.replay.is_of_valkey |= share.is_of_valkey;
        self.replay.dialect = share.dialect.unwrap_or(self.replay.dialect);
        self.report.add(share.report);
        share.libraries.iter().for_each(|code| self.library(code));
        if let Some(search) = self.report.search.take() {
            self.indexes(&search);
        }
    }

    fn indexes(&mut self, search: &SearchMetadata) {
        let nothing = Lexicon::default();
        let additions = search.lexicon.commands_since(&nothing);
        for (database, mut words) in search.catalog.commands().chain(additions) {
            if words[0] == b"FT.CREATE" {
                // This form keeps `SKIPINITIALSCAN` although the keys that it protects may have yet to arrive.
                words[0] = b"FT._CREATEIFNX";
            }
            let request = OwnedRequest::new(&words);
            let creation = self.replay.run(database, request.request());
            if let Err(error) = self.runtime.block_on(creation) {
                let example = || format!("\"{}\" ({})", shown(words[1]), shown(error.as_bytes()));
                self.report.leave_out("indexes".to_owned(), 1, example);
            }
        }
    }

    /// Loads an RDB file that has commands among its keys. It begins again, since those may extend keys that have been
    /// dropped as expired. No key behind the first command has been stored yet.
    fn snapshot_in_order(&mut self, snapshot: &Snapshot, path: &Path) -> Result<(), ImportError> {
        snapshot.rewind()?;
        self.replay.is_of_valkey = true;
        let mut loader = KeyLoader::new(self.node, LONG_AGO_MS);
        snapshot.read_with(
            |_| false,
            |items| {
                for run in
                    items.chunk_by(|one, next| one.command().is_none() && next.command().is_none())
                {
                    let Some((database, resp)) = run[0].command() else {
                        let mut share = Share::default();
                        share.store(run, &mut loader, snapshot)?;
                        self.add(share);
                        continue;
                    };
                    let request =
                        append_only::inline(resp).ok_or_else(|| ImportError::NoCommand {
                            path: path.to_owned(),
                            offset: snapshot.offset(),
                        })?;
                    // The file is loaded only if it is whole, so its transactions need no framing.
                    let is = |name: &[u8]| request.request().name().eq_ignore_ascii_case(name);
                    if !is(b"multi") && !is(b"exec") {
                        self.replay(database, request.request(), &|| {
                            format!("among the keys of {}", path.display())
                        })?;
                    }
                }
                if let Some(Item::Key(key)) = items.last() {
                    (self.progress)(self.done_bytes + snapshot.progress(key.offset));
                }
                free_disk_space(self.node)
            },
        )
    }

    fn library(&mut self, code: &[u8]) {
        let request = OwnedRequest::new(&[&b"FUNCTION"[..], b"LOAD", b"REPLACE", code]);
        let loading = self.replay.run(DatabaseId::DEFAULT, request.request());
        if let Err(error) = self.runtime.block_on(loading) {
            let heading = code.split(|byte| *byte == b'\n').next().unwrap_or_default();
            let example = || format!("\"{}\" ({})", shown(heading), shown(error.as_bytes()));
            self.report.leave_out("libraries".to_owned(), 1, example);
        }
    }

    fn command(&mut self, database: DatabaseId, request: Request<'_>) -> Result<(), String> {
        let of_search = is_encoded_update(request).then_some(VALKEY_SEARCH);
        if let Some(name) = of_search.or(losses::name_in_command(request)) {
            self.report.modules.insert(name.to_owned());
            return Ok(());
        }
        match self.runtime.block_on(self.replay.run(database, request)) {
            // The index is among the encoded definitions, which the report warns of.
            Err(error)
                if self.report.has_indexes() && error.to_lowercase().contains("no such index") =>
            {
                Ok(())
            }
            outcome => outcome,
        }
    }

    /// Replays a command, or notes that it is left out.
    fn replay(
        &mut self,
        database: u64,
        request: Request<'_>,
        place: &dyn Fn() -> String,
    ) -> Result<(), ImportError> {
        let database = database_of(self.node, database)?;
        self.report.commands += 1;
        if let Err(error) = self.command(database, request) {
            // A full disk is no property of the command, and must not be skipped.
            if let Err(error @ NoRoom::Failed(_)) = self.node.engine.log().room(0) {
                return Err(ImportError::storage(error));
            }
            let name = shown(request.name()).to_uppercase();
            let error = shown(error.split(", with args").next().unwrap_or("").as_bytes());
            let example = || format!("{} ({error})", place());
            (self.report).leave_out(format!("commands {name}"), 1, example);
        }
        Ok(())
    }

    fn commands(
        &mut self,
        path: &Path,
        from: u64,
        is_last: bool,
        accepted: Accepted,
    ) -> Result<(), ImportError> {
        let mut told = 0;
        let cut = append_only::read(path, from, |logged| {
            let offset = logged.offset;
            self.replay(logged.database, logged.request, &|| {
                format!("at byte {offset} of {}", path.display())
            })?;
            if offset >= told + (1 << 20) {
                told = offset;
                free_disk_space(self.node)?;
                (self.progress)(self.done_bytes + offset);
            }
            Ok(())
        })?;
        let Some(offset) = cut else { return Ok(()) };
        let path = path.to_owned();
        if !(is_last && accepted.cut_off) {
            return Err(ImportError::CutOff {
                path,
                offset,
                is_last,
            });
        }
        self.report.cut_off = Some((path, offset));
        Ok(())
    }
}

/// Makes a checkpoint if one is due. With the disk tier, the log would otherwise become a second copy of all data.
fn free_disk_space(node: &Node) -> Result<(), ImportError> {
    let engine = &node.engine;
    if engine.tiering().is_on()
        && is_checkpoint_due(node)
        && let Ok(claim) = engine.checkpoints().claim()
    {
        node.checkpoint_scheduled.store(false, Relaxed);
        engine
            .checkpoint_with(claim, &mut || {})
            .map_err(ImportError::storage)?;
    }
    Ok(())
}

/// Returns the result of a thread, or passes its panic on.
pub fn joined<T>(thread: thread::ScopedJoinHandle<'_, T>) -> T {
    let result = thread.join();
    result.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// The report and the function libraries of some items, whose keys have been stored.
#[derive(Default)]
struct Share {
    report: Report,
    libraries: Vec<Vec<u8>>,
    /// Whether they name Valkey as their writer.
    is_of_valkey: bool,
    /// The dialect of the Redis that they name as their writer.
    dialect: Option<Dialect>,
}

impl Share {
    /// Stores the keys among some items, and notes the rest.
    fn store(
        &mut self,
        items: &[Item<'_>],
        loader: &mut KeyLoader<'_>,
        snapshot: &Snapshot,
    ) -> Result<(), ImportError> {
        let failed = |error| match error {
            NotLoaded::Damaged(error) => snapshot.damaged(error),
            NotLoaded::Databases { used, configured } => {
                ImportError::Databases { used, configured }
            }
            other => ImportError::storage(other),
        };
        let keys = loader.sort(items).map_err(failed)?;
        let stored = keys.groups().try_for_each(|group| loader.put_all(group));
        stored.map_err(failed)?;
        self.report.expired += std::mem::take(&mut loader.expired);
        (loader.foreign.drain(..)).for_each(|item| self.report.note(&item));
        for item in items {
            match item {
                Item::Library(code) => self.libraries.push(code.to_vec()),
                Item::Aux { name, .. } if **name == *b"valkey-ver" => self.is_of_valkey = true,
                Item::Aux { name, value } if **name == *b"redis-ver" => {
                    self.dialect = Some(Dialect::of_snapshot(value));
                }
                other => self.report.note(other),
            }
        }
        Ok(())
    }
}

/// The reason why the threads that share a file have stopped before its end.
enum Halt {
    Failed(ImportError),
    /// The file has a command, so the order of its records matters.
    Command,
}

impl From<ImportError> for Halt {
    fn from(error: ImportError) -> Self {
        Halt::Failed(error)
    }
}

/// Stores the keys of the batches that this thread gets.
fn store_share(
    node: &Node,
    snapshot: &Snapshot,
    now_ms: u64,
    progress: Progress<'_>,
) -> Result<Share, Halt> {
    let (mut loader, mut share) = (KeyLoader::new(node, now_ms), Share::default());
    snapshot.read(|items| {
        if items.iter().any(|item| item.command().is_some()) {
            return Err(Halt::Command);
        }
        share.store(items, &mut loader, snapshot)?;
        if let Some(Item::Key(key)) = items.last() {
            progress(snapshot.progress(key.offset));
        }
        Ok(free_disk_space(node)?)
    })?;
    Ok(share)
}

fn database_of(node: &Node, used: u64) -> Result<DatabaseId, ImportError> {
    let configured = node.engine.store().databases();
    match u16::try_from(used) {
        Ok(number) if u32::from(number) < configured => Ok(DatabaseId(number)),
        _ => Err(ImportError::Databases { used, configured }),
    }
}
