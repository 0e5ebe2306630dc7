//! The table of what each version of the protocol between nodes has added.
//!
//! A message needs its capability at the other end of the link. Stored data needs it in the cluster version.

macro_rules! capabilities {
    ($($(#[$doc:meta])+ $name:ident = $version:literal,)+) => {
        /// Something that not all versions of Coterie understand.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        #[non_exhaustive]
        pub enum Capability {
            $($(#[$doc])+ $name,)+
        }

        impl Capability {
            /// Returns the first version of the protocol that has it.
            #[inline]
            pub const fn since(self) -> u16 {
                match self {
                    $(Capability::$name => $version,)+
                }
            }
        }
    };
}

capabilities! {
    /// Effects on whole blocks and on ranges of elements.
    BulkEffects = 2,
    /// Pub/sub frames in an envelope, which other nodes pass on.
    Envelopes = 3,
    /// Users, libraries and settings in the topology.
    AgreedEntries = 4,
    /// A large batch of changes in parts.
    BatchParts = 5,
    /// Notices that a forwarded request is late, which extend its time limit.
    LateNotices = 5,
    /// A request id for each write of a native client.
    RequestIds = 6,
    /// A database with majority writes is linearizable whatever its read quorum.
    MajorityWrites = 6,
    /// Resynchronization from the leader's log.
    PartialResync = 7,
    /// An idle leader stops renewing its leases.
    IdleLeaders = 7,
    /// Other layouts than `sharded`.
    Layouts = 7,
    /// Batches of forwarded requests.
    ForwardedBatches = 7,
    /// Subscriber counts, fences and expiries.
    DeliveryFrames = 7,
    /// Concurrent values that are kept as siblings.
    Siblings = 8,
    /// Watermarks of published messages.
    Watermarks = 8,
    /// Compressed resynchronization, samples of hot keys, and the repair of damaged values.
    DiskTier = 9,
    /// The change feed, standby clusters, and leases that state their duration.
    Regions = 10,
    /// Changes that state their time.
    ChangeTimes = 11,
    /// A source of the change feed reports how much memory it holds.
    FeedMemory = 11,
    /// A leader sends all that the replica of a group lacks in one batch, if it is small enough.
    WholeReplay = 12,
    /// A leader gives its followers a read index, and hears which keys they have read.
    ReadIndex = 12,
    /// Reports of the keys that a script has read for a tracking client of another node.
    TrackedReads = 12,
    /// A follower takes the bytes of a large change before its leader logs it.
    Precopy = 13,
    /// The participant of a distributed transaction prepares with its first step. Versions from 19 refuse that.
    EarlyPrepare = 13,
    /// Module values, such as JSON documents, and definitions of indexes.
    Modules = 14,
    /// Keyspace events that name fields.
    SubkeyEvents = 14,
    /// `MONITOR` shows the commands of all nodes.
    Monitors = 14,
    /// Calls that name their endpoint.
    TypedCalls = 15,
    /// Everything that data format 12 stores, beginning with the cluster version itself.
    ClusterVersion = 15,
    /// The effects of data format 13, which refer to values instead of repeating them.
    CompactRecords = 16,
    /// Replies to forwarded requests in the log stream.
    EarlyReplies = 17,
    /// The record of data format 14, in which a follower logs a batch of changes.
    BatchRecords = 18,
    /// The planner makes at most as many replica sets as there are nodes.
    FewReplicaSets = 19,
    /// The intents of data format 15, with which a distributed transaction commits in one synced round.
    ParallelCommits = 19,
    /// The answers to a search carry their best score, by which the client's node normalizes all.
    GlobalScoreNorm = 19,
    /// Suggestions, synonyms, dictionaries and phonetic fields, and the questions about spelling and profiles.
    Lexicon = 19,
    /// ACL rules that limit a user to databases.
    DatabaseRules = 19,
    /// Nodes refuse clients during a restore.
    Restoring = 19,
    /// A database that begins to merge leaves its expired keys behind.
    ExpiryAtSwitch = 19,
    /// A cluster presents itself as one Redis in every layout, and shards only on command.
    OneRedis = 20,
    /// Members remember how far each other's logs were synced.
    LogEnds = 20,
}

impl Capability {
    /// Returns whether a version of the protocol has it.
    #[inline]
    pub const fn is_in(self, version: u16) -> bool {
        version >= self.since()
    }
}
