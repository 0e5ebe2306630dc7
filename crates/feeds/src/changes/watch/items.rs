//! Turns the items of the feed into events.

use std::ops::Range;

use coterie_protocol::watch::{Event, EventType, Field};
use coterie_protocol::{DatabaseId, PartitionId, Partitions, Slot};
use coterie_store::effect::{Effects, is_expiry};

use super::access::Readable;
use super::effects::translate;
use crate::changes::{Batch, ChangesError, Cursor, Item};

/// A page ends with the transaction or part of a snapshot that brings its events to this size.
const PAGE_BYTES: usize = 4 << 20;
/// Memory that the events of a transaction may take beyond their batch. A packed element grows a hundredfold.
const GROWTH_BYTES_MAX: usize = 64 << 20;
/// The same for a snapshot, which has no replacement. Only a very long key can exceed it.
const SNAPSHOT_GROWTH_BYTES_MAX: usize = 512 << 20;

/// Takes an event with its database, and its key unless it concerns slots. The key is not copied before it is accepted.
type Visitor<'v> = &'v mut dyn FnMut(DatabaseId, Option<&[u8]>, Event);

/// A batch whose events may take several pages.
pub(super) struct Pending {
    pub batch: Batch,
    /// The cursor before the items that are left.
    pub cursor: Cursor,
    /// The number of items in earlier pages.
    pub delivered: usize,
}

pub(super) enum Converted {
    /// The last events of the batch.
    All(Vec<Event>),
    Part(Vec<Event>, Pending),
    /// A transaction has so many events that a snapshot must replace them.
    TooMany,
}

/// Returns the events of the next page. `is_complete` says that no snapshot is under way after the batch.
pub(super) fn convert(
    mut pending: Pending,
    layout: Partitions,
    readable: &Readable,
    is_complete: bool,
) -> Result<Converted, ChangesError> {
    let batch = pending.batch.clone();
    let ends = (1..)
        .zip(batch.items())
        .filter(|it| matches!(it.1, Ok(Item::SnapshotEnd { .. })));
    let synced_after = ends.map(|it| it.0).max().filter(|_| is_complete);
    let (mut events, mut bytes) = (Vec::new(), 0);
    for item in batch.items().skip(pending.delivered) {
        let item = item?;
        let is_snapshot = matches!(item, Item::Snapshot { .. });
        if bytes >= PAGE_BYTES && (is_snapshot || matches!(item, Item::Transaction(_))) {
            return Ok(Converted::Part(events, pending));
        }
        let limit = batch.items.len()
            + match is_snapshot {
                true => SNAPSHOT_GROWTH_BYTES_MAX,
                false => bytes.min(SNAPSHOT_GROWTH_BYTES_MAX) + GROWTH_BYTES_MAX,
            };
        visit_item(&item, layout, &mut |_, key, event| match key {
            None => push_slots(&mut events, event),
            Some(key) if bytes <= limit && readable.contains(key) => {
                let event = event.with_bytes(Field::Key, key);
                bytes += event.size();
                events.push(event);
            }
            Some(_) => {}
        })?;
        if bytes > limit && is_snapshot {
            let reason = "the key of a collection is too long to be repeated for each element";
            return Err(ChangesError::Unreadable(reason.to_owned()));
        } else if bytes > limit {
            return Ok(Converted::TooMany);
        }
        pending.cursor.advance(&item);
        pending.delivered += 1;
        if Some(pending.delivered) == synced_after {
            events.push(Event::new(EventType::Synced));
        }
    }
    Ok(Converted::All(events))
}

/// Visits each event of an item, with its database.
pub(crate) fn for_each_event(
    item: &Item<'_>,
    layout: Partitions,
    visit: &mut dyn FnMut(Event),
) -> Result<(), ChangesError> {
    visit_item(item, layout, &mut |database, key, mut event| {
        if let Some(key) = key {
            event = event.with_bytes(Field::Key, key);
        }
        let database = (event.kind() != EventType::Reset).then_some(database.0.into());
        visit(event.with_number(Field::Database, database));
    })
}

/// Joins the flushes or resets of neighboring partitions.
fn push_slots(events: &mut Vec<Event>, event: Event) {
    let earlier = events.pop_if(|last| {
        last.kind() == event.kind()
            && last.number(Field::LastSlot).map(|it| it + 1) == event.number(Field::Slot)
    });
    events.push(event.with_number(Field::Slot, earlier.and_then(|it| it.number(Field::Slot))));
}

fn visit_item(item: &Item<'_>, layout: Partitions, visit: Visitor<'_>) -> Result<(), ChangesError> {
    let mut visit_effects =
        |partition: PartitionId, database, effects: &[u8], time_ms| -> Result<(), ChangesError> {
            let is_expiry = is_expiry(effects);
            for effect in Effects::new(database, effects) {
                let (database, effect) = effect.map_err(|_| ChangesError::Malformed)?;
                let slot = effect.key().map(|key| u64::from(Slot::of(key).number()));
                translate(&effect, is_expiry, &mut |event| {
                    let event = match slot {
                        Some(_) => event.with_number(Field::Slot, slot),
                        None => with_slots(event, layout.slots(partition)),
                    };
                    visit(
                        database,
                        effect.key(),
                        event.with_number(Field::Time, time_ms),
                    );
                });
            }
            Ok(())
        };
    match *item {
        Item::Transaction(sections) => sections.iter().try_for_each(|it| {
            visit_effects(
                it.partition,
                it.database,
                it.effects,
                Some(it.version.millis()),
            )
        }),
        Item::Snapshot {
            partition,
            database,
            effects,
            ..
        } => visit_effects(partition, database, effects, None),
        Item::Eventual {
            partition, effects, ..
        } => visit_effects(partition, DatabaseId::DEFAULT, effects, None),
        Item::Reset { partition, .. } => {
            let reset = with_slots(Event::new(EventType::Reset), layout.slots(partition));
            visit(DatabaseId::DEFAULT, None, reset);
            Ok(())
        }
        Item::SnapshotEnd { .. } => Ok(()),
    }
}

fn with_slots(event: Event, slots: Range<u16>) -> Event {
    event
        .with_number(Field::Slot, Some(slots.start.into()))
        .with_number(Field::LastSlot, slots.max().map(u64::from))
}
