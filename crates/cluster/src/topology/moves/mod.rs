//! Moves partitions to other replicas while they are in use.
//!
//! The leader decides ([`mover`]), every node does its part ([`participant`]). A move goes through these steps, each an
//! epoch:
//!
//! 1. *planned*: agreed, but not started.
//! 2. *write both, read old*: writes need their quorum in the old and in the new set. Once no request of an earlier
//!    epoch is in flight (the *barrier*), the new replicas fetch the existing data.
//! 3. *write both, read new*: begins when all new replicas are complete (*in sync*). From here on the move can't be
//!    rolled back.
//! 4. *committed*: begins when no request of an earlier epoch is in flight. Nodes that no longer hold the partition
//!    delete it.
//!
//! Up to step 2 a move is rolled back if a new replica dies. The reports of nodes (an epoch is drained, a partition is
//! in sync) stay true once they are, so a new leader only has to receive them again.
//!
//! In the single layout, all partitions take each step together.

pub(in crate::topology) mod mover;
pub(in crate::topology) mod participant;
mod space;
pub(in crate::topology) mod waits;
