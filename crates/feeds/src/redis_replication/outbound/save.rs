//! Writes the RDB file `dbfilename`, for `SAVE`, `BGSAVE`, save points and shutdowns. A node needs it for nothing: it is for the
//! backup scripts of Redis, and has the data of the whole cluster.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use coterie_base::clock;
use coterie_config::{Config, redis_files};
use coterie_disk::wal::SystemFiles;
use coterie_disk::wal::durable::{self, Readers};
use coterie_engine::CheckpointError;
use coterie_executor::admission::region::check_complete;
use coterie_executor::admission::restore::check_finished;
use coterie_executor::node::Node;
use coterie_executor::node::checkpoints::{changes, make_checkpoint_in_turn};
use coterie_rdb::export::read_tally;
use tokio::sync::watch;

use super::copy::offload;
use super::link::write_copy;

/// Interval at which the save points are checked.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// A save point that has failed rests this long, and this many times as long as the attempt took.
const RETRY_AFTER: Duration = Duration::from_secs(5);
const RETRY_FACTOR: u32 = 10;
/// Number of the last bytes of a file that have its tally, if Coterie has written it.
const END_BYTES: u64 = 256;

#[derive(Debug, thiserror::Error)]
pub enum SaveError {
    #[error("Background save already in progress")]
    UnderWay,
    #[error("There is no RDB file to write, because dbfilename is empty")]
    Unnamed,
    #[error(
        "The RDB file belongs in dir, so {} would go stale. Move it away, or set dir",
        .0.display()
    )]
    Elsewhere(PathBuf),
    #[error("The RDB file is not written while a restore, import or full sync is unfinished")]
    Unfinished,
    #[error(transparent)]
    Checkpoint(#[from] CheckpointError),
    #[error("The RDB file was not replaced: {0}")]
    Failed(#[from] io::Error),
    #[error(
        "The RDB file was written, but a replica of {0} partitions is unreachable. Eventually consistent databases lack \
         any writes that only it has"
    )]
    Unheard(u64),
}

/// The saves since the start. Times are Unix milliseconds.
#[derive(Clone, Copy, Default)]
pub struct Status {
    /// When the running one began.
    pub began_ms: Option<u64>,
    /// Number of successful ones, and of failures since the last of them.
    pub made: u64,
    pub failures: u64,
    /// Duration of the last one, successful or not.
    pub last_duration: Option<Duration>,
    saved_ms: Option<u64>,
}

impl Status {
    /// Returns when the file was last written; as in Redis, the time of the start if it was not.
    pub fn last_ms(&self, node: &Node) -> u64 {
        self.saved_ms.unwrap_or(node.started_ms)
    }
}

#[derive(Default)]
struct Saves {
    status: watch::Sender<Status>,
    /// Whether `SHUTDOWN` wants the file written, if it says.
    at_stop: OnceLock<bool>,
}

fn saves(node: &Node) -> &Saves {
    node.extensions.get()
}

pub fn status(node: &Node) -> Status {
    *saves(node).status.borrow()
}

/// Returns the number of changes on this node that the file may lack.
pub fn unsaved_changes(node: &Node) -> u64 {
    changes(node).saturating_sub(node.statistics.changes_saved.load(Relaxed))
}

/// Returns the path of the file, unless it must not be written.
pub fn destination(node: &Node) -> Result<PathBuf, SaveError> {
    if is_unfinished(node) {
        return Err(SaveError::Unfinished);
    }
    let config = node.config.load();
    match redis_files::stale_snapshot(&config) {
        Some(path) => Err(SaveError::Elsewhere(path)),
        None => redis_files::snapshot_path(&config).ok_or(SaveError::Unnamed),
    }
}

fn is_unfinished(node: &Node) -> bool {
    check_finished(node).is_err() || check_complete(node).is_err() || node.inbound.is_loading()
}

/// The exclusive right to save. Dropping it records the outcome.
pub struct Claim {
    node: Arc<Node>,
    is_saved: bool,
}

impl Drop for Claim {
    fn drop(&mut self) {
        let now_ms = self.node.now_ms();
        saves(&self.node).status.send_modify(|status| {
            let began_ms = status.began_ms.take().unwrap_or(now_ms);
            status.last_duration = Some(Duration::from_millis(now_ms.saturating_sub(began_ms)));
            if self.is_saved {
                (status.saved_ms, status.failures) = (Some(now_ms), 0);
                status.made += 1;
            } else {
                status.failures += 1;
            }
        });
    }
}

impl Claim {
    /// Fails if a save is running.
    pub fn now(node: &Arc<Node>) -> Result<Claim, SaveError> {
        let now_ms = node.now_ms();
        let was_free = saves(node).status.send_if_modified(|status| {
            let is_free = status.began_ms.is_none();
            status.began_ms.get_or_insert(now_ms);
            is_free
        });
        let claim = || Claim {
            node: node.clone(),
            is_saved: false,
        };
        was_free.then(claim).ok_or(SaveError::UnderWay)
    }

    /// Waits for the end of a running save.
    pub async fn in_turn(node: &Arc<Node>) -> Claim {
        let mut status = saves(node).status.subscribe();
        loop {
            if let Ok(claim) = Claim::now(node) {
                return claim;
            }
            // Can't fail: the node keeps the sender.
            let _ = status.changed().await;
        }
    }

    /// Makes a checkpoint, which needs no other node, and then writes the file. Both go on if the result is dropped.
    pub fn start(self) -> impl Future<Output = Result<(), SaveError>> + use<> {
        let task = tokio::spawn(async move {
            make_checkpoint_in_turn(&self.node).await?;
            self.save().await
        });
        async move { task.await.map_err(io::Error::other)? }
    }

    async fn save(mut self) -> Result<(), SaveError> {
        let changes = changes(&self.node);
        let written = write(&self.node).await;
        match &written {
            Ok(()) => self.node.statistics.changes_saved.store(changes, Relaxed),
            Err(error) => tracing::error!("{error}"),
        }
        self.is_saved = written.is_ok();
        written
    }
}

async fn write(node: &Arc<Node>) -> Result<(), SaveError> {
    let path = destination(node)?;
    let replaced = path.clone();
    let file = Arc::new(offload(move || create_partial(&replaced)).await?);
    let mut written = write_copy(node, &file).await.map_err(io::Error::other);
    if is_unfinished(node) {
        // It may have begun before the snapshot did.
        written = Err(io::Error::other("a restore, import or full sync has begun"));
    }
    let now_ms = node.now_ms();
    let replace = move || {
        durable::replace_with(&SystemFiles, &path, &partial(&path), || {
            let tally = written?;
            file.sync_all()?;
            keep_foreign(&path, now_ms).map(|()| tally)
        })
    };
    match offload(replace).await?.unheard {
        0 => Ok(()),
        count => Err(SaveError::Unheard(count)),
    }
}

/// Keeps a file that Redis has written under another name. It may not have been imported, and is the way back.
fn keep_foreign(path: &Path, now_ms: u64) -> io::Result<()> {
    let mut file = match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        opened => opened?,
    };
    let (start, mut end) = (file.metadata()?.len().saturating_sub(END_BYTES), Vec::new());
    file.seek(SeekFrom::Start(start))?;
    file.read_to_end(&mut end)?;
    if read_tally(&end).is_none() {
        let kept = path.with_added_extension(format!("before-{now_ms}"));
        // Some file systems have no links.
        fs::hard_link(path, &kept).or_else(|_| fs::copy(path, &kept).map(drop))?;
        tracing::info!("the RDB file of Redis is kept as {}", kept.display());
    }
    Ok(())
}

fn partial(path: &Path) -> PathBuf {
    path.with_added_extension("partial")
}

/// Creates the file that will replace another. Whoever may read that one may read this one.
fn create_partial(path: &Path) -> io::Result<File> {
    // An ephemeral server has not created `dir`.
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    let file = durable::create(&partial(path), Readers::Usual)?;
    if let Ok(metadata) = fs::metadata(path) {
        file.set_permissions(metadata.permissions())?;
    }
    Ok(file)
}

/// Removes what an interrupted save has left. Call before the first one.
pub fn remove_partial(config: &Config) {
    if let Some(path) = redis_files::snapshot_path(config) {
        // There is usually none, and the next save overwrites it.
        let _ = fs::remove_file(partial(&path));
    }
}

/// Writes the file whenever a save point is reached.
pub async fn keep_saving(node: Arc<Node>) {
    loop {
        clock::next_tick(CHECK_EVERY).await;
        if is_due(&node)
            && let Ok(claim) = Claim::now(&node)
            && claim.save().await.is_err()
        {
            let wasted = status(&node).last_duration.unwrap_or_default();
            tokio::time::sleep(RETRY_AFTER.max(wasted * RETRY_FACTOR)).await;
        }
    }
}

fn is_due(node: &Node) -> bool {
    let is_reached = |(seconds, changes): (u64, u64)| {
        let age_ms = node.now_ms().saturating_sub(status(node).last_ms(node));
        age_ms >= seconds * 1000 && unsaved_changes(node) >= changes
    };
    let points = redis_files::save_points(&node.config.load());
    points.into_iter().any(is_reached) && !is_unfinished(node)
}

/// Decides whether [`at_stop`] writes the file, whatever the save points are.
pub fn order_at_stop(node: &Node, is_wanted: bool) {
    // The first `SHUTDOWN` decides.
    let _ = saves(node).at_stop.set(is_wanted);
}

/// Brings the file up to date if `SHUTDOWN` or a save point asks for that. Call when no client can write any more.
pub async fn at_stop(node: &Arc<Node>) {
    let is_wanted = match saves(node).at_stop.get() {
        // `SHUTDOWN SAVE` has just written it.
        Some(true) => status(node).made == 0 || unsaved_changes(node) > 0,
        Some(false) => false,
        // A node that was never used leaves alone a file that is yet to be imported.
        None if changes(node) == 0 && !node.engine.store().has_keys() => false,
        None => !redis_files::save_points(&node.config.load()).is_empty(),
    };
    if is_wanted {
        // A failure is logged, and the log has all data.
        let _ = Claim::in_turn(node).await.save().await;
    }
}
