//! Lower CPU priority for background threads than for those that serve clients.

use rustix::process::setpriority_process;
use rustix::thread::gettid;

/// Niceness of a background thread, from -20 to 19: under half the share of a normal one. More would
/// starve the preparation of log segments when one core is saturated with writes.
const NICENESS: i32 = 4;

/// Lowers the priority of the calling thread. On Linux, niceness is a property of each thread.
pub fn give_way() {
    // Best effort: without permission, the thread keeps its normal priority.
    let _ = setpriority_process(Some(gettid()), NICENESS);
}
