//! `/api/commands` and `/api/permitted`: the commands that the console runs for its user.

use std::collections::VecDeque;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use coterie_base::lock::Mutex;
use coterie_executor::clients::Client;
use coterie_executor::reply::limit::TOO_LARGE;
use coterie_feeds::changes::watch;
use coterie_protocol::{OwnedRequest, frame};
use coterie_server::api::console::REPLY_BYTES_MAX;
use serde::Deserialize;
use tokio::time::timeout;

use super::ANSWERED_WITHIN;
use crate::http::Site;
use crate::http::refusal::Refusal;
use crate::http::visitor::Visitor;

/// Highest number of commands in one request.
const COMMANDS_MAX: usize = 2000;
const WATCHES_MAX: usize = 16;

/// The clients of the latest `COTERIE.WATCH` requests, by the hash of their user and selection.
#[derive(Default)]
pub struct Watches(Mutex<VecDeque<(u64, Arc<Client>)>>);

impl Watches {
    /// Gives a client the watcher of the poll before, since opening one searches the log. The command checks that it fits.
    fn hand_over(&self, selection: impl Hash, client: &Arc<Client>) {
        let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(selection);
        let mut latest = self.0.lock();
        let place = latest.iter().position(|it| it.0 == hash);
        let earlier = place.and_then(|it| latest.remove(it));
        latest.push_front((hash, client.clone()));
        let _oldest = latest.remove(WATCHES_MAX);
        drop(latest);
        if let Some((_, earlier)) = earlier {
            watch::hand_over(&earlier, client);
        }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct Commands {
    #[serde(default)]
    db: u32,
    /// The arguments of each, in Base64.
    commands: Vec<Vec<String>>,
    #[serde(default)]
    is_atomic: bool,
}

impl Commands {
    fn requests(&self) -> Result<Vec<OwnedRequest>, Refusal> {
        let requests = Option::<Vec<_>>::from_iter(self.commands.iter().map(|it| decode(it)));
        let requests = requests.filter(|it| (1..=COMMANDS_MAX).contains(&it.len()));
        requests.ok_or(Refusal::Parameter("commands"))
    }
}

/// Returns for each command whether the user may run it, and runs none.
pub async fn permitted(
    mut visitor: Visitor,
    Json(body): Json<Commands>,
) -> Result<Json<Vec<bool>>, Refusal> {
    visitor.select(u16::try_from(body.db).map_err(|_| Refusal::Parameter("db"))?)?;
    let requests = body.requests()?;
    Ok(Json(
        requests.iter().map(|it| visitor.may_run(it)).collect(),
    ))
}

/// Returns the replies in RESP3, or that of `EXEC` for a transaction.
pub async fn commands(
    State(site): State<Arc<Site>>,
    visitor: Visitor,
    Json(body): Json<Commands>,
) -> Result<Vec<u8>, Refusal> {
    let requests = body.requests()?;
    let console = visitor.console()?;
    let client = console.client();
    if requests[0].request().name() == b"COTERIE.WATCH" {
        let selection = (visitor.account().name(), body.db, body.commands[0].get(2..));
        site.watches.hand_over(selection, &client);
    }
    let running = async move {
        match body.is_atomic {
            true => console.transaction(body.db, requests).await,
            false => console.pipeline(body.db, requests).await,
        }
    };
    let node = site.node.clone();
    // A command that still waits must neither pop an element for nobody, nor keep its client.
    let limited = async move {
        let outcome = timeout(ANSWERED_WITHIN, running).await;
        outcome.inspect_err(|_| node.clients.kill(&client)).ok()
    };
    let outcome = site.console.run(ANSWERED_WITHIN * 6 / 5, limited).await;
    let replies = outcome.ok().flatten().ok_or(Refusal::Unanswered)??;
    match replies.len() <= REPLY_BYTES_MAX && !has_overflowed(&replies) {
        true => Ok(replies),
        false => Err(Refusal::TooLarge),
    }
}

fn has_overflowed(mut replies: &[u8]) -> bool {
    std::iter::from_fn(|| replies.split_off(..frame::length(replies)?)).any(|it| it == TOO_LARGE)
}

fn decode(words: &[String]) -> Option<OwnedRequest> {
    let words = words.iter().map(|it| BASE64_STANDARD.decode(it).ok());
    let words = Option::<Vec<_>>::from_iter(words)?;
    (!words.is_empty()).then(|| OwnedRequest::new(&words))
}
