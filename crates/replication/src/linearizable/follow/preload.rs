//! Finds the cold values that the items of a batch need.

use coterie_engine::records::sections;
use coterie_engine::tiering::preloading::Missing;
use coterie_engine::{Engine, MANY, StartBody};
use coterie_protocol::PartitionId;

use crate::wire::linearizable::{Batch, Item};

/// Returns the items of a message, as far as it is a valid batch.
pub(super) fn items(body: &[u8]) -> impl Iterator<Item = Item<'_>> {
    Batch::new(body).into_iter().flatten().map_while(Result::ok)
}

/// See [`Engine::next_window`].
pub(super) fn next_window<'a>(
    engine: &Engine,
    items: impl Iterator<Item = Item<'a>>,
) -> (Missing, usize) {
    engine.next_window(items, |missing, item| match item {
        Item::Change {
            partition,
            database,
            effects,
            ..
        } => engine.find_missing(missing, partition, database, effects),
        Item::Start {
            partition: MANY,
            end,
            body,
        } => {
            for start in sections::decode(body, end).map_while(Result::ok) {
                add_start(engine, missing, start.partition, start.payload);
            }
        }
        Item::Start {
            partition, body, ..
        } => add_start(engine, missing, partition, body),
        _ => {}
    })
}

/// Adds the values for the changes that come with the start of a term, as far as the window has room.
fn add_start(engine: &Engine, missing: &mut Missing, id: PartitionId, body: &[u8]) {
    let Some(start) = StartBody::decode(body).filter(|_| id.0 < engine.store().layout().count())
    else {
        return;
    };
    for change in start.changes_after(engine.replica_of(id).position()) {
        if missing.is_large() {
            break;
        }
        engine.find_missing(missing, id, change.database, &change.effects);
    }
}
