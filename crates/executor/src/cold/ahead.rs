//! Reads the cold values of several commands together: those of a pipeline, a transaction or a script's declared keys.

use coterie_engine::Transaction;
use coterie_engine::transaction::loads::Missing;
use coterie_protocol::{DatabaseId, OwnedRequest, Request};
use coterie_store::{Entry, Kind};

use super::delay::LOAD_BYTES_MAX;
use super::{fetch, for_each_value};
use crate::delay::Delay;
use crate::distributed::message::{Action, Extent, Invocation, Message};
use crate::node::Node;
use crate::{Call, CommandError, CommandSpec, table};

/// Number of requests behind a miss whose values are read with it.
pub const REQUESTS_MAX: usize = 128;
/// Number of arguments beyond which such a request loads its own values.
const ARGUMENTS_MAX: usize = 256;
/// The same for the size of a distributed transaction's message.
const MESSAGE_BYTES_MAX: usize = 16 << 10;

/// Tells whether a value of some type is read.
type IsRead = fn(Kind) -> bool;
type Visit<'a> = &'a mut dyn FnMut(DatabaseId, &[u8], IsRead);

const ALWAYS: IsRead = |_| true;

/// Visits the values that a participant reads for a message of a distributed transaction.
fn visit_message(message: &[u8], visit: Visit<'_>) {
    match postcard::from_bytes(message) {
        Ok(Message::Read(invocation)) => visit_invocation(&invocation, visit),
        Ok(Message::Step(step)) => step.actions.iter().for_each(|it| visit_action(it, visit)),
        _ => {}
    }
}

fn visit_action(action: &Action, visit: Visit<'_>) {
    match action {
        Action::Run(invocation, _) | Action::RunLinked(invocation, ..) => {
            visit_invocation(invocation, visit)
        }
        Action::Measure(database, key) => visit(*database, key, |it| {
            matches!(it, Kind::Set | Kind::SortedSet)
        }),
        Action::Members(database, key)
        | Action::Export(key, Extent::Whole(database) | Extent::Subset { database, .. }) => {
            visit(*database, key, ALWAYS)
        }
        // These concern a destination, of which a command has only one.
        Action::Export(_, Extent::Outline(_)) | Action::Adopt(..) | Action::Fetch(..) => {}
    }
}

fn visit_invocation(invocation: &Invocation, visit: Visit<'_>) {
    let request = OwnedRequest::new(&invocation.words);
    if let Some(command) = table::find_valid(request.request()) {
        for_each_value(command.spec, request.request(), |key| {
            visit(invocation.database, key, ALWAYS)
        });
    }
}

/// Adds a value if it is on disk. Returns `false` if there is no room for it.
fn add(missing: &mut Missing, entry: Option<&Entry>) -> bool {
    let Some((address, bytes)) = entry.and_then(|it| Some((it.missing()?, it.value_bytes())))
    else {
        return true;
    };
    let fits = missing.bytes + bytes <= LOAD_BYTES_MAX;
    if fits {
        missing.addresses.push(address);
        missing.bytes += bytes;
    }
    fits
}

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
            partition.show(partition.half_of(database));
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

/// Pins the values of a transaction's next commands, as many as one load takes. Returns the number of these commands.
///
/// # Errors
/// A miss. If one load does not take all values, the next attempt reads under its locks.
pub(crate) fn pin_commands<'r>(
    node: &Node,
    transaction: &mut Transaction<'_>,
    database: DatabaseId,
    commands: &mut dyn Iterator<Item = (&'r CommandSpec, Request<'r>)>,
) -> Result<usize, CommandError> {
    pin_next(node, transaction, commands, |(spec, request), visit| {
        for_each_value(spec, request, |key| visit(database, key, ALWAYS))
    })
}

/// The same for the next actions of a distributed transaction's step.
pub(crate) fn pin_actions(
    call: &mut Call<'_, '_>,
    actions: &[Action],
) -> Result<usize, CommandError> {
    // A single command reads its own values together.
    match actions.len() > 1 && call.transaction.may_have_stubs() {
        true => pin_next(call.node, call.transaction, actions.iter(), visit_action),
        false => Ok(actions.len()),
    }
}

fn pin_next<T>(
    node: &Node,
    transaction: &mut Transaction<'_>,
    mut readers: impl Iterator<Item = T>,
    visit_values: impl Fn(T, Visit<'_>),
) -> Result<usize, CommandError> {
    // Each value is pinned, and then decoded.
    transaction.limit_loaded(2 * LOAD_BYTES_MAX);
    let (mut missing, mut count, mut has_room) = (Missing::default(), 0, true);
    while has_room && let Some(reader) = readers.next() {
        visit_values(reader, &mut |database, key, is_read| {
            if transaction.covers(key) {
                let entry = transaction.find(database, key);
                has_room &= add(&mut missing, entry.filter(|it| is_read(it.kind())));
            }
        });
        count += 1;
    }
    if !has_room {
        super::delay::forbid_misses(transaction)?;
    }
    // A value that can't be read fails only the commands that use it.
    for value in fetch(node, transaction, missing)?.into_iter().flatten() {
        transaction.pin(value);
    }
    Ok(count)
}
