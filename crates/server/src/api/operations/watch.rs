//! A watch as a stream of encoded pages. It advances only while the client reads.

use coterie_executor::clients::Charge;
use coterie_feeds::changes::Keys;
use coterie_feeds::changes::watch::{COMMAND, HEARTBEAT, Selection, Watcher, admit_key};
use coterie_protocol::OwnedRequest;
use coterie_protocol::watch::Page;
use futures_util::Stream;
use tokio::time::Instant;

use crate::api::streams::{Listener, Outlet};
use crate::api::{ApiError, Caller, body};

/// Turns a page, or the error that ends a watch, into the items of a stream.
type Encoder<I> = fn(Result<Page, ApiError>) -> I;

/// Begins a watch of a key, a prefix or the caller's database. It ends after an error, or anywhere if it is killed.
pub async fn watch<I: Iterator<Item: Send> + Send + 'static>(
    caller: Caller,
    key: Option<Vec<u8>>,
    prefix: Option<Vec<u8>>,
    cursor: &[u8],
    encode: Encoder<I>,
) -> Result<impl Stream<Item = I::Item> + Send + use<I>, ApiError> {
    let keys = match (key, prefix) {
        (None, None) => Keys::All,
        (Some(key), None) => Keys::One(key),
        (None, Some(prefix)) => Keys::Prefix(prefix),
        _ => {
            return Err(ApiError::invalid(
                "A watch takes a key or a prefix, not both.",
            ));
        }
    };
    caller.node().check_users_of(caller.database())?;
    caller.check_permission(&COMMAND)?;
    let selection = Selection {
        database: caller.database(),
        keys,
        account: Some(caller.account().clone()),
    };
    let node = caller.node().clone();
    let listener = Listener::register(caller, OwnedRequest::new(&COMMAND))?;
    admit_key(&node, &listener.session, &selection)?;
    let mut watcher = Watcher::open(&node, selection, cursor).await?;
    watcher.charge_to(listener.client());
    Ok(listener.spawn(move |listener, outlet| send_pages(listener, watcher, encode, outlet)))
}

async fn send_pages<I: Iterator<Item: Send> + Send + 'static>(
    mut listener: Listener,
    mut watcher: Watcher,
    encode: Encoder<I>,
    outlet: Outlet<I::Item>,
) -> Option<()> {
    // The time from which a page is sent even without events.
    let mut due = Instant::now();
    let error = loop {
        let page = match listener.receive(watcher.next()).await {
            Ok(Ok(page)) if page.events.is_empty() && Instant::now() < due => continue,
            Ok(Ok(page)) => page,
            Ok(Err(error)) => break error.into(),
            Err(error) => break error,
        };
        due = Instant::now() + HEARTBEAT / 2;
        let bytes = page.size();
        let _charge = Charge::new(listener.client(), bytes);
        for item in body::convert(bytes, move || encode(Ok(page))).await {
            outlet.send(item).await?;
        }
    };
    drop(watcher);
    for item in encode(Err(error)) {
        outlet.send(item).await?;
    }
    Some(())
}
