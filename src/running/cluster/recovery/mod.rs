//! Recovery from a lost majority: a two-phase commit of a plan among the survivors, who then restart with it.
//!
//! The recovery is decided when the coordinator has committed its own copy of the plan. A survivor that misses the
//! second phase commits when it meets a node of the successor. A member that meets one without having the plan was
//! given up, and stops serving.

mod coordinator;
mod inquiry;
mod lost_writes;
mod old_copies;
mod survivor;

pub(crate) use inquiry::intact_without_this_node;
pub(crate) use old_copies::is_recovering;
pub(super) use survivor::{install, register};
