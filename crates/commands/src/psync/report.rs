//! The replicas of a node and their offsets, for `ROLE` and `INFO`.

use std::sync::atomic::Ordering::Relaxed;

use coterie_executor::feeds::outbound::{Module, Replica};
use coterie_executor::node::Node;
use coterie_protocol::ReplyWriter;

use crate::report::{Field, Value};

/// Writes the reply of `ROLE` on a master.
pub fn role(node: &Node, reply: &mut ReplyWriter<'_>) {
    let mut replicas = node.feeds.followers();
    replicas.retain(|replica| replica.is_online.load(Relaxed));
    reply.array(3);
    reply.bulk(b"master");
    reply.integer(
        node.feeds
            .current()
            .map_or(0, |feed| feed.extent().1 as i64),
    );
    reply.array(replicas.len());
    for replica in replicas {
        reply.array(3);
        reply.bulk(replica.host.as_bytes());
        reply.bulk(replica.port.to_string().as_bytes());
        reply.bulk(replica.offset().unwrap_or(0).to_string().as_bytes());
    }
}

/// Returns the fields of `INFO replication` from `connected_slaves` on.
pub fn replication(node: &Node) -> Vec<Field> {
    let (feed, replicas) = (node.feeds.current(), node.feeds.followers());
    let (first, end) = feed.as_ref().map(|it| it.extent()).unwrap_or_default();
    let id = (feed.as_ref()).map_or_else(|| node.feeds.next_id(node), |it| it.id.clone());
    let mut fields = vec![Field::new("connected_slaves", Value::count(replicas.len()))];
    for (index, replica) in replicas.iter().enumerate() {
        let missing = feed.as_ref().map(|it| it.missing_modules(replica));
        fields.push(Field::of(
            "slave",
            index.to_string(),
            describe(replica, &missing.unwrap_or_default(), node.now_ms()),
        ));
    }
    let size = node.config.load().repl_backlog_size;
    fields.extend([
        Field::new("master_failover_state", Value::text("no-failover")),
        Field::new("master_replid", Value::text(id)),
        Field::new("master_replid2", Value::text("0".repeat(40))),
        Field::new("master_repl_offset", Value::count(end)),
        Field::new("second_repl_offset", Value::Integer(-1)),
        Field::new("repl_backlog_active", Value::flag(feed.is_some())),
        Field::new("repl_backlog_size", Value::count(size)),
        Field::new(
            "repl_backlog_first_byte_offset",
            Value::count(first + u64::from(feed.is_some())),
        ),
        Field::new("repl_backlog_histlen", Value::count(end - first)),
    ]);
    fields
}

fn describe(replica: &Replica, missing: &[Module], now_ms: u64) -> Value {
    let (offset, heard_ms) = replica.acknowledged.lock().unwrap_or((0, now_ms));
    let state = match replica.is_online.load(Relaxed) {
        true => "online",
        false => "send_bulk",
    };
    let mut fields = vec![
        ("ip".into(), Value::text(&replica.host)),
        ("port".into(), Value::count(replica.port)),
        ("state".into(), Value::text(state)),
        ("offset".into(), Value::count(offset)),
        (
            "lag".into(),
            Value::count(now_ms.saturating_sub(heard_ms) / 1000),
        ),
    ];
    if !missing.is_empty() {
        let names = Vec::from_iter(missing.iter().map(|it| it.name()));
        fields.push(("missing_modules".into(), Value::text(names.join("+"))));
    }
    Value::Record(fields)
}

/// Returns the counters of `INFO stats`.
pub fn syncs(node: &Node) -> impl Iterator<Item = Field> {
    let names = ["sync_full", "sync_partial_ok", "sync_partial_err"].into_iter();
    (names.zip(&node.feeds.syncs))
        .map(|(name, count)| Field::new(name, Value::count(count.load(Relaxed))))
}
