//! Log of recently denied requests (`ACL LOG`).

use std::collections::VecDeque;

/// Number of latest entries that a new one may be merged with.
const SCANNED: usize = 10;
/// Maximum time between two entries that are merged, in milliseconds.
const MERGED_WITHIN_MS: u64 = 60_000;

/// What was denied.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reason {
    /// Execution of the command.
    Command,
    /// Access to a key.
    Key,
    /// Access to a channel.
    Channel,
    /// Login with this name and password.
    Authentication,
    /// Access to a database.
    Database,
}

impl Reason {
    /// Name of the reason in replies.
    pub fn name(self) -> &'static str {
        match self {
            Reason::Command => "command",
            Reason::Key => "key",
            Reason::Channel => "channel",
            Reason::Authentication => "auth",
            Reason::Database => "database",
        }
    }
}

/// Context in which the command was called.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Context {
    /// Outside of transactions and scripts.
    TopLevel,
    /// In a transaction.
    Multi,
    /// In a script.
    Lua,
}

impl Context {
    /// Name of the context in replies.
    pub fn name(self) -> &'static str {
        match self {
            Context::TopLevel => "toplevel",
            Context::Multi => "multi",
            Context::Lua => "lua",
        }
    }
}

/// One or more denied requests of the same kind.
#[derive(Clone, Debug)]
pub struct LogEntry {
    /// Number of requests.
    pub count: u64,
    /// What was denied.
    pub reason: Reason,
    /// Context of the command.
    pub context: Context,
    /// Name of the command, key or channel.
    pub object: Vec<u8>,
    /// Name of the user, or the name used for a failed login.
    pub username: Vec<u8>,
    /// Time of the last request, Unix milliseconds.
    pub time_ms: u64,
    /// Description of the client that made the last request, as in `CLIENT LIST`.
    pub client: String,
}

impl LogEntry {
    fn is_like(&self, other: &LogEntry) -> bool {
        self.reason == other.reason
            && self.context == other.context
            && self.object == other.object
            && self.username == other.username
            && self.time_ms.abs_diff(other.time_ms) <= MERGED_WITHIN_MS
    }
}

/// An entry, with what it keeps when later requests are merged into it.
#[derive(Clone)]
pub struct Numbered {
    /// Number of the entry, counting from the start of the server.
    pub id: u64,
    /// Time of the first request, Unix milliseconds.
    pub created_ms: u64,
    pub entry: LogEntry,
}

/// Log entries, the latest first.
#[derive(Default)]
pub struct Log {
    entries: VecDeque<Numbered>,
    next_id: u64,
}

impl Log {
    /// Adds an entry, or merges it with a similar one. Removes the oldest if there are more than `max`.
    pub fn add(&mut self, mut entry: LogEntry, max: usize) {
        let like = |old: &Numbered| old.entry.is_like(&entry);
        let (id, created_ms) = if let Some(index) = self.entries.iter().take(SCANNED).position(like)
            && let Some(old) = self.entries.remove(index)
        {
            entry.count += old.entry.count;
            (old.id, old.created_ms)
        } else {
            self.next_id += 1;
            (self.next_id - 1, entry.time_ms)
        };
        let numbered = Numbered {
            id,
            created_ms,
            entry,
        };
        self.entries.push_front(numbered);
        self.entries.truncate(max);
    }

    /// Returns up to `count` of the latest entries.
    pub fn latest(&self, count: usize) -> Vec<Numbered> {
        self.entries.iter().take(count).cloned().collect()
    }

    /// Removes all entries.
    pub fn clear(&mut self) {
        self.entries.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(object: &str, time_ms: u64) -> LogEntry {
        LogEntry {
            count: 1,
            reason: Reason::Key,
            context: Context::TopLevel,
            object: object.into(),
            username: b"alice".to_vec(),
            time_ms,
            client: String::new(),
        }
    }

    #[test]
    fn the_same_within_a_minute_is_one_entry() {
        let mut log = Log::default();
        for (object, time_ms) in [("a", 0), ("b", 1), ("a", 60_000), ("b", 60_002)] {
            log.add(entry(object, time_ms), 3);
        }
        let told: Vec<_> = log
            .latest(9)
            .into_iter()
            .map(|it| (it.entry.object, it.entry.count))
            .collect();
        assert_eq!(
            told,
            [(b"b".to_vec(), 1), (b"a".to_vec(), 2), (b"b".to_vec(), 1)]
        );
        log.add(entry("c", 60_002), 3);
        assert_eq!(log.latest(9).len(), 3);
        log.clear();
        assert!(log.latest(9).is_empty());
    }
}
