//! How a request uses each of its keys, according to the key specifications of its command.

use coterie_protocol::Request;
use coterie_protocol::text::parse_u64;

use super::keys::KeySpec;
use super::{Begin, CommandSpec, Find};
use crate::KeyFlags;

/// Returns the positions of a request's keys, and how the command uses them. Arguments that are only routed like keys
/// are left out. Returns none if the number of keys is invalid.
pub fn accesses(spec: &CommandSpec, request: Request<'_>) -> Vec<(usize, KeyFlags)> {
    let all: Vec<usize> = spec.keys.positions(request).collect();
    let mut accesses = Vec::with_capacity(all.len());
    if all.is_empty() {
        return accesses;
    }
    if let Some(flags) = incomplete(spec) {
        return all.into_iter().map(|place| (place, flags)).collect();
    }
    for key_spec in spec.key_specs {
        let flags = flags(key_spec, request);
        if !flags.contains(KeyFlags::NOT_KEY) {
            let places = places(key_spec, request, &all).into_iter();
            accesses.extend(places.map(|place| (place, flags)));
        }
    }
    accesses
}

/// Returns how a command uses all its keys if its specifications may miss some, so that only its own positions count.
pub fn incomplete(spec: &CommandSpec) -> Option<KeyFlags> {
    let mut all = spec.key_specs.iter().map(|key_spec| key_spec.flags);
    let found = all.find(|flags| flags.contains(KeyFlags::INCOMPLETE));
    found.map(|flags| flags.difference(KeyFlags::INCOMPLETE))
}

/// Returns the positions of a specification's keys. An unspecified set consists of the keys that no other specification
/// describes: all but the first.
pub fn places(spec: &KeySpec, request: Request<'_>, all: &[usize]) -> Vec<usize> {
    let arguments = request.len();
    let begin = match spec.begin {
        Begin::Index(index) => Some(index),
        Begin::Keyword(word, from) => behind(request, word, from),
        Begin::Unknown => None,
    };
    match (begin, spec.find) {
        (Some(begin), Find::Range { last, step, limit }) => {
            let end = if last < 0 {
                let rest = arguments.saturating_add_signed(last + 1);
                match limit {
                    0 | 1 => rest,
                    limit => begin + rest.saturating_sub(begin) / limit,
                }
            } else {
                begin.saturating_add_signed(last + 1)
            };
            (begin..end.min(arguments)).step_by(step.max(1)).collect()
        }
        (Some(begin), Find::Count { index, first, step }) => {
            let count = request.get(begin + index).and_then(parse_u64).unwrap_or(0);
            let places = (begin + first..arguments).step_by(step.max(1));
            places
                .take(usize::try_from(count).unwrap_or(usize::MAX))
                .collect()
        }
        (None, Find::Range { .. } | Find::Count { .. }) => Vec::new(),
        (_, Find::Unknown) => all[1.min(all.len())..].to_vec(),
    }
}

/// Returns the position after a word.
fn behind(request: Request<'_>, word: &str, from: isize) -> Option<usize> {
    let is_word = |index: &usize| request.arg(*index).eq_ignore_ascii_case(word.as_bytes());
    let found = if from < 0 {
        let last = request.len().checked_add_signed(from)?;
        (1..=last).rev().find(is_word)
    } else {
        (from as usize..request.len()).find(is_word)
    };
    found
        .map(|index| index + 1)
        .filter(|index| *index < request.len())
}

/// Returns how this particular request uses the keys.
pub fn flags(spec: &KeySpec, request: Request<'_>) -> KeyFlags {
    spec.flags_of
        .map_or(spec.flags, |flags_of| flags_of(request))
}
