//! Values that Redis or Valkey accept for a setting, and that are safely replaced by the closest one here.

use std::fmt;

use crate::Config;

/// The name of a parameter, a value of Redis or Valkey, and its replacement.
pub(crate) struct Substitute(&'static str, &'static str, pub(crate) &'static str);

static SUBSTITUTES: [Substitute; 10] = [
    Substitute("cluster-replica-no-failover", "if-empty", "no"),
    Substitute("log-format", "legacy", "text"),
    Substitute("log-format", "logfmt", "text"),
    Substitute("loglevel", "nothing", "warning"),
    // No limit becomes the longest one, a day.
    Substitute("lua-time-limit", "0", "86400000"),
    // The same keys may be evicted, in another order.
    Substitute("maxmemory-policy", "allkeys-lrm", "allkeys-lru"),
    Substitute("maxmemory-policy", "volatile-lrm", "volatile-lru"),
    Substitute("rdbcompression", "lz4", "yes"),
    Substitute("rdbcompression", "lzf", "yes"),
    Substitute("rdbcompression", "zstd", "yes"),
];

/// Returns the substitute for a value of a parameter, if it needs one.
pub(crate) fn find(name: &str, value: &str) -> Option<&'static Substitute> {
    let mut all = SUBSTITUTES.iter();
    all.find(|Substitute(parameter, given, _)| {
        *parameter == name && given.eq_ignore_ascii_case(value)
    })
}

impl fmt::Display for Substitute {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Substitute(name, given, used) = self;
        write!(formatter, "'{name} {given}' is read as '{name} {used}'")
    }
}

impl Config {
    /// Returns a sentence for each value that was replaced.
    #[doc(hidden)]
    pub fn substitutes(&self) -> impl Iterator<Item = String> {
        self.inert.substitutes.values().map(ToString::to_string)
    }
}
