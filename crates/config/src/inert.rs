//! Settings of redis-server that have no effect here. They are checked and stored, so that existing files, start
//! scripts and tools work. Settings that ask for an unsupported feature are refused, with an error that names the
//! alternative.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::Path;

use crate::error::ValueError;
use crate::kind::{Kind, integer, memory, natural};
use crate::parameter::Change::{AtStart, Live};
use crate::parameter::{Alias, Parameter};
use crate::substitutes::Substitute;
use crate::table::LARGEST;
use crate::values::Field as _;

/// The values of these settings.
#[derive(Clone, Default)]
pub(crate) struct Inert {
    /// Values that differ from the defaults, by the names of their parameters.
    values: BTreeMap<&'static str, String>,
    /// The parameters that were set, even if to their defaults.
    given: BTreeSet<&'static str>,
    /// The values of other settings that were replaced by similar ones, by the names of their parameters.
    pub(crate) substitutes: BTreeMap<&'static str, &'static Substitute>,
}

/// Settings with the same values are equal, whether a default was spelled out or not.
impl PartialEq for Inert {
    fn eq(&self, other: &Self) -> bool {
        self.values == other.values
    }
}

impl Inert {
    pub(crate) fn get(&self, name: &str) -> Option<String> {
        self.values.get(name).cloned()
    }

    fn set(&mut self, name: &'static str, default: &str, value: String) {
        self.given.insert(name);
        if value == default {
            self.values.remove(name);
        } else {
            self.values.insert(name, value);
        }
    }

    /// Returns whether a parameter was set, even if to its default.
    pub(crate) fn is_given(&self, name: &str) -> bool {
        self.given.contains(name)
    }

    /// Returns the parameters that have other values than their defaults, in alphabetical order.
    pub(crate) fn names(&self) -> impl Iterator<Item = &'static str> {
        self.values.keys().copied()
    }
}

/// Shows only names, as some values are passwords.
impl fmt::Debug for Inert {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_set().entries(self.names()).finish()
    }
}

/// Checks a value and returns it in the form that Redis shows.
fn checked(kind: &Kind, text: &str) -> Result<String, ValueError> {
    match kind {
        Kind::Bool => bool::parse(kind, text, None).map(|on| on.to_text(kind)),
        Kind::Integer { .. } | Kind::Memory { .. } => {
            kind.number(text).map(|number| number.to_string())
        }
        Kind::Keyword(words) => {
            let mut known = words.iter();
            let found = known.find(|word| word.eq_ignore_ascii_case(text));
            let refused = || ValueError::not_one_of(words.iter().copied());
            found.map(|word| (*word).to_owned()).ok_or_else(refused)
        }
        Kind::Keywords(words) => keywords(words, text),
        Kind::Obsolete => Ok(String::new()),
        Kind::SavePoints => save_points(text).ok_or(ValueError::SAVE_POINTS),
        Kind::List => Ok(text.split_ascii_whitespace().collect::<Vec<_>>().join(" ")),
        _ => Ok(text.to_owned()),
    }
}

/// Returns the words of a text, in the order of the known ones.
pub(crate) fn keywords(known: &[&str], text: &str) -> Result<String, ValueError> {
    let given: Vec<&str> = text.split_ascii_whitespace().collect();
    let is_given = |word: &&&str| given.iter().any(|given| given.eq_ignore_ascii_case(word));
    let is_known = |given: &&str| known.iter().any(|word| given.eq_ignore_ascii_case(word));
    if given.is_empty() || !given.iter().all(is_known) {
        return Err(ValueError::not_one_of(known.iter().copied()));
    }
    let said: Vec<&str> = known[1..].iter().filter(is_given).copied().collect();
    match said.as_slice() {
        [] => Ok(known[0].to_owned()),
        ["save", "nosave", ..] => Err(ValueError::SAVE_OR_NOT),
        words => Ok(words.join(" ")),
    }
}

/// Reads pairs of seconds (at least 1) and changes; `None` if they are invalid.
fn save_points(text: &str) -> Option<String> {
    let numbers: Result<Vec<u32>, _> = text.split_ascii_whitespace().map(str::parse).collect();
    let (pairs, []) = numbers.as_ref().ok()?.as_chunks::<2>() else {
        return None;
    };
    let pairs: Option<Vec<String>> = pairs
        .iter()
        .map(|[seconds, changes]| (*seconds > 0).then(|| format!("{seconds} {changes}")))
        .collect();
    Some(pairs?.join(" "))
}

/// Documentation of all of them, which no generated text contains.
const DOC: &str = " A setting of Redis that has no effect here.";

/// Makes a table from rows of `"name" = "default", kind, when it can change, other names…;`.
macro_rules! inert {
    ($($name:literal = $default:literal, $kind:expr, $change:expr $(, $alias:literal)*;)+) => {
        &[$(Parameter {
            name: $name,
            group: GROUP,
            doc: DOC,
            default: $default,
            kind: $kind,
            change: $change,
            secret: is_secret($name),
            aliases: &[$(Alias { name: $alias, spellings: &[] }),*],
            get: |config| config.inert.get($name).unwrap_or_else(|| $default.to_owned()),
            set: |config, text| {
                config.inert.set($name, $default, checked(&$kind, text)?);
                Ok(())
            },
        }),+]
    };
}

/// The group of all parameters in this file.
pub(crate) const GROUP: &str = "Redis";

const fn is_secret(name: &str) -> bool {
    matches!(
        name.as_bytes(),
        b"tls-key-file-pass" | b"tls-client-key-file-pass" | b"tls-alt-key-file-pass"
    )
}

const fn size() -> Kind {
    memory(0, LARGEST)
}

const fn count() -> Kind {
    integer(0, i64::MAX)
}

const fn port() -> Kind {
    integer(0, 65_535)
}

const WHO: Kind = Kind::Keyword(&["no", "yes", "local"]);
const WHEN_STOPPED: Kind = Kind::Keywords(&[
    "default", "save", "nosave", "now", "force", "safe", "failover",
]);
const FACILITIES: Kind = Kind::Keyword(&[
    "user", "local0", "local1", "local2", "local3", "local4", "local5", "local6", "local7",
]);

/// Names, defaults and ranges are those of Redis 7.0, except for `appendonly` and `save`, whose defaults describe what
/// this server does. The last rows came with later versions.
pub(crate) static INERT: &[Parameter] = inert! {
    "activerehashing" = "yes", Kind::Bool, Live;
    "always-show-logo" = "no", Kind::Bool, AtStart;
    "aof-disable-auto-gc" = "no", Kind::Bool, Live;
    "aof-load-truncated" = "yes", Kind::Bool, Live;
    "aof-rewrite-incremental-fsync" = "yes", Kind::Bool, Live;
    "aof-timestamp-enabled" = "no", Kind::Bool, Live;
    "aof-use-rdb-preamble" = "yes", Kind::Bool, Live;
    "aof_rewrite_cpulist" = "", Kind::Text, AtStart, "aof-rewrite-cpulist";
    "appenddirname" = "appendonlydir", Kind::Text, AtStart;
    "appendfilename" = "appendonly.aof", Kind::Text, AtStart;
    "appendonly" = "yes", Kind::Bool, Live;
    "auto-aof-rewrite-min-size" = "67108864", size(), Live;
    "auto-aof-rewrite-percentage" = "100", natural(), Live;
    "bgsave_cpulist" = "", Kind::Text, AtStart, "bgsave-cpulist";
    "bio_cpulist" = "", Kind::Text, AtStart, "bio-cpulist";
    "cluster-allow-pubsubshard-when-down" = "yes", Kind::Bool, Live;
    "cluster-allow-reads-when-down" = "no", Kind::Bool, Live;
    "cluster-allow-replica-migration" = "yes", Kind::Bool, Live;
    "cluster-config-file" = "nodes.conf", Kind::Text, AtStart;
    "cluster-link-sendbuf-limit" = "0", size(), Live;
    "cluster-migration-barrier" = "1", natural(), Live;
    "cluster-node-timeout" = "15000", count(), Live;
    "cluster-replica-no-failover" = "no", Kind::Bool, Live, "cluster-slave-no-failover";
    "cluster-replica-validity-factor" = "10", natural(), Live, "cluster-slave-validity-factor";
    "cluster-require-full-coverage" = "yes", Kind::Bool, Live;
    "crash-log-enabled" = "yes", Kind::Bool, Live;
    "crash-memcheck-enabled" = "yes", Kind::Bool, Live;
    "dbfilename" = "dump.rdb", Kind::Text, AtStart;
    "disable-thp" = "yes", Kind::Bool, AtStart;
    "dynamic-hz" = "yes", Kind::Bool, Live;
    "enable-module-command" = "no", WHO, AtStart;
    "enable-protected-configs" = "no", WHO, AtStart;
    "ignore-warnings" = "", Kind::Text, Live;
    "io-threads" = "1", integer(1, 256), AtStart;
    "io-threads-do-reads" = "no", Kind::Bool, AtStart;
    "ts-num-threads" = "3", integer(1, 16), Live;
    "ts-libmr-protocol" = "INTERNAL", Kind::Text, AtStart;
    "ts-topology-events" = "yes", Kind::Bool, AtStart;
    "jemalloc-bg-thread" = "yes", Kind::Bool, Live;
    "list-compress-depth" = "0", natural(), Live;
    "maxmemory-eviction-tenacity" = "10", integer(0, 100), Live;
    "min-replicas-max-lag" = "10", natural(), Live, "min-slaves-max-lag";
    "no-appendfsync-on-rewrite" = "no", Kind::Bool, Live;
    "oom-score-adj" = "no", Kind::Keyword(&["no", "yes", "relative", "absolute"]), Live;
    "oom-score-adj-values" = "0 200 800", Kind::List, Live;
    "proc-title-template" = "{title} {listen-addr} {server-mode}", Kind::Text, Live;
    "propagation-error-behavior" = "ignore", Kind::Keyword(&["ignore", "panic", "panic-on-replicas"]), Live;
    "rdb-del-sync-files" = "no", Kind::Bool, Live;
    "rdb-save-incremental-fsync" = "yes", Kind::Bool, Live;
    "rdbchecksum" = "yes", Kind::Bool, AtStart;
    "rdbcompression" = "yes", Kind::Bool, Live;
    "repl-disable-tcp-nodelay" = "no", Kind::Bool, Live;
    "repl-diskless-load" = "disabled", Kind::Keyword(&["disabled", "on-empty-db", "swapdb", "flushdb", "flush-before-load"]), Live;
    "repl-diskless-sync" = "yes", Kind::Bool, Live;
    "repl-diskless-sync-delay" = "5", natural(), Live;
    "repl-diskless-sync-max-replicas" = "0", natural(), Live;
    "replica-announce-ip" = "", Kind::Text, Live, "slave-announce-ip";
    "replica-announce-port" = "0", port(), Live, "slave-announce-port";
    "replica-announced" = "yes", Kind::Bool, Live;
    "replica-ignore-disk-write-errors" = "no", Kind::Bool, Live;
    "replica-ignore-maxmemory" = "yes", Kind::Bool, Live, "slave-ignore-maxmemory";
    "replica-lazy-flush" = "no", Kind::Bool, Live, "slave-lazy-flush";
    "replica-priority" = "100", natural(), Live, "slave-priority";
    "replica-read-only" = "yes", Kind::Bool, Live, "slave-read-only";
    "replica-serve-stale-data" = "yes", Kind::Bool, Live, "slave-serve-stale-data";
    "sanitize-dump-payload" = "no", Kind::Keyword(&["no", "yes", "clients"]), Live;
    "save" = "", Kind::SavePoints, Live;
    "server_cpulist" = "", Kind::Text, AtStart, "server-cpulist";
    "set-proc-title" = "yes", Kind::Bool, AtStart;
    "shutdown-on-sigint" = "default", WHEN_STOPPED, Live;
    "shutdown-on-sigterm" = "default", WHEN_STOPPED, Live;
    "socket-mark-id" = "0", integer(0, u32::MAX as i64), AtStart;
    "stop-writes-on-bgsave-error" = "yes", Kind::Bool, Live;
    "syslog-enabled" = "no", Kind::Bool, AtStart;
    "syslog-facility" = "local0", FACILITIES, AtStart;
    "syslog-ident" = "redis", Kind::Text, AtStart;
    "tls-ca-cert-dir" = "", Kind::Text, Live;
    "tls-ciphers" = "", Kind::Text, Live;
    "tls-ciphersuites" = "", Kind::Text, Live;
    "tls-client-key-file-pass" = "", Kind::Text, Live;
    "tls-dh-params-file" = "", Kind::Text, Live;
    "tls-key-file-pass" = "", Kind::Text, Live;
    "tls-prefer-server-ciphers" = "no", Kind::Bool, Live;
    "tls-session-cache-size" = "20480", natural(), Live;
    "tls-session-cache-timeout" = "300", natural(), Live;
    "tls-session-caching" = "yes", Kind::Bool, Live;
    "hide-user-data-from-log" = "no", Kind::Bool, Live;
    "list-max-ziplist-entries" = "", Kind::Obsolete, AtStart;
    "list-max-ziplist-value" = "", Kind::Obsolete, AtStart;
    "lua-replicate-commands" = "", Kind::Obsolete, AtStart;
    "locale-collate" = "", Kind::Text, Live;
    "max-new-connections-per-cycle" = "10", integer(1, 1000), Live;
    "max-new-tls-connections-per-cycle" = "1", integer(1, 1000), Live;
};

/// Further settings of Redis 8.8 and Valkey 9.1, including those that `CONFIG GET *` hides and `CONFIG REWRITE` writes.
pub(crate) static NEWER: &[Parameter] = inert! {
    "active-defrag-cycle-us" = "500", integer(0, 100_000), Live;
    "aof-load-corrupt-tail-max-size" = "0", count(), Live;
    "array-slice-size" = "4096", integer(256, 65_536), Live;
    "array-sparse-kmax" = "10", integer(0, 256), Live;
    "array-sparse-kmin" = "5", integer(0, 256), Live;
    "availability-zone" = "", Kind::Text, Live;
    "cluster-announce-human-nodename" = "", Kind::Text, Live;
    "cluster-blacklist-ttl" = "60", count(), Live;
    "cluster-compatibility-sample-ratio" = "0", integer(0, 100), Live;
    "cluster-config-save-behavior" = "sync", Kind::Keyword(&["sync", "best-effort"]), Live;
    "cluster-databases" = "1", integer(1, i32::MAX as i64), AtStart;
    "cluster-manual-failover-timeout" = "5000", integer(1, i32::MAX as i64), Live;
    "cluster-message-gossip-perc" = "10", integer(1, 100), Live;
    "cluster-ping-interval" = "0", count(), Live;
    "cluster-slot-migration-handoff-max-lag-bytes" = "1048576", size(), Live;
    "cluster-slot-migration-log-max-len" = "1000", count(), Live;
    "cluster-slot-migration-max-archived-tasks" = "32", integer(1, i32::MAX as i64), Live;
    "cluster-slot-migration-sync-buffer-drain-timeout" = "60000", count(), Live;
    "cluster-slot-migration-write-pause-timeout" = "10000", count(), Live;
    "debug-context" = "", Kind::Text, Live;
    "dual-channel-replication-enabled" = "no", Kind::Bool, Live;
    "enable-debug-assert" = "no", Kind::Bool, AtStart;
    "events-per-io-thread" = "", Kind::Obsolete, AtStart;
    "extended-redis-compatibility" = "no", Kind::Bool, Live;
    "hash-seed" = "", Kind::Text, AtStart;
    "io-threads-always-active" = "no", Kind::Bool, Live;
    "key-load-delay" = "0", integer(i32::MIN as i64, i32::MAX as i64), Live;
    "key-memory-histograms" = "no", Kind::Bool, Live;
    "lazyexpire-nested-arbitrary-keys" = "yes", Kind::Bool, Live;
    "loading-process-events-interval-bytes" = "524288", integer(1024, i32::MAX as i64), Live;
    "log-timestamp-format" = "legacy", Kind::Keyword(&["legacy", "iso8601", "milliseconds"]), Live;
    "lookahead" = "16", integer(1, i32::MAX as i64), Live;
    "lua-enable-deprecated-api" = "no", Kind::Bool, AtStart, "lua-enable-insecure-api";
    "min-io-threads-avoid-copy-reply" = "7", natural(), Live;
    "min-string-size-avoid-copy-reply" = "16384", natural(), Live;
    "min-string-size-avoid-copy-reply-threaded" = "65536", natural(), Live;
    "mptcp" = "no", Kind::Bool, AtStart;
    "prefetch-batch-max-size" = "16", integer(0, 128), Live;
    "rdb-key-save-delay" = "0", integer(i32::MIN as i64, i32::MAX as i64), Live;
    "rdb-version-check" = "strict", Kind::Keyword(&["strict", "relaxed"]), Live;
    "rdma-bind" = "", Kind::List, Live;
    "rdma-completion-vector" = "-1", integer(-1, 1024), AtStart;
    "rdma-rx-size" = "1048576", size(), AtStart;
    "repl-mptcp" = "no", Kind::Bool, AtStart;
    "repl-rdb-channel" = "yes", Kind::Bool, Live;
    "replica-full-sync-buffer-limit" = "0", size(), Live;
    "slot-migration-max-failover-repl-bytes" = "0", Kind::Text, Live;
    "slowlog-entry-max-argc" = "32", integer(2, i32::MAX as i64), Live;
    "slowlog-entry-max-string-len" = "128", integer(1, i64::MAX), Live;
    "tls-auto-reload-interval" = "0", natural(), Live;
    "use-exit-on-panic" = "no", Kind::Bool, Live;
    "vset-force-single-threaded-execution" = "no", Kind::Bool, Live;
    "watchdog-period" = "0", natural(), Live;
};

/// Settings that have come with Redis 8.10 and 8.12, or with Valkey 9.2.
pub(crate) static LATEST: &[Parameter] = inert! {
    "backup-sealed-ttl" = "0", count(), Live;
    "backupdirname" = "backupdir", Kind::Text, AtStart;
    "bitmap-default-roaring" = "no", Kind::Bool, Live;
    "cluster-bus-port-protected-mode" = "yes", Kind::Bool, Live;
    "cluster-replica-priority" = "0", natural(), Live;
    "config-rewrite-source-aware" = "no", Kind::Bool, AtStart;
    "forkless-infrastructure-enabled" = "no", Kind::Bool, AtStart;
    "forkless-policy" = "require-fork", Kind::Keyword(&["require-fork", "prefer-forkless"]), Live;
    "hash-max-template-entries" = "0", count(), Live;
    "hash-min-template-entries" = "0", count(), Live;
    "hash-rdb-load-max-template-entries" = "0", count(), Live;
    "hash-rdb-load-min-template-entries" = "0", count(), Live;
    "hash-rdb-load-template-disassembly-threshold" = "0", count(), Live;
    "hotkeys-sampling-percentage" = "1", integer(1, 100), Live;
    "hotkeys-top-k" = "0", integer(0, 1000), Live;
    "hotkeys-window-seconds" = "1", integer(1, 300), Live;
    "io-threads-client-types" = "all", Kind::List, AtStart;
    "maxclients-reserved" = "0", count(), Live;
    "maxmemory-scripts" = "0", Kind::Text, Live;
    "off-cpu-tracking" = "yes", Kind::Bool, Live;
    "priority-preemptive-poll-interval-us" = "2000", natural(), Live;
    "priority-subnets" = "", Kind::Text, Live;
    "repl-compression" = "no", Kind::Text, Live;
    "repl-compression-max-latency" = "100", natural(), Live;
    "repl-throttling-enabled" = "no", Kind::Bool, Live;
    "stream-stats" = "no", Kind::Bool, Live;
    "tls-alt-cert-file" = "", Kind::Text, Live;
    "tls-alt-key-file" = "", Kind::Text, Live;
    "tls-alt-key-file-pass" = "", Kind::Text, Live;
    "tls-groups" = "", Kind::Text, Live;
};

/// Returns whether `CONFIG GET` shows a parameter only by its exact name, so that patterns match what they do in Redis 8.8.
pub(crate) fn is_hidden(parameter: &Parameter) -> bool {
    LATEST.iter().any(|it| std::ptr::eq(it, parameter))
}

/// Settings of the modules that come with Redis 8.12, as its `redis-full.conf` lists them.
pub(crate) static MODULES: &[Parameter] = inert! {
    "json-legacy-rdb-depth-limit" = "no", Kind::Bool, Live;
    "search-bg-index-sleep-duration-us" = "1", count(), Live;
    "search-bg-index-sleep-gap" = "100", count(), Live;
    "search-conn-per-shard" = "0", count(), Live;
    "search-connect-timeout" = "10000", count(), Live;
    "search-cursor-max-idle" = "300000", count(), Live;
    "search-cursor-reply-threshold" = "1", count(), Live;
    "search-disk-max-open-files" = "200", count(), Live;
    "search-disk-memory-limit-percentage" = "60", count(), Live;
    "search-disk-write-buffer-min-percentage" = "20", count(), Live;
    "search-disk-write-buffer-per-index-mb" = "3", count(), Live;
    "search-enable-unstable-features" = "no", Kind::Bool, Live;
    "search-fork-gc-clean-threshold" = "100", count(), Live;
    "search-fork-gc-retry-interval" = "5", count(), Live;
    "search-fork-gc-run-interval" = "30", count(), Live;
    "search-fork-gc-sleep-before-exit" = "0", count(), Live;
    "search-friso-ini" = "", Kind::Text, Live;
    "search-gc-scan-size" = "100", count(), Live;
    "search-index-cursor-limit" = "128", count(), Live;
    "search-indexer-yield-every-ops" = "1000", count(), Live;
    "search-io-threads" = "1", count(), Live;
    "search-max-aggregate-results" = "2147483648", count(), Live;
    "search-max-doctablesize" = "1000000", count(), Live;
    "search-max-prefix-expansions" = "200", count(), Live;
    "search-min-maintenance-workers" = "1", count(), Live;
    "search-min-operation-workers" = "4", count(), Live;
    "search-min-phonetic-term-len" = "3", count(), Live;
    "search-min-stem-len" = "4", count(), Live;
    "search-monitor-expiration" = "yes", Kind::Bool, Live;
    "search-multi-text-slop" = "100", count(), Live;
    "search-no-gc" = "no", Kind::Bool, Live;
    "search-no-mem-pools" = "no", Kind::Bool, Live;
    "search-on-oom" = "return", Kind::Text, Live;
    "search-partial-indexed-docs" = "no", Kind::Bool, Live;
    "search-raw-docid-encoding" = "no", Kind::Bool, Live;
    "search-threads" = "20", count(), Live;
    "search-tiered-hnsw-buffer-limit" = "1024", count(), Live;
    "search-topology-validation-timeout" = "30000", count(), Live;
    "search-union-iterator-heap" = "20", count(), Live;
    "search-vss-max-resize" = "0", count(), Live;
    "search-workers" = "16", count(), Live;
    "search-workers-priority-bias-threshold" = "1", count(), Live;
};

/// Settings of earlier versions of Coterie, which their files may still have.
pub(crate) static REMOVED: &[Parameter] = inert! {
    "region-auto-resync" = "", Kind::Obsolete, AtStart;
};

/// Makes a table from rows of `"name" = values, when it can change, other names… => "what to do instead";`.
macro_rules! elsewhere {
    ($($name:literal = $words:expr, $change:expr $(, $alias:literal)* => $instead:literal;)+) => {
        &[$(Parameter {
            name: $name,
            group: GROUP,
            doc: DOC,
            default: first($words),
            kind: Kind::Only($words),
            change: $change,
            secret: false,
            aliases: &[$(Alias { name: $alias, spellings: &[] }),*],
            get: |_| first($words).to_owned(),
            set: |_, text| {
                let is_same = |word: &&str| word.eq_ignore_ascii_case(text);
                let is_there = $words.iter().any(is_same);
                is_there.then_some(()).ok_or(ValueError::fixed($instead))
            },
        }),+]
    };
}

const fn first(words: &[&'static str]) -> &'static str {
    match words {
        [first, ..] => first,
        [] => "",
    }
}

/// Settings for features of Redis that this server replaces with others or does not have.
pub(crate) static ELSEWHERE: &[Parameter] = elsewhere! {
    "min-replicas-to-write" = &["0"], Live, "min-slaves-to-write" =>
        "'write-quorum' says how many replicas hold a write before it is acknowledged";
    "stream-idmp-duration" = &["100"], Live =>
        "XCFGSET key IDMP-DURATION seconds sets this for each stream: remove this setting";
    "stream-idmp-maxsize" = &["100"], Live =>
        "XCFGSET key IDMP-MAXSIZE count sets this for each stream: remove this setting";
    "cluster-announce-client-ipv4" = &[""], Live, "cluster-announce-client-ipv6" =>
        "clients would be sent to a different address: use 'cluster-announce-ip' or 'cluster-announce-hostname'";
    "cluster-announce-client-port" = &["0"], Live, "cluster-announce-client-tls-port" =>
        "clients would be sent to a different port: use 'cluster-announce-port'";
    "import-mode" = &["no"], Live =>
        "keys would still expire and be evicted during the import: migrate with REPLICAOF or 'coterie-ctl import'";
    "rdma-port" = &["0"], Live =>
        "RDMA is not supported, so its clients could not connect: use 'port' or 'tls-port'";
    "unixsocketgroup" = &[""], AtStart =>
        "'unixsocketperm' would apply to a different group: put the socket into a setgid directory of the group you want";
    "preload-file" = &[""], AtStart =>
        "the server would start without this file's data: load it with 'coterie-ctl import'";
    "tls-expected-peer-name" = &[""], Live =>
        "the names in other nodes' certificates would not be checked against it: use 'tls-cluster-server-names'";
    "search-default-scorer" = &["BM25STD"], Live =>
        "results would be ranked in another way: give queries the option SCORER";
    "search-ext-load" = &[""], AtStart =>
        "extensions of search can't be loaded: remove this setting";
    "sentinel" = &[], AtStart =>
        "no separate Sentinel is needed: the nodes detect failures themselves, and each answers Sentinel clients, \
         also on a 'sentinel-port'; 'sentinel-master-name' sets the master name that clients ask for";
};

/// The libraries of the modules of Redis and Valkey whose types are built in.
const BUILT_IN: [&str; 7] = [
    "redisbloom.so",
    "redisearch.so",
    "redistimeseries.so",
    "rejson.so",
    "libjson.so",
    "libsearch.so",
    "libvalkey_bloom.so",
];

/// Accepts a built-in module, unless arguments follow it: those are settings, which would be lost.
pub(crate) static LOAD_MODULE: Parameter = Parameter {
    name: "loadmodule",
    group: GROUP,
    doc: DOC,
    default: "",
    kind: Kind::Only(&[]),
    change: AtStart,
    secret: false,
    aliases: &[],
    get: |_| String::new(),
    set: |_, line| {
        let is_library = |word: &str| BUILT_IN.iter().any(|it| Path::new(word).ends_with(it));
        match line.split(' ').position(is_library) {
            None => Err(ValueError::OTHER_MODULE),
            Some(place) if place + 1 < line.split(' ').count() => Err(ValueError::MODULE_ARGUMENTS),
            Some(_) => Ok(()),
        }
    },
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn save_points_are_pairs() {
        assert_eq!(save_points(" 60 1  300 0 ").as_deref(), Some("60 1 300 0"));
        assert_eq!(save_points("").as_deref(), Some(""));
        for wrong in ["1", "0 1", "1 -1", "a b", "1 2 3"] {
            assert_eq!(save_points(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn several_words_are_put_in_order() {
        let read = |text| checked(&WHEN_STOPPED, text).ok();
        assert_eq!(read("NOW save").as_deref(), Some("save now"));
        assert_eq!(read("default now").as_deref(), Some("now"));
        assert_eq!(read("default").as_deref(), Some("default"));
        for wrong in ["", "now x", "save nosave"] {
            assert_eq!(read(wrong), None, "{wrong}");
        }
    }
}
