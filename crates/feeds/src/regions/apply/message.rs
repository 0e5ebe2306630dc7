//! The messages to the leaders of a standby's partitions. Each is the argument of an internal data command, followed by a
//! key of each partition that it concerns.

use std::borrow::Cow;

use coterie_protocol::PartitionId;
use coterie_store::linearizable::intents::phase::Phase;
use coterie_store::linearizable::region::{Mark, Token};
use serde::{Deserialize, Serialize, Serializer};

/// The command for [`Message::Read`].
pub const READ: &str = "coterie.applied";
/// The command for [`Message::Merge`], which is routed like a client's write.
pub const MERGE: &str = "coterie.merge";
/// The command for all others.
pub const APPLY: &str = "coterie.apply";
/// The command that has a node merge all replicas of the partitions that it leads.
pub const GATHER: &str = "coterie.gather";

/// The error for a message with an outdated token.
pub(super) const SUPERSEDED: &str = "ERR The partition belongs to another link or role";

#[derive(Serialize, Deserialize)]
pub(super) enum Message<'a> {
    /// The reply is a [`View`].
    Read,
    /// Seals a partition, and fences all lower tokens. The reply is a [`View`] with what is staged.
    Claim {
        epoch: u64,
        /// `None` for the next number, which partition 0 chooses for all.
        claim: Option<u64>,
        /// For a standby, the history and the position at which a partition starts that follows none yet.
        start: Option<(u64, Vec<u8>)>,
    },
    /// Stores encoded parts in partition 0, so that the next claim completes them (S10).
    Stage(Token, #[serde(borrow)] Blob<'a>),
    /// Applies parts in one record. The reply is `false` if a partition has to be copied again.
    Apply(Round, #[serde(borrow)] Vec<Part<'a>>),
    /// Applies effects that replace keys of an eventually consistent database.
    Merge(Token, #[serde(borrow)] Blob<'a>),
    /// Ends the primary's prepared intents. Those that are not listed abort.
    Resolve { epoch: u64, committed: Vec<u64> },
    /// Forgets the primary, and admits writes.
    Open { epoch: u64 },
}

/// The properties that the parts of a batch have in common.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Round {
    pub token: Token,
    /// See [`Mark::until_ms`].
    pub until_ms: u64,
    /// Otherwise, whatever is staged has been applied.
    pub is_staged: bool,
    /// Whether it is applied whatever memory that takes, as before a promotion.
    pub is_forced: bool,
}

/// The share of one partition in a batch. This is a stored format.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Part<'a> {
    pub partition: PartitionId,
    /// The partition's sequence number before it.
    pub sequence: u64,
    pub history: u64,
    pub position: Vec<u8>,
    pub reset: Option<Reset>,
    /// Whether all partitions form a complete copy.
    pub completes: bool,
    /// They begin in database 0, and follow the reset.
    #[serde(borrow)]
    pub effects: Blob<'a>,
}

/// The beginning of a copy, which drops the primary's intents. This is a stored format.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Reset {
    KeepKeys,
    DropKeys,
}

/// Bytes that are encoded in one piece, and decoded without a copy.
#[derive(Default, Deserialize)]
pub(super) struct Blob<'a>(#[serde(borrow)] pub Cow<'a, [u8]>);

impl Serialize for Blob<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

/// The state of a partition.
#[derive(Serialize, Deserialize)]
pub(super) struct View {
    pub mark: Mark,
    /// The primary's intents, by the ids of their transactions.
    pub intents: Vec<(u64, Phase)>,
    /// Whether a transaction of this cluster may still change keys, if only again after a power loss.
    pub is_prepared: bool,
    #[serde(with = "coterie_store::byte_string")]
    pub staged: Vec<u8>,
}
