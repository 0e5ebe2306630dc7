//! `COTERIE.BACKUP APPEND`: writes a value that is too large for one `RESTORE`.

use coterie_base::events::EventClasses;
use coterie_executor::admission::resources::check_allocation;
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_protocol::Incarnation;
use coterie_protocol::text::parse_u64;
use coterie_store::effect::{Effect, Kind};
use coterie_store::value::module::{self, Part, Partial};
use coterie_store::{Entry, StreamId};

use super::{Options, decode, positioned, store};
use crate::keys::{Copied, Value};

/// A part does not fit the key.
#[derive(Debug, thiserror::Error)]
#[error("the payload does not continue the value; restore the key from its first part on")]
pub struct Mismatch;

/// The elements that a part adds to a key, and the attributes of a stream.
pub(super) struct Continuation(Copied);

impl Continuation {
    /// Continues a key that had `length` elements before this part. Returns `None` if the key has the part already, or
    /// has expired or been evicted since its first part.
    pub(super) fn new(
        entry: Option<&Entry>,
        length: u64,
        part: coterie_rdb::Value,
        incarnation: Incarnation,
    ) -> Result<Option<Self>, Mismatch> {
        let Some(entry) = entry else { return Ok(None) };
        let (found, value) = match (part, entry.list(), entry.stream()) {
            (coterie_rdb::Value::List(values), Some(list), _) => (
                list.len(),
                positioned(Some(list), values, incarnation).ok_or(Mismatch)?,
            ),
            (
                coterie_rdb::Value::Elements {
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
            // These have no order, so a part can be repeated. The length tells nothing, since fields expire.
            (
                coterie_rdb::Value::Elements {
                    kind,
                    elements,
                    attributes,
                },
                None,
                None,
            ) if entry.value_type() == kind => {
                if elements.is_empty() {
                    return Ok(None);
                }
                let (value, expire_at) = (Value::Collection(kind, elements, attributes), None);
                return Ok(Some(Continuation(Copied { value, expire_at })));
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
        self.0
            .effects(key)
            .filter(|effect| !matches!(effect, Effect::Delete { .. }))
            .collect()
    }
}

/// Returns the effect that adds a part to a module value, and the memory by which that grows. `None` if the key has the part
/// already, or is gone.
pub(super) fn module_effect<'a>(
    key: &'a [u8],
    entry: Option<&Entry>,
    index: u64,
    edit: &'a [u8],
) -> Result<Option<(Effect<'a>, usize)>, Mismatch> {
    let part = Part::decode(edit)
        .ok()
        .filter(|it| it.index == index)
        .ok_or(Mismatch)?;
    let Some(entry) = entry else { return Ok(None) };
    let value = entry.module().ok_or(Mismatch)?;
    if part.is_in(&**value) {
        return Ok(None);
    }
    // It is tried on a snapshot, since a logged edit that fails would damage the key.
    let (tag, mut trial) = (Partial::TAG, value.clone());
    if !part.continues(&**value) || module::edit(&mut trial, edit).is_err() {
        return Err(Mismatch);
    }
    let growth = trial
        .allocated_bytes()
        .saturating_sub(value.allocated_bytes());
    Ok(Some((Effect::ModuleEdit { tag, key, edit }, growth)))
}

fn append_module(call: &mut Call<'_, '_>, key: &[u8], index: u64, part: &[u8]) -> CommandResult {
    call.allow_type(Partial::TAG)?;
    let entry = call.transaction.peek(call.database, key);
    if let Some((effect, growth)) =
        module_effect(key, entry, index, part).map_err(CommandError::err)?
    {
        check_allocation(call.node, call.transaction, growth)?;
        call.reserve(&[effect], 0)?;
        call.transaction.apply(call.database, &effect);
        call.notify(EventClasses::GENERIC, "restore", key);
    }
    call.reply.ok();
    Ok(())
}

pub fn append(call: &mut Call<'_, '_>) -> CommandResult {
    let (request, database) = (call.request, call.database);
    let key = request.arg(2);
    // A payload may be larger than an argument can be.
    let payload_from = |index| Vec::from_iter(request.iter().skip(index)).concat();
    if request.arg(3).eq_ignore_ascii_case(b"new") {
        let options = Options {
            replaces: true,
            is_absolute: true,
            ..Options::default()
        };
        return store(call, key, request.arg(4), &payload_from(5), &options);
    }
    let length = parse_u64(request.arg(3)).ok_or(CommandError::NotInteger)?;
    let payload = payload_from(4);
    if let Some(part) = coterie_rdb::exact::part_of(&payload) {
        coterie_rdb::verified(&payload).map_err(CommandError::err)?;
        return append_module(call, key, length, &part);
    }
    let (coterie_rdb::AnyValue::Core(mut part), _memory) = decode(call, &payload)? else {
        return Err(CommandError::WrongType);
    };
    if let coterie_rdb::Value::Elements { elements, .. } = &mut part {
        let now_ms = call.transaction.now_ms();
        elements.retain(|(_, _, until)| until.is_none_or(|at| at > now_ms));
    }
    let incarnation = call.transaction.incarnation();
    let entry = call.transaction.peek(database, key);
    if let Some(more) =
        Continuation::new(entry, length, part, incarnation).map_err(CommandError::err)?
    {
        let effects = more.effects(key);
        call.reserve(&effects, 0)?;
        call.transaction.apply_all(database, &effects);
        call.notify(EventClasses::GENERIC, "restore", key);
    }
    call.reply.ok();
    Ok(())
}
