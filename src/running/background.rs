//! Background tasks of a node: expiry, eviction, checkpoints, statistics, certificates, and limits of clients.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use coterie_base::allocator::purge_above;
use coterie_base::clock;
use coterie_base::databases::Databases;
use coterie_base::offload::offload;
use coterie_base::working_memory::Consumer;
use coterie_config::Config;
use coterie_disk::wal::{Hold, LogOffset};
use coterie_engine::ExpiryCycle;
use coterie_engine::linearizable::history::history_start;
use coterie_executor::clients::Client;
use coterie_executor::clients::route_checks::RouteSampler;
use coterie_executor::clients::slow_clients::SlowClients;
use coterie_executor::cluster::ClusterView;
use coterie_executor::metadata::last_backup;
use coterie_executor::node::Node;
use coterie_executor::node::checkpoints::{is_checkpoint_due, make_checkpoint};
use coterie_executor::readiness::catching_up;
use coterie_executor::telemetry::latency::EXPIRE_CYCLE;
use coterie_executor::telemetry::rates;
use coterie_executor::telemetry::resources::Resources;
use coterie_protocol::NodeId;
use coterie_replication::Replication;

use super::index_share::IndexShare;

/// Number of keys checked in one step of the expiry cycle before other tasks get their turn.
const EXPIRY_STEP: usize = 1024;
/// Highest number of steps per tick, for each unit of `active-expire-effort`.
const EXPIRY_STEPS: u32 = 25;

/// Removes expired keys `hz` times a second, in more steps if many have expired.
pub async fn expire(node: Arc<Node>) {
    let mut cycle = ExpiryCycle::default();
    loop {
        let config = node.config.load_full();
        clock::next_tick(Duration::from_secs(1) / config.hz.max(1)).await;
        node.recover_messages();
        node.engine.age_creation_pins();
        node.engine.waited_keys().note_expiries(node.now_ms());
        node.forget_expiries().await;
        if !node.active_expire.load(Relaxed) || node.messages.is_backlogged() {
            continue;
        }
        let now_ms = node.now_ms();
        if node.pause.holds(true, now_ms).is_some() {
            continue;
        }
        let mut worked = Duration::ZERO;
        let mut is_capped = true;
        for _ in 0..EXPIRY_STEPS * config.active_expire_effort {
            let began = Instant::now();
            let has_more = cycle.step(&node.engine, EXPIRY_STEP, now_ms);
            worked += began.elapsed();
            if !has_more {
                is_capped = false;
                break;
            }
            tokio::task::yield_now().await;
        }
        let caps = &node.statistics.expiry_caps;
        caps.fetch_add(is_capped.into(), Relaxed);
        note_expiry_cycle(&node, &config, worked);
    }
}

fn note_expiry_cycle(node: &Node, config: &Config, worked: Duration) {
    let microseconds = worked.as_micros() as u64;
    node.statistics
        .expire_cycle_microseconds
        .fetch_add(microseconds, Relaxed);
    let limit_ms = config.latency_monitor_threshold;
    if limit_ms > 0 && microseconds / 1000 >= limit_ms {
        node.latency
            .note(EXPIRE_CYCLE, node.now_ms(), microseconds / 1000);
    }
}

/// Decides when to read the allocator's statistics, which costs more than all other work of an idle main thread.
#[derive(Default)]
struct MemoryPolls {
    /// The number of commands, bytes from clients and bytes of data at the last tick.
    seen: (u64, u64, usize),
    quiet_ticks: u64,
}

impl MemoryPolls {
    /// After this many quiet ticks, only one in this many is due.
    const IDLE_TICKS: u64 = 10;
    /// A quiet tick has fewer commands, and fewer bytes of input and of changes in size.
    const QUIET_COMMANDS: u64 = 16;
    const QUIET_BYTES: u64 = 16 << 10;

    fn is_due(&mut self, node: &Node) -> bool {
        let now = (
            node.statistics.commands_processed.load(Relaxed),
            node.statistics.input_bytes.load(Relaxed),
            node.engine.store().allocated_bytes(),
        );
        let (commands, input, data) = std::mem::replace(&mut self.seen, now);
        let is_quiet = now.0.abs_diff(commands) < Self::QUIET_COMMANDS
            && now.1.abs_diff(input) + (now.2.abs_diff(data) as u64) < Self::QUIET_BYTES
            && node.engine.working_memory().used() == 0;
        self.quiet_ticks = if is_quiet { self.quiet_ticks + 1 } else { 0 };
        self.quiet_ticks < Self::IDLE_TICKS || self.quiet_ticks.is_multiple_of(Self::IDLE_TICKS)
    }
}

/// Samples counters for their growth rates, and memory use for its peak. Also checks deadlines for a stalled `cluster` thread.
pub async fn sample(node: Arc<Node>) {
    let mut ticks = clock::ticks(rates::INTERVAL);
    let mut polls = MemoryPolls::default();
    let mut last = ticks.tick().await;
    let mut routes = RouteSampler::default();
    loop {
        let now = ticks.tick().await;
        let elapsed = now - last;
        last = now;
        let statistics = &node.statistics;
        let pairs = [
            (&statistics.rates.commands, &statistics.commands_processed),
            (&statistics.rates.input_bytes, &statistics.input_bytes),
            (&statistics.rates.output_bytes, &statistics.output_bytes),
        ];
        for (rate, counter) in pairs {
            rate.sample(counter.load(Relaxed), elapsed);
        }
        let (received, sent) = node.link_bytes();
        statistics.rates.link_input.sample(received, elapsed);
        statistics.rates.link_output.sample(sent, elapsed);
        // Health checks may be rare, and must not take a later index for one that the start has left unfinished.
        if !node.indexes.are_rebuilt() {
            catching_up(&node, &ClusterView::of(&node));
        }
        if polls.is_due(&node) {
            node.note_memory(node.used_memory());
        }
        node.audit.report_dropped();
        node.hot_keys.stop_if_due(node.now_ms());
        routes.sample(
            node.replication().map(|it| &**it),
            &node.blocked.route_checks,
        );
        node.replication().inspect(|it| it.check_deadlines());
    }
}

/// Samples disk space and the memory limit, which can both change while the node runs.
pub(crate) async fn sample_resources(node: Arc<Node>) {
    loop {
        let reader = node.clone();
        let read = move || {
            reader.sample_usable_memory();
            Resources::read(reader.engine.log())
        };
        let resources = offload(read).await;
        *node.resources.lock() = resources;
        clock::next_tick(Duration::from_secs(1)).await;
    }
}

/// Interval at which the files of the certificates are read.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);

/// Puts certificates in force whose files were replaced.
pub async fn renew_certificates(node: Arc<Node>) {
    let Some(certificates) = node.certificates.get() else {
        return;
    };
    loop {
        clock::next_tick(RENEWAL_INTERVAL).await;
        let certificates = certificates.clone();
        offload(move || certificates.refresh()).await;
    }
}

/// Evicts keys when memory is above a limit that was lowered, even if no client writes.
pub async fn evict(node: Arc<Node>) {
    let mut ticks = clock::ticks(Duration::from_millis(100));
    let mut indexes = IndexShare::default();
    let mut caches = node.engine.working_memory().reservation(Consumer::Client);
    loop {
        let config = node.config.load_full();
        node.resize_working_memory();
        node.update_headroom(&config);
        caches.resize(node.cache_bytes());
        match config.maxmemory {
            0 => indexes = IndexShare::default(),
            _ => indexes.update(&node, &config),
        }
        node.share_eviction(&config);
        evict_excess(&node, &config).await;
        indexes.note_evicted(&node);
        let is_exceeded = node.is_out_of_memory(&config);
        let exceeded = &node.statistics.memory_exceeded;
        exceeded.lock().note(is_exceeded, node.now_ms());
        ticks.tick().await;
    }
}

async fn evict_excess(node: &Node, config: &Config) {
    let Some(settings) = node.eviction(config) else {
        return;
    };
    if node.pause.holds(true, node.now_ms()).is_some() {
        return;
    }
    while let Ok(1..) = node.evict(&settings, node.moment(config)) {
        tokio::task::yield_now().await;
    }
}

/// Time without a request from which a client counts as silent.
const SILENT_AFTER_MS: u64 = 1000;

/// Tells a connection that its client is silent, and disconnects it after `timeout`. Monitors, subscribers and
/// blocked clients stay connected.
fn check_idle(node: &Node, client: &Client, timeout_ms: u64, now_ms: u64) {
    let idle_ms = now_ms.saturating_sub(client.active_ms.load(Relaxed));
    if idle_ms >= SILENT_AFTER_MS {
        client.report_silence();
    }
    if timeout_ms == 0 || idle_ms <= timeout_ms {
        return;
    }
    let details = client.details.lock();
    let is_exempt = details.monitor
        || details.is_replica
        || details.blocked
        || details.is_busy
        || details.listens_to != [0; 3];
    drop(details);
    if !is_exempt {
        tracing::debug!(client = client.id, "disconnected an idle client");
        node.clients.kill(client);
    }
}

/// Disconnects clients that are idle, or have had too many unread messages for too long even if no new ones arrive. Repeats
/// announcements of this node's subscriptions that could not be sent to other nodes at once.
pub async fn tend_clients(node: Arc<Node>) {
    let mut ticks = clock::ticks(Duration::from_secs(1));
    loop {
        ticks.tick().await;
        let (config, now_ms) = (node.config.load_full(), node.now_ms());
        node.clients.sample(|client| {
            check_idle(&node, client, u64::from(config.timeout) * 1000, now_ms);
            client.check_outbox(&config.client_output_buffer_limit.pubsub);
        });
        node.probe_silent_nodes();
        node.share_subscribers(None);
        if node.remote.is_behind() {
            node.refresh_watch();
        }
    }
}

/// Tells clients that cache keys of a `FLUSHALL` or `FLUSHDB` in a cluster, which empties the partitions one by one.
pub async fn send_delayed_invalidation(node: Arc<Node>) {
    loop {
        node.tracking.emptied().await;
        node.send_delayed_invalidation();
    }
}

/// Returns freed pages to the system once they exceed half of the pool. The allocator would keep them for ten seconds, in
/// which large requests can leave several times the pool behind.
pub async fn purge_freed_memory(node: Arc<Node>) {
    let pool = node.engine.working_memory();
    loop {
        pool.churned().await;
        let kept_bytes = pool.limit() / 2;
        if let Err(error) = offload(move || purge_above(kept_bytes)).await {
            tracing::debug!(%error, "freed memory was not returned to the system");
        }
    }
}

/// Disconnects the clients with the largest buffers if all exceed `maxmemory-clients`, or if working memory is short.
pub async fn evict_clients(node: Arc<Node>) {
    let mut ticks = clock::ticks(Duration::from_millis(100));
    let mut slow = SlowClients::default();
    loop {
        tokio::select! {
            biased;
            _ = ticks.tick() => {}
            () = node.clients.overdrawn.notified() => {}
        }
        let config = node.config.load();
        let limit = config.maxmemory_clients.bytes(config.maxmemory);
        let spare_bytes = node.room_for_replies(&config).unwrap_or(0);
        drop(config);
        let (clients, setting) = match limit.map(|bytes| node.clients.above_memory_limit(bytes)) {
            Some(above) if !above.is_empty() => (above, "maxmemory-clients"),
            _ => (
                slow.choose(
                    &node.clients,
                    node.engine.working_memory(),
                    spare_bytes,
                    node.now_ms(),
                ),
                "max-working-memory",
            ),
        };
        for client in clients {
            tracing::warn!(
                client = client.id,
                address = client.address,
                "evicted a client: clients use more than {setting}"
            );
            node.clients.kill(&client);
            node.statistics.evicted_clients.fetch_add(1, Relaxed);
        }
    }
}

/// Longest pause after a failed checkpoint. The pause is [`CHECKPOINT_REST`] times as long as the failed attempt, so
/// that a full disk is not written to all the time.
const CHECKPOINT_RETRY: Duration = Duration::from_secs(30);
const CHECKPOINT_REST: u32 = 10;

/// Makes a checkpoint when the log has grown or lacks space, when the last one is old, or when one is scheduled.
pub async fn checkpoint(node: Arc<Node>) {
    let mut ticks = clock::ticks(Duration::from_secs(1));
    let mut was_stuck = false;
    loop {
        // A backup gives up its turn only for a moment between two partitions, which a tick would rarely meet.
        let mut turn = node.engine.checkpoints().finished();
        tokio::select! {
            _ = ticks.tick() => {}
            _ = turn.changed() => {}
            () = node.engine.log().wait_until_short() => {}
            () = node.engine.tiering().checkpoint_wanted() => {}
        }
        last_backup::retain_log(&node);
        if node.engine.has_old_segments() {
            let engine = node.engine.clone();
            offload(move || engine.trim_history()).await;
        }
        let last = node.engine.checkpoints().status();
        if last.last_error.is_some() {
            let pause = last.last_duration.unwrap_or_default() * CHECKPOINT_REST;
            let pause = pause.clamp(Duration::from_secs(1), CHECKPOINT_RETRY);
            tokio::time::sleep(pause).await;
        }
        let is_stuck =
            node.engine.holds_checkpoints() && node.engine.lacks_room_beside_old_copies();
        if is_stuck && !was_stuck {
            tracing::error!(
                "the disk has no room for this replica's new copy beside the old one, which is kept, so its \
                 resynchronization waits. Free some space, or replace the node while the other replicas are complete"
            );
        }
        was_stuck = is_stuck;
        if is_checkpoint_due(&node) {
            // A failure is logged, and `INFO` shows it.
            let _ = make_checkpoint(&node).await;
        }
    }
}

/// Interval at which the part of the log that absent replicas still need is determined.
const RETENTION_INTERVAL: Duration = Duration::from_millis(500);

/// Keeps the log for replicas that have not received all of it, as far as `hint-log-size` allows.
pub async fn retain_log(node: Arc<Node>, replication: Arc<Replication>) {
    let log = node.engine.log().clone();
    let mut holds: HashMap<NodeId, (Hold, LogOffset)> = HashMap::new();
    loop {
        let routes = replication.routes();
        let limit = node.config.load().hint_log_size;
        // If the log lacks space, nothing is kept for replicas. They catch up by comparing data instead.
        let is_full = log.has_room_failure();
        let least = node.engine.log_back(if is_full { 0 } else { limit });
        // Finding the databases in use locks every partition, which a long command may hold.
        let keeps_hints = || {
            let all = Databases::first(node.engine.store().databases());
            let is_hinted = |id| routes.policy(id).hinted_handoff;
            all.iter().all(is_hinted) || routes.keeps_hints(&node.engine.used_databases())
        };
        let members = &routes.topology.members;
        holds.retain(|id, _| members.contains_key(id));
        for peer in replication.peers.all().iter().skip(1) {
            if members.contains_key(&peer.id) {
                let is_away = !peer.link().is_some_and(|link| link.is_up());
                let mut from = match holds.get(&peer.id) {
                    _ if is_away && !keeps_hints() => log.appended(),
                    // It acknowledges changes that its resynchronization has yet to bring.
                    Some((_, held)) if !peer.lacks.is_empty() => *held,
                    _ => history_start(peer.linearizable.acknowledged()),
                };
                if node.engine.store().has_eventual_databases() {
                    let needed = replication.needed_from(peer).await;
                    from = from.min(needed.unwrap_or(peer.acknowledged()));
                }
                let from = from.max(least);
                holds.insert(peer.id, (log.hold(from), from));
            }
        }
        clock::next_tick(RETENTION_INTERVAL).await;
    }
}
