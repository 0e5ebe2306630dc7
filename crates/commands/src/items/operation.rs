//! Parses an operation on one item, and checks its conditions.

use coterie_executor::call::offload_policy::OffloadPolicy;
use coterie_executor::{CommandError, CommandResult};
use coterie_protocol::OwnedRequest;
use coterie_protocol::text::{parse_i64, parse_u64};

use super::{Words, quoted, set_once};
use crate::expiry::elements::resolve as resolve_expiry;
use crate::expiry::options::form_of as expiry_form;
use crate::strings::digest_of;

#[derive(Clone, Copy)]
pub(super) enum Action<'a> {
    Put(&'a [u8]),
    Delete,
    Check,
}

#[derive(Clone, Copy)]
pub(super) enum Expiry<'a> {
    Keep,
    /// The time in Unix milliseconds, and the two arguments that gave it.
    At(u64, [&'a [u8]; 2]),
}

#[derive(Default)]
pub(super) struct Conditions<'a> {
    exists: Option<bool>,
    etag: Option<&'a [u8]>,
    other_etag: Option<&'a [u8]>,
    version: Option<u64>,
}

impl<'a> Conditions<'a> {
    /// Takes the next option if it is a condition.
    fn accept(&mut self, words: &mut Words<'a>) -> Result<bool, CommandError> {
        if words.accept("NX") {
            set_once(&mut self.exists, false)?;
        } else if words.accept("XX") {
            set_once(&mut self.exists, true)?;
        } else if words.accept("IFMATCH") {
            set_once(&mut self.etag, words.value()?)?;
        } else if words.accept("IFNONEMATCH") {
            set_once(&mut self.other_etag, words.value()?)?;
        } else if words.accept("IFVERSION") {
            let version = parse_u64(words.value()?).ok_or(CommandError::NotInteger)?;
            set_once(&mut self.version, version)?;
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    pub(crate) fn append_to(&self, request: &mut OwnedRequest) {
        if let Some(exists) = self.exists {
            request.push(if exists { b"XX" } else { b"NX" });
        }
        let version = self.version.map(|it| it.to_string().into_bytes());
        for (keyword, value) in [
            ("IFMATCH", self.etag),
            ("IFNONEMATCH", self.other_etag),
            ("IFVERSION", version.as_deref()),
        ] {
            if let Some(value) = value {
                request.push(keyword.as_bytes());
                request.push(value);
            }
        }
    }
}

pub(super) struct Operation<'a> {
    pub key: &'a [u8],
    pub range_key: &'a [u8],
    pub action: Action<'a>,
    pub conditions: Conditions<'a>,
    pub expiry: Option<Expiry<'a>>,
}

impl<'a> Operation<'a> {
    /// Parses the options, up to the first word that is none.
    pub fn parse(
        (key, range_key): (&'a [u8], &'a [u8]),
        action: Action<'a>,
        words: &mut Words<'a>,
        now_ms: u64,
    ) -> Result<Self, CommandError> {
        let (mut conditions, mut expiry) = (Conditions::default(), None);
        loop {
            if let Action::Put(_) = action
                && let Some(given) = accept_expiry(words, now_ms)?
            {
                set_once(&mut expiry, given)?;
            } else if !conditions.accept(words)? {
                return Ok(Operation {
                    key,
                    range_key,
                    action,
                    conditions,
                    expiry,
                });
            }
        }
    }

    /// Returns the value to store, unless it has expired already.
    pub fn new_value(&self, now_ms: u64) -> Option<&'a [u8]> {
        match (self.action, self.expiry) {
            (_, Some(Expiry::At(at, _))) if at <= now_ms => None,
            (Action::Put(value), _) => Some(value),
            _ => None,
        }
    }

    /// Checks the conditions against the item's value and its key's version.
    pub fn check(
        &self,
        value: Option<&[u8]>,
        version: u64,
        offload_policy: &OffloadPolicy,
    ) -> CommandResult {
        let wanted = &self.conditions;
        let compared = value.filter(|_| wanted.etag.or(wanted.other_etag).is_some());
        let etag = compared
            .map(|it| digest_of(it, offload_policy))
            .transpose()?;
        let matches = |given: &[u8]| etag.is_some_and(|it| given.eq_ignore_ascii_case(&it));
        let cause = match value {
            Some(_) if wanted.exists == Some(false) => "exists already",
            None if wanted.exists == Some(true) || wanted.etag.is_some() => "does not exist",
            _ if !wanted.etag.is_none_or(matches) => "has another ETag",
            _ if wanted.other_etag.is_some_and(matches) => "has this ETag",
            _ if wanted.version.is_some_and(|it| it != version) => {
                "is in another version of its key"
            }
            _ => return Ok(()),
        };
        Err(CommandError::Line(
            format!("CONDITION {} {cause}. Nothing was done.", self.subject()).into(),
        ))
    }

    /// Names the item at the start of an error.
    pub fn subject(&self) -> String {
        format!(
            "The item {} of {}",
            quoted(self.range_key),
            quoted(self.key)
        )
    }
}

/// Takes the next option if it is about expiry.
fn accept_expiry<'a>(
    words: &mut Words<'a>,
    now_ms: u64,
) -> Result<Option<Expiry<'a>>, CommandError> {
    let Some(form) = words.peek().and_then(expiry_form) else {
        return Ok(words.accept("KEEPTTL").then_some(Expiry::Keep));
    };
    let given = [words.value()?, words.value()?];
    if parse_i64(given[1]).is_some_and(|time| time <= 0) {
        return Err(CommandError::line("ERR invalid expire time, must be > 0"));
    }
    let at = resolve_expiry(form, given[1], now_ms, "item.put")?;
    Ok(Some(Expiry::At(at, given)))
}
