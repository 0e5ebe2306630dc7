//! Serves a watch as one page for each request. A client's watcher is kept in between, since opening one searches the log.

use std::any::Any;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use coterie_protocol::watch::Page;
use futures_util::FutureExt as _;
use tokio_util::task::AbortOnDropHandle;

use super::{Selection, Watcher};
use crate::executor::{CommandError, CommandResult};
use crate::node::Node;
use crate::node::clients::Client;

/// Time for which a watcher waits for its client's next request.
const KEPT_FOR: Duration = Duration::from_secs(60);
/// Time for which a request without a timeout waits at a watcher that may have more.
const GRACE: Duration = Duration::from_millis(50);

/// Ends the wait for events, with an empty page or an error.
pub(crate) type Timeout = Pin<Box<dyn Future<Output = CommandResult> + Send>>;

struct Kept {
    watcher: Watcher,
    cursor: String,
    _expiry: AbortOnDropHandle<()>,
}

/// Returns the next events after a cursor. Without a timeout, an empty page means that the client has all changes that were
/// committed before the call.
pub(crate) async fn poll(
    node: &Arc<Node>,
    client: &Arc<Client>,
    selection: Selection,
    cursor: &[u8],
    mut timeout: Option<Timeout>,
) -> Result<Page, CommandError> {
    let mut cursor = cursor.to_vec();
    if let Some((mut watcher, page)) = take(client, &selection, &cursor) {
        let page = if timeout.is_none() && watcher.is_complete() && !watcher.is_caught_up {
            let grace: Timeout = Box::pin(tokio::time::sleep(GRACE).map(Ok));
            find_events(&mut watcher, page, &mut Some(grace)).await?
        } else {
            find_events(&mut watcher, page, &mut timeout).await?
        };
        if timeout.is_some() || !page.events.is_empty() {
            return Ok(keep(client, watcher, page));
        }
        // Only a new subscription has a heartbeat at once, which proves that nothing is missing.
        cursor = page.cursor.into_bytes();
    }
    let mut watcher = Watcher::open(node, selection, &cursor).await?;
    let page = watcher.next().await?;
    let page = find_events(&mut watcher, page, &mut timeout).await?;
    Ok(keep(client, watcher, page))
}

/// Skips empty pages.
async fn find_events(
    watcher: &mut Watcher,
    mut page: Page,
    timeout: &mut Option<Timeout>,
) -> Result<Page, CommandError> {
    while page.events.is_empty() {
        match timeout {
            None if watcher.is_caught_up => break,
            None => {}
            Some(timeout) => tokio::select! {
                biased;
                ended = timeout => return ended.map(|()| page),
                waited = watcher.wait() => waited?,
            },
        }
        page = watcher.next().await?;
    }
    Ok(page)
}

/// Returns the client's watcher and an empty page, if the request continues its watch.
fn take(client: &Client, selection: &Selection, cursor: &[u8]) -> Option<(Watcher, Page)> {
    let kept = client.watcher.lock().take()?;
    let kept = *kept.downcast::<Kept>().ok()?;
    let own = &kept.watcher.selection;
    let account = |it: &Selection| it.account.as_ref().map(Arc::as_ptr);
    let continues = kept.cursor.as_bytes() == cursor
        && (own.database, &own.keys) == (selection.database, &selection.keys)
        && account(own) == account(selection);
    continues.then(|| (kept.watcher, Page::new(kept.cursor, Vec::new())))
}

fn keep(client: &Arc<Client>, watcher: Watcher, page: Page) -> Page {
    let weak = Arc::downgrade(client);
    let expiry = tokio::spawn(async move {
        tokio::time::sleep(KEPT_FOR).await;
        if let Some(client) = weak.upgrade() {
            replace(&client, None);
        }
    });
    let kept = Kept {
        watcher,
        cursor: page.cursor.clone(),
        _expiry: AbortOnDropHandle::new(expiry),
    };
    replace(client, Some(Box::new(kept)));
    page
}

fn replace(client: &Client, kept: Option<Box<dyn Any + Send>>) {
    // Dropped after the unlock, since a subscription takes locks of its own.
    let _earlier = std::mem::replace(&mut *client.watcher.lock(), kept);
}
