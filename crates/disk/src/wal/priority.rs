//! Lower CPU priority for background threads than for those that serve clients.

/// Niceness of a background thread, from -20 to 19: under half the share of a normal one. More would
/// starve the preparation of log segments when one core is saturated with writes.
const NICENESS: i32 = 4;

/// Lowers the priority of the calling thread, where the system allows it.
pub fn give_way() {
    coterie_base::system::calls().set_thread_niceness(NICENESS);
}
