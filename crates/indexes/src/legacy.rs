//! `FT.ADD`, `FT.GET`, `FT.MGET` and `FT.DEL`, which date from when indexes stored their documents. They are commands on keys.

use coterie_base::events::EventClasses;
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_search::{Addition, Content, Definition, IfPresent, Source};
use coterie_store::Kind;
use coterie_store::effect::Effect;

use crate::document::{has_type, with_content};
use crate::{find, refusal};

/// `FT.ADD index key score [option …] FIELDS field value …`
pub fn add(call: &mut Call<'_, '_>) -> CommandResult {
    let index = find(call.node, call.database, call.request.arg(1))?;
    let (key, arguments) = (
        call.request.arg(2),
        Vec::from_iter(call.request.iter().skip(3)),
    );
    let addition = Addition::parse(&arguments, &index.definition).map_err(refusal)?;
    if !index.definition.covers(key) {
        return Err(CommandError::line("ERR The key has no prefix of the index"));
    }
    let now_ms = call.transaction.now_ms();
    let entry = call.transaction.get(call.database, key);
    if entry.is_some_and(|it| !has_type(it, Source::Hash)) {
        return Err(CommandError::WrongType);
    }
    let may_change = |entry| {
        with_content(entry, Source::Hash, now_ms, |it| {
            addition.may_change(key, it)
        })
    };
    let may_change = entry.and_then(may_change).transpose().map_err(refusal)?;
    match may_change {
        None if !addition.creates => return Err(CommandError::line("Document does not exist")),
        Some(_) if addition.if_present == IfPresent::Fail => {
            return Err(CommandError::line("Document already exists"));
        }
        Some(false) => call.reply.simple("NOADD"),
        None | Some(true) => {
            let deletes = may_change.is_some() && addition.if_present == IfPresent::Replace;
            write_fields(call, key, &addition.fields, deletes)?;
            call.reply.ok();
        }
    }
    Ok(())
}

/// Sets fields of a hash, after deleting it if it `deletes`.
fn write_fields(
    call: &mut Call<'_, '_>,
    key: &[u8],
    fields: &[(&[u8], &[u8])],
    deletes: bool,
) -> CommandResult {
    let sets = fields.iter().map(|&(element, value)| Effect::ElementSet {
        kind: Kind::Hash,
        key,
        element,
        value,
    });
    let deletion = deletes.then_some(Effect::Delete { key });
    let effects = Vec::from_iter(deletion.into_iter().chain(sets));
    call.reserve(&effects, 0)?;
    call.transaction.apply_all(call.database, &effects);
    if deletes {
        call.notify(EventClasses::GENERIC, "del", key);
    }
    call.notify_fields("hset", key, fields.iter().map(|it| it.0));
    Ok(())
}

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
