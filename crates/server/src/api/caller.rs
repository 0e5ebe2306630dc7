//! The sender of one request: executes commands as its ACL user, with the request's database and quorums.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use coterie_base::lock::Mutex;
use coterie_base::working_memory::SMALL_BYTES;
use coterie_config::acl::Account;
use coterie_executor::admission::permissions;
use coterie_executor::node::Node;
use coterie_executor::pipeline::entry::is_about_connection;
use coterie_executor::reply::{Replies, Reply};
use coterie_executor::session::{Consistency, Session};
use coterie_executor::turns::share_wakeups;
use coterie_executor::{CommandError, Flags, Pipeline, execute, table};
use coterie_protocol::quorum::Quorum;
use coterie_protocol::{DatabaseId, OwnedRequest, RespVersion};
use hyper::header::{AUTHORIZATION, HeaderValue};
use hyper::{HeaderMap, Uri};
use tokio::runtime::Handle;

use super::connection::Charge;
use super::query::Query;
use super::{ApiError, Connection, ErrorKind, console, cors, credentials};
use crate::admission::{PROTECTED, is_denied};

const FOREIGN_HOST: &str = "Without a password, the API answers only at an IP address, as localhost, or by the \
    'cluster-announce-hostname'. Use one of these, or set a password.";

/// An authenticated request. It is cheap to clone.
#[derive(Clone)]
pub struct Caller {
    connection: Arc<Connection>,
    account: Arc<Account>,
    /// The `Authorization` header.
    credentials: Option<HeaderValue>,
    database: DatabaseId,
    consistency: Consistency,
    resp: RespVersion,
    /// The last large replies, which count against the connection while its response is made of them.
    replies: Arc<Mutex<Option<Charge>>>,
}

/// Whether commands are executed between `MULTI` and `EXEC`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Pipeline,
    Transaction,
}

impl Caller {
    /// Checks protected mode and the credentials. The caller begins in database 0, with RESP3.
    pub fn new(
        connection: &Arc<Connection>,
        credentials: Option<HeaderValue>,
    ) -> Result<Caller, ApiError> {
        Ok(Caller {
            account: log_in(connection, credentials.as_ref())?,
            credentials,
            connection: connection.clone(),
            database: DatabaseId(0),
            consistency: Consistency::default(),
            resp: RespVersion::Resp3,
            replies: Arc::default(),
        })
    }

    /// The same for the head of a request, whose host it checks, too.
    pub fn authenticate(
        connection: &Arc<Connection>,
        headers: &HeaderMap,
        uri: &Uri,
    ) -> Result<Caller, ApiError> {
        let node = &connection.node;
        let caller = Caller::new(connection, headers.get(AUTHORIZATION).cloned())?;
        // Another site can make its name resolve to this node (DNS rebinding), but knows no password.
        if !caller.has_password() {
            let announced = &node.config.load().cluster_announce_hostname;
            if !credentials::is_own_host(cors::host(headers, uri), announced) {
                return Err(ApiError::new(ErrorKind::Forbidden, FOREIGN_HOST));
            }
        }
        Ok(caller)
    }

    /// Checks that a new request with the same credentials would be the same user's, and could run a command.
    pub fn verify(&mut self, command: &OwnedRequest) -> Result<(), ApiError> {
        self.check_request(command)?;
        self.select(self.database.0.into())?;
        if !self.account.user().is_on {
            return Err(CommandError::line("NOPERM this user was disabled").into());
        }
        match Arc::ptr_eq(
            &log_in(&self.connection, self.credentials.as_ref())?,
            &self.account,
        ) {
            true => Ok(()),
            false => Err(CommandError::line("NOPERM this user was deleted").into()),
        }
    }

    pub fn node(&self) -> &Arc<Node> {
        &self.connection.node
    }

    pub fn connection(&self) -> &Arc<Connection> {
        &self.connection
    }

    pub fn account(&self) -> &Arc<Account> {
        &self.account
    }

    pub fn database(&self) -> DatabaseId {
        self.database
    }

    pub fn has_password(&self) -> bool {
        !self.account.is_open()
    }

    /// Selects a database. A rule against `SELECT` keeps a user in the first one.
    pub fn select(&mut self, database: u32) -> Result<(), ApiError> {
        if database >= self.node().engine.store().databases() {
            return Err(CommandError::DatabaseOutOfRange.into());
        }
        if database != 0 {
            self.check_permission(&["SELECT", itoa::Buffer::new().format(database)])?;
        }
        self.database = DatabaseId(database as u16);
        Ok(())
    }

    /// Overrides the quorums of the database's policy.
    pub(crate) fn set_levels(
        &mut self,
        read: Option<Quorum>,
        write: Option<Quorum>,
    ) -> Result<(), ApiError> {
        if read.or(write).is_some() {
            self.check_permission(&["COTERIE.CONSISTENCY"])?;
        }
        (self.consistency.read, self.consistency.write) = (read, write);
        Ok(())
    }

    /// Applies the parameters `db`, `read` and `write`.
    pub fn configure(&mut self, query: &Query<'_>) -> Result<(), ApiError> {
        if query.is_empty() {
            return Ok(());
        }
        self.select(query.parse("db")?.unwrap_or(0))?;
        self.set_levels(query.parse("read")?, query.parse("write")?)
    }

    pub fn set_resp(&mut self, version: RespVersion) {
        self.resp = version;
    }

    /// Checks that the user may run a command, without running it.
    pub(crate) fn check_permission(&self, words: &[&str]) -> Result<(), ApiError> {
        match self.account.is_unrestricted() {
            true => Ok(()),
            false => self.check_request(&OwnedRequest::new(words)),
        }
    }

    fn check_request(&self, request: &OwnedRequest) -> Result<(), ApiError> {
        let command = table::lookup(request.request())?;
        Ok(self
            .with_session(|it| permissions::admit(self.node(), it, command, request.request()))?)
    }

    /// Calls a function with a session of the caller's user.
    fn with_session<T>(&self, call: impl FnOnce(&Session) -> T) -> T {
        let mut session = self.connection.take_session();
        self.prepare(&mut session);
        let result = call(&session);
        self.connection.return_session(session);
        result
    }

    /// Gives a session the caller's user and settings.
    pub fn prepare(&self, session: &mut Session) {
        let user = session.origin.user.as_ref();
        if !(session.authenticated && user.is_some_and(|it| Arc::ptr_eq(it, &self.account))) {
            session.log_in(&self.account);
        }
        session.set_resp(self.resp);
        session.origin.database = self.database;
        session.origin.consistency = self.consistency;
        // HTTP clients can't follow `MOVED`.
        session.origin.proxied = true;
        // A look at a key in the console must not save it from eviction.
        session.origin.no_touch = self.connection.console_user.is_some();
    }

    /// Refuses a command that comes from the console, and needs `console-writes`.
    pub(crate) fn check_console(&self, request: &OwnedRequest) -> Result<(), ApiError> {
        match self.connection.console_user {
            Some(_) => console::check(self.node(), request.request()),
            None => Ok(()),
        }
    }

    /// Executes a command. An error reply is returned as an error.
    pub async fn run(&self, request: OwnedRequest) -> Result<Reply, ApiError> {
        let bytes = self
            .begin(vec![request], Mode::Pipeline)?
            .await?
            .into_bytes();
        ApiError::check(&bytes)?;
        Ok(Reply::new(bytes))
    }

    /// Executes commands in their order, but not atomically. Their errors are among the replies.
    pub async fn pipeline(&self, requests: Vec<OwnedRequest>) -> Result<Replies, ApiError> {
        self.begin(requests, Mode::Pipeline)?.await
    }

    /// Executes commands atomically, and returns the reply of `EXEC`.
    pub async fn transaction(&self, requests: Vec<OwnedRequest>) -> Result<Reply, ApiError> {
        let replies = self.begin(requests, Mode::Transaction)?.await?;
        let mut last: &[u8] = &[];
        for reply in replies.iter() {
            ApiError::check(reply.bytes)?;
            last = reply.bytes;
        }
        Ok(Reply::new(last.to_vec()))
    }

    fn begin(
        &self,
        mut requests: Vec<OwnedRequest>,
        mode: Mode,
    ) -> Result<Execution<'_>, ApiError> {
        let (mut may_block, mut shares_wakeups, mut only_reads) = (false, true, true);
        for request in &requests {
            let flags = self.admit(request, mode)?;
            only_reads &= flags.contains(Flags::READONLY);
            may_block |= flags.contains(Flags::BLOCKING);
            shares_wakeups &= flags.intersects(Flags::WRITE | Flags::READONLY);
        }
        *self.replies.lock() = None;
        let connection = self.connection.clone();
        let bytes = requests.iter().map(OwnedRequest::allocated_bytes).sum();
        may_block &= mode == Mode::Pipeline;
        let waiting = may_block.then(|| connection.begin_wait()).transpose()?;
        let held = (
            connection.begin_request()?,
            connection.charge(bytes),
            waiting,
        );
        connection.client().traffic.commands.add(requests.len());
        let mut session = connection.take_session();
        self.prepare(&mut session);
        let work = async move {
            let (node, _held) = (&connection.node, held);
            if node.messages.is_backlogged() {
                Box::pin(node.messages.room()).await;
            }
            if mode == Mode::Transaction {
                // By itself: if it is refused, the commands must not run one by one.
                let multi = Pipeline::new(vec![OwnedRequest::new(&["MULTI"])]);
                let reply = execute(node, &mut session, multi).await;
                if session.queue.is_none() {
                    connection.return_session(session);
                    return reply;
                }
                requests.push(OwnedRequest::new(&["EXEC"]));
            }
            let limit = connection
                .console_user
                .as_ref()
                .map(|_| console::REPLY_BYTES_MAX);
            let replies = execute(
                node,
                &mut session,
                Pipeline::new(requests).timed().limited_to(limit),
            )
            .await;
            session.publish(node.now_ms());
            connection.return_session(session);
            replies
        };
        Ok(Execution {
            caller: self,
            only_reads,
            work: Some(Box::pin(work)),
            may_block,
            shares_wakeups,
        })
    }

    /// Counts large replies. Requests that arrive together all begin below the connection's limit, so reads are checked again.
    fn keep(&self, replies: Replies, only_reads: bool) -> Result<Replies, ApiError> {
        let bytes = replies.allocated_bytes();
        if bytes > SMALL_BYTES {
            if only_reads {
                self.connection.check_memory(0)?;
            }
            *self.replies.lock() = self.connection.charge(bytes);
        }
        Ok(replies)
    }

    /// Counts the memory of a response in place of the replies that it is made of.
    ///
    /// # Errors
    /// The connection would hold too much.
    pub(crate) fn count_response(&self, bytes: usize) -> Result<(), ApiError> {
        *self.replies.lock() = None;
        if bytes > SMALL_BYTES {
            self.connection.check_memory(bytes)?;
            *self.replies.lock() = self.connection.charge(bytes);
        }
        Ok(())
    }

    /// Makes the checks that must refuse all commands of a request. Returns the command's flags.
    fn admit(&self, owned: &OwnedRequest, mode: Mode) -> Result<Flags, ApiError> {
        self.check_console(owned)?;
        let request = owned.request();
        let flags = table::by_name(request.name()).map_or(Flags::empty(), |it| it.spec.flags);
        if flags.intersects(Flags::ENDS_MULTI | Flags::REFUSES_MULTI)
            || mode == Mode::Transaction && is_about_connection(request)
        {
            let advice = match self.connection.console_user {
                Some(_) => "Use redis-cli instead of the console",
                None => {
                    "For a transaction, post only its commands to /multi-exec, or set `atomic` in gRPC"
                }
            };
            return Err(ApiError::invalid(format!(
                "ERR '{}' needs a connection, and the caller has none. {advice}",
                request.name().escape_ascii()
            )));
        }
        let limit = self.node().config.load().proto_max_bulk_len;
        if request.iter().any(|argument| argument.len() as u64 > limit) {
            let message = "ERR string exceeds maximum allowed size (proto-max-bulk-len)";
            return Err(ApiError::new(ErrorKind::TooLarge, message));
        }
        Ok(flags)
    }
}

fn log_in(
    connection: &Connection,
    credentials: Option<&HeaderValue>,
) -> Result<Arc<Account>, ApiError> {
    if let Some(user) = &connection.console_user {
        return Ok(user.clone());
    }
    if is_denied(&connection.node, connection.client().is_local) {
        return Err(ApiError::of_line(PROTECTED[1..].trim_end().as_bytes()));
    }
    credentials::account(connection, credentials.map(HeaderValue::as_bytes))
}

/// Commands that come to their end although hyper drops the request of a client that has left, unless it is killed.
struct Execution<'c> {
    caller: &'c Caller,
    only_reads: bool,
    work: Option<Pin<Box<dyn Future<Output = Replies> + Send>>>,
    /// Such work is dropped with its session instead, so that nothing is popped for a client that has left.
    may_block: bool,
    /// Set until the first poll of reads and writes. Other commands may call nodes whose links no shared wakeup covers.
    shares_wakeups: bool,
}

impl Future for Execution<'_> {
    type Output = Result<Replies, ApiError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        // Taken out, so that work which panics is not resumed.
        let mut work = self
            .work
            .take()
            .expect("a future is not polled after its end");
        let connection = &self.caller.connection;
        let (node, client) = (&connection.node, connection.client().id);
        let polled = match std::mem::take(&mut self.shares_wakeups) {
            true => share_wakeups(node, client, || work.as_mut().poll(context)),
            false => work.as_mut().poll(context),
        };
        if polled.is_pending() {
            self.work = Some(work);
        }
        polled.map(|replies| self.caller.keep(replies, self.only_reads))
    }
}

impl Drop for Execution<'_> {
    fn drop(&mut self) {
        if let Some(work) = self.work.take()
            && !self.may_block
            && let Ok(runtime) = Handle::try_current()
        {
            let client = self.caller.connection.client().clone();
            runtime.spawn(async move {
                tokio::select! {
                    biased;
                    () = client.killed() => {}
                    _ = work => {}
                }
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use coterie_commands::known_commands;
    use coterie_config::Config;
    use coterie_executor::cluster::ports::PortKind;
    use tokio_util::sync::CancellationToken;
    use tokio_util::task::TaskTracker;

    use super::*;
    use crate::admission::{Arrival, Registered};

    #[test]
    fn protected_mode_refuses_other_machines_while_there_is_no_password() {
        let directory = tempfile::tempdir().unwrap();
        let node = Node::made_up(directory.path(), Config::default(), known_commands());
        let refusal = |peer: &str| {
            let ends = (peer.parse().unwrap(), "192.0.2.1:80".parse().unwrap());
            let registered = Registered::new(
                node.clone(),
                Arrival::over_tcp(1, ends, PortKind::PLAIN, -1),
            );
            let (stopping, tracked) = (CancellationToken::new(), TaskTracker::new().token());
            let connection = Arc::new(Connection::new(
                node.clone(),
                registered.unwrap(),
                stopping,
                tracked,
            ));
            let caller = Caller::authenticate(
                &connection,
                &HeaderMap::new(),
                &Uri::from_static("http://[::1]/"),
            );
            caller.err().map(|error| error.kind)
        };
        assert_eq!(refusal("127.0.0.1:1"), None);
        assert_eq!(refusal("192.0.2.2:1"), Some(ErrorKind::Forbidden));
        node.acl.set_default_password(b"hidden");
        assert_eq!(refusal("192.0.2.2:1"), Some(ErrorKind::Unauthenticated));
    }
}
