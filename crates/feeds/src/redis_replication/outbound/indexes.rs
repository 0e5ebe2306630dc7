//! Turns the catalog of indexes, the lexicon and their changes into commands. Valkey takes those of the catalog, and Redis all.

use coterie_executor::feeds::outbound::{Audience, Chunk, Replica, Writer};
use coterie_executor::metadata::indexes::{
    Catalog, IndexName, Lexicon, SearchMetadata, StoredIndex,
};
use coterie_protocol::DatabaseId;
use coterie_rdb::export::Format;

use crate::redis_replication::inbound::trouble::shown;

fn is_on_items(index: &StoredIndex) -> bool {
    matches!(&index.arguments[..], [_, on, source, ..] if on == b"ON" && source == b"ITEM")
}

/// Returns a catalog without the indexes that only Coterie can have, and in which none is temporary.
fn replicated(catalog: &Catalog) -> Catalog {
    let mut portable = catalog.clone();
    portable.retain(|database, name| {
        catalog
            .find(database, name)
            .is_some_and(|it| !is_on_items(it.1))
    });
    // Redis deletes the documents whenever it drops a temporary index, even to create it again.
    for StoredIndex { arguments, .. } in portable.indexes.values_mut() {
        if matches!(&arguments[..], [_, _, _, option, _, ..] if option == b"TEMPORARY") {
            arguments.drain(3..5);
        }
    }
    portable
}

/// Returns the catalog for Redis and Valkey.
pub fn portable(catalog: &Catalog) -> Catalog {
    let mut portable = replicated(catalog);
    // They get an index after the keys, and would skip them all.
    for index in portable.indexes.values_mut().filter(|it| skips(it)) {
        index.arguments.remove(3);
    }
    portable
}

/// Returns whether an index that is not temporary has `SKIPINITIALSCAN`.
fn skips(index: &StoredIndex) -> bool {
    index
        .arguments
        .get(3)
        .is_some_and(|it| it == b"SKIPINITIALSCAN")
}

/// Returns a sentence on each index that is new since `before`, and that Redis can't have.
pub fn warnings(before: &Catalog, after: &Catalog) -> Vec<String> {
    let new = (after.indexes.iter()).filter(|(name, it)| before.indexes.get(name) != Some(it));
    let warning = |((database, name), index): (&IndexName, &StoredIndex)| {
        let problem = if is_on_items(index) {
            "is left out, because Redis and Valkey have no ON ITEM"
        } else if *database != DatabaseId::DEFAULT {
            "needs Valkey 9, because Redis has indexes only in database 0"
        } else {
            return None;
        };
        Some(format!(
            "The index {} of database {} {problem}.",
            shown(name),
            database.0
        ))
    };
    new.filter_map(warning).collect()
}

/// Returns the parts of the stream that turn one catalog and lexicon into another, at one replica or at all. They leave any
/// database selected.
pub(super) fn changes(
    before: &SearchMetadata,
    after: &SearchMetadata,
    only: Option<&Replica>,
) -> Vec<Chunk> {
    let mut changes = catalog_changes(&before.catalog, &after.catalog, only);
    let [old, new] = [before, after].map(|it| replicated(&it.catalog));
    let (mut known, mut wanted) = (
        Lexicon::clone(&before.lexicon),
        Lexicon::clone(&after.lexicon),
    );
    // An index that is created anew has lost its synonyms.
    (known.synonyms).retain(|name, _| old.indexes.get(name) == new.indexes.get(name));
    (wanted.synonyms).retain(|name, _| new.indexes.contains_key(name));
    changes.extend(chunks(only, |send| {
        (wanted.commands_since(&known).iter()).for_each(|(database, words)| send(*database, words))
    }));
    changes
}

fn catalog_changes(before: &Catalog, after: &Catalog, only: Option<&Replica>) -> Vec<Chunk> {
    let for_redis = chunks(only, |send| {
        compare(&portable(before), &portable(after), send)
    });
    let after = replicated(after);
    if !after.indexes.values().any(skips) {
        return for_redis;
    }
    // Coterie needs the option to protect the skipped keys.
    let for_coterie = chunks(only, |send| compare(&replicated(before), &after, send));
    let for_redis = for_redis.into_iter().map(|it| it.where_coterie(false));
    for_redis
        .chain(for_coterie.into_iter().map(|it| it.where_coterie(true)))
        .collect()
}

/// Takes a command for a database.
type Sink<'s> = &'s mut dyn FnMut(DatabaseId, &[&[u8]]);

fn chunks(only: Option<&Replica>, write: impl FnOnce(Sink<'_>)) -> Vec<Chunk> {
    // Redis ignores the database, so it would take the name of another's index for one of database 0.
    let mut parts = [None, Some(Format::Valkey9)].map(|format| (format, Writer::default()));
    write(&mut |database, words| {
        let (_, writer) = &mut parts[usize::from(database != DatabaseId::DEFAULT)];
        writer.select(database);
        writer.command(words);
    });
    let chunk = |(format, mut writer): (_, Writer)| {
        let address = only.map(Replica::address);
        (!writer.is_empty()).then(|| writer.take().only_for(Audience { address, format }))
    };
    parts.into_iter().filter_map(chunk).collect()
}

/// An altered index is created anew, because Valkey has no `FT.ALTER`. Its aliases go and come with it.
fn compare(before: &Catalog, after: &Catalog, send: Sink<'_>) {
    let differs = |name: &IndexName| before.indexes.get(name) != after.indexes.get(name);
    for alias in (before.aliases.keys()).filter(|it| !after.aliases.contains_key(it)) {
        send(alias.0, &[b"FT.ALIASDEL", &alias.1]);
    }
    for name in before.indexes.keys().filter(|it| differs(it)) {
        send(name.0, &[b"FT.DROPINDEX", &name.1]);
    }
    for (name, index) in after.indexes.iter().filter(|it| differs(it.0)) {
        let mut words = vec![&b"FT.CREATE"[..]];
        words.extend(index.arguments.iter().map(Vec::as_slice));
        send(name.0, &words);
    }
    for (alias, index) in &after.aliases {
        if before.aliases.get(alias) != Some(index) || differs(&(alias.0, index.clone())) {
            send(alias.0, &[b"FT.ALIASUPDATE", &alias.1, index]);
        }
    }
}
