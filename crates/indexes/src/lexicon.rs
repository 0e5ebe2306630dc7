//! The commands on synonyms and dictionaries: `FT.SYNUPDATE`, `FT.SYNDUMP`, `FT.DICTADD`, `FT.DICTDEL` and `FT.DICTDUMP`.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use coterie_executor::admission::region::check_primary;
use coterie_executor::metadata::indexes::{SearchMetadata, Words};
use coterie_executor::node::Node;
use coterie_executor::{CommandError, CommandResult, Control, catalog};
use coterie_protocol::OwnedRequest;
use coterie_search::Synonyms;

use crate::access::{Permissions, READ};
use crate::manage::{Draft, IfDone, Outcome, change, change_skipping};
use crate::{find, skipped};

/// `FT.SYNUPDATE index group [SKIPINITIALSCAN] word …`
pub fn add_synonyms(call: &mut Control<'_, '_>) -> Outcome {
    let edit = |draft: &mut Draft<'_>| {
        let ((name, _), request) = (draft.index(1)?, draft.request());
        let mut words = request.iter().skip(3).peekable();
        words.next_if(|it| skipped::is_option(it));
        if words.peek().is_none() {
            return Err(CommandError::Arity("ft.synupdate".into()));
        }
        let groups = draft.metadata.lexicon_mut().synonyms.entry(name);
        let group = groups.or_default().entry(request.arg(2).to_vec());
        group.or_default().extend(words.map(Synonyms::stored_form));
        Ok(())
    };
    // A restore or an import puts the option before a synonym with its name, only to tell the two apart.
    let is_option = |place| call.request.get(place).is_some_and(skipped::is_option);
    match is_option(3) && !is_option(4) {
        true => change_skipping(call, edit),
        false => change(call, IfDone::Fail, edit),
    }
}

/// `FT.SYNDUMP index`
pub fn dump_synonyms(call: &mut Control<'_, '_>) -> CommandResult {
    let index = find(call.node, call.session.origin.database, call.request.arg(1))?;
    Permissions::of(call).admit(call.node, &index.definition, READ)?;
    let lexicon = call.node.indexes.metadata().lexicon;
    let mut by_word = BTreeMap::<_, Vec<_>>::new();
    for (id, words) in lexicon.synonyms.get(&index.name()).into_iter().flatten() {
        (words.iter()).for_each(|word| by_word.entry(word).or_default().push(id));
    }
    call.reply.map(by_word.len());
    for (word, ids) in by_word {
        call.reply.bulk(word);
        call.reply.array(ids.len());
        ids.iter().for_each(|id| call.reply.bulk(id));
    }
    Ok(())
}

/// `FT.DICTADD dictionary word …`
pub fn add_words(call: &mut Control<'_, '_>) -> Outcome {
    change_words(call, |words, word| words.insert(word.to_vec()))
}

/// `FT.DICTDEL dictionary word …`
pub fn delete_words(call: &mut Control<'_, '_>) -> Outcome {
    change_words(call, |words, word| words.remove(word))
}

/// Applies `edit` to each word, and replies how often that has changed the dictionary.
fn change_words(call: &Control<'_, '_>, edit: fn(&mut Words, &[u8]) -> bool) -> Outcome {
    let (node, request) = (call.node.clone(), OwnedRequest::from(call.request));
    let name = (call.session.origin.database, call.request.arg(1).to_vec());
    Ok(Some(call.defer_encoded(async move {
        // The last draft is the one that counts.
        let count = AtomicUsize::new(0);
        let draft = |node: &Node, metadata: &mut SearchMetadata| {
            check_primary(node)?;
            let dictionaries = &mut metadata.lexicon_mut().dictionaries;
            let words = dictionaries.entry(name.clone()).or_default();
            let given = request.request().iter().skip(2);
            count.store(given.filter(|word| edit(words, word)).count(), Relaxed);
            dictionaries.retain(|_, words| !words.is_empty());
            Ok(())
        };
        catalog::change(&node, draft).await?;
        Ok(format!(":{}\r\n", count.load(Relaxed)).into_bytes())
    })))
}

/// `FT.DICTDUMP dictionary`
pub fn dump_words(call: &mut Control<'_, '_>) -> CommandResult {
    let name = (call.session.origin.database, call.request.arg(1).to_vec());
    let lexicon = call.node.indexes.metadata().lexicon;
    let words = lexicon.dictionaries.get(&name);
    call.reply.set(words.map_or(0, Words::len));
    (words.into_iter().flatten()).for_each(|word| call.reply.bulk(word));
    Ok(())
}
