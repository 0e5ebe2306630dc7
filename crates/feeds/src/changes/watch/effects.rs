//! Translates an effect into events, without their key, slot and time. The store's encodings stay private.

use coterie_base::test_hooks::inject_bug;
use coterie_protocol::text::DoubleFormat;
use coterie_protocol::watch::{Event, EventType, Field, Value};
use coterie_store::effect::Effect;
use coterie_store::value::module::{Change, Tag};
use coterie_store::value::siblings::{stamp_bytes, stamp_of};
use coterie_store::{
    Attribute, BlockView, ConsumerState, GroupState, Kind, PendingState, Score, StreamId,
    StreamMark, decode_fields,
};

/// Emits the events of an effect. `is_expiry` says that time has caused it, and not a command.
pub(super) fn translate(effect: &Effect<'_>, is_expiry: bool, emit: &mut dyn FnMut(Event)) {
    inject_bug!(
        HidesExpiry,
        if is_expiry {
            return;
        }
    );
    let string = |kind, value: &[u8]| Event::new(kind).with_bytes(Field::Value, value);
    let splice = |offset, bytes: &[u8]| {
        string(EventType::SetRange, bytes).with_number(Field::Offset, Some(offset))
    };
    match *effect {
        Effect::Put {
            value, expire_at, ..
        } => emit(string(EventType::Set, value).with_number(Field::ExpiresAt, expire_at)),
        Effect::PutPadded { offset, bytes, .. } => {
            emit(string(EventType::Set, b""));
            emit(splice(offset, bytes));
        }
        Effect::Splice { offset, bytes, .. } => emit(splice(offset, bytes)),
        Effect::ModulePut {
            tag,
            value,
            expire_at,
            ..
        } => {
            module_events(tag, Change::Put(value))
                .for_each(|it| emit(it.with_number(Field::ExpiresAt, expire_at)));
        }
        Effect::ModuleEdit { tag, edit, .. } => {
            module_events(tag, Change::Edit(edit)).for_each(emit)
        }
        Effect::ExpireAt { at: None, .. } => emit(Event::new(EventType::Persist)),
        Effect::ExpireAt { at, .. } => {
            emit(Event::new(EventType::Expire).with_number(Field::ExpiresAt, at))
        }
        Effect::Delete { .. } if is_expiry => emit(Event::new(EventType::Expired)),
        Effect::Delete { .. } => emit(Event::new(EventType::Delete)),
        Effect::ElementSet {
            kind,
            element,
            value,
            ..
        } => emit(element_set(kind, element, value)),
        Effect::FieldUntil {
            kind,
            field,
            value,
            at,
            ..
        } => {
            emit(element_set(kind, field, value).with_number(Field::ExpiresAt, Some(at)));
        }
        Effect::BlockSet { kind, block, .. } => {
            if let Some(block) = effect.element_block() {
                block.for_each(|name, value, at| {
                    emit(element_set(kind, name, value).with_number(Field::ExpiresAt, at))
                });
            } else if let Some(block) = BlockView::checked(kind, block) {
                block.for_each(|element, value| emit(element_set(kind, element, value)));
            }
        }
        Effect::ElementDelete { kind, element, .. } => {
            emit(element_delete(kind, element, is_expiry))
        }
        Effect::RangeDelete {
            kind, first, last, ..
        } => emit(range_delete(kind, first, last)),
        Effect::StreamTrim { below, .. } => {
            if let Some(last) = StreamId::from_bytes(&below).previous() {
                emit(range_delete(
                    Kind::Stream,
                    &StreamId::MIN.to_bytes(),
                    &last.to_bytes(),
                ));
            }
        }
        Effect::AttributeSet { name, value, .. } => {
            attribute_set(name, value).into_iter().for_each(emit)
        }
        Effect::AttributeDelete { name, .. } => attribute_delete(name).into_iter().for_each(emit),
        Effect::Clear => emit(Event::new(EventType::Flush)),
        Effect::Swap { with } => {
            emit(
                Event::new(EventType::SwapDatabases)
                    .with_number(Field::OtherDatabase, Some(with.0.into())),
            );
        }
        // The first changes no key. In place of the others, the feed has whole values.
        Effect::Operation { .. }
        | Effect::Copy { .. }
        | Effect::Rename { .. }
        | Effect::FieldExpireAt { .. }
        | Effect::Count { .. }
        | Effect::HashCount { .. }
        | Effect::Sketch { .. }
        | Effect::Assertion { .. }
        | Effect::Lapsed { .. }
        | Effect::Anew { .. } => {}
    }
}

fn module_events(tag: Tag, change: Change<'_>) -> impl Iterator<Item = Event> + use<> {
    let described = tag.data_type().and_then(|it| it.describe(change).ok());
    described.into_iter().flatten().filter_map(|it| {
        let mut event = Event::new(EventType::named(it.name.as_bytes())?)
            .with_number(Field::Offset, it.offset)
            .with_number(Field::Count, it.count);
        for (field, bytes) in [(Field::Element, it.element), (Field::Value, it.value)] {
            if let Some(bytes) = bytes {
                event = event.with_bytes(field, bytes);
            }
        }
        Some(event)
    })
}

fn element_set(kind: Kind, element: &[u8], value: &[u8]) -> Event {
    if kind == Kind::Hash
        && let Some(stamp) = stamp_of(element)
    {
        return Event::new(EventType::Sibling)
            .with_bytes(Field::Element, hexadecimal(&stamp_bytes(stamp)))
            .with_bytes(Field::Value, value);
    }
    let event = match kind {
        Kind::Hash | Kind::String => Event::new(EventType::HashSet).with_bytes(Field::Value, value),
        Kind::Set => Event::new(EventType::SetAdd),
        Kind::SortedSet => {
            Event::new(EventType::SortedSetAdd).with_bytes(Field::Score, score(value))
        }
        Kind::List => Event::new(EventType::ListSet).with_bytes(Field::Value, value),
        Kind::Stream => {
            let fields = decode_fields(value).map(<[u8]>::to_vec).collect();
            Event::new(EventType::StreamAdd).with(Field::Fields, Value::Pairs(fields))
        }
    };
    event.with_bytes(Field::Element, name_of(kind, element))
}

fn element_delete(kind: Kind, element: &[u8], is_expiry: bool) -> Event {
    let event = Event::new(match kind {
        Kind::Hash if is_expiry => EventType::HashExpired,
        Kind::Hash | Kind::String => EventType::HashDelete,
        Kind::Set if is_expiry => EventType::SetExpired,
        Kind::Set => EventType::SetRemove,
        Kind::SortedSet => EventType::SortedSetRemove,
        Kind::List => EventType::ListRemove,
        Kind::Stream => EventType::StreamDelete,
    });
    event.with_bytes(Field::Element, name_of(kind, element))
}

fn range_delete(kind: Kind, mut first: &[u8], mut last: &[u8]) -> Event {
    let take_score =
        |bound: &mut &[u8]| score(bound.split_off(..size_of::<f64>()).unwrap_or_default());
    let event = match kind {
        Kind::SortedSet => Event::new(EventType::SortedSetRemoveRange)
            .with_bytes(Field::Score, take_score(&mut first))
            .with_bytes(Field::LastScore, take_score(&mut last)),
        Kind::Stream => Event::new(EventType::StreamDeleteRange),
        _ => Event::new(EventType::ListRemoveRange),
    };
    event
        .with_bytes(Field::Element, name_of(kind, first))
        .with_bytes(Field::LastElement, name_of(kind, last))
}

/// Returns `None` for the idempotency records of producers.
fn attribute_set(name: &[u8], value: &[u8]) -> Option<Event> {
    let attribute = Attribute::decode(name)?;
    let number = |number: u64| number.to_string().into_bytes();
    let (kind, pairs) = match attribute {
        Attribute::Mark => {
            let mark = StreamMark::decode(value)?;
            let pairs = vec![
                ("last-generated-id", id(mark.last_id)),
                ("entries-added", number(mark.entries_added)),
                ("max-deleted-entry-id", id(mark.max_deleted_id)),
            ];
            (EventType::StreamSetId, pairs)
        }
        Attribute::Group(_) => {
            let state = GroupState::decode(value)?;
            let mut pairs = vec![("last-delivered-id", id(state.last_delivered))];
            pairs.extend(state.entries_read.map(|it| ("entries-read", number(it))));
            (EventType::GroupSet, pairs)
        }
        Attribute::Consumer(..) => {
            let state = ConsumerState::decode(value)?;
            let pairs = vec![
                ("seen-time", number(state.seen_ms)),
                ("active-time", number(state.active_ms)),
            ];
            (EventType::ConsumerSet, pairs)
        }
        Attribute::Pending(..) => {
            let state = PendingState::decode(value)?;
            let pairs = vec![
                ("consumer", state.consumer.to_vec()),
                ("delivery-time", number(state.delivery_time())),
                ("delivery-count", number(state.deliveries)),
            ];
            (EventType::PendingSet, pairs)
        }
    };
    let pairs = pairs
        .into_iter()
        .flat_map(|(name, value)| [name.as_bytes().to_vec(), value]);
    Some(about(kind, attribute).with(Field::Fields, Value::Pairs(pairs.collect())))
}

fn attribute_delete(name: &[u8]) -> Option<Event> {
    let attribute = Attribute::decode(name)?;
    let kind = match attribute {
        Attribute::Mark => return None,
        Attribute::Group(_) => EventType::GroupDelete,
        Attribute::Consumer(..) => EventType::ConsumerDelete,
        Attribute::Pending(..) => EventType::PendingDelete,
    };
    Some(about(kind, attribute))
}

fn about(kind: EventType, attribute: Attribute<'_>) -> Event {
    let of_group = |group: &[u8]| Event::new(kind).with_bytes(Field::Group, group);
    match attribute {
        Attribute::Mark => Event::new(kind),
        Attribute::Group(group) => of_group(group),
        Attribute::Consumer(group, name) => of_group(group).with_bytes(Field::Element, name),
        Attribute::Pending(group, entry) => of_group(group).with_bytes(Field::Element, id(entry)),
    }
}

fn name_of(kind: Kind, element: &[u8]) -> Vec<u8> {
    match kind {
        Kind::List => hexadecimal(element),
        Kind::Stream => id(StreamId::from_bytes(element)),
        _ => element.to_vec(),
    }
}

/// Returns a text that sorts like the bytes.
fn hexadecimal(bytes: &[u8]) -> Vec<u8> {
    let digit = |number: u8| b"0123456789abcdef"[usize::from(number)];
    bytes
        .iter()
        .flat_map(|byte| [digit(byte >> 4), digit(byte & 15)])
        .collect()
}

fn id(id: StreamId) -> Vec<u8> {
    format!("{}-{}", id.ms, id.sequence).into_bytes()
}

fn score(encoded: &[u8]) -> Vec<u8> {
    let mut text = Vec::new();
    DoubleFormat::Shortest.write(Score::decode(encoded), &mut text);
    text
}
