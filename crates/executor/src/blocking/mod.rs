//! Commands that block until there is data: how their clients wait, and how they are served.
//!
//! Every change of a key is noted in [`WaitedKeys`](coterie_engine::WaitedKeys). The thread that made the change
//! executes the requests of the waiting clients, in their order, as long as there is data. A request that can't be
//! executed at once (no room in the log, a pause, another node) is handed over to the task of its client.
//!
//! In a cluster, a client waits on the replica that executes its request. If it is connected to another node, that node
//! is given a *place* in the replica's queues (see [`Places`]). When the place has its turn, the node is told, and only
//! then sends the request again. So no element is taken out of a key for a client whose node may have failed.

mod attempt;
mod elsewhere;
mod park;
mod places;
mod queued;
mod serve;

pub(crate) use park::{park_elsewhere, park_here};
pub use places::Places;
pub(crate) use serve::await_woken;
pub use serve::{serve, serve_always};
