//! The definitions, aliases and synonyms of indexes, and dictionaries, in backups and exports. A restore creates them anew, and the target builds them.

use coterie_executor::metadata::indexes::{Catalog, Lexicon, SearchMetadata};
use coterie_protocol::remote;

use super::destination::Destination;
use super::error::BackupError;
use super::nodes::{bytes_of, call};
use crate::client::{Client, ClientError};
use crate::output::escaped;

/// Returns the encoded catalog and lexicon, which is nothing if both are empty.
pub fn ask(client: &mut Client) -> Result<Vec<u8>, ClientError> {
    bytes_of(client, &["COTERIE.BACKUP", "INDEXES"])
}

pub fn decode(bytes: &[u8]) -> Option<SearchMetadata> {
    match bytes {
        [] => Some(SearchMetadata::default()),
        bytes => SearchMetadata::decode(bytes),
    }
}

/// Creates all indexes and aliases in place of any with their names, and adds the words, so that a restore can be repeated.
pub fn restore(
    destination: &mut Destination,
    metadata: &SearchMetadata,
) -> Result<(), BackupError> {
    restore_catalog(destination, &metadata.catalog)?;
    for (database, words) in metadata.lexicon.commands_since(&Lexicon::default()) {
        let added = destination.attempt(|client| {
            client.call(&["SELECT", &database.0.to_string()])?;
            call(client, &words)
        })?;
        added.map_err(|error| BackupError::Words {
            name: escaped(words[1]),
            error,
        })?;
    }
    Ok(())
}

fn restore_catalog(destination: &mut Destination, catalog: &Catalog) -> Result<(), BackupError> {
    if !catalog.has_any(None) {
        return Ok(());
    }
    let present = destination.attempt(ask)?.map_err(ClientError::Refused)?;
    let mut catalog = catalog.clone();
    // An index takes its aliases with it.
    for (alias, index) in decode(&present).unwrap_or_default().catalog.aliases.clone() {
        if catalog.indexes.contains_key(&(alias.0, index.clone()))
            && !catalog.indexes.contains_key(&alias)
        {
            catalog.aliases.entry(alias).or_insert(index);
        }
    }
    for (database, words) in catalog.commands() {
        let name = words.get(1).copied().unwrap_or_default();
        let created = destination.attempt(|client| {
            client.call(&["SELECT", &database.0.to_string()])?;
            // Otherwise the drop would follow an alias of this name to another index.
            call(client, &[b"FT._ALIASDELIFX", name])?;
            if words[0] == b"FT.CREATE" {
                call(client, &[b"FT._DROPINDEXIFX", name])?;
            }
            let mut words = words.clone();
            if words[0] == b"FT.CREATE" && words.contains(&&b"SKIPINITIALSCAN"[..]) {
                // This form keeps the option although the keys that it protects have yet to arrive.
                words[0] = b"FT._CREATEIFNX";
            }
            call(client, &words)
        })?;
        created.map_err(|error| BackupError::Index {
            name: escaped(name),
            error,
        })?;
    }
    Ok(())
}

/// Returns the commands that create them, for `redis-cli --pipe`.
pub fn as_commands(metadata: &SearchMetadata) -> Vec<u8> {
    let (mut out, nothing) = (Vec::new(), Lexicon::default());
    let additions = metadata.lexicon.commands_since(&nothing);
    for (database, words) in metadata.catalog.commands().chain(additions) {
        remote::encode(&[b"SELECT", database.0.to_string().as_bytes()], &mut out);
        remote::encode(&words, &mut out);
    }
    out
}
