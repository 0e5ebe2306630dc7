//! What replicas ask each other when they compare (bodies of `Service::Sync`, in postcard's encoding).

use coterie_protocol::{DatabaseId, Epoch, NodeId, PartitionId, Version};
use coterie_store::byte_string;
use serde::{Deserialize, Serialize};

/// A key and the digest of its state.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct KeyDigest {
    /// Its database.
    pub database: DatabaseId,
    /// Its name.
    pub key: Vec<u8>,
    /// Of its state.
    pub digest: u64,
}

/// What a partition consists of, at one moment.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Leaves {
    /// Since when it is there, having begun with nothing.
    pub joined: Epoch,
    /// Up to which version every replica has everything.
    pub gc_watermark: Version,
    /// A digest for each bucket.
    pub digests: Vec<u64>,
}

/// A question.
#[derive(Debug, Serialize, Deserialize)]
pub enum Request<'a> {
    /// Which of these partitions have another root with you?
    Roots {
        /// Partitions and their roots here.
        roots: Vec<(PartitionId, u64)>,
    },
    /// The digests of the buckets of a partition.
    Leaves {
        /// Which.
        partition: PartitionId,
    },
    /// The keys in some buckets.
    Keys {
        /// Of which partition.
        partition: PartitionId,
        /// Which.
        buckets: Vec<u16>,
    },
    /// Merge these states, and send the states of those keys.
    Exchange {
        /// Of which partition.
        partition: PartitionId,
        /// Stamped effects.
        #[serde(serialize_with = "byte_string::serialize", borrow)]
        states: &'a [u8],
        /// Which.
        wanted: Vec<(DatabaseId, Vec<u8>)>,
    },
    /// Be in this epoch, have no request of an earlier one under way, give out versions after this one only, and
    /// wait until the asker (or every replica) has all that you coordinated until then.
    Fence {
        /// For which partition.
        partition: PartitionId,
        /// The epoch.
        epoch: Epoch,
        /// The version.
        version: Version,
        /// Every replica, rather than the asker alone.
        everyone: bool,
    },
    /// Nothing asks this. It keeps the index of the next variant.
    Abandon {
        /// Which.
        nodes: Vec<NodeId>,
    },
    /// Every replica has everything up to this version: tombstones up to there can go.
    GcWatermark {
        /// Of which partition.
        partition: PartitionId,
        /// The version.
        version: Version,
        /// Who has joined later does not have everything.
        epoch: Epoch,
    },
}

impl Request<'_> {
    /// The partition it is about.
    pub fn partition(&self) -> Option<PartitionId> {
        match *self {
            Request::Roots { .. } | Request::Abandon { .. } => None,
            Request::Leaves { partition }
            | Request::Keys { partition, .. }
            | Request::Exchange { partition, .. }
            | Request::Fence { partition, .. }
            | Request::GcWatermark { partition, .. } => Some(partition),
        }
    }
}

/// Its answer.
#[derive(Debug, Serialize, Deserialize)]
pub enum Answer {
    /// Partitions that differ.
    Roots(Vec<PartitionId>),
    /// What a partition consists of.
    Leaves(Leaves),
    /// Keys, and since when the partition is there: see `Leaves::joined`.
    Keys(Epoch, Vec<KeyDigest>),
    /// Stamped effects, and since when the partition is there.
    States(Epoch, #[serde(with = "byte_string")] Vec<u8>),
    /// Whether it is as asked.
    Fence(bool),
    /// To [`Request::Abandon`]: always `false`.
    Abandoned(bool),
    /// The partition is not here.
    NotHere,
    /// It is done.
    Done,
}

/// Follows [`Answer::States`].
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Omitted {
    /// Number of keys at the end of the request that did not fit.
    pub keys: usize,
    /// Whether the value of another one is unreadable.
    pub is_unreadable: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes of earlier versions send them as sequences.
    #[test]
    fn states_are_encoded_like_any_sequence() {
        let states = vec![7u8; 300];
        let answer = postcard::to_vec(&Answer::States(Epoch(3), states.clone())).unwrap();
        let plain = postcard::to_vec(&(3u8, Epoch(3), &states)).unwrap();
        assert_eq!(answer, plain);
        let read = postcard::from_bytes(&plain).unwrap();
        assert!(matches!(read, Answer::States(Epoch(3), read) if read == states));
        let request = Request::Exchange {
            partition: PartitionId(1),
            states: &states,
            wanted: Vec::new(),
        };
        let plain = (
            3u8,
            PartitionId(1),
            &states,
            Vec::<(DatabaseId, Vec<u8>)>::new(),
        );
        let plain = postcard::to_vec(&plain).unwrap();
        assert_eq!(postcard::to_vec(&request).unwrap(), plain);
    }
}
