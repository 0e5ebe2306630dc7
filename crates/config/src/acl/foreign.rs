//! Commands of Redis and Valkey, which rules may name even if this server does not have them.

/// Commands of Redis 8.8 and Valkey 9.1, separated by spaces. Only the descriptions of Redis 7.0 depend on the
/// categories of a missing command, so these need none.
pub const NEWER: &str = "client|import-source cluster|cancelslotmigrations cluster|flushslot \
    cluster|getslotmigrations cluster|migrateslots cluster|migration cluster|syncslots clusterscan trimslots vadd vcard \
    vdim vemb vgetattr vinfo vismember vlinks vrandmember vrange vrem vsetattr vsim";

/// The same for those that Redis 8.12 with its modules and Valkey 9.2 have added. The last release refuses these names.
pub const NEWEST: &str = "acl|digest backup backup|abort backup|cleanup backup|help backup|list backup|seal backup|start \
    backup|status bitconvert bitroarop bless bless|clear bless|get bless|scan bless|set config|info himport himport|discard \
    himport|discardall himport|prepare himport|set phdel phget phgetall phmget phmset phpathcount phpathdel phpathexists \
    phpathscan phprefixes phscan phset sflush ts.nrange ts.nrevrange ts.querylabels ts.read";

/// Categories that have no command of this server. The last release refuses them, too.
pub const CATEGORIES: &[&str] = &["pathhash"];

/// Names of Redis 7.0 commands with their categories, which are separated by spaces.
#[rustfmt::skip]
pub const FOREIGN: &[(&str, &str)] = &[
    ("bzmpop", "write sortedset slow blocking"),
    ("bzpopmax", "write sortedset fast blocking"),
    ("bzpopmin", "write sortedset fast blocking"),
    ("dump", "keyspace read slow"),
    ("failover", "admin slow dangerous"),
    ("fcall", "slow scripting"),
    ("fcall_ro", "slow scripting"),
    ("function", "slow"),
    ("function|delete", "write slow scripting"),
    ("function|dump", "slow scripting"),
    ("function|flush", "write slow scripting"),
    ("function|help", "slow scripting"),
    ("function|kill", "slow scripting"),
    ("function|list", "slow scripting"),
    ("function|load", "write slow scripting"),
    ("function|restore", "write slow scripting"),
    ("function|stats", "slow scripting"),
    ("migrate", "keyspace write slow dangerous"),
    ("module", "slow"),
    ("module|help", "slow"),
    ("module|list", "admin slow dangerous"),
    ("module|load", "admin slow dangerous"),
    ("module|loadex", "admin slow dangerous"),
    ("module|unload", "admin slow dangerous"),
    ("pfadd", "write hyperloglog fast"),
    ("pfcount", "read hyperloglog slow"),
    ("pfdebug", "write hyperloglog admin slow dangerous"),
    ("pfmerge", "write hyperloglog slow"),
    ("pfselftest", "hyperloglog admin slow dangerous"),
    ("psync", "admin slow dangerous"),
    ("replconf", "admin slow dangerous"),
    ("replicaof", "admin slow dangerous"),
    ("restore", "keyspace write slow dangerous"),
    ("restore-asking", "keyspace write slow dangerous"),
    ("slaveof", "admin slow dangerous"),
    ("sort", "write set sortedset list slow dangerous"),
    ("sort_ro", "read set sortedset list slow dangerous"),
    ("sync", "admin slow dangerous"),
    ("xack", "write stream fast"),
    ("xadd", "write stream fast"),
    ("xautoclaim", "write stream fast"),
    ("xclaim", "write stream fast"),
    ("xdel", "write stream fast"),
    ("xgroup", "slow"),
    ("xgroup|create", "write stream slow"),
    ("xgroup|createconsumer", "write stream slow"),
    ("xgroup|delconsumer", "write stream slow"),
    ("xgroup|destroy", "write stream slow"),
    ("xgroup|help", "stream slow"),
    ("xgroup|setid", "write stream slow"),
    ("xinfo", "slow"),
    ("xinfo|consumers", "read stream slow"),
    ("xinfo|groups", "read stream slow"),
    ("xinfo|help", "stream slow"),
    ("xinfo|stream", "read stream slow"),
    ("xlen", "read stream fast"),
    ("xpending", "read stream slow"),
    ("xrange", "read stream slow"),
    ("xread", "read stream slow blocking"),
    ("xreadgroup", "write stream slow blocking"),
    ("xrevrange", "read stream slow"),
    ("xsetid", "write stream fast"),
    ("xtrim", "write stream slow"),
];
