//! Lets many subscriptions at the end of the feed share one reader. Its recent batches are indexed by key, so each
//! subscription decodes only its own changes.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use coterie_base::lock::Mutex;
use coterie_base::test_hooks::watch;
use coterie_consensus::Position;
use coterie_executor::node::Node;
use coterie_protocol::{PartitionId, Version};
use coterie_store::Store;
use coterie_store::effect::{Effect, Effects};
use tokio::time::{Instant, sleep};

use super::fetcher::{Fetcher, Update};
use super::filter::Filter;
use super::{Item, Items, Keys, Scope, Start};

/// The shared reader fetches all changes of the cluster, which pays from this many subscriptions on.
const SUBSCRIPTIONS_MIN: usize = 4;
pub const HEARTBEAT: Duration = Duration::from_millis(250);
/// Limits of the recent batches. A subscription that falls further behind reads for itself.
const KEPT_BYTES: usize = 8 << 20;
const KEPT_BATCHES: usize = 256;
/// Each batch wakes all subscriptions, so batches become rarer by this much for each.
const PAUSE_FOR_EACH: Duration = Duration::from_micros(20);

struct Indexed {
    items: Bytes,
    /// Each changed key with the offset of its transaction, sorted. `None` stands for a whole database.
    keys: Vec<(Option<Bytes>, usize)>,
    ends: BTreeMap<PartitionId, (Position, Version)>,
    fetched_at: Instant,
    complete_at: Option<Instant>,
    is_cut: bool,
}

impl Indexed {
    /// Returns `None` unless all items are transactions. The others depend on the consumer.
    fn new((items, complete_at): Update, is_cut: bool) -> Option<Indexed> {
        let (mut keys, mut ends, mut offset) = (Vec::new(), BTreeMap::new(), 0);
        for item in Items::new(&items) {
            let Ok(Item::Transaction(sections)) = item else {
                return None;
            };
            for section in sections.iter() {
                ends.insert(section.partition, (section.position, section.version));
                let mut last = None;
                for (_, effect) in Effects::new(section.database, section.effects).flatten() {
                    let key = effect.key();
                    if !matches!(effect, Effect::Operation { .. }) && last.replace(key) != Some(key)
                    {
                        keys.push((key.map(|it| items.slice_ref(it)), offset));
                    }
                }
            }
            offset += sections.bytes();
        }
        keys.sort_unstable();
        Some(Indexed {
            items,
            keys,
            ends,
            fetched_at: Instant::now(),
            complete_at,
            is_cut,
        })
    }

    /// Returns the offsets of the transactions that may concern some keys, in order.
    fn find(&self, wanted: &Keys) -> Vec<usize> {
        let first = match wanted {
            Keys::All => &[][..],
            Keys::Prefix(first) | Keys::One(first) => first,
        };
        let from = self
            .keys
            .partition_point(|it| it.0.as_deref() < Some(first));
        let named = self.keys[from..]
            .iter()
            .take_while(|it| it.0.as_ref().is_some_and(|key| wanted.contains(key)));
        let whole = self.keys.iter().take_while(|it| it.0.is_none());
        let mut offsets: Vec<_> = named.chain(whole).map(|it| it.1).collect();
        offsets.sort_unstable();
        offsets.dedup();
        offsets
    }

    fn add_to(&self, filter: &mut Filter, store: &Store) -> Option<()> {
        for offset in self.find(&filter.scope.keys) {
            if let Some(Ok(Item::Transaction(sections))) = Items::new(&self.items[offset..]).next()
            {
                filter.transaction(store, sections.iter()).ok()?;
            }
        }
        for (&partition, &(position, version)) in &self.ends {
            filter.skip(partition, position, version);
        }
        Some(())
    }
}

#[derive(Default)]
struct Recent {
    batches: VecDeque<Arc<Indexed>>,
    /// Number of the first of them.
    first: usize,
    bytes: usize,
    /// All changes before them were committed by this time. `None` until the reader has started.
    since: Option<Instant>,
}

impl Recent {
    fn push(&mut self, batch: Indexed) {
        while (self.bytes > KEPT_BYTES || self.batches.len() >= KEPT_BATCHES)
            && let Some(oldest) = self.batches.pop_front()
        {
            self.bytes -= oldest.items.len();
            (self.first, self.since) = (self.first + 1, Some(oldest.fetched_at));
        }
        self.bytes += batch.items.len();
        self.batches.push_back(Arc::new(batch));
    }
}

/// Only the reader's task owns it, so its end in any way closes the channel.
type Channel = watch::Sender<Recent>;

/// A node's shared reader.
#[derive(Default)]
pub(super) struct SharedReader {
    channel: Mutex<Weak<Channel>>,
    /// Each subscription that could use it holds a clone.
    pub candidates: Arc<()>,
}

impl SharedReader {
    /// Starts the reader if it is worthwhile. Returns a place in its batches if they continue those of a fetcher, which has
    /// all changes up to a time.
    pub fn join(&self, fetcher: &Fetcher, complete_at: Instant) -> Option<Member> {
        if Arc::strong_count(&self.candidates) <= SUBSCRIPTIONS_MIN {
            return None;
        }
        let channel = self.start(&fetcher.node);
        let recent = channel.borrow();
        recent.since.filter(|it| *it < complete_at)?;
        Some(Member {
            channel: Arc::downgrade(&channel),
            changed: channel.subscribe(),
            next: recent.first
                + recent
                    .batches
                    .partition_point(|it| it.fetched_at < complete_at),
            filter: Filter::new(fetcher.scope.clone(), fetcher.cursor.clone()),
            joined_at: Instant::now(),
            complete_at,
        })
    }

    fn start(&self, node: &Arc<Node>) -> Arc<Channel> {
        let mut current = self.channel.lock();
        if let Some(channel) = current.upgrade() {
            return channel;
        }
        let channel = Arc::new(Channel::new(Recent::default()));
        *current = Arc::downgrade(&channel);
        drop(current);
        tokio::spawn(read(
            node.clone(),
            channel.clone(),
            Arc::downgrade(&self.candidates),
        ));
        channel
    }
}

async fn read(node: Arc<Node>, channel: Arc<Channel>, candidates: Weak<()>) -> Option<()> {
    let all: Vec<_> = node.engine.store().ids().collect();
    let cursor = Start::Now.cursor(&node, &all).await.ok()?;
    channel.send_modify(|recent| recent.since = Some(Instant::now()));
    let mut fetcher = Fetcher::new(node, Scope::default(), &cursor, HEARTBEAT);
    while candidates.strong_count() > SUBSCRIPTIONS_MIN / 2 {
        let update = fetcher.next().await.ok()?;
        let batch = Indexed::new(update, fetcher.cursor.is_cut)?;
        let pause = PAUSE_FOR_EACH * channel.receiver_count() as u32;
        let pauses = batch.items.len() < KEPT_BYTES / 32 && pause.as_millis() > 0;
        channel.send_modify(|recent| recent.push(batch));
        if pauses {
            sleep(pause).await;
        }
    }
    None
}

/// A subscription's place in the shared batches.
pub(super) struct Member {
    channel: Weak<Channel>,
    changed: watch::Receiver<Recent>,
    next: usize,
    filter: Filter,
    joined_at: Instant,
    complete_at: Instant,
}

impl Member {
    /// Waits for items or a heartbeat, and moves the fetcher's cursor past them. Returns `None` if the fetcher has to take
    /// over. Cancel-safe.
    pub async fn next(&mut self, fetcher: &mut Fetcher) -> Option<Update> {
        loop {
            let Some(batch) = self.next_batch()? else {
                self.changed.changed().await.ok()?;
                continue;
            };
            self.next += 1;
            batch.add_to(&mut self.filter, fetcher.node.engine.store())?;
            let heartbeat = batch.complete_at.filter(|it| *it > self.complete_at);
            let is_due = heartbeat
                .is_some_and(|it| it - self.complete_at >= fetcher.heartbeat - HEARTBEAT / 2);
            if self.filter.bytes() > 0 || is_due {
                let items = self.filter.take();
                // At first the subscription may be ahead of the batches, and the later of two cuts is one too.
                let is_cut =
                    batch.is_cut && (fetcher.cursor.is_cut || heartbeat > Some(self.joined_at));
                fetcher.advance(&items).ok()?;
                fetcher.cursor.is_cut = is_cut;
                self.complete_at = heartbeat.unwrap_or(self.complete_at);
                return Some((items, heartbeat));
            }
        }
    }

    /// The outer `None` means that the batch is gone, and the inner one that it has yet to come.
    fn next_batch(&self) -> Option<Option<Arc<Indexed>>> {
        let channel = self.channel.upgrade()?;
        let recent = channel.borrow();
        Some(
            recent
                .batches
                .get(self.next.checked_sub(recent.first)?)
                .cloned(),
        )
    }
}
