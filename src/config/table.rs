//! The table of all parameters: the only place that defines a setting's name, documentation, default and range.

use super::Sources;
use super::inert::Inert;
use super::kind::{Kind, integer, memory, natural};
use super::parameter::Change::{AtStart, ClusterWide, Live, Settled};
use super::parameter::{Alias, Parameter};
use super::values::{
    ChannelDefault, ClientCertificates, DebugCommand, Durability, EndpointType, Field, LogFormat,
    LogLevel, MaxmemoryPolicy, MemoryLimit, OutputBufferLimits, Redirect, Secret, Supervisor,
};
use crate::lua::RedisVersion;
use crate::store::events::EventClasses;
use coterie_protocol::quorum::Quorum;

/// The group of parameters that only tests set.
pub(super) const TESTS: &str = "Tests";

/// Turns a field's name into a parameter's: `tcp_backlog` is `tcp-backlog`.
const fn kebab<const LENGTH: usize>(field: &str) -> [u8; LENGTH] {
    let mut name = [0; LENGTH];
    let mut index = 0;
    while index < LENGTH {
        let byte = field.as_bytes()[index];
        name[index] = if byte == b'_' { b'-' } else { byte };
        index += 1;
    }
    name
}

/// Makes the struct, its defaults and the table from rows of
/// `/// documentation`, `field: type = "default", kind, when it can change, aliases…;`.
macro_rules! parameters {
    ($($group:literal { $(
        $(#[doc = $doc:literal])+
        $field:ident: $type:ty = $default:literal, $kind:expr, $change:expr $(, $alias:expr)*;
    )+ })+) => {
        /// All settings of a server. A clone is a consistent snapshot; share it behind an atomic pointer.
        ///
        /// A parameter is named like its field, with `-` for `_`.
        #[derive(Clone, Debug, PartialEq)]
        pub struct Config {
            $($(
                $(#[doc = $doc])+
                #[doc = concat!("\n\nDefault: `\"", $default, "\"`.")]
                pub $field: $type,
            )+)+
            pub(super) inert: Inert,
            pub(super) origin: Sources,
        }

        impl Default for Config {
            fn default() -> Self {
                Self {
                    $($($field: Field::parse(&$kind, $default, None)
                        .expect("a default in the table is a valid value"),)+)+
                    inert: Inert::default(),
                    origin: Sources::default(),
                }
            }
        }

        /// The rows of the table.
        pub(super) static PARAMETERS: &[Parameter] = &[$($(Parameter {
            name: {
                const FIELD: &str = stringify!($field);
                const NAME: [u8; FIELD.len()] = kebab(FIELD);
                match str::from_utf8(&NAME) {
                    Ok(name) => name,
                    Err(_) => panic!("a field's name is ASCII"),
                }
            },
            group: $group,
            doc: concat!($($doc, "\n"),+),
            default: $default,
            kind: $kind,
            change: $change,
            secret: <$type as Field>::SECRET,
            aliases: &[$($alias),*],
            get: |config| config.$field.to_text(&$kind),
            set: |config, text| {
                config.$field = Field::parse(&$kind, text, Some(&config.$field))?;
                Ok(())
            },
        },)+)+];
    };
}

/// The largest memory size Redis accepts for what it keeps in a signed number.
pub(super) const LARGEST: u64 = i64::MAX as u64;
const MEGABYTE: u64 = 1 << 20;
const GIGABYTE: u64 = 1 << 30;

parameters! {
    "Network" {
        /// Addresses to listen on. A leading `-` means that it is no error if the address is not available;
        /// `*` is all IPv4 addresses, `::*` all IPv6 addresses.
        bind: Vec<String> = "127.0.0.1 -::1", Kind::List, AtStart;
        /// TCP port for clients; 0 listens on no TCP port.
        port: u16 = "6379", integer(0, 65_535), AtStart;
        /// Path of a Unix socket to listen on as well; empty for none.
        unixsocket: Option<std::path::PathBuf> = "", Kind::File, AtStart;
        /// File mode of the Unix socket, in octal; 0 leaves it to the process' umask.
        unixsocketperm: u32 = "0", Kind::Octal, AtStart;
        /// Length of the queue of connections that the system has accepted and the server has not.
        tcp_backlog: u32 = "511", natural(), AtStart;
        /// Seconds after which a silent connection is probed (TCP keep-alive); 0 never probes.
        tcp_keepalive: u32 = "300", natural(), Live;
        /// Seconds after which an idle client is disconnected; 0 never does.
        timeout: u32 = "0", natural(), Live;
        /// Largest number of clients connected at the same time; more are refused with an error.
        maxclients: u32 = "10000", integer(1, u32::MAX as i64), Live;
        /// Threads that serve clients; 0 is one for each core.
        threads: usize = "0", integer(0, 1024), AtStart;
        /// Send to and receive from many clients with one system call, where the system allows io_uring.
        io_uring: bool = "yes", Kind::Bool, Live;
        /// TCP port for health checks, metrics and the cluster page; 0 for none.
        http_port: u16 = "0", integer(0, 65_535), AtStart;
        /// Addresses to listen on for HTTP, written as those of bind.
        http_bind: Vec<String> = "127.0.0.1 -::1", Kind::List, AtStart;
    }
    "Security" {
        /// Refuse clients from other machines as long as no password is set.
        protected_mode: bool = "yes", Kind::Bool, Live;
        /// Password of the default user; empty lets everyone in.
        requirepass: Secret = "", Kind::Text, ClusterWide;
        /// Whether new users may use every channel, or none until they are given some.
        acl_pubsub_default: ChannelDefault = "resetchannels", Kind::Keyword(ChannelDefault::WORDS), ClusterWide;
        /// File of users, one a line, that is read at start and by ACL LOAD, and written by ACL SAVE; empty for none.
        /// Its users replace the default user and its password.
        aclfile: Option<std::path::PathBuf> = "", Kind::File, AtStart;
        /// Users besides the default one, each a text of a name and its rules ("alice on >secret ~app:* +@all"); not
        /// together with aclfile. CONFIG REWRITE writes the current users.
        user: Vec<String> = "", Kind::Lines, AtStart;
        /// Commands that are turned off, each with an empty new name ("FLUSHALL \"\""), as in a redis.conf.
        rename_command: Vec<String> = "", Kind::Renames, AtStart;
        /// Number of refused commands and logins that ACL LOG remembers.
        acllog_max_len: u64 = "128", integer(0, i64::MAX), Live;
        /// Who may use the DEBUG command: nobody, everyone, or clients on this machine.
        enable_debug_command: DebugCommand = "no", Kind::Keyword(DebugCommand::WORDS), AtStart;
    }
    "TLS" {
        /// TCP port for clients that use TLS, at the addresses of bind; 0 for none. With port 0, it is the only one.
        tls_port: u16 = "0", integer(0, 65_535), Settled;
        /// PEM file with this node's certificate, followed by those that lead to its authority. It is read again when
        /// it changes, as are the next two.
        tls_cert_file: Option<std::path::PathBuf> = "", Kind::File, Live;
        /// PEM file with the certificate's private key, without a passphrase.
        tls_key_file: Option<std::path::PathBuf> = "", Kind::File, Live;
        /// PEM file with the authorities whose certificates clients and other nodes may show.
        tls_ca_cert_file: Option<std::path::PathBuf> = "", Kind::File, Live;
        /// PEM file with the certificate that this node shows when it connects to other nodes or to a server that it
        /// follows; empty for tls-cert-file. Needed if that one is for servers only.
        tls_client_cert_file: Option<std::path::PathBuf> = "", Kind::File, Live;
        /// PEM file with the private key of tls-client-cert-file, without a passphrase.
        tls_client_key_file: Option<std::path::PathBuf> = "", Kind::File, Live;
        /// Whether clients must show a certificate of one of these authorities, may do so, or are not asked.
        tls_auth_clients: ClientCertificates = "yes", Kind::Keyword(ClientCertificates::WORDS), Live;
        /// Versions of TLS that clients may use: "TLSv1.2", "TLSv1.3", or both if it is empty.
        tls_protocols: String = "", Kind::Text, Live;
        /// Use TLS on the connections between nodes, which show each other their certificates; the same on all nodes.
        tls_cluster: bool = "no", Kind::Bool, Settled;
        /// Use TLS on the http-port, with the same certificates and the same tls-auth-clients.
        tls_http: bool = "no", Kind::Bool, Settled;
    }
    "Limits of clients" {
        /// Largest bulk string in a request, and largest string value, in bytes.
        proto_max_bulk_len: u64 = "512mb", memory(MEGABYTE, LARGEST), ClusterWide;
        /// Largest amount of unprocessed input of one client, in bytes; a client above it is disconnected.
        client_query_buffer_limit: u64 = "1gb", memory(MEGABYTE, LARGEST), Live;
        /// Largest reply, in bytes; a larger one is replaced by an error. Values below 1mb count as 1mb. 0 is a quarter of
        /// the memory, up to 1gb or twice proto-max-bulk-len, whichever is more.
        max_reply_size: u64 = "0", memory(0, LARGEST), Live;
        /// Unsent output at which a client is disconnected, for each class of clients: at once above the hard limit,
        /// after a number of seconds above the soft limit; 0 is no limit. The soft limit of the class replica has no
        /// effect.
        client_output_buffer_limit: OutputBufferLimits =
            "normal 0 0 0 replica 256mb 64mb 60 pubsub 32mb 8mb 60", Kind::OutputBufferLimits, Live;
        /// Bytes of the stream to Redis replicas that are kept, so that one whose connection broke needs no full copy.
        repl_backlog_size: u64 = "1mb", memory(1, LARGEST), Live;
        /// Seconds for which that stream is kept up after the last replica has left; 0 is no limit.
        repl_backlog_ttl: u64 = "3600", integer(0, i64::MAX), Live;
        /// Seconds from one PING in that stream to the next.
        repl_ping_replica_period: u32 = "10", integer(1, i32::MAX as i64), Live,
            Alias { name: "repl-ping-slave-period", spellings: &[] };
        /// Memory that the buffers of all clients together may use, in bytes or in percent of maxmemory; above it the
        /// largest clients are disconnected. 0 is no limit.
        maxmemory_clients: MemoryLimit = "0", Kind::MemoryOrPercent, Live;
        /// Number of keys that the server remembers for CLIENT TRACKING; above it, clients are told to forget some. 0
        /// is no limit.
        tracking_table_max_keys: u64 = "1000000", integer(0, i64::MAX), Live;
    }
    "Data" {
        /// Number of databases that SELECT can choose from.
        databases: u32 = "16", integer(1, 65_536), AtStart;
        /// Number of partitions the keys are divided into. Fixed when the data directory is created.
        partitions: u16 = "256", Kind::PowerOfTwo { max: 16_384 }, AtStart;
        /// Number of fields up to which OBJECT ENCODING tells that a hash is a listpack, and HSCAN returns it at once.
        hash_max_listpack_entries: u64 = "512", integer(0, i64::MAX), Live,
            Alias { name: "hash-max-ziplist-entries", spellings: &[] };
        /// Length of the longest field or value, in bytes, up to which a hash is a listpack.
        hash_max_listpack_value: u64 = "64", memory(0, LARGEST), Live,
            Alias { name: "hash-max-ziplist-value", spellings: &[] };
        /// Number of members up to which OBJECT ENCODING tells that a set of integers is an intset.
        set_max_intset_entries: u64 = "512", integer(0, i64::MAX), Live;
        /// Number of members up to which OBJECT ENCODING tells that any other set is a listpack.
        set_max_listpack_entries: u64 = "128", integer(0, i64::MAX), Live;
        /// Length of the longest member, in bytes, up to which a set is a listpack.
        set_max_listpack_value: u64 = "64", memory(0, LARGEST), Live;
        /// Size up to which OBJECT ENCODING tells that a list is a listpack: in elements, or from -1 (4 kB) to -5 (64 kB).
        list_max_listpack_size: i64 = "-2", integer(i32::MIN as i64, i32::MAX as i64), Live,
            Alias { name: "list-max-ziplist-size", spellings: &[] };
        /// Number of members up to which OBJECT ENCODING tells that a sorted set is a listpack, and ZSCAN returns it at
        /// once.
        zset_max_listpack_entries: u64 = "128", integer(0, i64::MAX), Live,
            Alias { name: "zset-max-ziplist-entries", spellings: &[] };
        /// Length of the longest member, in bytes, up to which a sorted set is a listpack.
        zset_max_listpack_value: u64 = "64", memory(0, LARGEST), Live,
            Alias { name: "zset-max-ziplist-value", spellings: &[] };
        /// Bytes of a stream's entries that approximate trimming (~) removes together; 0 for 1 GiB.
        stream_node_max_bytes: u64 = "4096", memory(0, LARGEST), Live;
        /// Number of a stream's entries that approximate trimming (~) removes together, as in Redis; 0 for all of them.
        stream_node_max_entries: u64 = "100", integer(0, i64::MAX), Live;
        /// Length in bytes, header included, up to which a HyperLogLog is kept sparse.
        hll_sparse_max_bytes: u64 = "3000", memory(0, LARGEST), Live;
        /// Keyspace events to publish, and their channels: that of the key (K) or of the event (E). Classes are generic
        /// (g), strings ($), lists (l), sets (s), hashes (h), sorted sets (z), streams (t), expired (x), evicted (e)
        /// and module (d) keys, all of these (A), new keys (n), overwritten keys (o), changed types (c) and misses (m).
        /// Empty for none.
        notify_keyspace_events: EventClasses = "", Kind::EventClasses, ClusterWide;
    }
    "Durability" {
        /// Directory of the log and the checkpoints; created if it does not exist.
        dir: std::path::PathBuf = "./data", Kind::Text, AtStart;
        /// Whether the first start with a new data directory loads the files of redis-server that lie in it: the
        /// append-only file, or dbfilename if there is none or appendonly is no. With the default dir, the working
        /// directory is searched too.
        import_at_start: bool = "yes", Kind::Bool, AtStart;
        /// Whether that start leaves out keys and commands that can't be taken over, such as those of modules, instead
        /// of stopping.
        import_skip: bool = "no", Kind::Bool, AtStart;
        /// When a write is acknowledged: after it is on the disk (always), or at once, with the log synced every second
        /// (everysec) or when the operating system likes (os). No choice loses writes when only the process dies.
        durability: Durability = "everysec", Kind::Keyword(Durability::WORDS), Live,
            Alias { name: "appendfsync", spellings: &[("no", "os")] };
        /// Size of one segment file of the log; on a small disk, a 32nd of that if it is less.
        log_segment_size: u64 = "64mb", memory(MEGABYTE, GIGABYTE), AtStart;
        /// Write checkpoints and the log without the page cache where that saves time.
        direct_io: bool = "yes", Kind::Bool, Live;
        /// A checkpoint starts when the log since the last one is larger than this, or the disk has no more space for
        /// it than the checkpoint needs; 0 starts none for these reasons. From 256mb on, the log must also be larger than
        /// the last checkpoint, if one was made since the start.
        checkpoint_log_size: u64 = "256mb", memory(0, LARGEST), Live;
        /// A checkpoint starts when the last one is this many seconds old and there were writes since; 0 starts none
        /// for that reason.
        checkpoint_interval: u32 = "0", natural(), Live;
        /// Seconds that a shutdown waits until replicas of Redis have all writes.
        shutdown_timeout: u32 = "10", natural(), Live;
    }
    "Cluster" {
        /// Nodes of a cluster to join, by the addresses clients use; the first that answers is asked. A node that has
        /// joined remembers its cluster, and uses these addresses only if it does not find the members at their last
        /// ones.
        join: Vec<String> = "", Kind::Endpoints, AtStart;
        /// Tell clients that this is a cluster even while it has only this node. Otherwise, a single node reports that
        /// cluster mode is off and refuses CLUSTER, as Redis does.
        cluster_enabled: bool = "no", Kind::Bool, AtStart;
        /// Port for other nodes, TCP and UDP; 0 is the port for clients + 10000.
        cluster_port: u16 = "0", integer(0, 65_535), AtStart;
        /// Addresses to listen on for other nodes; empty for those of bind.
        cluster_bind: Vec<String> = "", Kind::List, AtStart;
        /// Address that clients and nodes are told to connect to; empty for the one that the node is bound to or that
        /// they connected to.
        cluster_announce_ip: Option<std::net::IpAddr> = "", Kind::Ip, AtStart;
        /// Port that clients are told to connect to; 0 is the one it listens on.
        cluster_announce_port: u16 = "0", integer(0, 65_535), AtStart;
        /// Port that clients with TLS are told to connect to; 0 is the one it listens on.
        cluster_announce_tls_port: u16 = "0", integer(0, 65_535), Live;
        /// Port that nodes are told to connect to; 0 is the one it listens on.
        cluster_announce_bus_port: u16 = "0", integer(0, 65_535), AtStart;
        /// Host name that clients are told along with the address; empty for none.
        cluster_announce_hostname: String = "", Kind::Hostname, AtStart;
        /// How MOVED, CLUSTER and SENTINEL name a node: by its address, by its cluster-announce-hostname, or by its port
        /// alone. Clients that check names in certificates need hostname.
        cluster_preferred_endpoint_type: EndpointType = "ip", Kind::Keyword(EndpointType::WORDS), Live;
        /// Local address of connections to other nodes; empty leaves it to the system.
        bind_source_addr: Option<std::net::IpAddr> = "", Kind::Ip, AtStart;
        /// Shared secret by which the nodes of a cluster authenticate each other. Without one, nodes talk only to nodes
        /// on the same machine. CONFIG GET does not show it.
        cluster_secret: Secret = "", Kind::Hidden, AtStart;
        /// File that contains the secret, instead of cluster-secret; white space around it is ignored. It is read
        /// again when it changes, as is the next one.
        cluster_secret_file: Option<std::path::PathBuf> = "", Kind::File, AtStart;
        /// File with a secret that is accepted as well, while the secret is being changed; it may be missing or empty.
        cluster_second_secret_file: Option<std::path::PathBuf> = "", Kind::File, AtStart;
        /// Failure domain of the node, such as a rack or an availability zone: replicas of a partition are spread over
        /// zones.
        zone: String = "", Kind::Text, AtStart;
        /// Share of the partitions that the node holds, relative to the weight of others; 0 for none.
        weight: u32 = "100", integer(0, 1_000_000), AtStart;
        /// What to do with a request for keys of other nodes: forward it and return the reply (proxy), or redirect the
        /// client, as Redis Cluster does (moved). Commands without keys (SCAN, KEYS, DBSIZE, RANDOMKEY, FLUSHALL,
        /// FLUSHDB) apply to all keys with proxy, for clients that know one node; with moved they apply to the slots
        /// that CLUSTER SLOTS names this node as the master of, for cluster clients, which ask every master.
        redirect: Redirect = "proxy", Kind::Keyword(Redirect::WORDS), ClusterWide;
        /// TCP port at which the node answers as a Sentinel and serves no data; 0 for none. With it, only the node that
        /// SENTINEL names reports the role of a master. It uses TLS if there is a tls-port, and port is 0 or
        /// tls-replication or tls-cluster is set.
        sentinel_port: u16 = "0", integer(0, 65_535), AtStart;
        /// Names of the master that programs configured for Sentinel look for: SENTINEL MASTERS lists them, and changes
        /// of the master are published for them on the channel +switch-master. Other questions accept any name.
        sentinel_master_name: Vec<String> = "mymaster", Kind::List, ClusterWide;
        /// Seconds that clients get to move to another node when this one is drained or stops, if they have sent CLIENT
        /// MAINT_NOTIFICATIONS; a stop waits for them that long at most. 0 refuses that command.
        maintenance_notice: u32 = "0", integer(0, 3600), Live;
        /// Number of replicas of each key, in databases without a policy of their own (COTERIE.POLICY); fewer while
        /// there are fewer nodes. A cluster takes this and the next four settings from the first start of its first
        /// node; COTERIE.POLICY SET DEFAULT changes them later.
        replicas: u8 = "3", integer(1, 16), AtStart;
        /// Number of replicas that must have a write before it is acknowledged.
        write_quorum: Quorum = "majority", Kind::Quorum, AtStart;
        /// Number of replicas that must agree before a read is answered. Databases merge if this and write-quorum
        /// together are not more than replicas, as with 1 and the other defaults.
        read_quorum: Quorum = "majority", Kind::Quorum, AtStart;
        /// Keep the writes that unavailable replicas miss, and send them later; otherwise replicas catch up by
        /// comparing data when they are back.
        hinted_handoff: bool = "yes", Kind::Bool, AtStart;
        /// Serve requests with as few replicas as are available: write-quorum and read-quorum ask for no more than
        /// these. This makes databases merge.
        sloppy_quorum: bool = "no", Kind::Bool, AtStart;
        /// Milliseconds after which a request fails with the error NOQUORUM if too few replicas have answered, plus 100
        /// for each MiB in transit. A request to a strict database that was forwarded is tried again for another 500.
        /// Keep it below the timeout of clients, which is 500 for some: they would never see the error.
        write_timeout_ms: u32 = "400", integer(1, 3_600_000), ClusterWide;
        /// Milliseconds that a node may be silent before the others take its partitions over. Raise it where healthy nodes
        /// pause, as on crowded hosts or under CPU limits. Clients then wait longer when a node freezes or is cut off, but
        /// not when it is killed or stopped. The part above 160 is added to write-timeout-ms.
        failure_timeout_ms: u32 = "160", integer(160, 60_000), ClusterWide;
        /// Bytes of log kept for unavailable replicas; one that missed more catches up by comparing all data.
        hint_log_size: u64 = "1gb", memory(0, LARGEST), Live;
        /// Seconds from one comparison of a partition's replicas to the next, for databases that merge; 0 never
        /// compares, and keeps the tombstones of their deleted keys for ever.
        anti_entropy_interval: u32 = "10", natural(), Live;
        /// Largest number of bytes a second for each comparison of replicas of databases that merge, also when their
        /// partitions move; 0 is no limit. Copies of strict databases are not limited.
        sync_rate: u64 = "0", memory(0, LARGEST), Live;
        /// Largest difference between the clocks of two nodes, in milliseconds; a node that is further off is refused.
        max_drift_ms: u32 = "500", integer(1, 86_400_000), AtStart;
    }
    "Following a Redis or Valkey" {
        /// Host and port of a server to follow from the start, as REPLICAOF does; empty for none. It is ignored by a node
        /// that has data of its own or joins a cluster.
        replicaof: Option<super::Address> = "", Kind::Address, AtStart, Alias { name: "slaveof", spellings: &[] };
        /// User to log in as at the server that is followed; empty for the default user.
        masteruser: String = "", Kind::Text, Live, Alias { name: "primaryuser", spellings: &[] };
        /// Password for the server that is followed; empty for none.
        masterauth: Secret = "", Kind::Text, Live, Alias { name: "primaryauth", spellings: &[] };
        /// Use TLS towards the server that is followed. Its certificate must be from an authority of tls-ca-cert-file;
        /// that of tls-cert-file is shown to it, if there is one.
        tls_replication: bool = "no", Kind::Bool, Live;
        /// Seconds of silence after which the connection to a followed server, or to a replica of Redis, is closed.
        repl_timeout: u32 = "60", integer(1, i32::MAX as i64), Live;
    }
    "Memory" {
        /// Memory of the whole process, in bytes, at which maxmemory-policy applies; 0 is no limit.
        maxmemory: u64 = "0", memory(0, u64::MAX), Live;
        /// What to remove when maxmemory is reached: keys with an expiry (volatile) or all, the least recently (lru) or
        /// least frequently (lfu) used, random ones, or those that expire soonest (ttl).
        maxmemory_policy: MaxmemoryPolicy = "noeviction", Kind::Keyword(MaxmemoryPolicy::WORDS), Live;
        /// Keys compared to find one to evict: more is more exact and slower.
        maxmemory_samples: u32 = "5", integer(1, i32::MAX as i64), Live;
        /// How slowly the counter of lfu grows: larger values need more accesses.
        lfu_log_factor: u32 = "10", natural(), Live;
        /// Minutes without access after which the counter of lfu falls by one; 0 never lets it fall.
        lfu_decay_time: u32 = "1", natural(), Live;
        /// Accepted for compatibility: the memory of evicted keys is freed in the background in any case.
        lazyfree_lazy_eviction: bool = "yes", Kind::Bool, Live;
        /// Accepted for compatibility: the memory of expired keys is freed in the background in any case.
        lazyfree_lazy_expire: bool = "yes", Kind::Bool, Live;
        /// Accepted for compatibility: the memory of overwritten values is freed in the background in any case.
        lazyfree_lazy_server_del: bool = "yes", Kind::Bool, Live;
        /// Accepted for compatibility: the memory of deleted keys is freed in the background in any case.
        lazyfree_lazy_user_del: bool = "yes", Kind::Bool, Live;
        /// Accepted for compatibility: the memory of flushed databases is freed in the background in any case.
        lazyfree_lazy_user_flush: bool = "yes", Kind::Bool, Live;
    }
    "Background work" {
        /// How often a second background tasks run, such as removing expired keys; values outside the range are moved
        /// to its nearest end.
        hz: u32 = "10", Kind::Clamped { min: 1, max: 500 }, Live;
        /// How much work goes into removing expired keys early: more frees memory sooner and costs more processor time.
        active_expire_effort: u32 = "1", integer(1, 10), Live;
    }
    "Process" {
        /// Run in the background: the command returns when the server accepts connections, or fails to start.
        daemonize: bool = "no", Kind::Bool, AtStart;
        /// File that contains the process id while the server runs; empty for none.
        pidfile: Option<std::path::PathBuf> = "", Kind::File, AtStart;
        /// Supervisor to notify when the server accepts connections: systemd (a service of Type=notify), or any that is
        /// found to wait for that (auto).
        supervised: Supervisor = "no", Kind::Keyword(Supervisor::WORDS), AtStart;
    }
    "Observability" {
        /// How much is logged.
        loglevel: LogLevel = "notice", Kind::Keyword(LogLevel::WORDS), Live;
        /// File that the log messages are appended to; empty for the standard output.
        logfile: Option<std::path::PathBuf> = "", Kind::File, AtStart;
        /// Form of the log messages: lines for people, or one JSON object a line.
        log_format: LogFormat = "text", Kind::Keyword(LogFormat::WORDS), AtStart;
        /// Microseconds above which a command enters the slow log; 0 logs every command, -1 none.
        slowlog_log_slower_than: i64 = "10000", integer(-1, i64::MAX), Live,
            Alias { name: "commandlog-execution-slower-than", spellings: &[] };
        /// Number of commands that the slow log keeps.
        slowlog_max_len: u64 = "128", integer(0, i64::MAX), Live,
            Alias { name: "commandlog-slow-execution-max-len", spellings: &[] };
        /// Bytes from which a request enters COMMANDLOG; 0 logs every request, -1 none.
        commandlog_request_larger_than: i64 = "1048576", integer(-1, i64::MAX), Live;
        /// Number of large requests that COMMANDLOG keeps.
        commandlog_large_request_max_len: u64 = "128", integer(0, i64::MAX), Live;
        /// Bytes from which a reply enters COMMANDLOG; 0 logs every reply, -1 none.
        commandlog_reply_larger_than: i64 = "1048576", integer(-1, i64::MAX), Live;
        /// Number of large replies that COMMANDLOG keeps.
        commandlog_large_reply_max_len: u64 = "128", integer(0, i64::MAX), Live;
        /// Count the time and the bytes of commands for each slot (CLUSTER SLOT-STATS); cpu, net and mem mean yes.
        cluster_slot_stats_enabled: bool = "no", Kind::Keywords(&["no", "yes", "cpu", "net", "mem"]), Live;
        /// Version of Redis that INFO, HELLO and scripts report. Below 7.2, commands reply as in Redis 7.0.
        redis_version: RedisVersion = "8.2.3", Kind::Version, Live;
        /// Milliseconds after which a script counts as running for too long: other clients get BUSY, and SCRIPT KILL
        /// stops it. After twice that time it is stopped.
        lua_time_limit: u64 = "5000", integer(1, 86_400_000), ClusterWide,
            Alias { name: "busy-reply-threshold", spellings: &[] };
        /// Milliseconds above which an event enters the latency monitor; 0 turns it off.
        latency_monitor_threshold: u64 = "0", integer(0, i64::MAX), Live;
        /// Keep a histogram of the latency of each command (LATENCY HISTOGRAM, INFO latencystats).
        latency_tracking: bool = "yes", Kind::Bool, Live;
        /// Percentiles that INFO latencystats shows.
        latency_tracking_info_percentiles: Vec<f64> = "50 99 99.9", Kind::Percentiles, Live;
    }
    "Tests" {
        /// Milliseconds by which the node's clock is shifted, to test a cluster with clocks that differ.
        debug_clock_offset_ms: i64 = "0", integer(-86_400_000, 86_400_000), AtStart;
    }
}
