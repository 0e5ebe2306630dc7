//! `COTERIE.NATIVE`: switches a connection to the protocol of the native client.

use std::sync::atomic::Ordering::Relaxed;

use coterie_executor::cluster::ClusterView;
use coterie_executor::{CommandError, CommandResult, Control};
use coterie_protocol::internal::login::welcome;

pub fn native(call: &mut Control<'_, '_>) -> CommandResult {
    // Like `HELLO`, the command needs no permission, so it has to check the login itself.
    if !call.session.authenticated {
        return Err(CommandError::line("NOAUTH Authentication required."));
    }
    if call.session.handshake.is_some() {
        return Err(CommandError::line(
            "ERR A replica can't switch to the native protocol",
        ));
    }
    call.reply.simple(welcome(ClusterView::of(call.node).own));
    // No further RESP request is executed, so the user can't change any more.
    call.session.close_after_reply = true;
    call.session.origin.client.is_native.store(true, Relaxed);
    Ok(())
}
