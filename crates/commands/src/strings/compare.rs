//! Comparisons with the string at a key, and the commands that need nothing else: `DIGEST`, `DELEX`, `DELIFEQ`.

use coterie_base::events::EventClasses;
use coterie_executor::call::offload_policy::OffloadPolicy;
use coterie_executor::digest::{DIGEST_DIGITS, digest_digits};
use coterie_executor::{Call, CommandError, CommandResult, KeyFlags};
use coterie_protocol::Request;
use coterie_store::effect::Effect;
use xxhash_rust::xxh3::xxh3_64;

use crate::value::string_of;

/// `IFEQ`, `IFNE`, `IFDEQ` or `IFDNE`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Comparison {
    by_digest: bool,
    wants_equal: bool,
}

impl Comparison {
    /// Returns the comparison that an option name stands for.
    pub fn of(word: &[u8]) -> Option<Self> {
        let is = |name: &[u8]| word.eq_ignore_ascii_case(name);
        let (by_digest, wants_equal) = match () {
            () if is(b"IFEQ") => (false, true),
            () if is(b"IFNE") => (false, false),
            () if is(b"IFDEQ") => (true, true),
            () if is(b"IFDNE") => (true, false),
            () => return None,
        };
        Some(Comparison {
            by_digest,
            wants_equal,
        })
    }

    /// Returns whether the comparison of a string with what a client gave holds. A missing key equals nothing.
    pub fn holds(
        self,
        value: Option<&[u8]>,
        given: &[u8],
        offload_policy: &OffloadPolicy,
    ) -> Result<bool, CommandError> {
        let is_equal = match value {
            None => false,
            Some(value) if !self.by_digest => value == given,
            Some(_) if given.len() != DIGEST_DIGITS => {
                return Err(CommandError::line(
                    "ERR must be exactly 16 hexadecimal characters",
                ));
            }
            Some(value) => given.eq_ignore_ascii_case(&digest_of(value, offload_policy)?),
        };
        Ok(is_equal == self.wants_equal)
    }
}

/// Returns the XXH3 hash of a value in hexadecimal digits.
pub fn digest_of(
    value: &[u8],
    offload_policy: &OffloadPolicy,
) -> Result<[u8; DIGEST_DIGITS], CommandError> {
    offload_policy.allow_bytes(value.len())?;
    Ok(digest_digits(xxh3_64(value)))
}

/// `DIGEST`: returns the XXH3 hash of a string.
pub fn digest(call: &mut Call<'_, '_>) -> CommandResult {
    match string_of(call.transaction.get(call.database, call.request.arg(1)))? {
        Some(entry) => call
            .reply
            .bulk(&digest_of(entry.value(), call.offload_policy)?),
        None => call.reply.null(),
    }
    Ok(())
}

/// Returns how a `DELEX` accesses its key: only a comparison looks at the value.
pub fn key_flags(request: Request<'_>) -> KeyFlags {
    match request.get(2).and_then(Comparison::of) {
        Some(_) => KeyFlags::RW | KeyFlags::DELETE,
        None => KeyFlags::RM | KeyFlags::DELETE | KeyFlags::METADATA,
    }
}

/// `DELEX`: deletes a key, on request only if a comparison holds.
pub fn delex(call: &mut Call<'_, '_>) -> CommandResult {
    let request = call.request;
    if !matches!(request.len(), 2 | 4) {
        return Err(CommandError::Arity("delex".into()));
    }
    let entry = call.transaction.get(call.database, request.arg(1));
    if entry.is_none() || request.len() == 2 {
        let exists = entry.is_some();
        // As with `DEL`, a missing key is deleted too: another replica may have it already.
        if !exists && request.len() == 2 && call.transaction.is_eventually_consistent() {
            let key = request.arg(1);
            call.transaction
                .apply(call.database, &Effect::Delete { key });
        }
        return delete_if(call, exists);
    }
    let entry = string_of(entry).map_err(|_| {
        CommandError::line("ERR Key should be of string type if conditions are specified")
    })?;
    let comparison = Comparison::of(request.arg(2)).ok_or(CommandError::line(
        "ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE",
    ))?;
    let holds = comparison.holds(
        entry.map(|entry| entry.value()),
        request.arg(3),
        call.offload_policy,
    )?;
    delete_if(call, holds)
}

/// `DELIFEQ`: deletes a key if it holds this string.
pub fn delifeq(call: &mut Call<'_, '_>) -> CommandResult {
    let entry = string_of(call.transaction.get(call.database, call.request.arg(1)))?;
    let is_equal = entry.is_some_and(|entry| entry.value() == call.request.arg(2));
    delete_if(call, is_equal)
}

fn delete_if(call: &mut Call<'_, '_>, deletes: bool) -> CommandResult {
    let key = call.request.arg(1);
    if deletes {
        call.transaction
            .apply(call.database, &Effect::Delete { key });
        call.notify(EventClasses::GENERIC, "del", key);
    }
    call.reply.integer(deletes.into());
    Ok(())
}
