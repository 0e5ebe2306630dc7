//! `COTERIE.BACKUP DONE`: records the time of the last good backup for monitoring, and releases the WAL that it has saved.

use std::collections::BTreeMap;

use coterie_executor::metadata::backup_bookmarks::{BACKUP_BOOKMARKS, Bookmarks};
use coterie_executor::metadata::last_backup::LAST_BACKUP;
use coterie_executor::{CommandError, Control, consensus};
use coterie_protocol::NodeId;

use super::{Field, Outcome, number, reply};
use crate::acl;

pub fn done(call: &mut Control<'_, '_>) -> Outcome {
    let (node, until_ms) = (call.node.clone(), number(call, 2)?);
    let bookmark = match call.request.len() {
        3 => None,
        _ => Some((number(call, 3)?, offsets(call)?)),
    };
    // A time in the future would silence the alert.
    let time_ms = until_ms.min(node.now_ms());
    reply(call, async move {
        consensus::set(&node, &LAST_BACKUP, time_ms).await?;
        if let Some((previous_ms, offsets)) = bookmark {
            let advance = |bookmarks: &mut Bookmarks| {
                bookmarks.advance((previous_ms, until_ms), offsets.clone(), node.now_ms());
                Ok::<_, CommandError>(())
            };
            consensus::change(&node, &BACKUP_BOOKMARKS, advance).await?;
        }
        Ok(vec![("time", Field::Number(time_ms))])
    })
}

fn offsets(call: &Control<'_, '_>) -> Result<BTreeMap<NodeId, u64>, CommandError> {
    acl::admit_copy(call)?;
    if !call.request.len().is_multiple_of(2) {
        return Err(CommandError::Syntax);
    }
    let pair = |at| {
        let id = String::from_utf8_lossy(call.request.arg(at)).parse::<NodeId>();
        Ok((id.map_err(CommandError::err)?, number(call, at + 1)?))
    };
    (4..call.request.len()).step_by(2).map(pair).collect()
}
