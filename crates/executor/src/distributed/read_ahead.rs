//! Finds the cold values that the messages of distributed transactions need.

use coterie_protocol::OwnedRequest;
use coterie_store::Kind;

use super::message::{Action, Extent, Invocation, Message};
use crate::cold::ahead::{ALWAYS, Visit, pin_next};
use crate::cold::for_each_value;
use crate::{Call, CommandError, table};

/// The same for the size of a distributed transaction's message.
pub(crate) const MESSAGE_BYTES_MAX: usize = 16 << 10;

/// Visits the values that a participant reads for a message of a distributed transaction.
pub(crate) fn visit_message(message: &[u8], visit: Visit<'_>) {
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
