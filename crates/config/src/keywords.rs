//! The types of the settings whose value is one of a few words.

use std::fmt;

use coterie_disk::wal;

use crate::error::ValueError;
use crate::kind::Kind;
use crate::values::Field;

macro_rules! keywords {
    ($($(#[$meta:meta])+ pub enum $type:ident { $($(#[$variant_meta:meta])+ $variant:ident = $word:literal,)+ })+) => {$(
        $(#[$meta])+
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $type {
            $($(#[$variant_meta])+ $variant,)+
        }

        impl $type {
            /// All words, in Redis' order.
            pub(crate) const WORDS: &'static [&'static str] = &[$($word),+];

            /// The word in files, flags and `CONFIG GET`.
            #[must_use]
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $word,)+
                }
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str(self.as_str())
            }
        }

        impl Field for $type {
            fn parse(_kind: &Kind, text: &str, _current: Option<&Self>) -> Result<Self, ValueError> {
                $(if text.eq_ignore_ascii_case($word) {
                    return Ok(Self::$variant);
                })+
                Err(ValueError::not_one_of(Self::WORDS.iter().copied()))
            }

            fn to_text(&self, _kind: &Kind) -> String {
                self.as_str().to_owned()
            }
        }
    )+};
}

impl Layout {
    /// Returns the layout with this name, in any case.
    #[doc(hidden)]
    pub fn named(word: &[u8]) -> Option<Layout> {
        let kind = Kind::Keyword(Self::WORDS);
        Self::parse(&kind, str::from_utf8(word).ok()?, None).ok()
    }
}

keywords! {
    /// Whether the partitions of a cluster share one leader.
    #[non_exhaustive]
    pub enum Layout {
        /// All partitions have the same replicas and one leader.
        Single = "single",
        /// Replicas and leaders are spread over all nodes.
        Sharded = "sharded",
        /// `Single` while every node has all data anyway, and `Sharded` otherwise.
        Auto = "auto",
    }

    /// When a write is acknowledged, and what a power loss can cost.
    pub enum Durability {
        /// Immediately; the log is synced every second. A power loss can cost about a second of writes.
        Everysec = "everysec",
        /// After the sync: acknowledged writes survive power loss.
        Always = "always",
        /// Immediately; the operating system decides when to sync. `kill -9` still loses nothing.
        Os = "os",
    }

    /// The keys to remove when `maxmemory` is reached.
    pub enum MaxmemoryPolicy {
        /// The least recently used keys among those with an expiry.
        VolatileLru = "volatile-lru",
        /// The least frequently used keys among those with an expiry.
        VolatileLfu = "volatile-lfu",
        /// Random keys among those with an expiry.
        VolatileRandom = "volatile-random",
        /// The keys that expire soonest.
        VolatileTtl = "volatile-ttl",
        /// The least recently used keys.
        AllkeysLru = "allkeys-lru",
        /// The least frequently used keys.
        AllkeysLfu = "allkeys-lfu",
        /// Random keys.
        AllkeysRandom = "allkeys-random",
        /// Nothing: commands that need memory get an error.
        Noeviction = "noeviction",
    }

    /// How much is logged.
    pub enum LogLevel {
        /// Everything, for development.
        Debug = "debug",
        /// Details, without the noise of `debug`.
        Verbose = "verbose",
        /// The events that an operator wants to know of in production.
        Notice = "notice",
        /// Only what needs attention.
        Warning = "warning",
    }

    /// Supervisor that is notified when the server accepts connections.
    pub enum Supervisor {
        /// Upstart; accepted, but never notified.
        Upstart = "upstart",
        /// Systemd.
        Systemd = "systemd",
        /// Any that gives its address in the environment (`NOTIFY_SOCKET`).
        Auto = "auto",
        /// None.
        No = "no",
    }

    /// Format of log lines.
    pub enum LogFormat {
        /// Lines for people.
        Text = "text",
        /// One JSON object a line.
        Json = "json",
    }

    /// How a node handles a request for keys that other nodes hold.
    pub enum Redirect {
        /// It redirects the client if `cluster-enabled` is set, and otherwise forwards the request.
        Auto = "auto",
        /// It forwards the request to them and returns their reply.
        Proxy = "proxy",
        /// It redirects the client (`-MOVED`).
        Moved = "moved",
    }

    /// When the disk tier moves values to disk.
    #[non_exhaustive]
    pub enum Spill {
        /// When memory runs short.
        Pressure = "pressure",
        /// As soon as possible.
        Always = "always",
    }

    /// The reply to a query that runs out of time, or that a leader does not answer.
    pub enum OnTimeout {
        /// An error.
        Fail = "fail",
        /// The results of the leaders that have answered.
        Return = "return",
    }

    /// Which channels a new user may use.
    pub enum ChannelDefault {
        /// All of them.
        All = "allchannels",
        /// None.
        None = "resetchannels",
    }

    /// Whether clients that use TLS show a certificate.
    pub enum ClientCertificates {
        /// They are not asked for one.
        No = "no",
        /// They must show one of a trusted authority.
        Yes = "yes",
        /// They may show none, but not one of another authority.
        Optional = "optional",
    }

    /// The field of a client's certificate that names its user.
    #[non_exhaustive]
    pub enum CertificateUser {
        /// The common name of the subject.
        CommonName = "CN",
        /// None: a certificate logs nobody in.
        Off = "off",
    }

    /// How nodes are named to clients.
    #[non_exhaustive]
    pub enum EndpointType {
        /// By their IP address.
        Ip = "ip",
        /// By their announced host name.
        Hostname = "hostname",
        /// By their port alone: clients keep the host that they are connected to.
        Unknown = "unknown-endpoint",
    }

    /// Who may use the `DEBUG` command.
    pub enum DebugCommand {
        /// Nobody.
        No = "no",
        /// Every client.
        Yes = "yes",
        /// Clients on the same machine.
        Local = "local",
    }
}

/// Returns the durability of the log for this setting.
pub fn log_durability(durability: Durability) -> wal::Durability {
    match durability {
        Durability::Always => wal::Durability::Always,
        Durability::Everysec => wal::Durability::Everysec,
        Durability::Os => wal::Durability::Os,
    }
}
