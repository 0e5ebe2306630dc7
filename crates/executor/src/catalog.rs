//! Changes the catalog of indexes and their lexicon, which are one agreed value.

use std::sync::Arc;

use crate::metadata::agreed_value::{AgreedValue, Importance};
use crate::metadata::indexes::SearchMetadata;
use crate::node::Node;
use crate::{CommandError, CommandResult, consensus};

/// Largest size of both, which must fit in one amendment.
const BYTES_MAX: usize = 1 << 20;

pub const CATALOG: AgreedValue<SearchMetadata> = AgreedValue {
    name: "indexes",
    importance: Importance::Needed,
    if_damaged: "Delete it and create the indexes again, with any synonyms and dictionaries; the documents are not affected",
    predates_checksum: false,
    side_file: None,
    encode: SearchMetadata::encode,
    decode: SearchMetadata::decode,
    current: |node| node.indexes.metadata(),
    apply: Node::put_search_metadata,
};

/// Changes them as [`consensus::change`] does, unless they would grow too large. Synonyms end with their index.
pub async fn change(
    node: &Arc<Node>,
    edit: impl Fn(&Node, &mut SearchMetadata) -> CommandResult,
) -> CommandResult {
    let edit = |metadata: &mut SearchMetadata| {
        edit(node, metadata)?;
        metadata.drop_unused_synonyms();
        match metadata.encode().len() <= BYTES_MAX {
            true => Ok(()),
            false => Err(CommandError::err(format_args!(
                "The definitions, aliases and synonyms of all indexes and the dictionaries are limited to {} MiB",
                BYTES_MAX >> 20
            ))),
        }
    };
    consensus::change(node, &CATALOG, edit).await?;
    Ok(())
}
