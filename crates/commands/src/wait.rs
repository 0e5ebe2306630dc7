//! `WAIT` and `WAITAOF`: wait until a connection's writes are on other nodes or on the disk. `COTERIE.WAITREPLICAS`: until
//! all writes are on Redis replicas.

use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use coterie_cluster::topology::BoxFuture;
use coterie_cluster::transport::CallError;
use coterie_disk::wal::LogOffset;
use coterie_executor::cluster::Safety;
use coterie_executor::forward::ask_others;
use coterie_executor::node::Node;
use coterie_executor::reply::encoded;
use coterie_executor::session::Session;
use coterie_executor::spec::{
    Argument, Categories, CommandSpec, Databases, Flags, Handler, Secrets, command,
};
use coterie_executor::{CommandError, Control, Deferred};
use coterie_protocol::text::parse_i64;
use tokio::time::{Instant, timeout_at};

/// By how much another node's answer may come after the time limit.
const ANSWER_MARGIN: Duration = Duration::from_millis(100);

/// The number of copies that a script is told. It can't wait, and its own writes are nowhere until it ends.
const UNCOMMITTED: i64 = 0;

const TIPS: &[&str] = &["request_policy:all_shards", "response_policy:agg_min"];

const REPLICAS: Argument = Argument::new("numreplicas", "integer");
const TIMEOUT: Argument = Argument::new("timeout", "integer");

/// Common properties of the commands that wait for writes.
const WAITS: CommandSpec = CommandSpec::NEW
    .flags(&[Flags::ENDS_BY_ITSELF])
    .group("generic");

/// The family's part of the command table.
pub static COMMANDS: &[CommandSpec] = &[
    command("wait", 3, WAITS)
        .handler(Handler::Deferred(wait))
        .summary("Waits until enough other nodes have this connection's writes.")
        .categories(&[Categories::CONNECTION])
        .tips(TIPS)
        .since("3.0.0")
        .arguments(&[REPLICAS, TIMEOUT]),
    command("waitaof", 4, WAITS)
        .handler(Handler::Deferred(wait_for_disks))
        .summary(
            "Waits until this connection's writes are on the disks of this node and of enough \
             others.",
        )
        .categories(&[Categories::CONNECTION])
        .tips(TIPS)
        .since("7.2.0")
        .arguments(&[Argument::new("numlocal", "integer"), REPLICAS, TIMEOUT]),
    command("coterie.waitreplicas", 3, WAITS)
        .handler(Handler::Deferred(wait_for_redis_replicas))
        .summary(
            "Waits until enough Redis replicas of this node have every write that the cluster has \
             acknowledged.",
        )
        .flags(&[Flags::ADMIN, Flags::NOSCRIPT, Flags::NO_MULTI])
        .databases(Databases::All)
        .secrets(Secrets::None)
        .group("server")
        .arguments(&[REPLICAS, TIMEOUT]),
];

fn wait_for_redis_replicas(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let wanted = parse_i64(call.request.arg(1)).ok_or(CommandError::NotPositive)?;
    let wanted = usize::try_from(wanted).map_err(|_| CommandError::NotPositive)?;
    let deadline = deadline(call, 2)?;
    let node = call.node.clone();
    let have = async move {
        coterie_feeds::redis_replication::outbound::wait(&node, wanted, deadline).await
    };
    Ok(call.defer(have, |reply, have| reply.integer(have as i64)))
}

fn wait(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    // For Redis, a negative number is reached already.
    let wanted = parse_i64(call.request.arg(1)).ok_or(CommandError::NotInteger)?;
    let deadline = deadline(call, 2)?;
    if call.session.request.is_in_script {
        return Ok(call.defer(ready(Ok(())), |reply, ()| reply.integer(UNCOMMITTED)));
    }
    let (node, resp, offset) = (call.node.clone(), call.session.origin.resp, written(call));
    let wanted = usize::try_from(wanted).unwrap_or(0);
    let elsewhere = elsewhere(call);
    Ok(Box::pin(async move {
        let mut have = replicas(&node, offset, wanted, deadline).await;
        for answer in elsewhere {
            // What a node that is lost has written, others have, or nobody was told of it.
            let answer = in_time(answer, deadline).await;
            let there = answer.and_then(|answer| integer(&answer));
            have = have.min(there.unwrap_or(have));
        }
        encoded(resp, |reply| reply.integer(have as i64))
    }))
}

fn wait_for_disks(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let is_local_wanted = match parse_i64(call.request.arg(1)) {
        Some(number @ 0..=1) => number == 1,
        Some(_) => {
            return Err(CommandError::line(
                "ERR value is out of range, value must between 0 and 1",
            ));
        }
        None => return Err(CommandError::NotInteger),
    };
    let wanted = parse_i64(call.request.arg(2)).ok_or(CommandError::NotPositive)?;
    let wanted = usize::try_from(wanted).map_err(|_| CommandError::NotPositive)?;
    let deadline = deadline(call, 3)?;
    if call.session.request.is_in_script {
        return Ok(call.defer(ready(Ok(())), |reply, ()| {
            reply.array(2);
            (0..2).for_each(|_| reply.integer(UNCOMMITTED));
        }));
    }
    let (node, resp, offset) = (call.node.clone(), call.session.origin.resp, written(call));
    let elsewhere = elsewhere(call);
    Ok(Box::pin(async move {
        let (is_local, mut others) = tokio::join!(
            own_disk(&node, offset, is_local_wanted, deadline),
            others(&node, offset, wanted, Safety::Durable, deadline)
        );
        for answer in elsewhere {
            let answer = in_time(answer, deadline).await;
            let there = answer.and_then(|answer| integer(&answer));
            others = others.min(there.unwrap_or(others));
        }
        encoded(resp, |reply| {
            reply.array(2);
            reply.integer(is_local.into());
            reply.integer(others as i64);
        })
    }))
}

fn has_written_elsewhere(session: &Session) -> bool {
    session.writes_elsewhere || session.origin.client.had_writes_in_doubt.load(Relaxed)
}

/// Has other nodes answer the same question, if they have written for the connection.
fn elsewhere(call: &Control<'_, '_>) -> Vec<BoxFuture<'static, Result<Bytes, CallError>>> {
    let session = &call.session;
    match has_written_elsewhere(session) && !session.origin.forwarded && call.transaction.is_none()
    {
        true => ask_others(call.node, session, call.request),
        false => Vec::new(),
    }
}

/// Waits for the answer of another node, which has the same time limit. `None` if it is lost. If it is late, nothing counts as
/// written.
async fn in_time(
    answer: BoxFuture<'static, Result<Bytes, CallError>>,
    deadline: Option<Instant>,
) -> Option<Bytes> {
    let Some(deadline) = deadline else {
        return answer.await.ok();
    };
    match timeout_at(deadline + ANSWER_MARGIN, answer).await {
        Ok(answer) => answer.ok(),
        Err(_) => Some(Bytes::from_static(b":0\r\n")),
    }
}

/// Reads the last number of a reply.
fn integer(reply: &[u8]) -> Option<usize> {
    let line = reply.trim_ascii_end().rsplit(|byte| *byte == b':').next()?;
    usize::try_from(parse_i64(line)?).ok()
}

/// Returns the log offset that other nodes must have reached.
fn written(call: &Control<'_, '_>) -> LogOffset {
    if call.session.origin.forwarded || has_written_elsewhere(call.session) {
        // The client's session does not know where its writes are in this log.
        return call.node.engine.log().appended();
    }
    call.session.last_write.unwrap_or(LogOffset::ZERO)
}

/// Returns the end of a timeout in milliseconds; `None` if it is 0, which means no limit. A transaction does not wait.
pub(crate) fn deadline(
    call: &Control<'_, '_>,
    index: usize,
) -> Result<Option<Instant>, CommandError> {
    let timeout = parse_i64(call.request.arg(index)).ok_or(CommandError::line(
        "ERR timeout is not an integer or out of range",
    ))?;
    let timeout =
        u64::try_from(timeout).map_err(|_| CommandError::line("ERR timeout is negative"))?;
    let overflows = timeout.saturating_add(call.now_ms) > i64::MAX as u64;
    if overflows && !call.node.config.load().redis_version.is_before_7_2() {
        return Err(CommandError::line("ERR timeout is out of range"));
    }
    if call.transaction.is_some() || call.session.queue.is_some() {
        return Ok(Some(Instant::now()));
    }
    let end = Instant::now().checked_add(Duration::from_millis(timeout));
    Ok(end.filter(|_| timeout > 0))
}

/// Waits for the other nodes of a cluster, or for the Redis replicas of a single server. Returns how many have the writes.
async fn replicas(
    node: &Arc<Node>,
    offset: LogOffset,
    wanted: usize,
    deadline: Option<Instant>,
) -> usize {
    let nodes = others(node, offset, wanted, Safety::Stored, deadline);
    if node.replication().is_some_and(|it| it.is_clustered()) {
        return nodes.await;
    }
    // Either kind may still come.
    tokio::select! {
        biased;
        have @ 1.. = nodes => have,
        have = coterie_feeds::redis_replication::outbound::wait(node, wanted, deadline) => have.unwrap_or(0),
    }
}

/// Waits for other nodes. Returns how many have all records up to an offset.
async fn others(
    node: &Node,
    offset: LogOffset,
    wanted: usize,
    safety: Safety,
    deadline: Option<Instant>,
) -> usize {
    if let Some(cluster) = node.cluster() {
        return cluster.wait(offset, wanted, safety, deadline).await;
    }
    // There are no other nodes, and waiting won't change that. The client waits all the same, as in Redis.
    if wanted > 0 {
        match deadline {
            Some(deadline) => tokio::time::sleep_until(deadline).await,
            None => std::future::pending().await,
        }
    }
    0
}

/// Waits for this node's own log, if requested. Returns whether the log is durable up to an offset.
async fn own_disk(
    node: &Node,
    offset: LogOffset,
    is_wanted: bool,
    deadline: Option<Instant>,
) -> bool {
    let log = node.engine.log();
    if is_wanted && log.durable() < offset {
        let mut durable = log.durable_watch();
        log.request_sync();
        let reached = durable.wait_for(|durable| *durable >= offset);
        // The result is checked below.
        match deadline {
            Some(deadline) => drop(timeout_at(deadline, reached).await),
            None => drop(reached.await),
        }
    }
    log.durable() >= offset
}
