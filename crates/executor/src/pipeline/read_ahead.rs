//! Reads the cold values of several commands together: those of the requests of a pipeline.

use coterie_protocol::{DatabaseId, Request};

use crate::cold::ahead::{ALWAYS, IsRead, add};
use crate::cold::for_each_value;
use crate::delay::Delay;
use crate::distributed::read_ahead::{MESSAGE_BYTES_MAX, visit_message};
use crate::node::Node;
use crate::table;

/// Number of requests behind a miss whose values are read with it.
pub const REQUESTS_MAX: usize = 128;
/// Number of arguments beyond which such a request loads its own values.
const ARGUMENTS_MAX: usize = 256;

/// Adds the values of a later request to a delay that is a load. Returns whether it takes more.
///
/// This is a guess, which never waits for a lock: the request checks its values when it is executed.
pub fn add_request(
    node: &Node,
    delay: &mut Delay,
    database: DatabaseId,
    request: Request<'_>,
) -> bool {
    let Some(load) = delay.load_mut().filter(|_| request.len() <= ARGUMENTS_MAX) else {
        return false;
    };
    let Some(command) = table::find_valid(request) else {
        return true;
    };
    let (store, mut has_room) = (node.engine.store(), true);
    let mut visit = |database: DatabaseId, key: &[u8], is_read: IsRead| {
        if let Some(mut partition) = store.try_lock(store.partition_of(key)) {
            partition.show(partition.mode_of(database));
            // Requests on other partitions are usually forwarded.
            if partition.is_led() {
                let entry = partition.find(database, key, 0);
                has_room &= add(&mut load.missing, entry.filter(|it| is_read(it.kind())));
            }
        }
    };
    match request.get(1).filter(|_| command.spec.flags.is_staging()) {
        Some(message) if message.len() > MESSAGE_BYTES_MAX => {}
        Some(message) => visit_message(message, &mut visit),
        None => for_each_value(command.spec, request, |key| visit(database, key, ALWAYS)),
    }
    has_room
}

/// The same for the rest of a pipeline.
pub fn add_requests<'r>(
    node: &Node,
    delay: &mut Delay,
    database: DatabaseId,
    rest: impl Iterator<Item = Request<'r>>,
) {
    _ = (rest.take(REQUESTS_MAX)).all(|it| add_request(node, delay, database, it));
}
