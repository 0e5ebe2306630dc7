//! Stops accepting data while a full disk keeps the node far above its memory limit, unless the other replicas need it.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use coterie_engine::MANY;
use coterie_engine::records::sections;
use coterie_protocol::DatabaseId;
use coterie_store::effect::Effects;

use super::Follower;
use crate::wire::linearizable::Item;

/// Interval at which a paused stream checks whether it can go on.
const CHECK_EVERY: Duration = Duration::from_millis(100);

impl Follower {
    /// Returns whether new data has to wait. A replica that commits need goes on, since deletes would wait behind that data.
    pub(super) fn must_pause(&self) -> bool {
        let replication = &self.source.replication;
        replication.engine.tiering().is_overfull() && replication.may_fall_behind()
    }

    /// Waits as long as that holds. The sender's window fills meanwhile.
    pub(super) async fn pause(&mut self) {
        self.source.acknowledge().await;
        tracing::warn!(
            "replication to this node is paused, because its disk and its memory are full"
        );
        let paused = &self.source.replication.linearizable.symptoms.paused_streams;
        paused.fetch_add(1, Relaxed);
        while self.must_pause() {
            tokio::time::sleep(CHECK_EVERY).await;
        }
        paused.fetch_sub(1, Relaxed);
        tracing::info!("replication to this node continues");
    }
}

pub(super) fn adds_data(item: Item<'_>) -> bool {
    let writes = |database: DatabaseId, effects: &[u8]| {
        let mut effects = Effects::new(database, effects).map_while(Result::ok);
        effects.any(|(_, effect)| effect.is_write())
    };
    match item {
        Item::Change {
            partition: MANY,
            end,
            effects,
            ..
        } => sections::decode(effects, end)
            .map_while(Result::ok)
            .any(|it| writes(it.database, it.payload)),
        Item::Change {
            database, effects, ..
        } => writes(database, effects),
        _ => matches!(item, Item::SnapshotChunk { .. }),
    }
}
