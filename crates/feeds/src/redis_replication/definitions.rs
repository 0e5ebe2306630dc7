//! Asks a Redis or Valkey for its indexes and aliases. Its snapshots have them too, but in encodings that change often.

use coterie_protocol::remote::Reply;
use coterie_protocol::{DatabaseId, Request};

use super::inbound::trouble::shown;

/// The name of the auxiliary data of Valkey's search module.
pub const VALKEY_SEARCH: &str = "Vk-Search";
/// The permissions that [`ask`] needs.
pub const PERMISSIONS: &str = "+info +select +@search %R~*";

/// Returns whether the auxiliary data of a module shows that its server may have indexes.
pub fn is_of_search(module: &str) -> bool {
    matches!(module, "ft_index0" | VALKEY_SEARCH)
}

/// Returns whether a command is that by which a Valkey cluster replicates a definition, in the encoding of its snapshots.
pub fn is_encoded_update(request: Request<'_>) -> bool {
    request.name().eq_ignore_ascii_case(b"FT.INTERNAL_UPDATE")
}

/// A connection in RESP2.
pub trait Source {
    type Error;

    fn call(&mut self, words: &[&[u8]]) -> impl Future<Output = Result<Reply, Self::Error>> + Send;
}

/// An index as its server describes it.
pub struct Described {
    pub database: DatabaseId,
    pub name: Vec<u8>,
    /// The reply to `FT.INFO`.
    pub info: Reply,
    pub aliases: Vec<Vec<u8>>,
}

/// The indexes of a server.
#[derive(Default)]
pub struct Definitions {
    pub indexes: Vec<Described>,
    /// The commands that it refused, with their errors. Indexes may be missing if there are any.
    pub refusals: Vec<String>,
    /// Whether it may have aliases that it can't list, as Redis before 8.10.
    pub hides_aliases: bool,
}

/// Asks for the indexes of the first `databases`.
pub async fn ask<S: Source>(source: &mut S, databases: u32) -> Result<Definitions, S::Error> {
    let mut found = Definitions::default();
    let server = found.accept("INFO", source.call(&[b"INFO", b"server"]).await?);
    let server = server.and_then(text).unwrap_or_default();
    let is = |field: &str| memchr::memmem::find(&server, field.as_bytes()).is_some();
    found.ask_database(source, DatabaseId::DEFAULT).await?;
    // Redis has indexes only in database 0, but lists them in each.
    if is("valkey_version:") || is("coterie_version:") {
        for number in (0..=u16::MAX).take(databases as usize).skip(1) {
            let reply = source
                .call(&[b"SELECT", number.to_string().as_bytes()])
                .await?;
            let is_absent = matches!(&reply, Reply::Error(line) if line.starts_with("ERR"));
            if is_absent || found.accept("SELECT", reply).is_none() {
                break;
            }
            found.ask_database(source, DatabaseId(number)).await?;
        }
    }
    // Valkey has no aliases.
    found.hides_aliases &= !is("valkey_version:");
    found.refusals.dedup();
    Ok(found)
}

impl Definitions {
    async fn ask_database<S: Source>(
        &mut self,
        source: &mut S,
        database: DatabaseId,
    ) -> Result<(), S::Error> {
        let names = self.accept("FT._LIST", source.call(&[b"FT._LIST"]).await?);
        for name in names.and_then(texts).unwrap_or_default() {
            let info = source.call(&[b"FT.INFO", &name]).await?;
            let Some(info) = self.accept(&format!("FT.INFO {}", shown(&name)), info) else {
                continue;
            };
            let aliases = texts(source.call(&[b"FT.ALIASLIST", &name]).await?);
            self.hides_aliases |= aliases.is_none();
            self.indexes.push(Described {
                database,
                name,
                info,
                aliases: aliases.unwrap_or_default(),
            });
        }
        Ok(())
    }

    /// Returns a reply, or notes that it is an error.
    fn accept(&mut self, command: &str, reply: Reply) -> Option<Reply> {
        let Reply::Error(line) = reply else {
            return Some(reply);
        };
        self.refusals
            .push(format!("{command} ({})", shown(line.as_bytes())));
        None
    }
}

fn text(reply: Reply) -> Option<Vec<u8>> {
    match reply {
        Reply::SimpleString(text) | Reply::BulkString(text) => Some(text),
        _ => None,
    }
}

fn texts(reply: Reply) -> Option<Vec<Vec<u8>>> {
    match reply {
        Reply::Array(elements) => Some(elements.into_iter().filter_map(text).collect()),
        _ => None,
    }
}
