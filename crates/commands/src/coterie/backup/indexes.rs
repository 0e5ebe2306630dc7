//! `COTERIE.BACKUP INDEXES`: the definitions, aliases and synonyms of all indexes, and the dictionaries.

use coterie_executor::{CommandResult, Control};

use crate::acl;

pub fn indexes(call: &mut Control<'_, '_>) -> CommandResult {
    acl::admit_copy(call)?;
    let metadata = call.node.indexes.metadata();
    match metadata.has_any(None) {
        true => call.reply.bulk(&metadata.encode()),
        false => call.reply.bulk(b""),
    }
    Ok(())
}
