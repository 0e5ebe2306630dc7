//! `SHUTDOWN`: stops the server.

use coterie_executor::{CommandError, Control, Deferred};
use coterie_feeds::redis_replication::outbound::save::{self, Claim};
use coterie_protocol::Request;

/// Action that the options of `SHUTDOWN` ask for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Order {
    /// Stop without a checkpoint: the log contains all changes. The RDB file is written if there are save points.
    Stop,
    /// `NOSAVE`: stop without either.
    NoSave,
    /// `SAVE`: write a checkpoint and the RDB file, and stop only if that succeeds.
    Save,
    /// `SAVE FORCE`: write both while stopping, and stop even if that fails.
    SaveOrNot,
    /// `ABORT`: cancel a shutdown that is still waiting.
    Abort,
}

/// Stops the server and closes every connection without a reply. `NOW` has no effect: `shutdown-timeout` alone
/// decides how long replicas are waited for.
pub(super) fn shutdown(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let order = parse(call.request)?;
    let node = call.node.clone();
    Ok(call.defer_ok(async move {
        match order {
            Order::Abort if node.shutdowns.abort() => Ok(()),
            Order::Abort => Err(CommandError::err("No shutdown in progress.")),
            Order::Stop | Order::NoSave | Order::SaveOrNot => {
                if order != Order::Stop {
                    save::order_at_stop(&node, order == Order::SaveOrNot);
                }
                node.stop(order == Order::SaveOrNot);
                // This never returns: the server ends first.
                std::future::pending().await
            }
            Order::Save => {
                let saved = async { Claim::in_turn(&node).await.start().await };
                match node.shutdowns.wait_for(saved).await {
                    Some(Ok(())) => {
                        // Clients may have written meanwhile.
                        save::order_at_stop(&node, true);
                        node.stop(false);
                        std::future::pending().await
                    }
                    _ => Err(CommandError::err("Errors trying to SHUTDOWN. Check logs.")),
                }
            }
        }
    }))
}

fn parse(request: Request<'_>) -> Result<Order, CommandError> {
    let (mut save, mut nosave, mut force, mut abort) = (false, false, false, false);
    for argument in request.iter().skip(1) {
        let word = argument.to_ascii_lowercase();
        match &*word {
            b"save" => save = true,
            b"nosave" => nosave = true,
            b"now" => {}
            b"force" => force = true,
            b"abort" => abort = true,
            _ => return Err(CommandError::Syntax),
        }
    }
    if abort && request.len() > 2 || save && nosave {
        return Err(CommandError::Syntax);
    }
    Ok(match (abort, save, force) {
        (true, ..) => Order::Abort,
        (_, false, _) if nosave => Order::NoSave,
        (_, false, _) => Order::Stop,
        (_, true, false) => Order::Save,
        (_, true, true) => Order::SaveOrNot,
    })
}
