//! `COTERIE.BACKUP APPEND`: continues a list or stream that is too long for one `RESTORE`.

use coterie_protocol::Actor;
use coterie_protocol::text::parse_u64;

use super::{decode, positioned};
use crate::commands::keys::{Copied, Value};
use crate::executor::{Call, CommandError, CommandResult};
use crate::rdb;
use crate::store::effect::{Effect, Kind};
use crate::store::events::EventClasses;
use crate::store::{Entry, StreamId};

/// A part does not fit the key.
#[derive(Debug, thiserror::Error)]
#[error("the payload does not continue the list or stream; restore the key from its first part on")]
pub struct Mismatch;

/// The elements that a part adds to a key, and the attributes of a stream.
pub(super) struct Continuation(Copied);

impl Continuation {
    /// Continues a key that had `length` elements before this part. Returns `None` if the key has the part already, or
    /// has expired or been evicted since its first part.
    pub(super) fn new(
        entry: Option<&Entry>,
        length: u64,
        part: rdb::Value,
        actor: Actor,
    ) -> Result<Option<Self>, Mismatch> {
        let Some(entry) = entry else { return Ok(None) };
        let (found, value) = match (part, entry.list(), entry.stream()) {
            (rdb::Value::List(values), Some(list), _) => (
                list.len(),
                positioned(Some(list), values, actor).ok_or(Mismatch)?,
            ),
            (
                rdb::Value::Elements {
                    kind: Kind::Stream,
                    mut elements,
                    attributes,
                },
                _,
                Some(stream),
            ) => {
                // Parts may overlap.
                let last = stream.top_id();
                elements.retain(|(id, ..)| StreamId::from_bytes(id) > last);
                (
                    stream.len(),
                    Value::Collection(Kind::Stream, elements, attributes),
                )
            }
            _ => return Err(Mismatch),
        };
        let expire_at = None;
        match (found as u64).checked_sub(length).ok_or(Mismatch)? {
            0 => Ok(Some(Continuation(Copied { value, expire_at }))),
            _ => Ok(None),
        }
    }

    pub(super) fn effects<'a>(&'a self, key: &'a [u8]) -> Vec<Effect<'a>> {
        let mut effects = self.0.effects(key);
        effects.retain(|effect| !matches!(effect, Effect::Delete { .. }));
        effects
    }
}

pub fn append(call: &mut Call<'_, '_>) -> CommandResult {
    let (request, database) = (call.request, call.database);
    let key = request.arg(2);
    let length = parse_u64(request.arg(3)).ok_or(CommandError::NotInteger)?;
    let rdb::AnyValue::Core(part) = decode(call, request.arg(4))? else {
        return Err(CommandError::WrongType);
    };
    let actor = call.transaction.actor();
    let entry = call.transaction.peek(database, key);
    if let Some(more) = Continuation::new(entry, length, part, actor).map_err(CommandError::err)? {
        let effects = more.effects(key);
        call.reserve(&effects, 0)?;
        call.transaction.apply_all(database, &effects);
        call.notify(EventClasses::GENERIC, "restore", key);
    }
    call.reply.ok();
    Ok(())
}
