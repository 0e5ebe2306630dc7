//! Notices, together with the change that has to be committed before they are sent.

use coterie_base::events::Subkeys;
use coterie_consensus::Term;
use coterie_disk::wal::LogOffset;
use coterie_protocol::{DatabaseId, PartitionId};
use coterie_store::{ConsistencyMode, Discards, ExpiryDetail, PartitionGuard};

use crate::notices::watch::Notice;

/// The notices of one transaction, or of one step of expiry.
pub struct Report {
    /// The client that caused them; 0 for none.
    pub client: u64,
    pub notices: Vec<Notice>,
    /// The details of each [`Notice::Expired`].
    pub expiries: Vec<ExpiryDetail>,
    /// Whether another node may have sent them before it failed.
    pub is_repeated: bool,
    /// Whether they are about a change that another node has made.
    pub is_foreign: bool,
    /// `None` if they depend on no data.
    pub basis: Option<Basis>,
}

/// The data that notices depend on.
#[derive(Clone, Copy)]
pub struct Basis {
    /// The first partition. A record of several is committed for all of them at once.
    pub partition: PartitionId,
    pub role: Role,
    /// `None` if there are several.
    pub database: Option<DatabaseId>,
    /// Whether a record was appended.
    pub is_logged: bool,
    /// The stamp of the expiries.
    pub discards: Discards,
}

/// What this node is to a partition.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// It is a single node.
    Alone,
    /// It leads in this term, and the last change ends there.
    Leader(Term, LogOffset),
    Follower,
    /// It is a replica of an eventually consistent database.
    Eventual,
}

impl Basis {
    /// Describes locked partitions; `None` if there are none.
    pub(crate) fn of(
        guards: &[PartitionGuard<'_>],
        database: Option<DatabaseId>,
        is_logged: bool,
    ) -> Option<Basis> {
        let first = guards.first()?;
        let role = match first.replica() {
            _ if first.mode() == ConsistencyMode::Eventual => Role::Eventual,
            None => Role::Alone,
            Some(replica) if replica.leads() => {
                let led = guards
                    .iter()
                    .filter_map(|it| it.replica())
                    .filter(|it| it.leads());
                Role::Leader(replica.voted_term(), led.map(|it| it.position().end).max()?)
            }
            Some(_) => Role::Follower,
        };
        Some(Basis {
            partition: first.id(),
            role,
            database,
            is_logged,
            discards: first.discards(),
        })
    }
}

impl Report {
    /// Creates a report that depends on no data.
    pub fn new(client: u64, notices: Vec<Notice>) -> Self {
        Report {
            client,
            notices,
            expiries: Vec::new(),
            is_repeated: false,
            is_foreign: false,
            basis: None,
        }
    }

    /// Returns whether a replica only repeats what another node has done and sends the messages of.
    pub fn is_replayed(&self) -> bool {
        let is_left = |it: &Notice| {
            matches!(
                it,
                Notice::Expired {
                    told_here: false,
                    ..
                }
            )
        };
        self.is_foreign || self.has_role(Role::Follower) && self.notices.iter().all(is_left)
    }

    pub(crate) fn has_role(&self, role: Role) -> bool {
        self.basis.is_some_and(|basis| basis.role == role)
    }

    /// Sets whether this node sends the events of the expiries.
    pub fn set_told_here(&mut self, is_told: bool) {
        for notice in &mut self.notices {
            if let Notice::Expired { told_here, .. } = notice {
                *told_here = is_told;
            }
        }
    }

    /// Returns each notice with its deadline or 0, and with the fields that it names.
    pub fn with_details(&self) -> impl Iterator<Item = (&Notice, u64, Option<&Subkeys>)> {
        let mut expiries = self.expiries.iter();
        Notice::with_fields(&self.notices).map(move |(notice, fields)| match notice {
            Notice::Expired { .. } if let Some(it) = expiries.next() => (
                notice,
                it.deadline,
                Some(&it.fields).filter(|it| !it.is_empty()),
            ),
            _ => (notice, 0, fields),
        })
    }

    /// Returns the memory of its notices in bytes.
    pub fn memory(&self) -> usize {
        let fields = self.expiries.iter().map(|it| it.fields.0.len());
        self.notices.iter().map(Notice::memory).chain(fields).sum()
    }
}

impl Notice {
    /// Returns each notice with the fields that follow it.
    pub(crate) fn with_fields(
        notices: &[Notice],
    ) -> impl Iterator<Item = (&Notice, Option<&Subkeys>)> {
        notices
            .iter()
            .enumerate()
            .map(|(at, notice)| match notices.get(at + 1) {
                Some(Notice::Fields(fields)) => (notice, Some(fields)),
                _ => (notice, None),
            })
    }

    /// Returns its memory in bytes.
    pub fn memory(&self) -> usize {
        let allocated = match self {
            Notice::Event { key, .. }
            | Notice::Expired { key, .. }
            | Notice::Changed { key }
            | Notice::Read { key } => key.len(),
            Notice::Published {
                channel, message, ..
            } => channel.len() + message.len(),
            Notice::Fields(fields) => fields.0.len(),
            Notice::Cleared => 0,
        };
        size_of::<Notice>() + allocated
    }
}
