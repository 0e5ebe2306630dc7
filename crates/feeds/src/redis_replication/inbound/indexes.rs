//! Copies the definitions of a source's indexes. One that can't be copied is reported, and does not stop the keys.

use coterie_config::Address;
use coterie_executor::metadata::indexes::Lexicon;
use coterie_executor::node::Node;
use coterie_protocol::OwnedRequest;
use coterie_protocol::remote::Reply;

use super::apply::{Applier, Repeat};
use super::connection::Connection;
use super::runner::note_error;
use super::staged::Step;
use super::stream::Change;
use super::trouble::{Trouble, shown};
use crate::redis_replication::definitions::{
    self, Definitions, Described, Hints, PERMISSIONS, Source, is_encoded_update,
};

/// The internal command that creates an index from the reply to `FT.INFO`, with a word for each of its [`tokens`].
pub const ADOPT: &str = "coterie.sourceindex";
/// Depth of nested arrays beyond which a reply describes no index.
const DEPTH_MAX: usize = 8;

impl Source for Connection {
    type Error = Trouble;

    async fn call(&mut self, words: &[&[u8]]) -> Result<Reply, Trouble> {
        Connection::call(self, words).await
    }
}

/// Creates the indexes, synonyms and dictionaries that the source has now.
async fn copy(applier: &Applier<'_>, address: &Address) -> Result<Definitions, Trouble> {
    let (found, steps) = fetch(applier.node, address, &Hints::default()).await?;
    for step in steps {
        step.apply(applier).await?;
    }
    Ok(found)
}

/// Returns those definitions, and the steps that create them. The stream may repeat some of that, in forms that allow it.
pub(super) async fn fetch(
    node: &Node,
    address: &Address,
    hints: &Hints,
) -> Result<(Definitions, Vec<Step>), Trouble> {
    let mut connection = Connection::open(node.config.load_full(), address).await?;
    let databases = node.engine.store().databases();
    let mut found = definitions::ask(&mut connection, databases, &hints.dictionaries).await?;
    if found.hides_aliases {
        tracing::warn!(
            "{address} does not answer FT.ALIASLIST. If it has aliases, repeat them there with FT.ALIASUPDATE"
        );
    }
    for loss in &found.losses {
        tracing::warn!("{loss}");
    }
    for refusal in &found.refusals {
        let way = format!("Give 'masteruser' the permissions {PERMISSIONS}");
        note_error(
            node,
            format!("indexes may be missing, because {address} refused {refusal}. {way}"),
        );
    }
    let mut steps = Vec::new();
    for index in &mut found.indexes {
        if hints.skipping_indexes.contains(&index.name) {
            index.note_skipping();
        }
        let what = format!("the index {} of {address}", shown(&index.name));
        if hints.temporary_indexes.contains(&index.name) {
            tracing::warn!("{what} is TEMPORARY, but its copy never expires");
        }
        steps.push(Step {
            changes: creation(index),
            definition: Some(what),
        });
    }
    for (database, words) in found.lexicon.commands_since(&Lexicon::default()) {
        let what = format!("{} {} of {address}", shown(words[0]), shown(words[1]));
        steps.push(Step {
            changes: vec![(database.0.into(), OwnedRequest::new(&words))],
            definition: Some(what),
        });
    }
    Ok((found, steps))
}

/// Reports that something can't be copied. Only other trouble stops the copy.
pub(super) fn note_refusal(
    applier: &Applier<'_>,
    what: &str,
    outcome: Result<(), Trouble>,
) -> Result<(), Trouble> {
    if let Err(Trouble::Stop(error)) = &outcome {
        note_error(applier.node, format!("{what} was not copied: {error}"));
        return Ok(());
    }
    outcome
}

fn creation(index: &Described) -> Vec<Change> {
    let mut requests = vec![OwnedRequest::new(&[ADOPT])];
    tokens(&index.info, 0, &mut requests[0]);
    for alias in &index.aliases {
        requests.push(OwnedRequest::new(&[
            &b"FT.ALIASUPDATE"[..],
            alias,
            &index.name,
        ]));
    }
    let database = index.database.0.into();
    requests.into_iter().map(|it| (database, it)).collect()
}

/// Goes on after a change of an index has failed. It may have an option that only Valkey knows, or concern an index that was
/// dropped before the definitions were copied.
pub(super) async fn recover(
    applier: &Applier<'_>,
    address: &Address,
    error: &str,
) -> Result<(), Trouble> {
    note_error(
        applier.node,
        format!("{error}; copying the definitions of {address} instead"),
    );
    match copy(applier, address).await {
        // The stream can't be resumed, because the changes before this one would be applied twice.
        Err(Trouble::Broken(how)) => Err(Trouble::Anew(how)),
        copied => copied.map(drop),
    }
}

/// Takes out the changes that have an encoded definition. If there are any, makes the indexes those that the source has now.
pub(super) async fn take_updates(
    applier: &Applier<'_>,
    address: &Address,
    changes: &mut Vec<Change>,
) -> Result<(), Trouble> {
    if changes
        .extract_if(.., |it| is_encoded_update(it.1.request()))
        .count()
        == 0
    {
        return Ok(());
    }
    let found = copy(applier, address).await?;
    let catalog = applier.node.indexes.catalog();
    for (database, name) in catalog.indexes.keys() {
        let is_kept = (found.indexes.iter()).any(|it| it.database == *database && it.name == *name);
        if !is_kept && found.refusals.is_empty() {
            let requests = vec![OwnedRequest::new(&[&b"FT._DROPINDEXIFX"[..], name])];
            applier
                .perform(database.0.into(), requests, Repeat::Any)
                .await?;
        }
    }
    Ok(())
}

/// Flattens a reply: `[` and `]` enclose an array, and `=` precedes the text of anything else.
fn tokens(reply: &Reply, depth: usize, request: &mut OwnedRequest) {
    match reply {
        Reply::Array(elements) if depth < DEPTH_MAX => {
            request.push(b"[");
            (elements.iter()).for_each(|it| tokens(it, depth + 1, request));
            request.push(b"]");
        }
        Reply::SimpleString(text) | Reply::BulkString(text) => {
            request.push(&[b"=", &text[..]].concat());
        }
        Reply::Integer(number) => request.push(format!("={number}").as_bytes()),
        Reply::Array(_) | Reply::Error(_) | Reply::Null => request.push(b"="),
    }
}
