//! Copies the definitions of a source's indexes. One that can't be copied is reported, and does not stop the keys.

use coterie_protocol::OwnedRequest;
use coterie_protocol::remote::Reply;

use super::apply::{Applier, Repeat};
use super::connection::Connection;
use super::runner::note_error;
use super::stream::Change;
use super::trouble::{Trouble, shown};
use crate::config::Address;
use crate::redis_replication::definitions::{
    self, Definitions, Described, PERMISSIONS, Source, is_encoded_update,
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

/// Creates the indexes that the source has now. The stream may repeat some of that, in forms that allow it.
/// `skipping` names those that its snapshot has shown to have `SKIPINITIALSCAN`.
pub(super) async fn copy(
    applier: &Applier<'_>,
    address: &Address,
    skipping: &[Vec<u8>],
) -> Result<Definitions, Trouble> {
    let node = applier.node;
    let mut connection = Connection::open(node.config.load_full(), address).await?;
    let mut found = definitions::ask(&mut connection, node.engine.store().databases()).await?;
    if found.hides_aliases {
        tracing::warn!(
            "{address} does not answer FT.ALIASLIST. If it has aliases, repeat them there with FT.ALIASUPDATE"
        );
    }
    for refusal in &found.refusals {
        let way = format!("Give 'masteruser' the permissions {PERMISSIONS}");
        note_error(
            node,
            format!("indexes may be missing, because {address} refused {refusal}. {way}"),
        );
    }
    for index in &mut found.indexes {
        if skipping.contains(&index.name) {
            index.note_skipping();
        }
        match create(applier, index).await {
            Err(Trouble::Stop(error)) => {
                let name = shown(&index.name);
                note_error(
                    node,
                    format!("the index {name} of {address} was not copied: {error}"),
                );
            }
            done => done?,
        }
    }
    Ok(found)
}

async fn create(applier: &Applier<'_>, index: &Described) -> Result<(), Trouble> {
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
    applier
        .perform(database, requests, Repeat::Any)
        .await
        .map(drop)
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
    match copy(applier, address, &[]).await {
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
    let found = copy(applier, address, &[]).await?;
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
