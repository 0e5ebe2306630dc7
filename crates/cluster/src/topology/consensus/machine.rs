//! The state machine of the consensus: applies the log of changes to the topology.

use std::io;
use std::sync::Arc;

use arc_swap::ArcSwap;
use futures_util::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder};
use tokio::sync::watch;

use super::snapshots::{Image, Snapshots};
use super::types::{
    LogId, RaftEntry, Response, Snapshot, SnapshotMeta, StoredMembership, TypeConfig,
};
use crate::topology::Topology;

pub(super) type Raft = openraft::Raft<TypeConfig, Machine>;

/// Newest topology that this node knows, shared with all of its parts.
pub(super) struct Published {
    current: ArcSwap<Topology>,
    changes: watch::Sender<Arc<Topology>>,
}

impl Published {
    pub(super) fn new(topology: Topology) -> Published {
        let topology = Arc::new(topology);
        Published {
            current: ArcSwap::new(Arc::clone(&topology)),
            changes: watch::Sender::new(topology),
        }
    }

    pub(super) fn current(&self) -> Arc<Topology> {
        self.current.load_full()
    }

    pub(super) fn watch(&self) -> watch::Receiver<Arc<Topology>> {
        self.changes.subscribe()
    }

    /// Publishes a topology, unless the known one is as new or newer: a node that joins is told a topology before its
    /// log gets there.
    fn publish(&self, topology: &Topology) {
        self.changes.send_if_modified(|known| {
            if topology.epoch <= known.epoch {
                return false;
            }
            *known = Arc::new(topology.clone());
            self.current.store(Arc::clone(known));
            true
        });
    }
}

/// State machine of the consensus, whose state is the topology.
pub(super) struct Machine {
    applied: Option<LogId>,
    membership: StoredMembership,
    topology: Topology,
    published: Arc<Published>,
    snapshots: Arc<Snapshots>,
}

impl Machine {
    /// Creates the state machine from the last snapshot, if there is one, and publishes its topology.
    pub(super) fn open(snapshots: Snapshots, published: Arc<Published>) -> Machine {
        let latest = snapshots.latest();
        let mut machine = Machine {
            applied: None,
            membership: StoredMembership::default(),
            topology: Topology::empty(),
            published,
            snapshots: Arc::new(snapshots),
        };
        if let Some(image) = latest {
            machine.restore(&image);
        }
        machine
    }

    fn restore(&mut self, image: &Image) {
        self.applied = image.meta.last_log_id;
        self.membership = image.meta.last_membership.clone();
        self.topology = image.topology.clone();
        self.published.publish(&self.topology);
    }

    fn image(&self) -> Image {
        Image {
            meta: SnapshotMeta {
                last_log_id: self.applied,
                last_membership: self.membership.clone(),
            },
            topology: self.topology.clone(),
        }
    }

    fn apply_entry(&mut self, entry: RaftEntry) -> Response {
        self.applied = Some(entry.log_id);
        match entry.payload {
            EntryPayload::Blank => {}
            EntryPayload::Membership(membership) => {
                if let [voters] = &membership.get_joint_config()[..]
                    && self.membership.log_id().is_some()
                    && self.membership.membership().get_joint_config()
                        != membership.get_joint_config()
                {
                    tracing::info!("{} nodes vote on the topology", voters.len());
                }
                self.membership = StoredMembership::new(Some(entry.log_id), membership);
            }
            EntryPayload::Normal(change) => match self.topology.apply(&change) {
                Ok(topology) => self.topology = topology,
                Err(refusal) => return Response(Err(refusal)),
            },
        }
        Response(Ok(self.topology.epoch))
    }
}

/// Writes one snapshot.
pub(super) struct Builder {
    image: Image,
    snapshots: Arc<Snapshots>,
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = Topology;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let saved = self.snapshots.save(self.image.clone()).await?;
        Ok((&*saved).into())
    }
}

impl RaftStateMachine<TypeConfig> for Machine {
    type SnapshotData = Topology;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let response = self.apply_entry(entry);
            // Published after each entry, so that watchers can see every epoch.
            self.published.publish(&self.topology);
            if let Some(responder) = responder {
                responder.send(response);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        Builder {
            image: self.image(),
            snapshots: Arc::clone(&self.snapshots),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        topology: Topology,
    ) -> io::Result<()> {
        let meta = meta.clone();
        let saved = self.snapshots.save(Image { meta, topology }).await?;
        self.restore(&saved);
        if let [voters] = &self.membership.membership().get_joint_config()[..] {
            tracing::info!("{} nodes vote on the topology", voters.len());
        }
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(self.snapshots.latest().map(|image| (&*image).into()))
    }
}
