//! Counters of the server's activity, for `INFO` and `LATENCY`.

use std::mem::take;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use coterie_base::allocator::defragment::Counts;
pub use coterie_base::histogram::Histogram;
use coterie_base::lock::Mutex;

use crate::telemetry::rates::Rates;
use crate::telemetry::request_latency::RequestLatency;

/// Number of operations in progress.
#[derive(Default)]
pub struct Gauge(AtomicU64);

impl Gauge {
    /// Counts an operation until the returned guard is dropped.
    pub fn enter(&self) -> Entered<'_> {
        self.0.fetch_add(1, Relaxed);
        Entered(self)
    }

    /// Returns the number of operations in progress.
    pub fn count(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

/// An operation that a [`Gauge`] counts, until this is dropped.
pub struct Entered<'g>(&'g Gauge);

impl Drop for Entered<'_> {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Relaxed);
    }
}

/// Total and current duration of a condition, in milliseconds.
#[derive(Clone, Copy, Default, Debug)]
pub struct Spell {
    since_ms: Option<u64>,
    /// Total duration of the earlier periods.
    before_ms: u64,
}

impl Spell {
    /// Records whether the condition holds now.
    pub fn note(&mut self, is_so: bool, now_ms: u64) {
        match (is_so, self.since_ms) {
            (true, None) => self.since_ms = Some(now_ms),
            (false, Some(_)) => {
                self.before_ms += self.current_ms(now_ms);
                self.since_ms = None;
            }
            _ => {}
        }
    }

    /// Returns the duration of the current period; 0 if the condition does not hold.
    pub fn current_ms(&self, now_ms: u64) -> u64 {
        (self.since_ms).map_or(0, |since_ms| now_ms.saturating_sub(since_ms))
    }

    /// Returns the total duration of all periods.
    pub fn total_ms(&self, now_ms: u64) -> u64 {
        self.before_ms + self.current_ms(now_ms)
    }
}

/// The work of defragmentation.
#[derive(Clone, Copy, Default, Debug)]
pub struct Defragmentation {
    pub counts: Counts,
    /// The share of a core that it may use at the moment.
    pub cpu_percent: u32,
    pub running: Spell,
}

/// Values that counters kept elsewhere had at the last reset of the statistics. These counters only grow.
#[derive(Clone, Copy, Default, Debug)]
pub struct Baseline {
    /// Number of expired keys.
    pub expired: u64,
    /// Number of expired fields of hashes.
    pub expired_fields: u64,
    /// Number of scripts that have left the cache to make room.
    pub evicted_scripts: u64,
    /// Number of large values and databases freed in the background.
    pub reclaimed: u64,
    /// Bytes received from other nodes.
    pub link_input: u64,
    /// Bytes sent to other nodes.
    pub link_output: u64,
}

/// Totals of the commands that have entered the slow log.
#[derive(Default)]
pub struct SlowCommands {
    /// Their number.
    pub count: AtomicU64,
    /// Their durations together, in microseconds.
    pub microseconds: AtomicU64,
    /// The longest duration, in microseconds.
    pub microseconds_max: AtomicU64,
}

impl SlowCommands {
    /// Counts a command.
    pub fn add(&self, microseconds: u64) {
        self.count.fetch_add(1, Relaxed);
        self.microseconds.fetch_add(microseconds, Relaxed);
        self.microseconds_max.fetch_max(microseconds, Relaxed);
    }
}

/// Counters of one command.
#[derive(Default)]
pub struct CommandCounters {
    /// Number of executions.
    pub calls: AtomicU64,
    /// Total duration of all executions, in nanoseconds.
    pub nanoseconds: AtomicU64,
    /// Number of times that it was refused before execution.
    pub rejected: AtomicU64,
    /// Number of error replies.
    pub failed: AtomicU64,
    /// Durations of the executions.
    pub durations: Histogram,
}

/// All counters of a server. Connections count in a [`Tally`] of their own and add it here once per batch.
pub struct Statistics {
    commands: Box<[CommandCounters]>,
    /// Number of accepted connections.
    pub connections: AtomicU64,
    /// Number of connections refused because of `maxclients`.
    pub rejected_connections: AtomicU64,
    /// Number of executed commands, without the internal ones that carry them between nodes.
    pub commands_processed: AtomicU64,
    /// Those of them that were executed for the clients of other nodes.
    pub commands_for_others: AtomicU64,
    /// Requests that other nodes have forwarded here, and count as well.
    pub forwarded_here: AtomicU64,
    /// Reads that this node has answered for partitions that it does not lead.
    pub follower_reads: AtomicU64,
    /// Requests that have locked several partitions of a group.
    pub spanning: AtomicU64,
    /// Bytes read from clients.
    pub input_bytes: AtomicU64,
    /// Bytes sent to clients.
    pub output_bytes: AtomicU64,
    /// Number of lookups that found a key.
    pub keyspace_hits: AtomicU64,
    /// Number of lookups that did not find a key.
    pub keyspace_misses: AtomicU64,
    /// Number of transactions that changed something, since the start.
    pub changes: AtomicU64,
    /// Value of `changes` when the last successful checkpoint began.
    pub changes_saved: AtomicU64,
    /// Values of other counters at the last reset.
    pub baseline: Mutex<Baseline>,
    /// Number of reads from client sockets.
    pub reads: AtomicU64,
    /// Number of writes to client sockets.
    pub writes: AtomicU64,
    /// Number of blocked clients whose wait has a timeout.
    pub limited_waits: Gauge,
    /// Number of entries in the checkpoint that the server started from.
    pub loaded_keys: AtomicU64,
    /// Number of expiry cycles that reached their limit before all expired keys were removed.
    pub expiry_caps: AtomicU64,
    /// Time during which memory stayed above its limit despite eviction.
    pub memory_exceeded: Mutex<Spell>,
    pub defragmentation: Mutex<Defragmentation>,
    /// Time spent removing expired keys, in microseconds.
    pub expire_cycle_microseconds: AtomicU64,
    /// Number of evicted keys.
    pub evicted_keys: AtomicU64,
    /// Number of connections closed because of `maxmemory-clients` or `max-working-memory`.
    pub evicted_clients: AtomicU64,
    /// Number of error replies.
    pub error_replies: AtomicU64,
    /// Number of connections closed because of protocol errors or exceeded query buffers.
    pub protocol_errors: AtomicU64,
    /// Number of connections closed because of `client-query-buffer-limit`.
    pub query_limit_closings: AtomicU64,
    /// Number of connections closed because of `client-output-buffer-limit`.
    pub output_limit_closings: AtomicU64,
    /// Number of denied requests, by their [`Reason`](coterie_config::acl::log::Reason).
    pub denied: [AtomicU64; 5],
    /// Totals of the slow log.
    pub slow_commands: SlowCommands,
    /// Number of error replies by error code, the first word.
    pub errors: Mutex<std::collections::BTreeMap<String, u64>>,
    /// Growth rates of some of these counters.
    pub rates: Rates,
    /// Number of open connections that `tls-optional` has let in.
    pub clients_without_tls: AtomicU64,
    pub request_latency: RequestLatency,
}

impl Statistics {
    /// Creates counters that are 0, for this many commands.
    pub fn new(commands: usize) -> Self {
        let zero = || AtomicU64::new(0);
        Statistics {
            commands: (0..commands).map(|_| CommandCounters::default()).collect(),
            connections: zero(),
            rejected_connections: zero(),
            commands_processed: zero(),
            commands_for_others: zero(),
            forwarded_here: zero(),
            follower_reads: zero(),
            spanning: zero(),
            input_bytes: zero(),
            output_bytes: zero(),
            keyspace_hits: zero(),
            keyspace_misses: zero(),
            changes: zero(),
            changes_saved: zero(),
            baseline: Mutex::default(),
            reads: zero(),
            writes: zero(),
            limited_waits: Gauge::default(),
            loaded_keys: zero(),
            expiry_caps: zero(),
            memory_exceeded: Mutex::default(),
            defragmentation: Mutex::default(),
            expire_cycle_microseconds: zero(),
            evicted_keys: zero(),
            evicted_clients: zero(),
            error_replies: zero(),
            protocol_errors: zero(),
            query_limit_closings: zero(),
            output_limit_closings: zero(),
            denied: Default::default(),
            slow_commands: SlowCommands::default(),
            errors: Mutex::default(),
            rates: Rates::default(),
            clients_without_tls: zero(),
            request_latency: RequestLatency::default(),
        }
    }

    /// Returns the counters of a command, by its index in the table.
    pub fn command(&self, index: usize) -> &CommandCounters {
        &self.commands[index]
    }

    /// Highest number of error codes that are counted separately, since scripts can make up any number of them.
    const ERROR_CODES_MAX: usize = 128;

    /// Length of the longest error code, in bytes. A line without a space in its first bytes up to this length has no
    /// code.
    const ERROR_CODE_BYTES_MAX: usize = 31;

    /// Counts an error reply by its code, the first word. A reply without a code counts as `ERR`, as in Redis.
    pub fn count_error(&self, line: &str) {
        self.count_error_bytes(line.as_bytes());
    }

    /// The same for a line that need not be UTF-8.
    pub fn count_error_bytes(&self, line: &[u8]) {
        self.error_replies.fetch_add(1, Relaxed);
        let code = super::error_codes::name_of(match line.iter().position(|byte| *byte == b' ') {
            Some(end) if end <= Self::ERROR_CODE_BYTES_MAX => &line[..end],
            _ => b"ERR",
        });
        let mut errors = self.errors.lock();
        if let Some(count) = errors.get_mut(&code) {
            *count += 1;
        } else if errors.len() < Self::ERROR_CODES_MAX {
            errors.insert(code, 1);
        }
    }

    /// `CONFIG RESETSTAT`: resets counters of events, but not the current state (peak memory, unsaved changes), as
    /// Redis does.
    pub fn reset(&self, baseline: Baseline) {
        for command in &self.commands {
            for counter in [
                &command.calls,
                &command.nanoseconds,
                &command.rejected,
                &command.failed,
            ] {
                counter.store(0, Relaxed);
            }
            command.durations.reset();
        }
        let all = [
            &self.connections,
            &self.rejected_connections,
            &self.commands_processed,
            &self.commands_for_others,
            &self.forwarded_here,
            &self.follower_reads,
            &self.spanning,
            &self.input_bytes,
            &self.output_bytes,
            &self.keyspace_hits,
            &self.keyspace_misses,
            &self.evicted_keys,
            &self.evicted_clients,
            &self.expire_cycle_microseconds,
            &self.error_replies,
            &self.protocol_errors,
            &self.reads,
            &self.writes,
            &self.expiry_caps,
            &self.query_limit_closings,
            &self.output_limit_closings,
            &self.slow_commands.count,
            &self.slow_commands.microseconds,
            &self.slow_commands.microseconds_max,
        ];
        let all = all.into_iter().chain(&self.denied);
        all.for_each(|counter| counter.store(0, Relaxed));
        *self.baseline.lock() = baseline;
        *self.memory_exceeded.lock() = Spell::default();
        *self.defragmentation.lock() = Defragmentation::default();
        self.errors.lock().clear();
        self.rates.reset();
        self.request_latency.reset();
    }
}

/// Counters of one connection in one batch.
#[derive(Default)]
pub struct Tally {
    /// The last two commands. Pipelines often alternate between two, as a script does with the command that it calls.
    commands: [Calls; 2],
    /// Whether the second of them was counted last.
    is_second: bool,
    total: u64,
    /// Number of the calls that are of internal commands.
    pub(crate) internal: u64,
    /// See [`Statistics::commands_for_others`].
    pub(crate) for_others: u64,
    /// Number of lookups that found a key.
    pub hits: u64,
    /// Number of lookups that did not find a key.
    pub misses: u64,
    /// Number of transactions that changed something.
    pub changes: u64,
    /// See [`Statistics::follower_reads`].
    pub follower_reads: u64,
    /// See [`Statistics::spanning`].
    pub spanning: u64,
}

/// Executions of one command.
#[derive(Default)]
struct Calls {
    command: usize,
    count: u64,
    nanoseconds: u64,
    /// Buckets of the command's histogram, and their counts. All cores would contend for the shared ones.
    durations: [(u16, u16); 8],
}

impl Calls {
    /// Moves the counts to the server's counters. Returns the number of calls.
    fn flush(&mut self, statistics: &Statistics) -> u64 {
        if self.count == 0 {
            return 0;
        }
        let (counters, nanoseconds) = (
            statistics.command(self.command),
            take(&mut self.nanoseconds),
        );
        counters.calls.fetch_add(self.count, Relaxed);
        counters.nanoseconds.fetch_add(nanoseconds, Relaxed);
        for counted in take(&mut self.durations) {
            counters.durations.add(counted);
        }
        take(&mut self.count)
    }
}

impl Tally {
    #[inline(always)]
    fn last(&mut self) -> &mut Calls {
        &mut self.commands[usize::from(self.is_second)]
    }

    /// Counts an execution. That of one of the last two commands costs only plain additions.
    #[inline(always)]
    pub fn call(&mut self, statistics: &Statistics, command: usize, nanoseconds: u64) {
        if self.last().command != command {
            self.turn_to(statistics, command);
        }
        let calls = self.last();
        calls.count += 1;
        calls.nanoseconds += nanoseconds;
    }

    fn turn_to(&mut self, statistics: &Statistics, command: usize) {
        self.is_second = !self.is_second;
        if self.last().command != command {
            self.total += self.last().flush(statistics);
            self.last().command = command;
        }
    }

    /// Adds the duration of the execution that was counted last to its histogram.
    #[inline(always)]
    pub fn took(&mut self, statistics: &Statistics, nanoseconds: u64) {
        let (bucket, calls) = (Histogram::bucket(nanoseconds), self.last());
        let place = &mut calls.durations[bucket % 8];
        if usize::from(place.0) != bucket || place.1 == u16::MAX {
            let counted = std::mem::replace(place, (bucket as u16, 0));
            statistics.command(calls.command).durations.add(counted);
        }
        place.1 += 1;
    }

    /// Counts the lookups of a command that replies with what it finds.
    pub(crate) fn looked_up(&mut self, (hits, misses): (u64, u64)) {
        self.hits += hits;
        self.misses += misses;
    }

    /// Adds all counts to the server's counters.
    pub fn flush(&mut self, statistics: &Statistics) {
        for calls in &mut self.commands {
            self.total += calls.flush(statistics);
        }
        self.total -= take(&mut self.internal);
        let pairs = [
            (&mut self.total, &statistics.commands_processed),
            (&mut self.for_others, &statistics.commands_for_others),
            (&mut self.hits, &statistics.keyspace_hits),
            (&mut self.misses, &statistics.keyspace_misses),
            (&mut self.changes, &statistics.changes),
            (&mut self.follower_reads, &statistics.follower_reads),
            (&mut self.spanning, &statistics.spanning),
        ];
        for (count, counter) in pairs {
            if *count > 0 {
                counter.fetch_add(take(count), Relaxed);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spells_add_up() {
        let mut spell = Spell::default();
        for (is_so, at) in [(false, 5), (true, 10), (true, 20), (false, 30), (true, 100)] {
            spell.note(is_so, at);
        }
        assert_eq!((spell.current_ms(107), spell.total_ms(107)), (7, 27));
        spell.note(false, 110);
        assert_eq!((spell.current_ms(200), spell.total_ms(200)), (0, 30));
    }
}
