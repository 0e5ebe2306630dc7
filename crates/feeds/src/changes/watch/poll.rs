//! Serves a watch as one page for each request.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use coterie_executor::clients::Client;
use coterie_executor::node::Node;
use coterie_executor::{CommandError, CommandResult};
use coterie_protocol::watch::Page;
use futures_util::FutureExt as _;

use super::kept::{keep, take};
use super::{Selection, Watcher};

/// Time for which a request without a timeout waits at a watcher that may have more.
const GRACE: Duration = Duration::from_millis(50);

/// Ends the wait for events, with an empty page or an error.
pub type Timeout = Pin<Box<dyn Future<Output = CommandResult> + Send>>;

/// Returns the next events after a cursor. Without a timeout, an empty page means that the client has all changes that were
/// committed before the call.
pub async fn poll(
    node: &Arc<Node>,
    client: &Arc<Client>,
    selection: Selection,
    cursor: &[u8],
    mut timeout: Option<Timeout>,
) -> Result<Page, CommandError> {
    let mut cursor = cursor.to_vec();
    if let Some((mut watcher, page)) = take(node, client, &selection, &cursor) {
        watcher.charge_to(client);
        let page = if timeout.is_none() && watcher.is_complete() && !watcher.is_caught_up {
            let grace: Timeout = Box::pin(tokio::time::sleep(GRACE).map(Ok));
            find_events(&mut watcher, page, &mut Some(grace)).await?
        } else {
            find_events(&mut watcher, page, &mut timeout).await?
        };
        if timeout.is_some() || !page.events.is_empty() {
            return Ok(keep(node, client, watcher, page));
        }
        // Only a new subscription has a heartbeat at once, which proves that nothing is missing.
        cursor = page.cursor.into_bytes();
    }
    let mut watcher = Watcher::open(node, selection, &cursor).await?;
    watcher.charge_to(client);
    let page = watcher.next().await?;
    let page = find_events(&mut watcher, page, &mut timeout).await?;
    Ok(keep(node, client, watcher, page))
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
