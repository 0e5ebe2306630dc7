//! Applies the commands of a source in pipelines, as a client of this node: each exactly once, or with a failure.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::{Arc, Once};
use std::time::Duration;

use coterie_executor::clients::Client;
use coterie_executor::cluster::time_limit::tolerance;
use coterie_executor::node::Node;
use coterie_executor::reply::{Replies, Status};
use coterie_executor::session::{Origin, Session};
use coterie_executor::spec::{Categories, CommandSpec, Flags, Locks, Parts};
use coterie_executor::{Pipeline, cold, execute, execute_one, table};
use coterie_protocol::quorum::Quorum;
use coterie_protocol::{DatabaseId, OwnedRequest, Request};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::copy::is_continuation;
use super::lookout::{Lookout, resharded};
use super::redo::{Tried, redo};
use super::runner::note_error;
use super::stream::Change;
use super::trouble::{Trouble, Wish, shown, unless_halted};
use super::{across, indexes, transaction};
use crate::redis_replication::{is_repeated_add, losses, normalize, valkey_json};

/// Time that replicas get to acknowledge a pipeline. A client's limit would turn each hiccup into a new full copy.
const COMMITTED_WITHIN: Duration = Duration::from_secs(20);
/// Pause before commands are executed again.
const PAUSE: Duration = Duration::from_millis(100);
/// Number of commands of one pipeline.
const PIPELINE_MAX: usize = 1024;

/// Returns a session that may write while clients may not.
pub fn session(node: &Node) -> Session {
    let address = || "source:0".to_owned();
    let client = Client::new(0, address(), address(), true, -1, node.now_ms());
    let mut origin = Origin::new(client.into()).internal();
    origin.is_link = true;
    origin.consistency.read = Some(Quorum::Majority);
    origin.deadline = Some(Instant::now() + COMMITTED_WITHIN + tolerance(node));
    Session::of(origin)
}

/// Checks that starting inbound replication would delete nothing.
pub async fn check_empty(node: &Arc<Node>) -> Result<(), Trouble> {
    let refuse = |what: &str, way: &str| {
        let text = format!(
            "{what}, which a full sync would replace. If you don't need them, run {way} first"
        );
        Err(Trouble::Stop(text))
    };
    for number in (0..=u16::MAX).take(node.engine.store().databases() as usize) {
        let mut session = session(node);
        session.origin.database = DatabaseId(number);
        let reply = execute_one(node, &mut session, &OwnedRequest::new(&["DBSIZE"])).await;
        match &reply.bytes[..] {
            b":0\r\n" => {}
            [b':', ..] => return refuse(&format!("database {number} has keys"), "FLUSHALL"),
            error => {
                return Err(Trouble::Broken(format!(
                    "can't count the keys: {}",
                    shown(error)
                )));
            }
        }
    }
    match node.functions.libraries().iter().len() {
        0 => Ok(()),
        _ => refuse("function libraries are loaded", "FUNCTION FLUSH"),
    }
}

/// Checks that all databases are linearizable. Eventually consistent ones need the true time, and can't repeat a write safely.
pub fn check_linearizable(node: &Node) -> Result<(), Trouble> {
    let text = "a database is eventually consistent. Keep strict consistency and majority quorums (COTERIE.POLICY) \
         until after the cutover";
    match node.engine.store().has_eventual_databases() {
        true => Err(Trouble::Stop(text.to_owned())),
        false => Ok(()),
    }
}

/// Whether commands may be executed again when it is unknown what came of them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Repeat {
    /// All may.
    Any,
    /// Those may that their row calls plain.
    Plain,
}

/// Commands of a stream that are yet to be performed.
#[derive(Default)]
struct Pending {
    /// One for each database, or a master that alternates between two would cost a round trip for each command.
    pipelines: BTreeMap<u64, Vec<OwnedRequest>>,
    /// Whether one of their commands may touch another database.
    has_crossing: bool,
    /// The writes of the open transaction.
    transaction: Vec<Change>,
    /// Its published messages, which follow those.
    messages: Vec<Change>,
}

/// Executes commands for the links of one round.
pub(crate) struct Applier<'a> {
    pub(crate) node: &'a Arc<Node>,
    wishes: &'a watch::Sender<Wish>,
    /// Keeps the warning about skipped commands from being repeated for each.
    warning: Once,
}

impl<'a> Applier<'a> {
    pub(crate) fn new(node: &'a Arc<Node>, wishes: &'a watch::Sender<Wish>) -> Self {
        Applier {
            node,
            wishes,
            warning: Once::new(),
        }
    }

    pub(super) fn is_halted(&self) -> bool {
        *self.wishes.borrow() == Wish::Halt
    }

    /// Deletes all keys and libraries.
    pub(crate) async fn clear(&self) -> Result<(), Trouble> {
        let requests = vec![
            OwnedRequest::new(&["FLUSHALL"]),
            OwnedRequest::new(&["FUNCTION", "FLUSH"]),
        ];
        self.perform(0, requests, Repeat::Any).await.map(drop)
    }

    /// Applies the commands of a copy.
    pub(crate) async fn store(&self, changes: Vec<Change>) -> Result<(), Trouble> {
        let mut changes = changes.into_iter().peekable();
        while let Some((database, first)) = changes.next() {
            let may_join = |it: &Change| it.0 == database && !is_continuation(&it.1);
            let same = std::iter::from_fn(|| changes.next_if(may_join).map(|it| it.1));
            let requests = std::iter::once(first)
                .chain(same)
                .take(PIPELINE_MAX)
                .collect();
            self.perform(database, requests, Repeat::Any).await?;
        }
        Ok(())
    }

    /// Applies the commands of a master's stream.
    pub(crate) async fn apply(
        &self,
        changes: Vec<Change>,
        master: &Lookout,
    ) -> Result<(), Trouble> {
        let (mut pending, mut is_in_transaction) = (Pending::default(), false);
        for (database, change) in changes {
            let is = |name: &[u8]| change.request().name().eq_ignore_ascii_case(name);
            if is(b"multi") || is(b"exec") {
                is_in_transaction = is(b"multi") && transaction::is_possible(self.node);
                self.end_transaction(&mut pending).await?;
                continue;
            }
            check_slots(change.request(), master)?;
            if is_repeated_add(change.request()) {
                continue;
            }
            if let Some(loss) =
                losses::name_in_command(change.request()).and_then(losses::explanation)
            {
                self.warning.call_once(|| tracing::warn!("{loss}"));
                continue;
            }
            let change = normalize(change.request()).unwrap_or(change);
            let spec = vetted(change.request(), master)?;
            self.check_script(spec, master)?;
            let (spec, change) = self.translated(spec, change, master);
            if is_in_transaction && transaction::takes(spec, change.request()) {
                known_database(database, self.node.engine.store().databases())?;
                pending.transaction.push((database, change));
            } else if is_in_transaction && spec.flags.contains(Flags::PUBSUB) {
                pending.messages.push((database, change));
            } else if self.is_alone(spec, change.request()) {
                self.perform_all(&mut pending).await?;
                self.apply_alone(database, spec, &change, master).await?;
            } else {
                self.end_transaction(&mut pending).await?;
                self.enqueue(&mut pending, (database, change)).await?;
            }
        }
        self.perform_all(&mut pending).await
    }

    /// Returns a command with the effect that a change has had at its master, and the row of that command.
    fn translated(
        &self,
        spec: &'static CommandSpec,
        change: OwnedRequest,
        master: &Lookout,
    ) -> (&'static CommandSpec, OwnedRequest) {
        let (request, dialect) = (change.request(), master.dialect.unwrap_or_default());
        let of_valkey =
            valkey_json::translate(request).filter(|_| master.has_valkey_json == Some(true));
        match of_valkey.or_else(|| dialect.translate(request, self.node)) {
            Some(other) => (
                table::find(other.request()).map_or(spec, |it| it.spec),
                other,
            ),
            None => (spec, change),
        }
    }

    /// Adds a command to the pipeline of its database, after performing all if it must not overtake another's.
    async fn enqueue(
        &self,
        pending: &mut Pending,
        (database, change): Change,
    ) -> Result<(), Trouble> {
        let request = change.request();
        let crosses = table::find(request).is_ok_and(|it| may_cross(it.spec, request));
        let has_others = pending.pipelines.keys().any(|other| *other != database);
        let is_full = (pending.pipelines.get(&database)).is_some_and(|it| it.len() == PIPELINE_MAX);
        if is_full || has_others && (crosses || pending.has_crossing) {
            self.perform_pipelines(pending).await?;
        }
        pending.pipelines.entry(database).or_default().push(change);
        pending.has_crossing |= crosses;
        Ok(())
    }

    async fn end_transaction(&self, pending: &mut Pending) -> Result<(), Trouble> {
        let packed = transaction::pack(take(&mut pending.transaction));
        for change in packed.into_iter().chain(take(&mut pending.messages)) {
            self.enqueue(pending, change).await?;
        }
        Ok(())
    }

    async fn perform_all(&self, pending: &mut Pending) -> Result<(), Trouble> {
        self.end_transaction(pending).await?;
        self.perform_pipelines(pending).await
    }

    /// Refuses a script in a cluster: the node that it is forwarded to would take its writes for a client's.
    fn check_script(&self, spec: &CommandSpec, master: &Lookout) -> Result<(), Trouble> {
        let is_script = spec.categories.contains(Categories::SCRIPTING)
            && spec.flags.contains(Flags::MAY_REPLICATE);
        if is_script && self.node.others().is_some() {
            return Err(Trouble::Stop(format!(
                "{} replicates scripts instead of their effects, which only a standalone node supports. Set \
                 'lua-replicate-commands yes' on the source",
                master.address()
            )));
        }
        Ok(())
    }

    async fn perform_pipelines(&self, pending: &mut Pending) -> Result<(), Trouble> {
        pending.has_crossing = false;
        for (database, pipeline) in take(&mut pending.pipelines) {
            self.perform(database, pipeline, Repeat::Plain).await?;
        }
        Ok(())
    }

    /// Returns whether a command touches more than its keys, or more than this cluster lets one command touch.
    fn is_alone(&self, spec: &CommandSpec, request: Request<'_>) -> bool {
        let mut keys = spec.keys.of(request);
        let Some(first) = keys.next() else {
            return spec.flags.contains(Flags::WRITE);
        };
        let store = self.node.engine.store();
        let is_spread = self.node.others().is_some()
            && spec.parts == Parts::Refused
            && keys.any(|key| store.partition_of(key) != store.partition_of(first));
        is_spread || spec.locks.covers_everything(request)
    }

    async fn apply_alone(
        &self,
        database: u64,
        spec: &CommandSpec,
        change: &OwnedRequest,
        master: &Lookout,
    ) -> Result<(), Trouble> {
        let request = change.request();
        let (name, address) = (shown(request.name()), master.address());
        let (is_wide, is_flush) = (
            spec.locks.covers_everything(request),
            spec.parts != Parts::Refused,
        );
        if is_wide && master.is_shard() && spec.keys.of(request).len() == 0 {
            return Err(Trouble::Anew(format!(
                "{name} on {address} applies to only one shard of the source"
            )));
        }
        if is_wide && !is_flush && self.node.others().is_some() {
            return Err(Trouble::Anew(format!(
                "a cluster can't execute this {name} from {address}"
            )));
        }
        if !is_wide && spec.keys.of(request).len() > 0 {
            return across::apply(self, database, spec, request).await;
        }
        match self
            .perform(database, vec![change.clone()], Repeat::Plain)
            .await
        {
            Err(Trouble::Stop(error)) if spec.categories.contains(Categories::SEARCH) => {
                unless_halted(self.wishes, indexes::recover(self, address, &error)).await
            }
            // Each master of a Redis Cluster has the libraries, and tells of their changes.
            Err(Trouble::Stop(error)) if master.is_shard() && is_known_already(&error) => Ok(()),
            done => done.map(drop),
        }
    }

    /// Executes commands until all have taken effect, in their order for each key. Returns their replies.
    pub(crate) async fn perform(
        &self,
        database: u64,
        mut requests: Vec<OwnedRequest>,
        repeat: Repeat,
    ) -> Result<Vec<Vec<u8>>, Trouble> {
        let mut replies = vec![Vec::new(); requests.len()];
        let mut places: Vec<usize> = (0..requests.len()).collect();
        let mut may_have_changed = false;
        while !requests.is_empty() {
            let latest = self.perform_once(database, &requests).await?;
            let (latest, culprits): (Vec<_>, Vec<_>) = (requests.iter().zip(latest.iter()))
                .map(|it| transaction::outcome(it.0.request(), it.1))
                .unzip();
            let statuses: Vec<Status> = latest.iter().map(|reply| reply.status).collect();
            let wrong = statuses.iter().position(|status| *status == Status::Failed);
            let failed = statuses
                .iter()
                .position(|status| *status != Status::Applied);
            let error = wrong.or(failed).map(|index| {
                failure(
                    culprits[index].as_ref().unwrap_or(&requests[index]),
                    latest[index].bytes,
                )
            });
            let is_too_large = failed.is_some_and(|index| cold::is_too_large(latest[index].bytes));
            for (place, reply) in places.iter().zip(latest) {
                replies[*place] = reply.bytes.to_vec();
            }
            let Some(error) = error else {
                break;
            };
            let again = match wrong {
                // Otherwise the error may come from the commands that failed or were repeated before it.
                Some(_) if wrong == failed && !may_have_changed => {
                    return Err(Trouble::Stop(error));
                }
                Some(_) => None,
                // A full sync brings the command's result in parts.
                None if is_too_large => None,
                None => redo(&tried(&requests, &statuses, repeat)),
            };
            let Some(again) = again.filter(|_| !self.is_halted()) else {
                return Err(Trouble::Anew(error));
            };
            may_have_changed |= again
                .iter()
                .any(|index| !matches!(statuses[*index], Status::Refused(_)));
            note_error(self.node, format!("{error}; retrying"));
            places = again.iter().map(|index| places[*index]).collect();
            requests = (again.iter().map(|index| take(&mut requests[*index]))).collect();
            sleep(PAUSE).await;
        }
        Ok(replies)
    }

    async fn perform_once(
        &self,
        database: u64,
        requests: &[OwnedRequest],
    ) -> Result<Replies, Trouble> {
        let database = known_database(database, self.node.engine.store().databases())?;
        let mut session = session(self.node);
        session.origin.database = database;
        let replies = execute(self.node, &mut session, Pipeline::new(requests)).await;
        // A single node never has to wait, and would keep the thread from its other tasks.
        tokio::task::yield_now().await;
        Ok(replies)
    }
}

/// Checks that a database of the source is among the `databases` here.
pub(super) fn known_database(database: u64, databases: u32) -> Result<DatabaseId, Trouble> {
    let number = u16::try_from(database).ok();
    let known = number.filter(|it| u32::from(*it) < databases);
    known.map(DatabaseId).ok_or_else(|| {
        Trouble::Stop(format!(
            "the source uses database {database}: raise 'databases' here"
        ))
    })
}

/// Asks for a new copy if a master of a Redis Cluster imports or drops the keys of whole slots.
fn check_slots(request: Request<'_>, master: &Lookout) -> Result<(), Trouble> {
    let is = |index, word: &[u8]| {
        request
            .get(index)
            .is_some_and(|it| it.eq_ignore_ascii_case(word))
    };
    if !master.is_shard() {
        Ok(())
    } else if is(0, b"cluster") && is(1, b"flushslot") {
        Err(Trouble::Anew(format!(
            "{} has flushed a slot",
            master.address()
        )))
    } else if is(0, b"cluster") || is(0, b"trimslots") || is(0, b"restore-asking") {
        Err(resharded())
    } else {
        Ok(())
    }
}

/// Returns the row of a command that a master may send: one that changes data, in the slots of that master.
fn vetted(request: Request<'_>, master: &Lookout) -> Result<&'static CommandSpec, Trouble> {
    let changes = |spec: &&CommandSpec| {
        let is_eventually_consistent =
            spec.flags.may_write() || spec.categories.contains(Categories::SCRIPTING);
        is_eventually_consistent && !spec.flags.contains(Flags::INTERNAL)
    };
    let spec = table::find(request).ok().map(|it| it.spec);
    match spec.filter(changes) {
        Some(spec) if spec.keys.of(request).all(|key| master.serves(key)) => Ok(spec),
        Some(_) => Err(resharded()),
        None => Err(Trouble::Stop(format!(
            "{} sent {}, which is not a write command that this server supports",
            master.address(),
            shown(request.name())
        ))),
    }
}

/// Returns whether a command may touch another database than its own, as `MOVE` and `COPY` do.
fn may_cross(spec: &CommandSpec, request: Request<'_>) -> bool {
    let has_several = spec.parts == Parts::Refused && spec.keys.of(request).len() > 1;
    has_several || !matches!(spec.locks, Locks::Keys)
}

fn is_known_already(error: &str) -> bool {
    error.ends_with("already exists") || error.ends_with("Library not found")
}

fn tried<'r>(requests: &'r [OwnedRequest], statuses: &[Status], repeat: Repeat) -> Vec<Tried<'r>> {
    let tried = |(request, status): (&'r OwnedRequest, &Status)| {
        let request = request.request();
        let spec = table::find(request).ok().map(|it| it.spec);
        Tried {
            status: *status,
            keys: spec.map_or_else(Vec::new, |it| it.keys.of(request).collect()),
            is_blind: repeat == Repeat::Any || transaction::is_plain(request),
        }
    };
    requests.iter().zip(statuses).map(tried).collect()
}

/// Names a command, its key and its error. Values stay out of the log.
fn failure(request: &OwnedRequest, reply: &[u8]) -> String {
    let request = request.request();
    let key = table::find(request)
        .ok()
        .and_then(|it| it.spec.keys.of(request).next());
    let key = key.map(|key| format!(" of the key \"{}\"", shown(key)));
    let error = shown(reply.get(1..).unwrap_or_default());
    format!(
        "{}{} failed here: {error}",
        shown(request.name()),
        key.unwrap_or_default()
    )
}
