//! Keeps watchers between the requests of `COTERIE.WATCH`, since opening one searches the log.
//!
//! A cursor can't name a place within a large key, so a new watcher would start over there, again and again for a client
//! with a pool of connections. The node therefore hands such a watcher to any connection of its user.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::Duration;

use coterie_base::lock::Mutex;
use coterie_base::test_hooks::random_range;
use coterie_executor::clients::Client;
use coterie_executor::node::Node;
use coterie_protocol::watch::Page;
use tokio_util::task::AbortOnDropHandle;

use super::{Selection, TAG_SEPARATOR, Watcher};
use crate::changes::Feed;

/// Time for which a watcher waits for the next request.
const KEPT_FOR: Duration = Duration::from_secs(60);
/// Number of watchers that can outlast their connections. Each may hold a large value.
const UNFINISHED_MAX: usize = 16;

/// A watcher with the cursor of its last page, until a request takes it.
type Slot = Mutex<Option<(Watcher, String)>>;

/// Keeps a slot alive until it is dropped or its time is over. A task owns the slot, since a watcher owns its node.
struct Kept {
    slot: Weak<Slot>,
    _owner: AbortOnDropHandle<()>,
}

/// The watcher of a client's last request.
type Last = Mutex<Option<Kept>>;

/// A node's watchers that have come further than their cursors can say, oldest first.
#[derive(Default)]
pub(in crate::changes) struct Unfinished(Mutex<VecDeque<(String, Kept)>>);

impl Kept {
    /// It also ends with `end`.
    fn new(slot: Arc<Slot>, end: impl Future<Output = ()> + Send + 'static) -> Kept {
        Kept {
            slot: Arc::downgrade(&slot),
            _owner: AbortOnDropHandle::new(tokio::spawn(async move {
                let _ = tokio::time::timeout(KEPT_FOR, end).await;
                drop(slot);
            })),
        }
    }

    fn take(self, selection: &Selection, cursor: &[u8]) -> Option<(Watcher, String)> {
        let slot = self.slot.upgrade()?;
        let mut kept = slot.lock();
        kept.take_if(|(watcher, own)| own.as_bytes() == cursor && watcher.selection.is(selection))
    }
}

impl Unfinished {
    fn add(&self, cursor: String, kept: Kept) {
        let mut all = self.0.lock();
        all.push_back((cursor, kept));
        let _oldest = (all.len() > UNFINISHED_MAX).then(|| all.pop_front());
        drop(all);
    }

    fn remove(&self, cursor: &[u8]) -> Option<Kept> {
        let mut all = self.0.lock();
        let index = all.iter().position(|it| it.0.as_bytes() == cursor)?;
        all.remove(index).map(|it| it.1)
    }
}

/// Returns the watcher that a request continues, and an empty page.
pub(super) fn take(
    node: &Node,
    client: &Client,
    selection: &Selection,
    cursor: &[u8],
) -> Option<(Watcher, Page)> {
    let own = client.extensions.get::<Last>().lock().take();
    let kept = Feed::of(node).unfinished.remove(cursor).or(own)?;
    let (watcher, cursor) = kept.take(selection, cursor)?;
    Some((watcher, Page::new(cursor, Vec::new())))
}

/// Passes the watcher of one client's last page on to another, for a front end whose requests each have a client of their own.
pub fn hand_over(from: &Client, to: &Client) {
    let kept = from.extensions.get::<Last>().lock().take();
    let _earlier = std::mem::replace(&mut *to.extensions.get::<Last>().lock(), kept);
}

/// Keeps a watcher for the request that follows a page.
pub(super) fn keep(node: &Node, client: &Arc<Client>, watcher: Watcher, mut page: Page) -> Page {
    let is_exact = watcher.cursor().is_exact();
    // Several pages may end at this cursor, and a request that is repeated must not get the next of them.
    if !is_exact && !page.cursor.contains(TAG_SEPARATOR) {
        let tag = random_range(0..u64::MAX);
        page.cursor = format!("{}{TAG_SEPARATOR}{tag:x}", page.cursor);
    }
    let is_unfinished = !is_exact && !watcher.is_caught_up;
    let slot = Arc::new(Slot::new(Some((watcher, page.cursor.clone()))));
    if is_unfinished {
        // A client that is evicted must take this memory along.
        let client = client.clone();
        let kept = Kept::new(slot.clone(), async move { client.killed().await });
        Feed::of(node).unfinished.add(page.cursor.clone(), kept);
    }
    let kept = Kept::new(slot, std::future::pending());
    let _earlier = client.extensions.get::<Last>().lock().replace(kept);
    page
}
