//! Loads the files of Redis that lie beside a new data directory, once.
//!
//! A mark is made before the directory has a log, and is removed when all data is on the disk, before any client is served.
//! It gets the id of the log before the first key is stored. A start that finds the mark of its log drops what the
//! directory has, and begins again.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::{Duration, Instant};

use coterie_cluster::topology;
use coterie_config::{Config, redis_files};
use coterie_disk::wal;
use coterie_engine::Scope;
use coterie_executor::node::Node;
use coterie_protocol::DatabaseId;

use super::load::{joined, load};
use super::{Accepted, ImportError, Source};

/// Name of the mark in the data directory.
const MARK: &str = "IMPORTING";
/// Time between two messages about the progress.
const TELL_EVERY: Duration = Duration::from_secs(5);
/// Number of loaded bytes after which the log is synced, so that little is left to wait for in the end.
const SYNC_BYTES: u64 = 8 << 20;

/// A load that has stopped the start.
#[derive(Debug, thiserror::Error)]
pub enum NotStarted {
    /// The files can't be loaded.
    #[error(
        "the Redis data can't be loaded: {0}\n{advice}The next start retries the import. With 'import-at-start no' \
         the node starts empty, and does not load the files later",
        advice = advice_on(.0)
    )]
    Files(#[from] ImportError),
    /// The append-only file may be a leftover.
    #[error(
        "{} is empty or older than {}, so it is unclear which has the current Redis data. 'appendonly no' loads the \
         RDB file. 'appendonly yes' loads the append-only file unless it is empty; setting 'dbfilename' to \"\" \
         always loads it",
        log.display(),
        snapshot.display()
    )]
    Unclear {
        /// The append-only file, or its manifest.
        log: PathBuf,
        /// The RDB file.
        snapshot: PathBuf,
    },
    /// The mark lies beside data that its load has not written.
    #[error(
        "{} marks an unfinished import of Redis files, but the directory has been used or replaced since. Remove \
         that file to keep the data as it is, or load into a new directory",
        .0.display()
    )]
    StrayMark(PathBuf),
}

fn advice_on(error: &ImportError) -> &'static str {
    match error {
        ImportError::Unsupported(_) => "With 'import-skip yes' these are skipped. ",
        ImportError::CutOff { is_last: true, .. } => {
            "With 'aof-load-truncated yes' the commands before that are loaded. "
        }
        _ => "",
    }
}

/// A load that is due.
pub struct FirstStart {
    /// `None` if only the remains of an earlier try have to go.
    source: Option<Source>,
    is_repeated: bool,
    /// The data directory, locked so that no second process makes the mark again after this one has removed it.
    directory: File,
}

impl FirstStart {
    /// Decides whether anything has to be loaded, and marks the directory if so. Call before that is opened.
    pub fn prepare(config: &Config) -> Result<Option<FirstStart>, NotStarted> {
        let (path, mark) = (&config.dir, config.dir.join(MARK));
        let source = FirstStart::source(config)?;
        if source.is_none() && !mark.exists() {
            return Ok(None);
        }
        let directory = lock(path).map_err(ImportError::at(path))?;
        if !is_due(path) {
            return Ok(None);
        }
        let is_repeated = mark.exists();
        if !is_repeated {
            let marked = File::create(&mark).and_then(|_| directory.sync_all());
            marked.map_err(ImportError::at(&mark))?;
        }
        Ok(Some(FirstStart {
            source,
            is_repeated,
            directory,
        }))
    }

    /// Returns the files of Redis that a start would import.
    pub fn source(config: &Config) -> Result<Option<Source>, NotStarted> {
        let path = &config.dir;
        let has_other_source = config.joins() || config.replicaof.is_some();
        let is_wanted =
            is_due(path) && config.import_at_start && !has_other_source && !has_served(path);
        let found = is_wanted.then(|| redis_files::find(config)).flatten();
        found.map_or(Ok(None), |it| choose(it, config))
    }

    /// Loads the files, and removes the mark.
    pub fn finish(self, node: &Arc<Node>) -> Result<(), NotStarted> {
        let directory = node.config.load().dir.clone();
        let mark = directory.join(MARK);
        if has_served(&directory) || !claim(&mark, node).map_err(ImportError::at(&mark))? {
            return Err(NotStarted::StrayMark(mark));
        }
        if self.is_repeated {
            tracing::warn!(
                "an earlier start did not finish importing: discarding the partial data"
            );
            empty(node)?;
        }
        if let Some(source) = &self.source {
            // The caller's thread belongs to a runtime.
            thread::scope(|scope| joined(scope.spawn(|| load_for_good(node, source))))?;
        }
        let removed = fs::remove_file(&mark).and_then(|()| self.directory.sync_all());
        Ok(removed.map_err(ImportError::at(&mark))?)
    }
}

fn is_due(directory: &Path) -> bool {
    directory.join(MARK).exists() || wal::is_unused(directory)
}

/// Takes the append-only file before the RDB file, as redis-server does with `appendonly yes`. Without that setting
/// only the times of the files tell whether the append-only file was still in use.
fn choose(found: redis_files::Found, config: &Config) -> Result<Option<Source>, NotStarted> {
    let Some(log) = found.log else {
        let source = found.snapshot.map(|path| Source::at(&path)).transpose()?;
        return Ok(source.map(|source| Source {
            is_log: false,
            ..source
        }));
    };
    let source = Source::at(&log)?;
    if let Some(snapshot) = found.snapshot {
        let written = |path: &Path| path.metadata().and_then(|it| it.modified()).ok();
        let logged = source.files.iter().filter_map(|(path, _)| written(path));
        let is_older = logged.max() < written(&snapshot);
        if source.bytes() == 0 || is_older && !redis_files::is_appendonly_given(config) {
            return Err(NotStarted::Unclear { log, snapshot });
        }
        tracing::warn!(
            "{} is ignored in favor of the append-only file; 'appendonly no' would load it",
            snapshot.display()
        );
    }
    Ok(Some(source))
}

/// Tells whether a node has got further than the load in a directory. Earlier releases do so in spite of the mark.
fn has_served(directory: &Path) -> bool {
    topology::directory(directory).exists()
}

/// Ties the mark to the node's log. Returns `false` if the node has data that was not loaded under this mark.
fn claim(mark: &Path, node: &Node) -> io::Result<bool> {
    let id = format!("{:032x}\n", node.engine.log().id());
    if fs::read(mark)? == id.as_bytes() {
        return Ok(true);
    }
    if node.engine.store().has_keys() || node.functions.libraries().iter().next().is_some() {
        return Ok(false);
    }
    let mut file = File::create(mark)?;
    file.write_all(id.as_bytes())?;
    file.sync_all().map(|()| true)
}

fn lock(path: &Path) -> io::Result<File> {
    fs::create_dir_all(path)?;
    let directory = File::open(path)?;
    match directory.try_lock() {
        Err(fs::TryLockError::WouldBlock) => Err(io::Error::other("another process is loading it")),
        // Where directories can't be locked, the lock of the log still keeps a second process from loading.
        Ok(()) | Err(fs::TryLockError::Error(_)) => Ok(directory),
    }
}

fn empty(node: &Node) -> Result<(), ImportError> {
    let (engine, mut payload) = (&node.engine, Vec::new());
    let used: Vec<DatabaseId> = engine.used_databases().iter().collect();
    for database in used {
        let moment = node.moment(&node.config.load());
        let mut transaction = engine.begin(Scope::All, moment, &mut payload);
        transaction.clear(database);
        transaction.commit();
    }
    let cleared = node.functions.change(node.now_ms(), |libraries| {
        libraries.clear();
        io::Result::Ok(())
    });
    let kept = cleared.and_then(|_| node.functions.keep());
    kept.map_err(ImportError::storage)?;
    // Or the log would grow with each failed start.
    checkpoint(node)
}

fn checkpoint(node: &Node) -> Result<(), ImportError> {
    let claim = node.engine.checkpoints().claim();
    let made = claim.and_then(|claim| node.engine.checkpoint_with(claim, &mut || {}));
    made.map_err(ImportError::storage)
}

fn load_for_good(node: &Arc<Node>, source: &Source) -> Result<(), ImportError> {
    let (config, log) = (node.config.load_full(), node.engine.log());
    let (path, total) = (source.path.display(), source.bytes());
    tracing::info!(bytes = total, "loading Redis data from {path}");
    let began = Instant::now();
    let (mut told, mut synced) = (began, 0);
    let mut progress = |bytes: u64| {
        if bytes >= synced + SYNC_BYTES {
            synced = bytes;
            log.request_sync();
        }
        if told.elapsed() >= TELL_EVERY {
            told = Instant::now();
            tracing::info!("loaded {} % of {path}", bytes * 100 / total.max(1));
        }
    };
    let accepted = Accepted {
        unsupported: config.import_skip,
        cut_off: redis_files::loads_truncated(&config),
    };
    let report = load(node, source, accepted, &mut progress)?;
    if report.commands > 0 || config.disk_tier {
        checkpoint(node)?;
    }
    let synced = log.wait_until_durable(log.appended());
    synced.map_err(ImportError::storage)?;
    for warning in report.warnings() {
        tracing::warn!("{warning}");
    }
    let keys = count_keys(node);
    node.statistics.loaded_keys.store(keys, Relaxed);
    let (expired, commands, elapsed) = (report.expired, report.commands, began.elapsed());
    tracing::info!(
        keys,
        expired,
        commands,
        ?elapsed,
        "loaded {path}; later starts do not read it"
    );
    Ok(())
}

fn count_keys(node: &Node) -> u64 {
    let store = node.engine.store();
    let count = |id| {
        let partition = store.lock(id);
        let keyspaces = partition
            .databases()
            .filter_map(|it| partition.keyspace(it));
        keyspaces.map(|it| it.len() as u64).sum::<u64>()
    };
    store.ids().map(count).sum()
}
