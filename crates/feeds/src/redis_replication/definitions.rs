//! Asks a Redis or Valkey for its indexes and aliases. Its snapshots have them too, but in encodings that change often.

use coterie_protocol::remote::Reply;
use coterie_protocol::{DatabaseId, Request};

use super::inbound::trouble::shown;
use crate::rdb::{BYTES_MAX, DecodeError, Reader};

/// The name of the auxiliary data of Valkey's search module.
pub const VALKEY_SEARCH: &str = "Vk-Search";
/// The permissions that [`ask`] needs.
pub const PERMISSIONS: &str = "+info +select +@search %R~*";

/// Returns whether the auxiliary data of a module shows that its server may have indexes.
pub fn is_of_search(module: &str) -> bool {
    matches!(module, "ft_index0" | VALKEY_SEARCH)
}

/// Returns the indexes that have `SKIPINITIALSCAN`, which `FT.INFO` hides, from RDB records that end with Redis' `ft_index0`.
///
/// In every encoding, an index begins with its name, terminated by a zero, and its flags. The result may have other texts too.
pub(super) fn skipping_indexes(records: &[u8]) -> Result<Vec<Vec<u8>>, DecodeError> {
    /// The opcode of a module's auxiliary data, and the start of the ID of `ft_index0`.
    const HEAD: &[u8] = b"\xf7\x81\x7e\xdf\xe2\x9d\xd7\xb1";
    const SKIPS_INITIAL_SCAN: u64 = 0x1000;
    // The kinds of a module's fields.
    const SIGNED: u64 = 1;
    const UNSIGNED: u64 = 2;
    const FLOAT: u64 = 3;
    const DOUBLE: u64 = 4;
    const TEXT: u64 = 5;

    let (mut names, mut text) = (Vec::new(), None);
    let Some(start) = memchr::memmem::find(records, HEAD) else {
        return Ok(names);
    };
    let mut reader = Reader::new(&records[start + 1..], BYTES_MAX);
    let _id = reader.number()?;
    loop {
        let previous = text.take();
        match reader.number()? {
            SIGNED | UNSIGNED => {
                let flags = reader.number()?;
                names.extend(previous.filter(|_| flags & SKIPS_INITIAL_SCAN != 0));
            }
            FLOAT => _ = reader.take(4)?,
            DOUBLE => _ = reader.take(8)?,
            TEXT => text = reader.string()?.strip_suffix(b"\0").map(<[u8]>::to_vec),
            _ => return Ok(names),
        }
    }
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

impl Described {
    /// Returns a field of the reply to `FT.INFO`.
    fn field(&mut self, name: &str) -> Option<&mut Reply> {
        let Reply::Array(fields) = &mut self.info else {
            return None;
        };
        let is_name = |it: &Reply| matches!(it, Reply::SimpleString(it) | Reply::BulkString(it) if it == name.as_bytes());
        fields
            .chunks_exact_mut(2)
            .find(|pair| is_name(&pair[0]))
            .map(|pair| &mut pair[1])
    }

    /// Lists `SKIPINITIALSCAN` among its options, as Coterie does.
    pub(super) fn note_skipping(&mut self) {
        if let Some(Reply::Array(options)) = self.field("index_options") {
            options.push(Reply::BulkString(b"SKIPINITIALSCAN".to_vec()));
        }
    }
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
