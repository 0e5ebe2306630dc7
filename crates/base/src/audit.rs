//! The audit log: events that an operator must be able to reconstruct later, as log lines and as a short history.
//!
//! Each kind of event has its own rate limit and history, so that failed logins can't push out a change of users.

use std::collections::VecDeque;

use crate::clock::{self, Clock};
use crate::lock::Mutex;

/// Number of events of each kind that stay in memory.
const HISTORY_MAX: usize = 100;
/// Longer names and commands are cut.
const TEXT_BYTES_MAX: usize = 1024;

/// The category of an audit event.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    Leader,
    Cluster,
    Users,
    Settings,
    Flush,
    Login,
}

impl Kind {
    pub const ALL: [Kind; 6] = [
        Kind::Leader,
        Kind::Cluster,
        Kind::Users,
        Kind::Settings,
        Kind::Flush,
        Kind::Login,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Kind::Leader => "leader",
            Kind::Cluster => "cluster",
            Kind::Users => "users",
            Kind::Settings => "settings",
            Kind::Flush => "flush",
            Kind::Login => "login",
        }
    }

    /// Returns how many events are logged at once, and the nanoseconds for each further one. Anybody can fail to log in.
    fn rate_limit(self) -> (u64, u64) {
        match self {
            Kind::Login => (100, 1_000_000_000),
            _ => (1000, 100_000_000),
        }
    }
}

/// Something that has happened. No field may contain a secret or a stored value.
#[derive(Clone, Debug)]
pub struct Event {
    pub kind: Kind,
    /// The server's own words. Whatever a client has sent belongs in the fields below, made [`printable`].
    pub message: String,
    pub reason: Option<String>,
    pub user: Option<String>,
    /// The address of the client.
    pub client: Option<String>,
    pub command: Option<String>,
    pub database: Option<u16>,
    /// The code of the command's error.
    pub error: Option<String>,
}

impl Event {
    pub fn new(kind: Kind, message: impl Into<String>) -> Self {
        Event {
            kind,
            message: message.into(),
            reason: None,
            user: None,
            client: None,
            command: None,
            database: None,
            error: None,
        }
    }

    pub fn because(self, reason: impl Into<String>) -> Self {
        let reason = Some(reason.into());
        Event { reason, ..self }
    }

    fn log(&self) {
        tracing::info!(
            target: "coterie::audit",
            kind = self.kind.name(),
            reason = self.reason.as_deref(),
            user = self.user.as_deref(),
            client = self.client.as_deref(),
            command = self.command.as_deref(),
            database = self.database,
            error = self.error.as_deref(),
            "{}",
            self.message
        );
    }
}

/// Returns a client's words as one line of bounded length. All but printable ASCII is escaped, as is a space within a word.
pub fn printable<'w>(words: impl IntoIterator<Item = &'w [u8]>) -> String {
    let mut text = String::new();
    for (index, word) in words.into_iter().enumerate() {
        text.push_str(if index == 0 { "" } else { " " });
        for byte in word {
            match byte {
                _ if text.len() >= TEXT_BYTES_MAX => break,
                b' ' => text.push_str(r"\x20"),
                _ => text.extend(byte.escape_ascii().map(char::from)),
            }
        }
        if text.len() >= TEXT_BYTES_MAX {
            return text + " ...";
        }
    }
    text
}

/// The events of one kind.
#[derive(Default)]
struct Channel {
    /// With their times in Unix milliseconds, oldest first.
    history: VecDeque<(u64, Event)>,
    /// When the events so far would have ended at the sustained rate.
    busy_until_ns: u64,
    counts: Counts,
    /// Number of dropped events that no log line has reported yet.
    unreported: u64,
    reported_ns: u64,
}

/// The numbers of events since the start.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Counts {
    pub all: u64,
    /// Those beyond the rate limit.
    pub dropped: u64,
}

impl Channel {
    /// Counts an event, and returns whether it is within the rate limit.
    fn admit(&mut self, kind: Kind, now_ns: u64) -> bool {
        let (burst, interval_ns) = kind.rate_limit();
        let busy_until_ns = self.busy_until_ns.max(now_ns) + interval_ns;
        let is_admitted = busy_until_ns - now_ns <= burst * interval_ns;
        self.counts.all += 1;
        if is_admitted {
            self.busy_until_ns = busy_until_ns;
        } else {
            self.counts.dropped += 1;
            self.unreported += 1;
        }
        is_admitted
    }

    /// Returns the number of dropped events, at most once in ten seconds.
    fn take_unreported(&mut self, now_ns: u64) -> Option<u64> {
        let is_due = self.unreported > 0 && now_ns - self.reported_ns >= 10_000_000_000;
        is_due.then(|| {
            self.reported_ns = now_ns;
            std::mem::take(&mut self.unreported)
        })
    }
}

/// A node's audit log.
pub struct AuditLog {
    clock: Clock,
    channels: Mutex<[Channel; Kind::ALL.len()]>,
}

impl AuditLog {
    pub fn new(clock: Clock) -> Self {
        let channels = Mutex::default();
        AuditLog { clock, channels }
    }

    /// Logs an event, unless its kind is over the rate limit.
    pub fn record(&self, event: Event) {
        let kind = event.kind;
        if self.channels.lock()[kind as usize].admit(kind, clock::now_ns()) {
            self.keep(event);
        }
    }

    /// Logs how many events were dropped. Must be called regularly.
    pub fn report_dropped(&self) {
        for kind in Kind::ALL {
            let dropped = self.channels.lock()[kind as usize].take_unreported(clock::now_ns());
            if let Some(dropped) = dropped {
                let message = format!("dropped {dropped} audit events beyond the rate limit");
                self.keep(Event::new(kind, message));
            }
        }
    }

    fn keep(&self, event: Event) {
        event.log();
        let now_ms = self.clock.now_ms();
        let history = &mut self.channels.lock()[event.kind as usize].history;
        if history.len() == HISTORY_MAX {
            history.pop_front();
        }
        history.push_back((now_ms, event));
    }

    /// Returns the latest events of each kind, with their times in Unix milliseconds.
    pub fn history(&self) -> Vec<(u64, Event)> {
        let channels = self.channels.lock();
        Vec::from_iter(channels.iter().flat_map(|it| &it.history).cloned())
    }

    pub fn counts(&self, kind: Kind) -> Counts {
        self.channels.lock()[kind as usize].counts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    #[test]
    fn a_burst_is_followed_by_the_sustained_rate() {
        let mut channel = Channel::default();
        let mut admitted = |at| (0..500).filter(|_| channel.admit(Kind::Login, at)).count();
        let counts = [50, 50, 53, 5000].map(|second| admitted(second * SECOND));
        assert_eq!(counts, [100, 0, 3, 100]);
        assert_eq!(channel.take_unreported(5000 * SECOND), Some(2000 - 203));
        assert!(!channel.admit(Kind::Login, 5000 * SECOND));
        let later = [5009, 5010, 5020].map(|second| channel.take_unreported(second * SECOND));
        assert_eq!(later, [None, Some(1), None]);
    }

    #[test]
    fn a_client_cannot_forge_lines_or_words_or_fill_the_log() {
        let words = [&b"a b"[..], b"\n\x1b[0m\xff"];
        assert_eq!(printable(words), r"a\x20b \n\x1b[0m\xff");
        assert!(printable([&[0; 1 << 20][..]]).len() < TEXT_BYTES_MAX + 10);
        assert!(printable(std::iter::repeat(&b""[..])).len() < TEXT_BYTES_MAX + 10);
    }
}
