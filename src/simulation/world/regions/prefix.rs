//! Checks that each state of a standby's replica is that of the primary's committed history at the replica's position.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use coterie_consensus::Position;
use coterie_executor::node::Node;
use coterie_feeds::changes::mirror::{Mirror, contents};
use coterie_feeds::changes::{Batch, Cursor, Item, Progress, Scope, Start, Subscription};
use coterie_protocol::PartitionId;
use coterie_store::linearizable::region::Access;

/// The keys of a partition, with checksums.
type Contents = BTreeSet<String>;

#[derive(Default)]
pub struct Samples {
    states: BTreeMap<(PartitionId, Position), BTreeSet<Contents>>,
}

impl Samples {
    /// Notes the state of a replica that is in sync.
    pub fn take(&mut self, node: &Node, id: PartitionId) {
        let store = node.engine.store();
        let mark = store.lock(id).region().mark();
        if mark.access == Access::Sealed
            && let Ok(progress) = postcard::from_bytes::<Progress>(&mark.position)
        {
            tracing::debug!(?id, ?progress.position, mark.sequence, "a sample");
            self.states
                .entry((id, progress.position))
                .or_default()
                .insert(contents(store, id, &Scope::default()));
        }
    }

    /// Replays the history that follows a snapshot, and compares the samples on the way.
    pub fn check(mut self, mirror: &Mirror, history: &[Batch]) -> Result<(), String> {
        self.states
            .retain(|(id, at), _| mirror.cursor.get(*id).is_some_and(|it| it.position <= *at));
        for item in history.iter().flat_map(Batch::items) {
            let Ok(Item::Transaction(sections)) = item else {
                return Err("wasteful: a healthy primary lacks its history".to_owned());
            };
            for it in sections.iter() {
                let passed = (it.partition, Position::ZERO)..(it.partition, it.position);
                self.states
                    .extract_if(passed, |_, _| true)
                    .try_for_each(|it| compare(mirror, it))?;
                mirror.write(it.partition, it.database, it.effects);
            }
        }
        self.states
            .into_iter()
            .try_for_each(|it| compare(mirror, it))
    }
}

fn compare(
    mirror: &Mirror,
    (at, states): ((PartitionId, Position), BTreeSet<Contents>),
) -> Result<(), String> {
    let expected = mirror.contents(at.0);
    states
        .iter()
        .try_for_each(|it| check_equal(it, &expected))
        .map_err(|keys| format!("diverged: at {at:?}, {keys}"))
}

pub fn check_equal(own: &Contents, expected: &Contents) -> Result<(), String> {
    match own == expected {
        true => Ok(()),
        false => Err(format!(
            "the standby has {:?} instead of {:?}",
            own - expected,
            expected - own
        )),
    }
}

/// Reads the feed up to the present.
pub async fn read_feed(node: Arc<Node>, start: Start) -> Result<(Vec<Batch>, Cursor), String> {
    let opened =
        Subscription::open(&node, Scope::default(), start, Duration::from_millis(50)).await;
    let (mut feed, mut batches) = (opened.map_err(|it| it.to_string())?, Vec::<Batch>::new());
    while feed.cursor().is_copying() || batches.last().is_none_or(|it| it.heartbeat_ms.is_none()) {
        batches.push(feed.next().await.map_err(|it| it.to_string())?);
    }
    Ok((batches, feed.cursor().clone()))
}

pub async fn snapshot(node: Arc<Node>) -> Result<Mirror, String> {
    let (batches, cursor) = read_feed(node.clone(), Start::Snapshot).await?;
    let items = Vec::from_iter(batches.iter().map(|it| &it.items[..]))
        .concat()
        .into();
    let mut mirror = Mirror::new(&node);
    mirror.apply(
        &Batch {
            items,
            heartbeat_ms: None,
        },
        &cursor,
    );
    Ok(mirror)
}
