//! Intended differences between the replies of Coterie and Redis. Every entry is an exact line of a script.

/// Script, line, and why the replies may differ.
const DIFFERENCES: &[(&str, &str, &str)] = &[
    (
        "redis8/transactions",
        "@n EXEC x",
        "EXEC takes Valkey's conditions, which are read after the login is checked",
    ),
    (
        "redis8/server_basics",
        "~unordered COMMAND INFO GET nosuch set",
        "the remarks in key specifications are in our own words",
    ),
    (
        "redis8/server_basics",
        "~unordered COMMAND LIST FILTERBY ACLCAT string",
        "Valkey's DELIFEQ and the commands on siblings are listed too",
    ),
    (
        "redis8/server_basics",
        "~unordered COMMAND LIST FILTERBY aclcat STRING",
        "Valkey's DELIFEQ and the commands on siblings are listed too",
    ),
    (
        "redis8/server_basics",
        "~unordered COMMAND LIST FILTERBY ACLCAT bitmap",
        "BITRANGEINTARRAY of Redis 8.12 is listed too",
    ),
    (
        "redis8/server_basics",
        "~unordered COMMAND LIST FILTERBY PATTERN bit*",
        "BITRANGEINTARRAY of Redis 8.12 is listed too",
    ),
    (
        "redis8/server_basics",
        "~unordered COMMAND LIST FILTERBY PATTERN BIT*",
        "BITRANGEINTARRAY of Redis 8.12 is listed too",
    ),
    (
        "redis8/acl",
        "~unordered ACL CAT bitmap",
        "BITRANGEINTARRAY of Redis 8.12 is listed too",
    ),
    (
        "redis8/server_basics",
        "CONFIG SET port abc",
        "the port can't be changed while running, whatever the value",
    ),
    (
        "redis8/server_basics",
        "CONFIG SET maxmemory \"\"",
        "an empty memory size is refused, where Redis reads it as 0",
    ),
    (
        "redis8/server_basics",
        "MODULE LIST",
        "the reference has the module for vector sets, but not those for JSON and search",
    ),
    (
        "redis8/server_basics",
        "CONFIG SET maxmemory-samples 0",
        "more than 64 samples stay allowed, as in Redis 7.0",
    ),
    (
        "redis8/acl",
        "ACL CAT",
        "the reference lacks the modules for JSON and search, and so their categories",
    ),
    (
        "redis8/hash_whole",
        "OBJECT ENCODING e2",
        "a copy is built anew, so it does not remember what the original once held",
    ),
    (
        "redis8/hash_whole",
        "OBJECT ENCODING e3",
        "a hash under a new name is built anew, so it does not remember what it once held",
    ),
    (
        "redis8/restore",
        r#"RESTORE k 0 "\x00\x05value\xff\xff\x04'\xf6\xa9\x9a\xa0\x9e\xcc" REPLACE"#,
        "what a later version wrote is taken if its type is known",
    ),
];

/// Returns why the replies to this line of this script may differ; `None` if they may not.
pub fn reason(script: &str, line: &str) -> Option<&'static str> {
    DIFFERENCES
        .iter()
        .find(|(name, text, _)| *name == script && *text == line)
        .map(|(_, _, reason)| *reason)
}
