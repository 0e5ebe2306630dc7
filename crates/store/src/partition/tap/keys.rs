//! Finds the commands for an effect on a key, given the entry before it.

use coterie_protocol::text::format_double;

use super::{About, count_before, digits, lists, streams};
use crate::effect::{Effect, Kind};
use crate::value::collection::Bounds;
use crate::{Entry, Score, SortedSetView, element_effect};

/// The bytes of a HyperLogLog sketch that have its last count.
const CACHED_COUNT: std::ops::Range<usize> = 8..16;

/// A member of a sorted set, after its score.
type Scored<'a> = (f64, &'a [u8]);

pub(super) fn propagate(out: &mut About<'_>, old: Option<&Entry>, effect: &Effect<'_>) {
    match (*effect, old) {
        // It is applied as another effect, which is propagated.
        (Effect::FieldExpireAt { .. }, _) => {}
        // It is damaged, or of another type.
        (_, Some(old)) if old.is_cold() && effect.needs_value() => out.restate(),
        (
            Effect::Put {
                value, expire_at, ..
            },
            _,
        ) => out.string(value, expire_at),
        (Effect::PutPadded { offset, bytes, .. }, _) if !bytes.is_empty() => {
            out.say("DEL", &[]);
            out.say("SETRANGE", &[&digits(offset), bytes]);
        }
        (Effect::Splice { offset, bytes, .. }, Some(old)) if !bytes.is_empty() => {
            // `PFCOUNT` on a replica stores a count, which has to be made void there, too.
            let sketch = Some(old.value()).filter(|value| value.starts_with(b"HYLL"));
            if let Some(count) = sketch.and_then(|value| value.get(CACHED_COUNT)) {
                out.say("SETRANGE", &[&digits(CACHED_COUNT.start), count]);
            }
            out.say("SETRANGE", &[&digits(offset), bytes]);
        }
        (Effect::ModulePut { .. } | Effect::Copy { .. } | Effect::Rename { .. }, _) => {
            out.restate()
        }
        (Effect::BlockSet { kind, key, .. }, _)
            if old.is_none_or(|it| it.kind() == kind)
                && let Some(block) = effect.element_block() =>
        {
            block.for_each(|name, value, at| {
                propagate_element_change(out, old, &element_effect(kind, key, (name, value, at)))
            });
        }
        (Effect::ModuleEdit { edit, .. }, _) => propagate_edit(out, old, edit),
        (Effect::ExpireAt { at: Some(at), .. }, _) => out.say("PEXPIREAT", &[&digits(at)]),
        (Effect::ExpireAt { at: None, .. }, _) => out.say("PERSIST", &[]),
        (Effect::Delete { .. }, Some(_)) => out.say("DEL", &[]),
        (Effect::Delete { .. }, None) | (Effect::Operation { .. }, _) => {}
        (_, Some(old)) if kind_of(effect) != Some(old.kind()) => out.restate(),
        _ => match kind_of(effect) {
            Some(Kind::List) => lists::propagate(out, old.and_then(Entry::list), effect),
            Some(Kind::Stream) => streams::propagate(out, old.and_then(Entry::stream), effect),
            _ => propagate_element_change(out, old, effect),
        },
    }
}

fn propagate_edit(out: &mut About<'_>, old: Option<&Entry>, edit: &[u8]) {
    let Some(commands) = old.and_then(|it| it.module()?.commands_for(edit)) else {
        return out.restate();
    };
    for command in commands {
        let arguments = Vec::from_iter(command.arguments.iter().map(Vec::as_slice));
        out.say(command.name, &arguments);
    }
}

/// Returns the type of collection that an effect changes.
fn kind_of(effect: &Effect<'_>) -> Option<Kind> {
    match *effect {
        Effect::ElementSet { kind, .. }
        | Effect::FieldUntil { kind, .. }
        | Effect::ElementDelete { kind, .. }
        | Effect::RangeDelete { kind, .. } => Some(kind),
        Effect::AttributeSet { .. }
        | Effect::AttributeDelete { .. }
        | Effect::StreamTrim { .. } => Some(Kind::Stream),
        _ => None,
    }
}

/// Propagates a change of a hash, set or sorted set. For an effect without a command of its own, the key is sent whole.
fn propagate_element_change(out: &mut About<'_>, old: Option<&Entry>, effect: &Effect<'_>) {
    match *effect {
        Effect::ElementSet {
            kind,
            element,
            value,
            ..
        } => match kind {
            Kind::Hash => out.join("HSET", &[element, value]),
            Kind::Set => {
                out.join("SADD", &[element]);
                // Unlike `HSET`, that keeps an expiry.
                let set = old.and_then(Entry::set);
                if set.is_some_and(|it| it.expire_at(element).is_some()) {
                    out.member_expiry(element, None);
                }
            }
            _ => {
                let mut score = Vec::new();
                format_double(Score::decode(value), &mut score);
                out.join("ZADD", &[&score, element]);
            }
        },
        Effect::FieldUntil {
            kind: Kind::Set,
            field,
            at,
            ..
        } => {
            out.join("SADD", &[field]);
            out.member_expiry(field, Some(at));
        }
        Effect::FieldUntil {
            field, value, at, ..
        } => {
            out.join("HSET", &[field, value]);
            out.field_expiry(field, at);
        }
        Effect::ElementDelete { kind, element, .. } => match kind {
            Kind::Hash => out.join("HDEL", &[element]),
            Kind::Set => out.join("SREM", &[element]),
            _ => out.join("ZREM", &[element]),
        },
        _ => match (old.and_then(Entry::sorted_set), Bounds::of(effect)) {
            (Some(set), Some(Bounds::Members(first, last))) => remove_ranks(out, set, first, last),
            _ => out.restate(),
        },
    }
}

fn remove_ranks(out: &mut About<'_>, set: SortedSetView<'_>, first: Scored<'_>, last: Scored<'_>) {
    let count_while = |holds: &dyn Fn(Scored<'_>) -> bool| {
        count_before(set.len(), |rank| {
            (set.member_at(rank)).is_some_and(|(member, score)| holds((score, &member)))
        })
    };
    let (start, end) = (count_while(&|it| it < first), count_while(&|it| it <= last));
    if start < end {
        out.say("ZREMRANGEBYRANK", &[&digits(start), &digits(end - 1)]);
    }
}
