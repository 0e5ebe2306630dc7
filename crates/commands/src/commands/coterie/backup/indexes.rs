//! `COTERIE.BACKUP INDEXES`: the definitions and aliases of all indexes.

use crate::commands::acl;
use crate::executor::{CommandResult, Control};

pub fn indexes(call: &mut Control<'_, '_>) -> CommandResult {
    acl::admit_copy(call)?;
    let catalog = call.node.indexes.catalog();
    match catalog.has_any(None) {
        true => call.reply.bulk(&catalog.encode()),
        false => call.reply.bulk(b""),
    }
    Ok(())
}
