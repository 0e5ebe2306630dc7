//! `--indexes-from`: reads the definitions and aliases of indexes from a running server.

use std::time::Duration;

use coterie_executor::node::indexes::{Catalog, StoredIndex};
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

/// Returns the indexes of a server's first `databases`. An unsupported one is an error, unless it `skips` those.
pub fn read(source: &Target, databases: u32, skips: bool) -> Result<Catalog, Failure> {
    let mut client = Client::connect_resp2(source, ANSWERED_WITHIN).map_err(Failure::Source)?;
    let found = definitions::ask(&mut client, databases).now_or_never();
    let found = found
        .expect("the client blocks instead of yielding")
        .map_err(Failure::Source)?;
    if let Some(refusal) = found.refusals.into_iter().next() {
        return Err(Failure::SourceRefuses(refusal));
    }
    if found.hides_aliases {
        eprintln!("The source does not answer FT.ALIASLIST. Add any aliases with FT.ALIASADD.");
    }
    let mut catalog = Catalog::default();
    for index in found.indexes {
        let (database, name) = (index.database, index.name);
        match Definition::from_info(&info_value(index.info)) {
            Ok(definition) => {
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
    Ok(catalog)
}

fn info_value(reply: Reply) -> InfoValue {
    match reply {
        Reply::Array(elements) => InfoValue::List(elements.into_iter().map(info_value).collect()),
        Reply::SimpleString(text) | Reply::BulkString(text) => InfoValue::Text(text),
        Reply::Integer(number) => InfoValue::Text(number.to_string().into()),
        Reply::Error(_) | Reply::Null => InfoValue::Text(Vec::new()),
    }
}
