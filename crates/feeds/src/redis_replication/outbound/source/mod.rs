//! A node's part in its own or another node's outbound replication: the committed changes and the keys of the partitions that
//! it leads.

mod arrays;
mod read_ahead;
mod walk;

use std::collections::HashMap;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use coterie_base::lock::{Mutex, place};
use coterie_base::offload::try_offload;
use coterie_consensus::Term;
use coterie_executor::cluster::ClusterView;
use coterie_executor::distributed::await_prepared;
pub use coterie_executor::feeds::outbound::CopyPlan;
use coterie_executor::node::{Node, usable_memory};
use coterie_protocol::PartitionId;
use coterie_rdb::export::{Style, Tally};
use coterie_rdb::requirement::Requirement;
use coterie_rdb::tap::{FileEncoder, payload};
use coterie_replication::Replication;
use coterie_replication::linearizable::Leader;
use coterie_store::partition::pinned::UnreadableKey;
use coterie_store::partition::tap::{Broken, Cut, LoadError, Outlet, Snapshot};
use coterie_store::{PartitionGuard, byte_string};
use serde::{Deserialize, Serialize};
use tokio::task::JoinError;
use tokio::time::Instant;

use arrays::{Encoder, HeldArrays};
use walk::Walk;

/// Size of the pieces in which changes and keys are fetched.
const PIECE_BYTES: usize = 512 << 10;
/// Time that changes have to be committed in.
const COMMITTED_WITHIN: Duration = Duration::from_secs(10);
/// A source ends when it has had no request for this long.
const ABANDONED_AFTER: Duration = Duration::from_secs(60);

/// A request to a source, from the node that serves the replicas.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum Ask {
    /// Begins to collect changes.
    Open,
    /// Returns the first piece of the changes since the last cut. A copy begins exactly where they end.
    Cut(Option<CopyPlan>),
    /// Returns the next piece of them.
    Changes,
    /// Returns the next keys of a copy, whole.
    Keys(u64),
    EndCopy(u64),
    Close,
    /// Makes sure that the next cut has all writes that any node has acknowledged so far.
    Vouch,
    /// Returns the next piece of a copy, which may end inside a key. It is sent as [`Ask::Keys`] with a flag behind it,
    /// which earlier versions ignore.
    #[serde(skip)]
    Piece(u64),
}

#[derive(Default, Serialize, Deserialize)]
pub struct Answer {
    /// Numbers of the partitions that the node answers for, after [`Ask::Open`] and [`Ask::Vouch`].
    pub led: Vec<u16>,
    #[serde(with = "byte_string")]
    pub bytes: Vec<u8>,
    pub has_more: bool,
    pub tally: Tally,
    /// Whether a cut has not begun its copy, as the node could not vouch for it.
    pub is_copy_refused: bool,
    /// Whether a piece may end inside a key, so that the next one must come from the same node.
    pub is_split: bool,
    /// Whether the copy has `AmbiguousStreams` so far.
    pub has_ambiguous_streams: bool,
    /// Whether the copy has arrays so far.
    pub has_arrays: bool,
}

#[derive(Debug, thiserror::Error)]
pub enum SourceError {
    #[error(transparent)]
    Broken(#[from] Broken),
    #[error(transparent)]
    Unreadable(#[from] UnreadableKey),
    #[error(transparent)]
    Load(#[from] LoadError),
    #[error("a partition's leader has changed")]
    NotLed,
    #[error("a majority has not confirmed the changes in time")]
    Uncommitted,
    #[error("its task failed: {0}")]
    Failed(#[from] JoinError),
}

struct Source {
    outlet: Arc<Outlet>,
    /// In ascending order, with the term that each is led in; `None` on a single server.
    led: Vec<(PartitionId, Option<Term>)>,
    unread: Mutex<Bytes>,
    walks: Mutex<HashMap<u64, Arc<Walk>>>,
    was_asked: AtomicBool,
}

impl Drop for Source {
    fn drop(&mut self) {
        self.outlet.end(Broken::Closed);
    }
}

/// The sources of a node, by the numbers of their replication streams.
type Sources = Mutex<HashMap<u64, Arc<Source>>, { place::TABLE }>;

fn sources(node: &Node) -> &Sources {
    node.extensions.get()
}

/// Answers a request for the replication stream with this number.
pub async fn answer(node: Arc<Node>, feed: u64, ask: Ask) -> Result<Answer, SourceError> {
    let source = || {
        let found = sources(&node).lock().get(&feed).cloned();
        let source = found.ok_or(Broken::Closed)?;
        source.was_asked.store(true, Relaxed);
        Ok::<_, Broken>(source)
    };
    match ask {
        Ask::Open => return open(node, feed).await,
        Ask::Cut(copy) => return source()?.cut(&node, copy).await,
        Ask::Vouch => return source()?.vouch(&node).await,
        Ask::Changes => return Ok(source()?.next_changes()),
        Ask::Keys(copy) | Ask::Piece(copy) => {
            let (walk, may_split) = (source()?.walk(copy)?, matches!(ask, Ask::Piece(_)));
            return try_offload(move || walk.next_piece(&node, may_split)).await?;
        }
        Ask::EndCopy(copy) => drop(source()?.walks.lock().remove(&copy)),
        Ask::Close => drop(sources(&node).lock().remove(&feed)),
    }
    Ok(Answer::default())
}

/// Returns the requirements of a copy's keys so far, which go with the [`Answer`] to an [`Ask::Piece`].
pub fn requirements(node: &Node, feed: u64, copy: u64) -> Result<Vec<Requirement>, SourceError> {
    let source = sources(node).lock().get(&feed).cloned();
    Ok(source.ok_or(Broken::Closed)?.walk(copy)?.requirements())
}

fn own_term(replication: &Replication, id: PartitionId) -> Option<Term> {
    match replication.leader(id) {
        Leader::Own(term) => Some(term),
        Leader::Peer(_) | Leader::Nobody => None,
    }
}

/// Returns how many bytes may wait for a replica.
pub fn limit_bytes(node: &Node) -> u64 {
    match node.config.load().client_output_buffer_limit.replica.hard {
        0 => u64::MAX,
        bytes => bytes,
    }
}

/// Returns the size up to which a list or stream on disk is sent in one piece, of which there are several copies on the way.
///
/// A change that sends a whole list or stream, such as `RENAME` or lowering an id with `XSETID`, causes a full sync if the cold
/// part is larger. A version-dependent stream of that size can be exported, but not replicated.
fn whole_bytes_max(node: &Node) -> usize {
    match node.config.load().maxmemory {
        0 => limit_bytes(node) as usize,
        bytes => (bytes / 8) as usize,
    }
}

async fn open(node: Arc<Node>, feed: u64) -> Result<Answer, SourceError> {
    let ids = node.engine.store().ids();
    let led: Vec<_> = match node.others() {
        Some(replication) => {
            let terms = ids.map(|id| (id, own_term(replication, id)));
            terms.filter(|(_, term)| term.is_some()).collect()
        }
        None if node.is_removed() || ClusterView::of(&node).topology.members.len() > 1 => {
            Vec::new()
        }
        None => ids.map(|id| (id, None)).collect(),
    };
    let answer = Answer {
        led: led.iter().map(|(id, _)| id.0).collect(),
        ..Answer::default()
    };
    if led.is_empty() {
        return Ok(answer);
    }
    let source = Arc::new(Source {
        outlet: Arc::new(Outlet::new(limit_bytes(&node) as usize, payload)),
        led,
        unread: Mutex::default(),
        walks: Mutex::default(),
        was_asked: AtomicBool::new(false),
    });
    sources(&node).lock().insert(feed, source.clone());
    tokio::spawn(watch(Arc::downgrade(&node), feed));
    try_offload(move || {
        let mut guards = source.lock_all(&node);
        (guards.iter_mut()).for_each(|guard| guard.attach(&source.outlet));
    })
    .await?;
    Ok(answer)
}

/// Ends a source whose replication stream went down with its node.
async fn watch(node: Weak<Node>, feed: u64) {
    loop {
        tokio::time::sleep(ABANDONED_AFTER).await;
        let Some(node) = node.upgrade() else { return };
        let mut sources = sources(&node).lock();
        if !(sources.get(&feed)).is_some_and(|it| it.was_asked.swap(false, Relaxed)) {
            sources.remove(&feed);
            return;
        }
    }
}

impl Source {
    fn lock_all<'n>(&self, node: &'n Node) -> Vec<PartitionGuard<'n>> {
        let store = node.engine.store();
        self.led.iter().map(|(id, _)| store.lock(*id)).collect()
    }

    /// Merges the writes that other replicas have taken, and has a majority confirm that no other node leads meanwhile.
    async fn vouch(&self, node: &Node) -> Result<Answer, SourceError> {
        let ids: Vec<PartitionId> = self.led.iter().map(|(id, _)| *id).collect();
        let mut answer = Answer {
            led: ids.iter().map(|id| id.0).collect(),
            ..Answer::default()
        };
        if let Some(replication) = node.others() {
            let deadline = Instant::now() + COMMITTED_WITHIN;
            let check = || {
                (Instant::now() < deadline)
                    .then_some(())
                    .ok_or(SourceError::Uncommitted)
            };
            await_prepared(node, ids.iter().copied(), |_, _| true, check).await?;
            let mut vouched = replication.vouch(&ids).await;
            if vouched.sure != ids {
                return Err(SourceError::Uncommitted);
            }
            vouched.unheard.sort_unstable();
            vouched.unheard.dedup();
            answer.tally.unheard = vouched.unheard.len() as u64;
        }
        Ok(answer)
    }

    async fn cut(
        self: Arc<Self>,
        node: &Arc<Node>,
        copy: Option<CopyPlan>,
    ) -> Result<Answer, SourceError> {
        // The stream needs no vouching, so it goes on for the other replicas if that fails.
        let vouched = match copy {
            Some(copy) => (self.vouch(node).await.ok()).map(|it| (copy, it.tally.unheard)),
            None => None,
        };
        let cut = match vouched {
            Some((copy, unheard)) => {
                let (source, shared) = (self.clone(), node.clone());
                let cut = try_offload(move || source.begin_copy(&shared, copy, unheard)).await??;
                if let Ok(walk) = self.walk(copy.number) {
                    tokio::spawn(read_ahead::run(Arc::downgrade(node), Arc::downgrade(&walk)));
                }
                cut
            }
            None => self.outlet.cut()?,
        };
        let (replication, deadline) = (node.others(), Instant::now() + COMMITTED_WITHIN);
        for &(id, term) in &self.led {
            if replication.map(|it| own_term(it, id)) != term.map(Some) {
                return Err(SourceError::NotLed);
            }
            if let Some(((replication, term), position)) =
                replication.zip(term).zip(cut.reached.get(&id))
                && !replication
                    .confirm_led((id, term), *position, deadline)
                    .await
            {
                return Err(SourceError::Uncommitted);
            }
        }
        if vouched.is_some() || !cut.commands.is_empty() {
            let log = node.engine.log();
            log.wait_until_acknowledged(log.appended()).await;
        }
        let commands = self.commands_of(node, cut).await?;
        *self.unread.lock() = commands.into();
        Ok(Answer {
            is_copy_refused: copy.is_some() && vouched.is_none(),
            ..self.next_changes()
        })
    }

    async fn commands_of(&self, node: &Arc<Node>, cut: Cut) -> Result<Vec<u8>, SourceError> {
        if !cut.has_cold_keys() {
            return Ok(cut.commands);
        }
        let (outlet, node) = (self.outlet.clone(), node.clone());
        let load = move || {
            let (bytes_max, machine_bytes) = (whole_bytes_max(&node), usable_memory() as usize);
            outlet.load(cut, node.engine.store(), bytes_max, machine_bytes)
        };
        Ok(try_offload(load).await??)
    }

    /// Cuts the changes and begins a copy at one moment. Blocks.
    fn begin_copy(&self, node: &Node, copy: CopyPlan, unheard: u64) -> Result<Cut, Broken> {
        let moment = node.moment(&node.config.load());
        let style = Style {
            format: copy.format,
            stream_format: copy.stream_format,
            keeps_member_expiry: copy.keeps_member_expiry,
            keeps_active_times: !node.config.load().redis_version.is_before_7_2(),
            access: moment.access,
            now_ms: if copy.is_followed { 0 } else { moment.now_ms },
        };
        // The walk itself leaves up to a piece unread.
        let limit = (limit_bytes(node) as usize).saturating_add(2 * PIECE_BYTES);
        let encoder = Arc::new(Encoder {
            file: FileEncoder::new(style, copy.streams),
            left_out: Mutex::default(),
        });
        let snapshot = Arc::new(
            Snapshot::new(encoder.clone(), limit)
                .with_readers(node.engine.working_memory().clone()),
        );
        let mut guards = self.lock_all(node);
        let mut cut = self.outlet.cut()?;
        for guard in &mut guards {
            guard.begin_snapshot(&snapshot);
            (cut.reached).extend(guard.replica().map(|it| (guard.id(), it.position())));
        }
        drop(guards);
        let partitions = self.led.iter().map(|(id, _)| *id).collect();
        // The leaders share half of a replica's buffer, and leave the rest to changes.
        let per_partition = limit_bytes(node) / 2 / node.engine.store().ids().count() as u64;
        let arrays = HeldArrays::new(per_partition * self.led.len() as u64);
        let walk = Arc::new(Walk::new(snapshot, encoder, partitions, unheard, arrays));
        self.walks.lock().insert(copy.number, walk);
        Ok(cut)
    }

    fn next_changes(&self) -> Answer {
        let mut unread = self.unread.lock();
        let has_more = unread.len() > PIECE_BYTES;
        let piece = match has_more {
            true => unread.split_to(PIECE_BYTES),
            false => std::mem::take(&mut *unread),
        };
        Answer {
            bytes: piece.into(),
            has_more,
            ..Answer::default()
        }
    }

    fn walk(&self, copy: u64) -> Result<Arc<Walk>, Broken> {
        self.walks.lock().get(&copy).cloned().ok_or(Broken::Closed)
    }
}
