//! `FT.GET`, `FT.MGET` and `FT.DEL`, which date from when indexes stored their documents. They are commands on keys.

use coterie_search::{Content, Definition, Source};

use super::document::{has_type, with_content};
use super::find;
use crate::executor::{Call, CommandError, CommandResult};
use crate::store::effect::Effect;
use crate::store::events::EventClasses;

/// `FT.GET index key`
pub fn get(call: &mut Call<'_, '_>) -> CommandResult {
    let index = find(call.node, call.database, call.request.arg(1))?;
    if index.definition.source() != Source::Hash {
        return Err(CommandError::line(
            "ERR FT.GET and FT.MGET need an index of hashes",
        ));
    }
    for key in call.request.iter().skip(2) {
        if write_hash(call, &index.definition, key).is_none() {
            call.reply.null();
        }
    }
    Ok(())
}

/// `FT.MGET index key …`
pub fn get_many(call: &mut Call<'_, '_>) -> CommandResult {
    call.reply.array(call.request.len() - 2);
    get(call)
}

/// Writes the fields and values of a hash, if it has a prefix of the index and passes its filter.
fn write_hash(call: &mut Call<'_, '_>, definition: &Definition, key: &[u8]) -> Option<()> {
    let now_ms = call.transaction.now_ms();
    let entry = call
        .transaction
        .get(call.database, key)
        .filter(|_| definition.covers(key))?;
    with_content(entry, Source::Hash, now_ms, |content| {
        definition.extract(key, content)?;
        let Content::Hash(hash) = content else {
            return None;
        };
        let (mark, mut length) = (call.reply.begin_array(), 0);
        hash.for_each(&mut |field, value| {
            call.reply.bulk(field);
            call.reply.bulk(value);
            length += 2;
        });
        call.reply.end_array(mark, length);
        Some(())
    })?
}

/// `FT.DEL index key [DD]` deletes a key with the index's prefix and type, with or without `DD`.
pub fn delete(call: &mut Call<'_, '_>) -> CommandResult {
    if !call
        .request
        .iter()
        .skip(3)
        .all(|it| it.eq_ignore_ascii_case(b"DD"))
    {
        return Err(CommandError::Syntax);
    }
    let index = find(call.node, call.database, call.request.arg(1))?;
    let (key, source) = (call.request.arg(2), index.definition.source());
    if source == Source::Item {
        return Err(CommandError::line(
            "ERR FT.DEL needs an index of hashes or JSON documents",
        ));
    }
    let entry = call.transaction.peek(call.database, key);
    let is_document = index.definition.covers(key) && entry.is_some_and(|it| has_type(it, source));
    if is_document {
        call.transaction
            .apply(call.database, &Effect::Delete { key });
        call.notify(EventClasses::GENERIC, "del", key);
    }
    call.reply.integer(is_document.into());
    Ok(())
}
