//! Intended differences between the replies of Coterie and Redis. Every entry is an exact line of a script.

/// Script, line, and why the replies may differ.
const DIFFERENCES: &[(&str, &str, &str)] = &[
    (
        "redis7/server",
        "~unordered COMMAND INFO GET nosuch set",
        "the remarks in key specifications are in our own words",
    ),
    (
        "redis7/server",
        "~unordered COMMAND LIST FILTERBY ACLCAT string",
        "commands of later versions are listed too",
    ),
    (
        "redis7/server",
        "~unordered COMMAND LIST FILTERBY aclcat STRING",
        "commands of later versions are listed too",
    ),
    (
        "redis7/server",
        "CONFIG SET port abc",
        "the port can't be changed while running, whatever the value",
    ),
    (
        "redis7/server",
        "CONFIG SET maxmemory \"\"",
        "an empty memory size is refused, where Redis reads it as 0",
    ),
    (
        "redis7/hash_whole",
        "OBJECT ENCODING e2",
        "a copy is built anew, so it does not remember what the original once held",
    ),
    (
        "redis7/hash_whole",
        "OBJECT ENCODING e3",
        "a hash under a new name is built anew, so it does not remember what it once held",
    ),
    (
        "redis7/restore",
        r#"RESTORE k 0 "\x00\x05value\x0b\x00\xe8)|K<5r\xe7" REPLACE"#,
        "what a later version wrote is taken if its type is known",
    ),
    (
        "redis7/restore",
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
