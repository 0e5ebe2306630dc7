//! Writes effects as text for people.

use std::io::Write;

use coterie_protocol::{DatabaseId, Stamp};
use coterie_store::effect::{Effect, Stamped};
use coterie_store::linearizable::intents;
use coterie_store::linearizable::replies::Source;
use coterie_store::{ValueType, element_effect};

/// Writes the effects of a record, given the database and stamp of the first. Keys and values are cut after `limit` bytes.
pub fn print_effects(
    (first_database, first): (DatabaseId, Stamp),
    effects: &[u8],
    limit: usize,
    output: &mut dyn Write,
) -> std::io::Result<()> {
    for effect in Stamped::new(first_database, first, effects) {
        match effect {
            Ok((database, effect, stamp)) => {
                if database != first_database {
                    write!(output, " [in database {}]", database.0)?;
                }
                if stamp.incarnation != first.incarnation {
                    write!(output, " [{stamp}]")?;
                }
                print_effect(&effect, limit, output)?;
            }
            Err(error) => write!(output, " ({error})")?,
        }
    }
    Ok(())
}

fn print_effect(effect: &Effect<'_>, limit: usize, output: &mut dyn Write) -> std::io::Result<()> {
    let text = |bytes| Text(bytes, limit);
    match *effect {
        Effect::Put {
            key,
            value,
            expire_at,
            ..
        } => {
            write!(output, " put {} {}", text(key), text(value))?;
            expire_at.map_or(Ok(()), |at| write!(output, " expire-at={at}"))
        }
        Effect::PutPadded { key, offset, bytes } => {
            write!(output, " put-padded {} {offset} {}", text(key), text(bytes))
        }
        Effect::Splice { key, offset, bytes } => {
            write!(output, " splice {} {offset} {}", text(key), text(bytes))
        }
        Effect::ModulePut {
            tag,
            key,
            value,
            expire_at,
        } => {
            write!(
                output,
                " put {} {} {}",
                ValueType::Module(tag).name(),
                text(key),
                text(value)
            )?;
            expire_at.map_or(Ok(()), |at| write!(output, " expire-at={at}"))
        }
        Effect::ModuleEdit { tag, key, edit } => {
            write!(
                output,
                " edit {} {} {}",
                ValueType::Module(tag).name(),
                text(key),
                text(edit)
            )
        }
        Effect::ExpireAt { key, at: Some(at) } => write!(output, " expire-at {} {at}", text(key)),
        Effect::ExpireAt { key, at: None } => write!(output, " persist {}", text(key)),
        Effect::ElementSet {
            kind,
            key,
            element,
            value,
        } => {
            let (key, element, value) = (text(key), text(element), text(value));
            write!(output, " set {kind:?} {key} {element} {value}")
        }
        Effect::FieldExpireAt { key, field, at } => match at {
            Some(at) => write!(output, " expire-field {} {} {at}", text(key), text(field)),
            None => write!(output, " persist-field {} {}", text(key), text(field)),
        },
        Effect::FieldUntil {
            kind,
            key,
            field,
            value,
            at,
        } => {
            let (key, field, value) = (text(key), text(field), text(value));
            write!(output, " set {kind:?} {key} {field} {value} expire-at={at}")
        }
        Effect::ElementDelete { kind, key, element } => {
            let (key, element) = (text(key), text(element));
            write!(output, " remove {kind:?} {key} {element}")
        }
        Effect::Rename { key, within, from } => write!(
            output,
            " rename {} from {} {}",
            text(key),
            within.0,
            text(from)
        ),
        Effect::BlockSet { kind, key, .. } if let Some(block) = effect.element_block() => {
            let mut printed = Ok(());
            block.for_each(|name, value, at| {
                if printed.is_ok() {
                    printed =
                        print_effect(&element_effect(kind, key, (name, value, at)), limit, output);
                }
            });
            printed
        }
        Effect::BlockSet { kind, key, block } => {
            write!(output, " set-block {kind:?} {} {}", text(key), text(block))
        }
        Effect::Copy { key, within, from } => write!(
            output,
            " copy {} from {} {}",
            text(key),
            within.0,
            text(from)
        ),
        Effect::RangeDelete {
            kind,
            key,
            first,
            last,
        } => {
            let (key, first, last) = (text(key), text(first), text(last));
            write!(output, " remove-range {kind:?} {key} {first} {last}")
        }
        Effect::AttributeSet { key, name, value } => {
            let (key, name, value) = (text(key), text(name), text(value));
            write!(output, " set-attribute {key} {name} {value}")
        }
        Effect::AttributeDelete { key, name } => {
            write!(output, " remove-attribute {} {}", text(key), text(name))
        }
        Effect::StreamTrim { key, below } => {
            let below = u128::from_be_bytes(below);
            let (ms, sequence) = (below >> 64, below as u64);
            write!(output, " trim {} below {ms}-{sequence}", text(key))
        }
        Effect::Assertion { kind, key } => write!(output, " is {kind:?} {}", text(key)),
        Effect::Operation { key, .. } if Source::of(effect).is_some() => {
            write!(output, " reply-source {}", text(key))
        }
        Effect::Operation {
            id, settled, reply, ..
        } => match intents::logged_phase(effect) {
            Some(phase) => write!(output, " transaction {} {phase}", id.number),
            None => write!(
                output,
                " operation {id:?} settled={settled} {}",
                text(reply)
            ),
        },
        Effect::Count {
            key, base, total, ..
        } => write!(output, " count {} {total} on {base}", text(key)),
        Effect::HashCount {
            key,
            field,
            base,
            total,
            ..
        } => write!(
            output,
            " hash-count {} {} {total} on {base}",
            text(key),
            text(field)
        ),
        Effect::Sketch { key, base, value } => {
            write!(output, " sketch {} {} on {base}", text(key), text(value))
        }
        Effect::Lapsed { key, at } => write!(output, " lapsed {} {at}", text(key)),
        Effect::Anew { key, settled } => write!(output, " anew {} since {settled}", text(key)),
        Effect::Delete { key } => write!(output, " delete {}", text(key)),
        Effect::Clear => write!(output, " clear"),
        Effect::Swap { with } => write!(output, " swap-with {}", with.0),
    }
}

/// Displays bytes as quoted text, truncated to a number of bytes.
pub struct Text<'a>(pub &'a [u8], pub usize);

impl std::fmt::Display for Text<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let shown = &self.0[..self.0.len().min(self.1)];
        let rest = if shown.len() < self.0.len() {
            "…"
        } else {
            ""
        };
        write!(f, "\"{}\"{rest}", shown.escape_ascii())
    }
}
