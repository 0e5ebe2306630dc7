//! `COTERIE.BACKUP METADATA`: the history of users, libraries, indexes, policies and cluster-wide settings.

use coterie_executor::admission::permissions;
use coterie_executor::metadata::{history, last_backup};
use coterie_executor::{CommandError, Control};
use coterie_protocol::OwnedRequest;

use super::{Field, Outcome, number, offload, reply};
use crate::acl;

pub fn metadata(call: &mut Control<'_, '_>) -> Outcome {
    acl::admit_copy(call)?;
    if !may_run(call, ["FUNCTION", "DUMP"]) {
        return Err(CommandError::line(
            "NOPERM The metadata has the code of functions, so its user needs the permission for FUNCTION DUMP",
        ));
    }
    let (node, since_ms) = (call.node.clone(), number(call, 2)?);
    let shows_users = may_run(call, ["ACL", "LIST"]);
    let answer = offload(move || {
        last_backup::note_running(&node);
        let mut history = history::flush(&node);
        history.trim(since_ms, usize::MAX);
        if !shows_users {
            history.hide_users();
        }
        let bytes = postcard::to_vec(&history).map_err(CommandError::err)?;
        Ok(vec![("history", Field::Bytes(bytes))])
    });
    reply(call, answer)
}

fn may_run(call: &Control<'_, '_>, words: [&str; 2]) -> bool {
    let request = OwnedRequest::new(&words);
    let request = request.request();
    call.session.origin.user.as_ref().is_none_or(|account| {
        permissions::admit_again(call.node, account, call.session.origin.database, request).is_ok()
    })
}
