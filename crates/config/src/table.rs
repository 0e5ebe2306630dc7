//! The table of all parameters: the only place that defines a setting's name, documentation, default and range.

use coterie_base::events::EventClasses;
use coterie_base::redis_version::RedisVersion;
use coterie_protocol::quorum::Quorum;

use crate::Sources;
use crate::inert::Inert;
use crate::keywords::{
    CertificateUser, ChannelDefault, ClientCertificates, DebugCommand, Durability, EndpointType,
    Layout, LogFormat, LogLevel, MaxmemoryPolicy, OnTimeout, Redirect, Spill, Supervisor,
};
use crate::kind::{Kind, integer, memory, natural};
use crate::parameter::Change::{AtStart, ClusterWide, Live, Settled};
use crate::parameter::{Alias, Parameter};
use crate::rows::parameters;
use crate::values::{Field, MemoryLimit, OutputBufferLimits, Secret};

/// The group of parameters that only tests set.
pub(crate) const TESTS: &str = "Tests";
/// The parameter for which it matters whether its default value is given or left out.
pub(crate) const CLUSTER_ENABLED: &str = "cluster-enabled";

/// Limit of `cluster-round-trip-ms`. Timeouts of half a second and more cover one round trip without growing.
pub const ROUND_TRIP_MAX_MS: u16 = 400;

/// The largest memory size Redis accepts for what it keeps in a signed number.
pub(crate) const LARGEST: u64 = i64::MAX as u64;
const MEGABYTE: u64 = 1 << 20;
const GIGABYTE: u64 = 1 << 30;

parameters! {
    "Network" {
        /// Addresses to listen on. An address with a leading `-` is skipped if it is not available. `*` stands for all
        /// IPv4 addresses, and `::*` for all IPv6 addresses.
        bind: Vec<String> = "127.0.0.1 -::1", Kind::List, AtStart;
        /// TCP port for clients; 0 listens on no TCP port.
        port: u16 = "6379", integer(0, 65_535), AtStart;
        /// Path of a Unix socket to listen on as well; empty for none.
        unixsocket: Option<std::path::PathBuf> = "", Kind::File, AtStart;
        /// File mode of the Unix socket, in octal; 0 leaves it to the process' umask.
        unixsocketperm: u32 = "0", Kind::Octal, AtStart;
        /// Length of the kernel's queue of connections that are waiting to be accepted.
        tcp_backlog: u32 = "511", natural(), AtStart;
        /// Idle time in seconds before TCP keepalive probes are sent; 0 disables them.
        tcp_keepalive: u32 = "300", natural(), Live;
        /// Seconds after which an idle client is disconnected; 0 disables the timeout.
        timeout: u32 = "0", natural(), Live;
        /// Maximum number of connected clients. Further connections are refused with an error, except for a few of coterie-ctl.
        maxclients: u32 = "10000", integer(1, u32::MAX as i64), Live;
        /// Number of worker threads that serve clients; 0 starts one per core.
        threads: usize = "0", integer(0, 1024), AtStart;
        /// Batch the socket I/O of many clients with io_uring, where the system allows it. Turn this off if a seccomp
        /// filter kills processes that call io_uring_setup.
        io_uring: bool = "yes", Kind::Bool, Live;
        /// TCP port for health checks, metrics and the console; 0 for none.
        http_port: u16 = "0", integer(0, 65_535), AtStart;
        /// Addresses to listen on for HTTP, in the same format as bind.
        http_bind: Vec<String> = "127.0.0.1 -::1", Kind::List, AtStart;
        /// Let the console on the http-port run every command that its ACL user may run. Otherwise it only reads data.
        console_writes: bool = "no", Kind::Bool, Live;
        /// TCP port for data over HTTP and gRPC, at the addresses of bind; 0 for none.
        api_port: u16 = "0", integer(0, 65_535), AtStart;
        /// Origins of the web pages that may use the api-port, such as `https://app.example.com`. `*` allows all.
        api_allowed_origins: Vec<String> = "", Kind::List, Live;
        /// Accept commands in the path of a request to the api-port, such as /get/key. Leave this off if programs build paths
        /// from keys that they don't trust: their HTTP library turns /items/../flushall into /flushall.
        api_path_commands: bool = "no", Kind::Bool, Live;
        /// Largest body of a request to the api-port, in bytes, before and after decompression.
        api_max_body_size: u64 = "16mb", memory(1024, GIGABYTE), Live;
        /// Time in milliseconds for the head of a request to arrive at the api-port, and again for its body. A body gets
        /// another second for every 64,000 bytes.
        api_request_timeout_ms: u32 = "10000", integer(1, 3_600_000), Live;
    }
    "Security" {
        /// Refuse clients from other machines as long as no password is set.
        protected_mode: bool = "yes", Kind::Bool, Live;
        /// Password of the default user. If it is empty, no password is required.
        requirepass: Secret = "", Kind::Text, ClusterWide;
        /// File with the password of the default user, which overrides requirepass and the passwords that aclfile or user
        /// give it. Surrounding white space is ignored. The file is reloaded when it changes.
        requirepass_file: Option<std::path::PathBuf> = "", Kind::File, AtStart;
        /// File with a second accepted password, for rotating the one in requirepass-file. It may be missing or empty, and
        /// is reloaded when it changes.
        requirepass_second_file: Option<std::path::PathBuf> = "", Kind::File, AtStart;
        /// Whether new users may use all pub/sub channels (allchannels) or none (resetchannels).
        acl_pubsub_default: ChannelDefault = "resetchannels", Kind::Keyword(ChannelDefault::WORDS), ClusterWide;
        /// ACL file with one user or role per line; empty for none. It is read at startup and by ACL LOAD, and written by ACL
        /// SAVE. The default user keeps requirepass, unless the file gives it other passwords.
        aclfile: Option<std::path::PathBuf> = "", Kind::File, AtStart;
        /// Apply edits of the aclfile while the server runs. Unlike ACL LOAD, this changes only what was edited.
        reload_aclfile: bool = "no", Kind::Bool, AtStart;
        /// Additional users, each as a name followed by ACL rules ("alice on >secret ~app:* +@all"). This cannot be
        /// combined with aclfile. CONFIG REWRITE writes the current users.
        user: Vec<String> = "", Kind::Lines, AtStart;
        /// Roles that users get with the rule role=, each as a name followed by ACL rules ("reader ~app:* +@read"). This
        /// cannot be combined with aclfile. CONFIG REWRITE writes the current roles.
        role: Vec<String> = "", Kind::Lines, AtStart;
        /// Commands to disable, each followed by an empty new name, as in a redis.conf.
        rename_command: Vec<String> = "", Kind::Renames, AtStart;
        /// Number of refused commands and logins that ACL LOG remembers.
        acllog_max_len: u64 = "128", integer(0, i64::MAX), Live;
        /// Who may use the DEBUG command: nobody, everyone, or clients on this machine.
        enable_debug_command: DebugCommand = "no", Kind::Keyword(DebugCommand::WORDS), AtStart;
    }
    "TLS" {
        /// TCP port for clients that use TLS, at the addresses of bind; 0 for none. With port 0, it is the only one.
        tls_port: u16 = "0", integer(0, 65_535), Settled;
        /// PEM file with this node's certificate, followed by any intermediate certificates. Certificate and key files
        /// are reloaded when they change.
        tls_cert_file: Option<std::path::PathBuf> = "", Kind::File, Live;
        /// PEM file with the private key of tls-cert-file, without a passphrase.
        tls_key_file: Option<std::path::PathBuf> = "", Kind::File, Live;
        /// PEM file with the CA certificates that are used to verify clients and other nodes.
        tls_ca_cert_file: Option<std::path::PathBuf> = "", Kind::File, Live;
        /// PEM file with the certificate that this node presents when it connects to other nodes or to a replication
        /// source; empty for tls-cert-file. Set it if tls-cert-file is valid for server authentication only.
        tls_client_cert_file: Option<std::path::PathBuf> = "", Kind::File, Live;
        /// PEM file with the private key of tls-client-cert-file, without a passphrase.
        tls_client_key_file: Option<std::path::PathBuf> = "", Kind::File, Live;
        /// Whether a client certificate is required (yes), verified if present (optional), or not requested (no).
        tls_auth_clients: ClientCertificates = "yes", Kind::Keyword(ClientCertificates::WORDS), Live;
        /// With CN, a client of the tls-port is logged in as the user that its certificate names.
        tls_auth_clients_user: CertificateUser = "off", Kind::Keyword(CertificateUser::WORDS), Live;
        /// Versions of TLS that clients may use: "TLSv1.2", "TLSv1.3", or both if it is empty.
        tls_protocols: String = "", Kind::Text, Live;
        /// Use mutual TLS between nodes. All nodes must have the same value, unless those with TLS have tls-optional.
        tls_cluster: bool = "no", Kind::Bool, Settled;
        /// Host names or IP addresses, one of which a node's certificate must have for this one to connect to it. They need
        /// not resolve to the node. Empty requires its address, a host in join, or a name in this node's certificate.
        tls_cluster_server_names: Vec<String> = "", Kind::List, Live;
        /// Also accept connections without TLS at all ports that have TLS, and connect without it to nodes that lack it.
        /// Set this only while you turn TLS on or off in a running cluster.
        tls_optional: bool = "no", Kind::Bool, Settled;
        /// Use TLS on the http-port, with the same certificates and the same tls-auth-clients. A node with a tls-port and
        /// port 0 always does for the console, but needs this setting to require TLS for health checks and metrics.
        tls_http: bool = "no", Kind::Bool, Settled;
        /// Use TLS on the api-port, with the same certificates and the same tls-auth-clients. A node with a tls-port and
        /// port 0 always does.
        tls_api: bool = "no", Kind::Bool, Settled;
    }
    "Client limits" {
        /// Largest bulk string in a request, and largest string value, in bytes.
        proto_max_bulk_len: u64 = "512mb", memory(MEGABYTE, LARGEST), ClusterWide;
        /// Largest amount of unprocessed input of one client, in bytes; a client above it is disconnected.
        client_query_buffer_limit: u64 = "1gb", memory(MEGABYTE, LARGEST), Live;
        /// Maximum size of a reply. A larger reply is replaced by an error. Values below 1mb count as 1mb. 0 means a
        /// quarter of the memory, capped at the larger of 1gb and twice proto-max-bulk-len.
        max_reply_size: u64 = "0", memory(0, LARGEST), Live;
        /// Unsent output at which a client is disconnected, for each class of clients: at once above the hard limit,
        /// after a number of seconds above the soft limit; 0 is no limit. The soft limit of the class replica has no
        /// effect.
        client_output_buffer_limit: OutputBufferLimits =
            "normal 0 0 0 replica 256mb 64mb 60 pubsub 32mb 8mb 60", Kind::OutputBufferLimits, Live;
        /// Size of the replication backlog, which lets a Redis replica reconnect without a full resynchronization.
        repl_backlog_size: u64 = "1mb", memory(1, LARGEST), Live;
        /// Seconds for which the replication backlog is kept after the last Redis replica has left; 0 keeps it forever.
        repl_backlog_ttl: u64 = "3600", integer(0, i64::MAX), Live;
        /// Seconds between the PINGs that are sent to Redis replicas.
        repl_ping_replica_period: u32 = "10", integer(1, i32::MAX as i64), Live,
            Alias { name: "repl-ping-slave-period", spellings: &[] };
        /// Version of the oldest Redis that replicates from this server. A replica is refused a snapshot with a value that
        /// needs a later version, unless its handshake proves that version.
        replica_version: RedisVersion = "7.0.0", Kind::Version, ClusterWide;
        /// Modules that all Redis replicas have, as INFO modules names them there: ReJSON or json, bf, search, timeseries
        /// and vectorset. A replica is refused a snapshot that needs another, since Redis would exit on it. * stands
        /// for all that it was not found to lack.
        replica_modules: Vec<String> = "", Kind::List, ClusterWide;
        /// Memory that the buffers of all clients together may use, in bytes or in percent of maxmemory; above it the
        /// largest clients are disconnected. 0 is no limit.
        maxmemory_clients: MemoryLimit = "0", Kind::MemoryOrPercent, Live;
        /// Maximum number of keys remembered for CLIENT TRACKING. Beyond it, some keys are invalidated. 0 is no limit.
        tracking_table_max_keys: u64 = "1000000", integer(0, i64::MAX), Live;
    }
    "Data" {
        /// Number of databases that SELECT can choose from.
        databases: u32 = "16", integer(1, 65_536), AtStart;
        /// Number of partitions the keys are divided into. Fixed when the data directory is created.
        partitions: u16 = "256", Kind::PowerOfTwo { max: 16_384 }, AtStart;
        /// Maximum number of fields of a hash that OBJECT ENCODING reports as a listpack and HSCAN returns in one call.
        hash_max_listpack_entries: u64 = "512", integer(0, i64::MAX), ClusterWide,
            Alias { name: "hash-max-ziplist-entries", spellings: &[] };
        /// Maximum length in bytes of a field or value in a hash that is reported as a listpack.
        hash_max_listpack_value: u64 = "64", memory(0, LARGEST), ClusterWide,
            Alias { name: "hash-max-ziplist-value", spellings: &[] };
        /// Maximum number of members of a set of integers that OBJECT ENCODING reports as an intset.
        set_max_intset_entries: u64 = "512", integer(0, i64::MAX), ClusterWide;
        /// Maximum number of members of a set that OBJECT ENCODING reports as a listpack.
        set_max_listpack_entries: u64 = "128", integer(0, i64::MAX), ClusterWide;
        /// Maximum length in bytes of a member of a set that is reported as a listpack.
        set_max_listpack_value: u64 = "64", memory(0, LARGEST), ClusterWide;
        /// Maximum size of a list that OBJECT ENCODING reports as a listpack: a number of elements, or -1 (4 kB) to -5
        /// (64 kB).
        list_max_listpack_size: i64 = "-2", integer(i32::MIN as i64, i32::MAX as i64), ClusterWide,
            Alias { name: "list-max-ziplist-size", spellings: &[] };
        /// Maximum number of members of a sorted set that OBJECT ENCODING reports as a listpack and ZSCAN returns in
        /// one call.
        zset_max_listpack_entries: u64 = "128", integer(0, i64::MAX), ClusterWide,
            Alias { name: "zset-max-ziplist-entries", spellings: &[] };
        /// Maximum length in bytes of a member of a sorted set that is reported as a listpack.
        zset_max_listpack_value: u64 = "64", memory(0, LARGEST), ClusterWide,
            Alias { name: "zset-max-ziplist-value", spellings: &[] };
        /// Bytes of a stream's entries that approximate trimming (~) removes together; 0 for 1 GiB.
        stream_node_max_bytes: u64 = "4096", memory(0, LARGEST), ClusterWide;
        /// Number of a stream's entries that approximate trimming (~) removes together, as in Redis; 0 for all of them.
        stream_node_max_entries: u64 = "100", integer(0, i64::MAX), ClusterWide;
        /// Length in bytes, header included, up to which a HyperLogLog is kept sparse.
        hll_sparse_max_bytes: u64 = "3000", memory(0, LARGEST), ClusterWide;
        /// Keyspace events to publish, and their channels: that of the key (K) or of the event (E). Classes are generic
        /// (g), strings ($), lists (l), sets (s), hashes (h), sorted sets (z), streams (t), arrays (a), expired (x), evicted (e)
        /// and module (d) keys, all of these (A), new keys (n), overwritten keys (o), changed types (c) and misses (m).
        /// The channels S, T, I and V name the fields of hashes. Empty for none.
        notify_keyspace_events: EventClasses = "", Kind::EventClasses, ClusterWide;
    }
    "Persistence" {
        /// Data directory, which holds the write-ahead log (WAL) and the checkpoints. It is created if it does not
        /// exist.
        dir: std::path::PathBuf = "./data", Kind::Text, AtStart;
        /// Start empty and keep nothing, as for tests: the data is in a temporary directory, and dir is not used. Under the
        /// name redis-server, an empty save with appendonly no implies this, unless there is a cluster or dir has data.
        ephemeral: bool = "no", Kind::Bool, AtStart;
        /// Import Redis' files on the first start with a new data directory. The append-only file in dir is preferred;
        /// dbfilename is loaded if there is none or if appendonly is no. With the default dir, the working directory is
        /// searched too.
        import_at_start: bool = "yes", Kind::Bool, AtStart;
        /// Skip unsupported keys and commands, such as those of modules, instead of aborting the import at startup.
        import_skip: bool = "no", Kind::Bool, AtStart;
        /// When the WAL is synced to disk: before a write is acknowledged (always), once per second (everysec), or when
        /// the operating system decides (os). In every mode, a crash of the process alone loses no acknowledged write.
        durability: Durability = "everysec", Kind::Keyword(Durability::WORDS), ClusterWide,
            Alias { name: "appendfsync", spellings: &[("no", "os")] };
        /// Size of one WAL segment file. It is capped at 1/32 of the disk, and at 4mb if the server is ephemeral.
        log_segment_size: u64 = "64mb", memory(MEGABYTE, GIGABYTE), AtStart;
        /// Bypass the page cache for checkpoints and the WAL where that is faster, on ext4 and XFS.
        direct_io: bool = "yes", Kind::Bool, Live;
        /// WAL growth that triggers a checkpoint. With 256mb or more, the growth must also exceed the size of the last
        /// checkpoint since startup. Low disk space triggers a checkpoint too. 0 disables both triggers.
        checkpoint_log_size: u64 = "256mb", memory(0, LARGEST), Live;
        /// Amount of WAL that each node retains for watchers and standby clusters; 0 turns the change feed off. A
        /// consumer that is further behind gets a snapshot. A full disk shortens the history.
        change_log_size: u64 = "0", memory(0, LARGEST), ClusterWide;
        /// Amount of WAL that a node retains from one backup to the next, for up to eight days, so that they cover every
        /// time in between. It takes at most a third of the disk space that would otherwise be free.
        backup_log_size: u64 = "4gb", memory(0, LARGEST), Live;
        /// Seconds after the last checkpoint at which a new one starts, if there were writes; 0 disables this trigger.
        checkpoint_interval: u32 = "0", natural(), Live;
        /// Maximum number of seconds that a shutdown waits for followers, and again for Redis replicas.
        shutdown_timeout: u32 = "10", natural(), Live;
    }
    "Cluster" {
        /// Client addresses of nodes whose cluster to join. A name may have several addresses, and the node's own is
        /// skipped. After joining, a node uses them only if it cannot find the members at their last known ones.
        join: Vec<String> = "", Kind::Endpoints, AtStart;
        /// Total number of nodes, so that all can have the same join list. They create a cluster once exactly this many
        /// have found each other with empty data directories, and otherwise wait until they can join one. With 0, only
        /// a node without a join list creates a cluster.
        cluster_size: u16 = "0", integer(0, 128), AtStart;
        /// Refill a node that comes back empty under its name, and move the partitions of one that stays down.
        auto_heal: bool = "yes", Kind::Bool, ClusterWide;
        /// Seconds that a node must be down before its partitions move to others, and up again before it is used again.
        heal_after: u32 = "300", integer(1, i32::MAX as i64), ClusterWide;
        /// Whether clients see a Redis Cluster, and not one Redis. Set it only for cluster clients. A cluster that a version
        /// before 0.1.16 has created announces itself unless this is explicitly no.
        cluster_enabled: bool = "no", Kind::Bool, ClusterWide;
        /// TCP and UDP port for traffic between nodes; 0 is the client port plus 10000.
        cluster_port: u16 = "0", integer(0, 65_535), AtStart;
        /// Addresses to listen on for other nodes; empty for those of bind.
        cluster_bind: Vec<String> = "", Kind::List, AtStart;
        /// IP address announced to clients and nodes. If it is empty, the node announces the address that it is bound
        /// to or that they connected to.
        cluster_announce_ip: Option<std::net::IpAddr> = "", Kind::Ip, AtStart;
        /// Port announced to clients; 0 is the listening port.
        cluster_announce_port: u16 = "0", integer(0, 65_535), AtStart;
        /// Port announced to TLS clients; 0 is the listening port.
        cluster_announce_tls_port: u16 = "0", integer(0, 65_535), Live;
        /// Port announced to other nodes; 0 is the listening port.
        cluster_announce_bus_port: u16 = "0", integer(0, 65_535), AtStart;
        /// Host name announced to clients along with the address; empty for none. A node that has lost its data is
        /// recognized by this name and its port, which no other node may share, or else by its address.
        cluster_announce_hostname: String = "", Kind::Hostname, AtStart;
        /// How MOVED, CLUSTER and SENTINEL name a node: by its address, by its cluster-announce-hostname, or by its port
        /// alone. Clients that check names in certificates need hostname.
        cluster_preferred_endpoint_type: EndpointType = "ip", Kind::Keyword(EndpointType::WORDS), Live;
        /// Local address of connections to other nodes; empty leaves it to the system.
        bind_source_addr: Option<std::net::IpAddr> = "", Kind::Ip, AtStart;
        /// Shared secret by which the nodes of a cluster authenticate each other. Without one, nodes talk only to nodes
        /// on the same machine. CONFIG GET does not show it.
        cluster_secret: Secret = "", Kind::Hidden, AtStart;
        /// File that contains the cluster secret, as an alternative to cluster-secret. Surrounding white space is
        /// ignored. The file is reloaded when it changes.
        cluster_secret_file: Option<std::path::PathBuf> = "", Kind::File, AtStart;
        /// File with a second accepted secret, for rotating the cluster secret. It may be missing or empty, and is
        /// reloaded when it changes.
        cluster_second_secret_file: Option<std::path::PathBuf> = "", Kind::File, AtStart;
        /// Failure domain of the node, such as a rack or an availability zone: replicas of a partition are spread over
        /// zones.
        zone: String = "", Kind::Text, AtStart;
        /// Whether the node executes the requests of eventually consistent databases in its own zone, as long as a replica
        /// there is live. With no, all zones send a write that depends on the present value, such as INCR or SET NX, to the
        /// same replica.
        zone_affinity: bool = "no", Kind::Bool, Live;
        /// Share of the partitions that the node holds, relative to the weight of others; 0 for none.
        weight: u32 = "100", integer(0, 1_000_000), AtStart;
        /// How to handle a request for another node's keys: forward it (proxy), or redirect the client as Redis Cluster
        /// does (moved). With moved, SCAN, KEYS, DBSIZE, RANDOMKEY and keyspace events cover only this node's slots, as
        /// cluster clients expect. auto means moved with cluster-enabled yes, unless a version before 0.1.16 has created
        /// the cluster.
        redirect: Redirect = "auto", Kind::Keyword(Redirect::WORDS), ClusterWide;
        /// TCP port at which the node answers as a Sentinel and serves no data; 0 for none. With it, only the node that
        /// SENTINEL names reports the role of a master. It uses TLS if there is a tls-port, and port is 0 or
        /// tls-replication or tls-cluster is set.
        sentinel_port: u16 = "0", integer(0, 65_535), AtStart;
        /// Master names that Sentinel clients look for. SENTINEL MASTERS lists them, and +switch-master is published
        /// for each. Other SENTINEL subcommands accept any name.
        sentinel_master_name: Vec<String> = "mymaster", Kind::List, ClusterWide;
        /// Seconds that clients get to reconnect elsewhere when this node is drained or shut down, if they have sent
        /// CLIENT MAINT_NOTIFICATIONS. A shutdown waits for them at most this long. 0 disables that command.
        maintenance_notice: u32 = "0", integer(0, 3600), Live;
        /// Whether one node leads all partitions (single), or they are spread over all nodes (sharded). auto means
        /// single, unless clients are redirected or all databases are eventually consistent. Only a
        /// cluster's first node uses this value, when the second one joins; change it later with coterie-ctl cluster layout.
        layout: Layout = "auto", Kind::Keyword(Layout::WORDS), AtStart;
        /// Number of replicas of each key, including the leader, capped at the number of nodes. Only the first start of
        /// a cluster's first node uses this value; change it later with COTERIE.POLICY SET DEFAULT.
        replicas: u8 = "3", integer(1, 16), AtStart;
        /// Number of replicas that must have a write before it is acknowledged. Databases are eventually consistent if
        /// this is less than a majority and its sum with read-quorum does not exceed replicas. Only the first start of
        /// a cluster's first node uses this value; change it later with COTERIE.POLICY SET DEFAULT.
        write_quorum: Quorum = "majority", Kind::Quorum, AtStart;
        /// Number of replicas that a read must reflect. With 1, the nearest replica responds and may return stale data.
        /// Only the first start of a cluster's first node uses this value; change it later with COTERIE.POLICY SET
        /// DEFAULT.
        read_quorum: Quorum = "majority", Kind::Quorum, AtStart;
        /// Retain the writes that an unavailable replica misses, and send them when it returns. Otherwise it is
        /// resynchronized. Only the first start of a cluster's first node uses this value; change it later with
        /// COTERIE.POLICY SET DEFAULT.
        hinted_handoff: bool = "yes", Kind::Bool, AtStart;
        /// Lower the read and write quorums to the number of available replicas. This makes databases eventually
        /// consistent. Only the first start of a cluster's first node uses this value; change it later with
        /// COTERIE.POLICY SET DEFAULT.
        sloppy_quorum: bool = "no", Kind::Bool, AtStart;
        /// Milliseconds to wait for replicas before a request fails with NOQUORUM, plus 100 ms per MiB in transit. A
        /// request to a linearizable database is given another 500 ms. Keep this below your clients' timeout
        /// (500 ms in some libraries), or they never see the error.
        write_timeout_ms: u32 = "400", integer(1, 3_600_000), ClusterWide;
        /// Milliseconds that a node may be silent before its partitions fail over. Keep it above the longest pause
        /// of a healthy node. Clients wait that long when a node freezes or is cut off, but not
        /// when it is killed or shut down. The part above 160 is added to write-timeout-ms.
        failure_timeout_ms: u32 = "1000", integer(160, 60_000), ClusterWide;
        /// Longest usual round trip between two nodes, in milliseconds; 0 for one data centre. Leases, timeouts and
        /// replication windows grow with it. No value puts data at risk.
        cluster_round_trip_ms: u32 = "0", integer(0, ROUND_TRIP_MAX_MS as i64), ClusterWide;
        /// Zone whose nodes lead all partitions while they are healthy; empty for no preference. Each partition gets a
        /// replica there. One node that starts with a value is enough to give it to a cluster that has none.
        leader_zone: String = "", Kind::Text, ClusterWide;
        /// Amount of WAL retained for unavailable replicas and running backups. A replica that has missed more needs a
        /// full resynchronization.
        hint_log_size: u64 = "1gb", memory(0, LARGEST), Live;
        /// Seconds between comparisons of a partition's replicas in eventually consistent databases. 0 disables them,
        /// and the tombstones of deleted keys are then kept forever.
        anti_entropy_interval: u32 = "10", natural(), Live;
        /// Maximum bytes per second for each anti-entropy or rebalancing transfer of eventually consistent databases; 0
        /// is no limit. Strict databases are not throttled.
        sync_rate: u64 = "0", memory(0, LARGEST), Live;
        /// Largest difference between the clocks of two nodes, in milliseconds; a node that is further off is refused.
        max_drift_ms: u32 = "500", integer(1, 86_400_000), AtStart;
    }
    "Replication from Redis or Valkey" {
        /// Host and port of a Redis or Valkey server to replicate from, as with REPLICAOF; empty for none. A node that
        /// was promoted or joins a cluster ignores it, and any other with its own data refuses to start.
        replicaof: Option<crate::Address> = "", Kind::Address, AtStart, Alias { name: "slaveof", spellings: &[] };
        /// User name for the replication source; empty for the default user.
        masteruser: String = "", Kind::Text, Live, Alias { name: "primaryuser", spellings: &[] };
        /// Password for the replication source; empty for none.
        masterauth: Secret = "", Kind::Text, Live, Alias { name: "primaryauth", spellings: &[] };
        /// Connect to the replication source with TLS. Its certificate is verified against tls-ca-cert-file, and this
        /// node presents its own certificate if it has one.
        tls_replication: bool = "no", Kind::Bool, Live;
        /// Host name that the certificates of the replication source and of the other region must have. Empty requires
        /// the dialled address, or a name in the certificate that this node presents.
        tls_replication_server_name: String = "", Kind::Text, Live;
        /// Seconds of silence after which the connection to a replication source or a Redis replica is closed.
        repl_timeout: u32 = "60", integer(1, i32::MAX as i64), Live;
        /// Milliseconds that a standby region may lag before its primary refuses writes; 0 is no limit. This bounds
        /// the loss in a promotion, but an outage of the standby then stops writes too. Use 2000 or more.
        region_max_lag_ms: u32 = "0", natural(), ClusterWide;
    }
    "Memory" {
        /// Memory of keys, indexes and a fixed reserve, in bytes, at which maxmemory-policy applies; 0 is no limit. In
        /// a cluster, the smallest limit among the replicas applies.
        maxmemory: u64 = "0", memory(0, u64::MAX), Live;
        /// Memory that requests, replies and transfers may use besides maxmemory, in bytes. A request that does not fit
        /// fails with OOM. With 0, it is about half of what maxmemory leaves of the machine or container.
        max_working_memory: u64 = "0", memory(0, LARGEST), Live;
        /// Which keys to evict at maxmemory. The candidates are keys with an expiry (volatile) or all keys. Among them,
        /// the node picks the least recently used (lru), the least frequently used (lfu), random ones, or those that
        /// expire soonest (ttl). With noeviction, writes that need memory fail with OOM.
        maxmemory_policy: MaxmemoryPolicy = "noeviction", Kind::Keyword(MaxmemoryPolicy::WORDS), ClusterWide;
        /// Number of keys sampled for each eviction. Larger values are more accurate and slower.
        maxmemory_samples: u32 = "5", integer(1, i32::MAX as i64), ClusterWide;
        /// Size in bytes above which values in memory are compressed with Zstandard, in the background. With 0, none
        /// are, and those that were are expanded as far as they fit.
        compress_values_above: u64 = "0", memory(0, LARGEST), Live;
        /// How slowly a key's LFU counter grows. Larger values need more accesses.
        lfu_log_factor: u32 = "10", natural(), ClusterWide;
        /// Minutes without access after which a key's LFU counter is decremented; 0 disables the decay.
        lfu_decay_time: u32 = "1", natural(), ClusterWide;
        /// Accepted for compatibility: the memory of evicted keys is always freed in the background.
        lazyfree_lazy_eviction: bool = "yes", Kind::Bool, Live;
        /// Accepted for compatibility: the memory of expired keys is always freed in the background.
        lazyfree_lazy_expire: bool = "yes", Kind::Bool, Live;
        /// Accepted for compatibility: the memory of overwritten values is always freed in the background.
        lazyfree_lazy_server_del: bool = "yes", Kind::Bool, Live;
        /// Accepted for compatibility: the memory of deleted keys is always freed in the background.
        lazyfree_lazy_user_del: bool = "yes", Kind::Bool, Live;
        /// Accepted for compatibility: the memory of flushed databases is always freed in the background.
        lazyfree_lazy_user_flush: bool = "yes", Kind::Bool, Live;
    }
    "Disk tier" {
        /// Move cold values to disk when memory reaches maxmemory, which must be set. Turning this off loads them back
        /// in the background, and is refused unless they fit.
        disk_tier: bool = "no", Kind::Bool, Live;
        /// When values move to disk: as memory runs short (pressure), or as soon as possible and whatever their size
        /// (always), which is for tests and trials and needs no maxmemory.
        disk_tier_spill: Spill = "pressure", Kind::Keyword(Spill::WORDS), Live;
        /// Size of all value files, in bytes, at which the disk counts as full; 0 is no limit. The WAL and checkpoints
        /// are not included.
        disk_tier_max_size: u64 = "0", memory(0, LARGEST), Live;
        /// Bytes per second at which value files are checked for damage, at most once a day; 0 disables the check.
        disk_tier_scrub_rate: u64 = "4mb", memory(0, LARGEST), Live;
    }
    "Bloom and cuckoo filters" {
        /// False-positive rate of a Bloom filter that is created without one. A rate above 0.25 counts as 0.25.
        bf_error_rate: f64 = "0.01", Kind::Probability, ClusterWide;
        /// Capacity of a Bloom filter that is created without one.
        bf_initial_size: u64 = "100", integer(1, 1 << 30), ClusterWide;
        /// Default factor by which each sub-filter of a Bloom filter is larger than the one before; 0 for no growth.
        bf_expansion_factor: u16 = "2", integer(0, 1 << 15), ClusterWide;
        /// Capacity of a cuckoo filter that is created without one.
        cf_initial_size: u64 = "1024", integer(2, 1 << 30), ClusterWide;
        /// Default number of items in a bucket of a cuckoo filter.
        cf_bucket_size: u8 = "2", integer(1, 255), ClusterWide;
        /// Default number of items that a cuckoo filter moves to make room, before it adds a sub-filter.
        cf_max_iterations: u16 = "20", integer(1, 65535), ClusterWide;
        /// Default factor by which each sub-filter of a cuckoo filter is larger than the one before; 0 for no growth. It
        /// is rounded up to a power of two.
        cf_expansion_factor: u16 = "1", integer(0, 1 << 15), ClusterWide;
        /// Number of sub-filters at which a cuckoo filter refuses further items.
        cf_max_expansions: u32 = "32", integer(1, 65536), ClusterWide;
    }
    "JSON" {
        /// Let JSON writes create the missing objects and members that their paths name.
        json_auto_create_deep_paths: bool = "no", Kind::Bool, ClusterWide;
    }
    "Search" {
        /// Milliseconds that a query may take, including its wait for an index that is being built; 0 is no limit. The
        /// query's option TIMEOUT overrides it.
        search_timeout: u32 = "10000", natural(), ClusterWide;
        /// Whether a query that runs out of time, or that a leader does not answer, gets an error (fail) or the results
        /// of the leaders that have answered, which may be none (return).
        search_on_timeout: OnTimeout = "fail", Kind::Keyword(OnTimeout::WORDS), ClusterWide;
        /// Dialect of the queries that name none.
        search_default_dialect: u32 = "1", integer(1, 4), ClusterWide;
        /// Largest number of results of a query, including those that its LIMIT skips.
        search_max_search_results: u32 = "1000000", natural(), ClusterWide;
        /// Smallest number of characters in a prefix that a query searches for.
        search_min_prefix: u32 = "2", integer(1, i32::MAX as i64), ClusterWide;
    }
    "Time series" {
        /// RETENTION of a new series that names none, in milliseconds; 0 keeps all samples.
        ts_retention_policy: u64 = "0", integer(0, i64::MAX), ClusterWide;
        /// CHUNK_SIZE of a new series that names none.
        ts_chunk_size_bytes: u32 = "4096", Kind::Multiple { of: 8, min: 48, max: 1 << 20 }, ClusterWide;
        /// DUPLICATE_POLICY of a new series that names none.
        ts_duplicate_policy: String = "block", Kind::Keyword(&["block", "first", "last", "min", "max", "sum"]), ClusterWide;
        /// First argument of IGNORE for a new series that names none, in milliseconds.
        ts_ignore_max_time_diff: u64 = "0", integer(0, i64::MAX), ClusterWide;
        /// Second argument of IGNORE for a new series that names none.
        ts_ignore_max_val_diff: f64 = "0", Kind::Distance, ClusterWide;
        /// Compaction rules of the series that TS.ADD, TS.INCRBY and TS.DECRBY create. Each has an aggregator, a bucket
        /// duration, a retention and optionally an alignment, in the units m (milliseconds), s, M (minutes), h and d.
        ts_compaction_policy: String = "", Kind::CompactionPolicy, ClusterWide;
        /// ENCODING of the destinations that ts-compaction-policy creates.
        ts_encoding: String = "compressed", Kind::Keyword(&["compressed", "uncompressed"]), ClusterWide;
    }
    "Background work" {
        /// How many times per second background tasks run, such as removing expired keys. Values outside the range are
        /// clamped.
        hz: u32 = "10", Kind::Clamped { min: 1, max: 500 }, Live;
        /// Effort spent on removing expired keys in the background. Larger values free memory sooner and use more CPU.
        active_expire_effort: u32 = "1", integer(1, 10), Live;
        /// Move data out of sparsely used pages in the background, so that their memory returns to the system.
        activedefrag: bool = "yes", Kind::Bool, Live;
        /// Unused bytes in the allocator's pages below which defragmentation does not start.
        active_defrag_ignore_bytes: u64 = "8388608", memory(1, LARGEST), Live;
        /// Fragmentation below which defragmentation does not start, in percent of the allocated memory.
        active_defrag_threshold_lower: u32 = "10", integer(0, 1000), Live;
        /// Fragmentation from which defragmentation uses `active-defrag-cycle-max`, in percent of the allocated memory.
        active_defrag_threshold_upper: u32 = "100", integer(0, 1000), Live;
        /// Percentage of one core that defragmentation uses at the lower threshold.
        active_defrag_cycle_min: u32 = "1", integer(1, 99), Live;
        /// Percentage of one core that defragmentation uses at the upper threshold.
        active_defrag_cycle_max: u32 = "25", integer(1, 99), Live;
        /// Most keys and elements that defragmentation visits before it unlocks their partition.
        active_defrag_max_scan_fields: u64 = "1000", integer(1, i64::MAX), Live;
    }
    "Process" {
        /// Run in the background: the command returns when the server accepts connections, or fails to start.
        daemonize: bool = "no", Kind::Bool, AtStart;
        /// File that contains the process id while the server runs; empty for none.
        pidfile: Option<std::path::PathBuf> = "", Kind::File, AtStart;
        /// Supervisor to notify when the server is ready. Use systemd for a service of Type=notify, or auto to detect
        /// it.
        supervised: Supervisor = "no", Kind::Keyword(Supervisor::WORDS), AtStart;
    }
    "Observability" {
        /// Verbosity of log messages.
        loglevel: LogLevel = "notice", Kind::Keyword(LogLevel::WORDS), Live;
        /// File that the log messages are appended to; empty for the standard output.
        logfile: Option<std::path::PathBuf> = "", Kind::File, AtStart;
        /// Format of log messages: plain text, or one JSON object per line.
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
        /// Version of Redis that INFO, HELLO and scripts report. Below 7.2, commands reply as in Redis 7.0. An
        /// upgraded cluster keeps the default of its earlier version.
        redis_version: RedisVersion = "8.8.0", Kind::Version, ClusterWide;
        /// Milliseconds that a script may run before other clients get BUSY and SCRIPT KILL can stop it. After twice
        /// that time, it is killed and rolled back.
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
