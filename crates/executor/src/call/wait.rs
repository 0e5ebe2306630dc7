//! How a handler asks to block until there is data.

use std::ops::Range;
use std::time::Duration;

use coterie_base::working_memory::PoolExhausted;
use coterie_engine::transaction::loads::Missing;
use coterie_engine::transaction::long_commands::End;
use coterie_protocol::{OwnedRequest, ReplyWriter, Request};
use coterie_store::{Entry, Kind};
use tokio::time::Instant;

use crate::clients::blocked::Interest;
use crate::session::Origin;
use crate::{Call, CommandError, CommandResult};

/// Condition that a blocked command waits for.
#[derive(Debug)]
pub struct Wait {
    pub(crate) kind: Kind,
    timeout: Option<Duration>,
    pub(crate) keys: Range<usize>,
    pub(crate) repeated: Option<OwnedRequest>,
    pub(crate) anew_after: Option<Duration>,
    denial: Denial,
    /// The release of a key lock, if the request has not begun and waits for that instead of data.
    pub(crate) lock: Option<End>,
    /// The same for values that are on disk.
    pub(crate) missing: Option<Missing>,
    /// The same for working memory.
    pub(crate) shortage: Option<PoolExhausted>,
}

/// The reply where nobody can wait.
#[derive(Debug)]
enum Denial {
    NullArray,
    Null,
    Error(&'static str),
}

impl Wait {
    /// Waits until one of the keys at these arguments holds data of this kind. A `timeout` of `None` means no limit.
    pub fn new(kind: Kind, timeout: Option<Duration>, keys: Range<usize>) -> Self {
        Wait {
            kind,
            timeout,
            keys,
            repeated: None,
            anew_after: None,
            denial: Denial::NullArray,
            lock: None,
            missing: None,
            shortage: None,
        }
    }

    /// Waits until a distributed transaction releases a key.
    pub(crate) fn for_lock(end: End) -> Self {
        Wait {
            lock: Some(end),
            ..Wait::new(Kind::String, None, 0..0)
        }
    }

    /// Waits until cold values are loaded.
    pub(crate) fn for_values(missing: Missing) -> Self {
        Wait {
            missing: Some(missing),
            ..Wait::new(Kind::String, None, 0..0)
        }
    }

    /// Waits until there is working memory.
    pub(crate) fn for_memory(shortage: PoolExhausted) -> Self {
        Wait {
            shortage: Some(shortage),
            ..Wait::new(Kind::String, None, 0..0)
        }
    }

    /// Returns whether the request lacks cold values or working memory, and starts over once it can have them.
    pub(crate) fn restarts(&self) -> bool {
        self.missing.is_some() || self.shortage.is_some()
    }

    /// Sets the request to execute once there may be data, if that differs from the original one: in `XREAD`, `$` means
    /// the last entry at this moment.
    pub fn repeating(self, request: OwnedRequest) -> Self {
        Wait {
            repeated: Some(request),
            ..self
        }
    }

    /// Has the request executed like a new one after this time, for results that come with time alone.
    pub fn anew_after(self, anew_after: Option<Duration>) -> Self {
        Wait { anew_after, ..self }
    }

    /// Makes the reply a null, and not a null array, where nobody can wait.
    pub fn denied_with_null(self) -> Self {
        Wait {
            denial: Denial::Null,
            ..self
        }
    }

    /// Makes the reply this error where nobody can wait.
    pub fn denied_with_error(self, line: &'static str) -> Self {
        Wait {
            denial: Denial::Error(line),
            ..self
        }
    }

    /// Writes the reply where nobody can wait: in transactions and scripts.
    pub(crate) fn deny(&self, reply: &mut ReplyWriter<'_>) {
        match self.denial {
            Denial::NullArray => reply.null_array(),
            Denial::Null => reply.null(),
            Denial::Error(line) => reply.error(line),
        }
    }

    /// Returns the timeout; `None` for no limit.
    pub fn timeout(&self) -> Option<Duration> {
        self.timeout
    }

    /// Returns when the request is to be executed like a new one, if waiting begins now.
    pub(crate) fn anew_at(&self) -> Option<Instant> {
        self.anew_after
            .and_then(|after| Instant::now().checked_add(after))
    }

    /// Returns what the client of this request waits for.
    pub(crate) fn interest(&self, request: Request<'_>, origin: Origin) -> Interest {
        let keys = self.keys.clone().map(|index| request.arg(index).to_vec());
        let repeated = self.repeated.clone();
        Interest {
            origin,
            kind: self.kind,
            keys: keys.collect(),
            request: repeated.unwrap_or_else(|| request.into()),
        }
    }
}

/// Whether a call may block, or has already waited.
#[derive(Clone, Copy)]
pub enum Patience<'c> {
    /// It may block.
    Allowed,
    /// It has waited for data of this kind, and is executed because this key has some.
    Used(Kind, &'c [u8]),
}

impl Patience<'_> {
    /// Returns whether a key must be skipped. A client that has waited is served only from the key that woke it, and
    /// only if the key holds the right kind of value.
    pub fn ignores(&self, key: &[u8], entry: Option<&Entry>) -> bool {
        match *self {
            Patience::Allowed => false,
            Patience::Used(kind, ready) => {
                ready != key || entry.is_some_and(|entry| entry.kind() != kind)
            }
        }
    }
}

impl<'c> Call<'c, '_> {
    /// Returns how the command chooses among its keys. From Redis 7.2 on, one that is woken by data of its kind looks at
    /// all of them, like a new one.
    pub fn resumption(&self) -> Patience<'c> {
        let Patience::Used(kind, key) = self.patience else {
            return Patience::Allowed;
        };
        let found = self.transaction.find(self.database, key).map(Entry::kind);
        match found == Some(kind) && !self.node.acts_as_redis_7_0() {
            true => Patience::Allowed,
            false => self.patience,
        }
    }

    /// Blocks the client because there is no data yet. The handler must return the result. Changes that it has made are
    /// kept, but no reply waits for them, so they must be harmless to lose or repeat.
    pub fn wait(&mut self, wait: Wait) -> CommandResult {
        Err(CommandError::Blocked(Box::new(wait)))
    }
}
