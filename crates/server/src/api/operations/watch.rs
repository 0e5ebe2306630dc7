//! A watch as a stream of pages. It advances only while the client reads.

use coterie_protocol::watch::Page;
use futures_util::{Stream, stream};
use tokio::time::Instant;

use crate::api::connection::InProgress;
use crate::api::{ApiError, Caller, ErrorKind};
use crate::changes::Keys;
use crate::changes::watch::{COMMAND, HEARTBEAT, Selection, Watcher, admit_key};
use crate::executor::CommandError;

struct Pages {
    caller: Caller,
    watcher: Watcher,
    /// The time from which a page is sent even without events.
    due: Instant,
    _in_progress: InProgress,
}

/// Begins a watch of a key, a prefix or the caller's database. The stream ends only after an error.
pub async fn watch(
    caller: Caller,
    key: Option<Vec<u8>>,
    prefix: Option<Vec<u8>>,
    cursor: &[u8],
) -> Result<impl Stream<Item = Result<Page, ApiError>> + Send + use<>, ApiError> {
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
    caller.check_permission(&COMMAND)?;
    let _in_progress = caller.connection().begin_request()?;
    let selection = Selection {
        database: caller.database(),
        keys,
        account: Some(caller.account().clone()),
    };
    caller.with_session(|it| admit_key(caller.node(), it, &selection))?;
    let watcher = Watcher::open(caller.node(), selection, cursor).await?;
    let pages = Pages {
        caller,
        watcher,
        due: Instant::now(),
        _in_progress,
    };
    Ok(stream::unfold(Some(pages), |pages| async move {
        let mut pages = pages?;
        let page = pages.next().await;
        let rest = page.is_ok().then_some(pages);
        Some((page, rest))
    }))
}

impl Pages {
    async fn next(&mut self) -> Result<Page, ApiError> {
        loop {
            let stopping = &self.caller.connection().stopping;
            let page = stopping.run_until_cancelled(self.watcher.next()).await;
            // Either permission may have been revoked. Deleting a user may also close its connection.
            self.caller.check_permission(&COMMAND)?;
            self.caller.select(self.caller.database().0.into())?;
            // Unlike a RESP connection, one of this port serves no further request of a disabled user.
            if !self.caller.account().user().is_on {
                return Err(CommandError::line("NOPERM this user was disabled").into());
            }
            let Some(page) = page.transpose()? else {
                let message =
                    "The node is closing this connection. Resume the watch with its last cursor.";
                return Err(ApiError::new(ErrorKind::Unavailable, message));
            };
            if !page.events.is_empty() || Instant::now() >= self.due {
                self.due = Instant::now() + HEARTBEAT / 2;
                return Ok(page);
            }
        }
    }
}
