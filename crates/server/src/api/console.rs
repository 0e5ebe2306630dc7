//! Serves the console like a client of the API port, but lets it only read unless `console-writes` is on.

use std::net::SocketAddr;
use std::sync::Arc;

use coterie_config::acl::Account;
use coterie_executor::clients::Client;
use coterie_executor::cluster::ports::PortKind;
use coterie_executor::node::Node;
use coterie_executor::spec::{Categories, CommandSpec};
use coterie_executor::{Flags, table};
use coterie_protocol::{OwnedRequest, Request};
use tokio::io::DuplexStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::{ApiError, Caller, Connection, ErrorKind, port};
use crate::admission::{Arrival, Registered};

/// The console's own search for hot keys, which ends by itself.
const BRIEF_PROFILE: &str = "HOTKEYS START METRICS 2 CPU NET COUNT 20 DURATION 5";

/// Largest size of the replies to one request. A browser can't show more.
pub const REPLY_BYTES_MAX: usize = 16 << 20;

/// A client for the time of one request of the console.
pub struct Console(Arc<Connection>);

/// Why the console's commands were not executed.
pub struct Refused {
    pub status: hyper::StatusCode,
    pub message: String,
}

impl From<ApiError> for Refused {
    fn from(error: ApiError) -> Self {
        Refused {
            message: error.message.clone(),
            status: error.into_response().status(),
        }
    }
}

impl Console {
    /// Registers a client that acts as this user, whatever credentials its requests have.
    pub fn open(
        node: &Arc<Node>,
        ends: (SocketAddr, SocketAddr),
        user: Arc<Account>,
    ) -> Result<Self, Refused> {
        let arrival = Arrival::over_tcp(node.clients.next_id(), ends, PortKind::PLAIN, -1);
        let registered =
            Registered::new(node.clone(), arrival).ok_or_else(ApiError::too_many_clients)?;
        let (stopping, tracked) = (CancellationToken::new(), TaskTracker::new().token());
        let mut connection = Connection::new(node.clone(), registered, stopping, tracked);
        connection.console_user = Some(user);
        Ok(Console(Arc::new(connection)))
    }

    pub fn client(&self) -> Arc<Client> {
        self.0.client().clone()
    }

    /// Executes commands in their order, and returns their replies in RESP3.
    pub async fn pipeline(
        self,
        database: u32,
        requests: Vec<OwnedRequest>,
    ) -> Result<Vec<u8>, Refused> {
        Ok(self
            .caller(database)?
            .pipeline(requests)
            .await?
            .into_bytes())
    }

    /// Executes commands atomically, and returns the reply of `EXEC`.
    pub async fn transaction(
        self,
        database: u32,
        requests: Vec<OwnedRequest>,
    ) -> Result<Vec<u8>, Refused> {
        Ok(self.caller(database)?.transaction(requests).await?.bytes)
    }

    /// Answers the HTTP requests that arrive on a stream.
    pub async fn serve(self, stream: DuplexStream) {
        port::serve(Box::new(stream), self.0).await;
    }

    fn caller(&self, database: u32) -> Result<Caller, ApiError> {
        let mut caller = Caller::new(&self.0, None)?;
        caller.select(database)?;
        Ok(caller)
    }
}

/// Checks a command that the console executes by another way than [`Console`].
pub fn admit(node: &Node, request: Request<'_>) -> Result<(), Refused> {
    Ok(check(node, request)?)
}

pub(super) fn check(node: &Node, request: Request<'_>) -> Result<(), ApiError> {
    if node.config.load().console_writes {
        return Ok(());
    }
    let spec = table::lookup(request)?.spec;
    let has = |word: &[u8]| request.iter().any(|it| it.eq_ignore_ascii_case(word));
    let refused = if (request.iter()).eq(BRIEF_PROFILE.split(' ').map(str::as_bytes)) {
        match node
            .hot_keys
            .latest()
            .map(|it| (it.plan.count, it.plan.duration_ms))
        {
            None | Some((20, Some(5000))) => return Ok(()),
            Some(_) => "replace another client's HOTKEYS result".to_owned(),
        }
    } else if !only_reads(spec) {
        format!("run {}", spec.name.replace('|', " ").to_uppercase())
    } else if spec.is_query() && has(b"WITHCURSOR") {
        // An index has only a few, which applications need.
        "open cursors".to_owned()
    } else {
        return Ok(());
    };
    let message = format!(
        "The console is read-only, and does not {refused}. To allow that, set 'console-writes yes' on this node."
    );
    Err(ApiError::new(ErrorKind::Forbidden, message))
}

fn only_reads(spec: &CommandSpec) -> bool {
    let risky = Categories::ADMIN | Categories::DANGEROUS | Categories::SCRIPTING;
    let reads_data = spec.flags.contains(Flags::READONLY)
        && !spec.flags.may_write()
        && !spec.flags.intersects(Flags::ADMIN | Flags::INTERNAL)
        && !spec.categories.intersects(risky);
    spec.describes_server || reads_data && !spec.has_side_effects
}
