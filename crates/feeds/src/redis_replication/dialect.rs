//! Gives the commands of a Redis source the effect that they had there, where that depends on its role, version or settings.

use coterie_base::redis_version::RedisVersion;
use coterie_executor::node::Node;
use coterie_protocol::{OwnedRequest, Request};

/// The internal commands that execute a JSON write, which follows the word of an [`AutoCreate`].
pub const JSON_WRITE: &str = "coterie.sourcejson";
pub const JSON_MSET: &str = "coterie.sourcejsonmset";
/// The internal command with the effect of `CMS.INCRBY` in Redis 8.12. Its row is with those of the sketches.
const CHECKED_INCRBY: &str = "coterie.checkedcmsincrby";

/// The internal command for an `XADD` that may have both `IDMP` and an id, which a client's must not.
pub const XADD: &str = "coterie.sourcexadd";

/// The first preview of Redis 8.12, as a module's version.
const NEWER_MODULES: u32 = 81_100;
const CREATING: [&str; 7] = [
    "JSON.ARRAPPEND",
    "JSON.ARRINSERT",
    "JSON.MERGE",
    "JSON.MSET",
    "JSON.NUMINCRBY",
    "JSON.SET",
    "JSON.STRAPPEND",
];

/// What is known of a source's `json-auto-create-deep-paths` at the time of a write.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub enum AutoCreate {
    /// The source has no such setting.
    Absent,
    /// It is off, unless the write can have had an effect only with it.
    Off,
    On,
    /// The write itself has to tell.
    #[default]
    Unknown,
}

impl AutoCreate {
    fn word(self) -> &'static str {
        match self {
            AutoCreate::Absent => "absent",
            AutoCreate::Off => "off",
            AutoCreate::On => "on",
            AutoCreate::Unknown => "unknown",
        }
    }

    pub fn parse(word: &[u8]) -> Option<Self> {
        let all = [Self::Absent, Self::Off, Self::On, Self::Unknown];
        all.into_iter().find(|it| it.word().as_bytes() == word)
    }
}

/// The default is that of a source of which nothing is known.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub struct Dialect {
    pub(crate) auto_create: AutoCreate,
    /// Whether `CMS.INCRBY` skips an item that would overflow, instead of saturating its counters.
    has_checked_counts: bool,
}

impl Dialect {
    /// Reads the lines of a reply to `HELLO`.
    pub(crate) fn of_greeting(greeting: &str) -> Self {
        let is_newer = |module: &str| {
            let (_, rest) = greeting.split_once(&format!("\nname\n{module}\nver\n"))?;
            Some(rest.lines().next()?.parse::<u32>().ok()? >= NEWER_MODULES)
        };
        Dialect {
            auto_create: match is_newer("ReJSON") {
                Some(true) => AutoCreate::Unknown,
                _ => AutoCreate::Absent,
            },
            has_checked_counts: is_newer("bf") == Some(true),
        }
    }

    /// Returns the dialect of the commands behind a snapshot of Redis, from its field `redis-ver`.
    pub fn of_snapshot(version: &[u8]) -> Self {
        let version = str::from_utf8(version).ok().and_then(RedisVersion::parse);
        let is_newer = version.is_some_and(|it| it.is_at_least(8, 11));
        Dialect {
            // The server may have been upgraded since the snapshot.
            auto_create: match is_newer {
                true => AutoCreate::Unknown,
                false => AutoCreate::Off,
            },
            has_checked_counts: is_newer,
        }
    }

    pub const VALKEY: Dialect = Dialect {
        auto_create: AutoCreate::Absent,
        has_checked_counts: false,
    };

    /// Returns a command with the effect that this one had at the source; `None` if it has that here.
    pub fn translate(self, request: Request<'_>, node: &Node) -> Option<OwnedRequest> {
        let with_head = |head: &[&str], rest: Request<'_>| {
            let mut translated = OwnedRequest::new(head);
            rest.iter().for_each(|word| translated.push(word));
            translated
        };
        let is_sender = |word: &[u8]| {
            word.eq_ignore_ascii_case(b"IDMP") || word.eq_ignore_ascii_case(b"IDMPAUTO")
        };
        if is(request, "XADD") && request.iter().skip(2).any(is_sender) {
            return Some(with_head(&[XADD], request.skip(1)));
        }
        if is(request, "CMS.INCRBY") {
            let mut increments = request.iter().skip(3).step_by(2);
            let is_checked = self.has_checked_counts || increments.any(|it| it.starts_with(b"-"));
            return is_checked.then(|| with_head(&[CHECKED_INCRBY], request.skip(1)));
        }
        let is_same = || {
            self.auto_create == AutoCreate::Absent
                && !node.config.load().json_auto_create_deep_paths
        };
        if !may_create(request) || is_same() {
            return None;
        }
        let name = match is(request, "JSON.MSET") {
            true => JSON_MSET,
            false => JSON_WRITE,
        };
        Some(with_head(&[name, self.auto_create.word()], request))
    }
}

fn is(request: Request<'_>, name: &str) -> bool {
    request.name().eq_ignore_ascii_case(name.as_bytes())
}

fn may_create(request: Request<'_>) -> bool {
    CREATING.iter().any(|name| is(request, name))
}

/// Returns whether the effect of a command depends on the dialect.
pub(super) fn matters_to(request: Request<'_>) -> bool {
    may_create(request) || is(request, "CMS.INCRBY")
}

/// Returns whether a source may have replicated a write both with and without the setting, and with different effects.
///
/// That takes a path with several matches, or `JSON.MSET`, which is replicated even if it changes nothing.
pub(super) fn may_be_ambiguous(request: Request<'_>) -> bool {
    let has_several = |path: &[u8]| {
        path.iter().any(|it| b"*?,:".contains(it)) || path.windows(2).any(|it| it == b"..")
    };
    is(request, "JSON.MSET") || may_create(request) && request.get(2).is_some_and(has_several)
}
