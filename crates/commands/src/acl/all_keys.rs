//! Checks key patterns for commands that concern all keys without naming any: backups, restores, exports and replication.

use coterie_config::acl::log::Context;
use coterie_config::acl::{Access, Denied, Selector};
use coterie_executor::admission::access::Checked;
use coterie_executor::admission::permissions::note;
use coterie_executor::{CommandError, CommandResult, Control, table};

const SOME_KEYS: CommandError = CommandError::line(
    "NOPERM A snapshot contains every key, so its user needs the permission to read all keys (%R~* or ~*)",
);

/// Returns whether the user may read all keys with this command.
pub fn reads_all_keys(call: &Control<'_, '_>) -> bool {
    has_selector(call, Selector::reads_all_keys)
}

/// Admits a request for a backup or an export.
pub fn admit_copy(call: &Control<'_, '_>) -> CommandResult {
    refuse_unless(reads_all_keys(call), call, SOME_KEYS)
}

/// Admits a request that only the restore of all keys needs.
pub fn admit_restore(call: &Control<'_, '_>) -> CommandResult {
    let access = Access {
        reads: false,
        writes: true,
    };
    let error = CommandError::line(
        "NOPERM This is for restores, so its user needs the permission to write all keys (~*)",
    );
    refuse_unless(
        has_selector(call, |it| it.allows_prefix(b"", access)),
        call,
        error,
    )
}

/// Admits a replica. Redis' manual gives its user no key pattern at all, so only one that is limited to some keys is refused.
pub fn admit_replica(call: &Control<'_, '_>) -> CommandResult {
    let fits = |it: &Selector| it.reads_all_keys() || it.key_rules().is_empty();
    refuse_unless(has_selector(call, fits), call, SOME_KEYS)
}

/// Returns whether one of the selectors that allow the request fits. Permissions of different selectors don't add up.
fn has_selector(call: &Control<'_, '_>, fits: impl Fn(&Selector) -> bool) -> bool {
    let Some(account) = &call.session.origin.user else {
        return true;
    };
    let (permissions, request) = (account.permissions(), call.request);
    table::find(request).is_ok_and(|command| {
        let mut selectors = permissions.selectors();
        let checked = Checked::new(call.node, call.session.origin.database, (command, request));
        selectors.any(|it| fits(it) && it.check(&checked).is_ok())
    })
}

fn refuse_unless(is_allowed: bool, call: &Control<'_, '_>, error: CommandError) -> CommandResult {
    if is_allowed {
        return Ok(());
    }
    // `ACL LOG` names the command in place of a key.
    let (command, denied) = (table::find(call.request)?, Denied::Key(0));
    note(
        call.node,
        call.session,
        command,
        call.request,
        denied,
        Context::TopLevel,
    );
    Err(error)
}
