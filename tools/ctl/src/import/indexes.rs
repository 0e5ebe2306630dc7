//! `--indexes-from`: reads the definitions, aliases and synonyms of indexes, and dictionaries, from a running server.

use std::time::Duration;

use coterie_executor::metadata::indexes::{Catalog, SearchMetadata, StoredIndex};
use coterie_feeds::redis_replication::definitions::{self, Source};
use coterie_protocol::remote::Reply;
use coterie_search::{Definition, InfoValue};
use futures_util::FutureExt;

use super::Failure;
use crate::client::{Client, ClientError, Target};
use crate::output::escaped;

const ANSWERED_WITHIN: Duration = Duration::from_secs(30);

impl Source for Client {
    type Error = ClientError;

    async fn call(&mut self, words: &[&[u8]]) -> Result<Reply, ClientError> {
        self.call_resp2(words)
    }
}

/// Returns the indexes of a server's first `databases`, and some dictionaries. An unsupported index is an error, unless it
/// `skips` those.
pub fn read(
    source: &Target,
    databases: u32,
    dictionaries: &[String],
    skips: bool,
) -> Result<SearchMetadata, Failure> {
    let dictionaries = Vec::from_iter(dictionaries.iter().map(|it| it.as_bytes().to_vec()));
    let mut client = Client::connect_resp2(source, ANSWERED_WITHIN).map_err(Failure::Source)?;
    let server = server_info(&mut client).map_err(Failure::Source)?;
    let found = definitions::ask(&mut client, databases, &dictionaries).now_or_never();
    let found = found
        .expect("the client blocks instead of yielding")
        .map_err(Failure::Source)?;
    if let Some(refusal) = found.refusals.into_iter().next() {
        return Err(Failure::SourceRefuses(refusal));
    }
    let is_copied = |name: &&Vec<u8>| found.lexicon.dictionaries.keys().any(|it| it.1 == **name);
    if let Some(name) = dictionaries.iter().find(|it| !is_copied(it)) {
        return Err(Failure::NoDictionary(escaped(name)));
    }
    if found.hides_aliases {
        eprintln!("The source does not answer FT.ALIASLIST. Add any aliases with FT.ALIASADD.");
    }
    for loss in &found.losses {
        eprintln!("{loss}");
    }
    let mut catalog = Catalog::default();
    for index in found.indexes {
        let (database, name) = (index.database, index.name);
        let info = info_value(index.info);
        match Definition::from_info(&info) {
            Ok(mut definition) => {
                if may_have_skipped(&mut client, &server, &definition, &info)
                    .map_err(Failure::Source)?
                {
                    definition.skips_initial_scan = true;
                    eprintln!(
                        "The source may have left keys out of the index {}, as with SKIPINITIALSCAN. They are indexed here, so \
                         FT.DROPINDEX refuses DD. To allow it, create the index again.",
                        escaped(&name)
                    );
                }
                let aliases = index.aliases.into_iter();
                catalog
                    .aliases
                    .extend(aliases.map(|alias| ((database, alias), name.clone())));
                catalog
                    .indexes
                    .insert((database, name), StoredIndex::new(definition.to_args()));
            }
            Err(error) if skips => eprintln!("Skipped the index {}: {error}", escaped(&name)),
            Err(error) => return Err(Failure::Index(escaped(&name), error)),
        }
    }
    let mut metadata = SearchMetadata::new(catalog, found.lexicon);
    metadata.drop_unused_synonyms();
    Ok(metadata)
}

/// Returns the text of `INFO server`.
fn server_info(client: &mut Client) -> Result<String, ClientError> {
    match info_value(client.call_resp2(&[b"INFO", b"server"])?) {
        InfoValue::Text(text) => Ok(String::from_utf8_lossy(&text).into_owned()),
        InfoValue::List(_) => Err(client.unexpected()),
    }
}

/// Returns whether a Redis may have more keys for an index than documents in it. Its `FT.INFO` hides `SKIPINITIALSCAN`.
fn may_have_skipped(
    client: &mut Client,
    server: &str,
    definition: &Definition,
    info: &InfoValue,
) -> Result<bool, ClientError> {
    use InfoValue::{List, Text};

    // Coterie lists the option, and Valkey's applications have no `DD`.
    if server.contains("coterie_version:") || server.contains("valkey_version:") {
        return Ok(false);
    }
    // A node of a cluster counts the documents of all, but scans only its own keys.
    if server.contains("redis_mode:cluster") {
        return Ok(true);
    }
    let (documents, key_type) = (
        info.count("num_docs").unwrap_or(0),
        definition.source().key_type().as_bytes(),
    );
    let (mut cursor, mut count) = (b"0".to_vec(), 0);
    while count <= documents {
        let reply = client.call_resp2(&[b"SCAN", &cursor, b"COUNT", b"1000", b"TYPE", key_type])?;
        let List(page) = info_value(reply) else { break };
        let [Text(next), List(keys)] = &page[..] else {
            break;
        };
        let is_covered = |key: &&InfoValue| matches!(key, Text(key) if definition.covers(key));
        count += keys.iter().filter(is_covered).count() as u64;
        if next == b"0" {
            return Ok(count > documents);
        }
        cursor.clone_from(next);
    }
    Ok(true)
}

fn info_value(reply: Reply) -> InfoValue {
    match reply {
        Reply::Array(elements) => InfoValue::List(elements.into_iter().map(info_value).collect()),
        Reply::SimpleString(text) | Reply::BulkString(text) => InfoValue::Text(text),
        Reply::Integer(number) => InfoValue::Text(number.to_string().into()),
        Reply::Error(_) | Reply::Null => InfoValue::Text(Vec::new()),
    }
}
