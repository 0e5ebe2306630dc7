//! Asks a Redis or Valkey for its indexes, aliases, synonyms and dictionaries. Its snapshots have them too, but in encodings that change often.

mod vectors;

use coterie_executor::metadata::indexes::{Groups, IndexName, Lexicon};
use coterie_protocol::remote::Reply;
use coterie_protocol::{DatabaseId, Request};
use coterie_rdb::{BYTES_MAX, DecodeError, Reader};

use super::inbound::trouble::shown;

/// The name of the auxiliary data of Valkey's search module.
pub const VALKEY_SEARCH: &str = "Vk-Search";
/// The same for the dictionaries of Redis.
pub const DICTIONARIES: &str = "scdtype00";
/// The permissions that [`ask`] needs.
pub const PERMISSIONS: &str = "+info +select +@search %R~*";

/// The options that only Valkey has, each behind its name in `FT.INFO` and its default.
const VALKEY_OPTIONS: [(&str, &str, &str); 2] = [
    (
        "punctuation",
        r#",.<>{}[]"':;!@#$%^&*()-+=~/\|?"#,
        "PUNCTUATION",
    ),
    ("min_stem_size", "4", "MINSTEMSIZE"),
];

/// Returns whether the auxiliary data of a module shows that its server may have indexes.
pub fn is_of_search(module: &str) -> bool {
    matches!(module, "ft_index0" | VALKEY_SEARCH)
}

/// The facts that only a snapshot of Redis tells. The lists may have other texts too.
#[derive(Default)]
pub(super) struct Hints {
    /// The indexes that have `SKIPINITIALSCAN`, which `FT.INFO` hides.
    pub skipping_indexes: Vec<Vec<u8>>,
    /// The indexes that have `TEMPORARY`, which it hides too.
    pub temporary_indexes: Vec<Vec<u8>>,
    /// The names of the dictionaries, which no command lists.
    pub dictionaries: Vec<Vec<u8>>,
}

impl Hints {
    /// Reads RDB records that end with the auxiliary data of a module.
    ///
    /// In every encoding, an index begins with its name and its flags, and a dictionary with its name and its size.
    pub fn note(&mut self, records: &[u8]) -> Result<(), DecodeError> {
        /// The opcode of a module's auxiliary data, and the start of the ID of `ft_index0` or `scdtype00`.
        const INDEXES_HEAD: &[u8] = b"\xf7\x81\x7e\xdf\xe2\x9d\xd7\xb1";
        const DICTIONARIES_HEAD: &[u8] = b"\xf7\x81\xb1\xc7\x6d\xca\x97\xb4";
        const SKIPS_INITIAL_SCAN: u64 = 0x1000;
        const TEMPORARY: u64 = 0x200;

        let indexes = numbered_texts(records, INDEXES_HEAD)?;
        let with = |flag: u64| {
            indexes
                .iter()
                .filter(move |it| it.1 & flag != 0)
                .map(|it| it.0.clone())
        };
        self.skipping_indexes.extend(with(SKIPS_INITIAL_SCAN));
        self.temporary_indexes.extend(with(TEMPORARY));
        let dictionaries = numbered_texts(records, DICTIONARIES_HEAD)?;
        (self.dictionaries).extend(dictionaries.into_iter().map(|it| it.0));
        Ok(())
    }
}

/// Returns the texts in a module's data that are terminated by a zero and followed by an integer, each with that integer.
fn numbered_texts(records: &[u8], head: &[u8]) -> Result<Vec<(Vec<u8>, u64)>, DecodeError> {
    // The kinds of a module's fields.
    const SIGNED: u64 = 1;
    const UNSIGNED: u64 = 2;
    const FLOAT: u64 = 3;
    const DOUBLE: u64 = 4;
    const TEXT: u64 = 5;

    let (mut found, mut text) = (Vec::new(), None);
    let Some(start) = memchr::memmem::find(records, head) else {
        return Ok(found);
    };
    let mut reader = Reader::new(&records[start + 1..], BYTES_MAX);
    let _id = reader.number()?;
    loop {
        let previous = text.take();
        match reader.number()? {
            SIGNED | UNSIGNED => found.extend(previous.zip(Some(reader.number()?))),
            FLOAT => _ = reader.take(4)?,
            DOUBLE => _ = reader.take(8)?,
            TEXT => text = reader.string()?.strip_suffix(b"\0").map(<[u8]>::to_vec),
            _ => return Ok(found),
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
    /// Lists `SKIPINITIALSCAN` among its options, as Coterie does.
    pub(super) fn note_skipping(&mut self) {
        if let Some(Reply::Array(options)) = field(&mut self.info, "index_options") {
            options.push(Reply::BulkString(b"SKIPINITIALSCAN".to_vec()));
        }
    }
}

/// Returns a value from an array of names and values.
fn field<'r>(pairs: &'r mut Reply, name: &str) -> Option<&'r mut Reply> {
    let Reply::Array(pairs) = pairs else {
        return None;
    };
    let is_name = |it: &Reply| matches!(it, Reply::SimpleString(it) | Reply::BulkString(it) if it == name.as_bytes());
    let mut pairs = pairs.as_chunks_mut().0.iter_mut();
    pairs.find_map(|[key, value]| is_name(key).then_some(value))
}

/// Returns the name of a field as a query has it.
fn escaped(name: &[u8]) -> Vec<u8> {
    let escape = |byte: u8| {
        (byte != b'_' && byte.is_ascii() && !byte.is_ascii_alphanumeric()).then_some(b'\\')
    };
    Vec::from_iter(
        name.iter()
            .flat_map(|&byte| escape(byte).into_iter().chain([byte])),
    )
}

/// Reads the reply to `FT.SYNDUMP`, which has each word with the ids of its groups.
fn groups(reply: Reply) -> Groups {
    let (Reply::Array(pairs), mut groups) = (reply, Groups::new()) else {
        return Groups::new();
    };
    let mut pairs = pairs.into_iter();
    while let Some((word, ids)) = pairs
        .next()
        .and_then(text)
        .zip(pairs.next().and_then(texts))
    {
        (ids.into_iter()).for_each(|id| _ = groups.entry(id).or_default().insert(word.clone()));
    }
    groups
}

/// The indexes of a server.
#[derive(Default)]
pub struct Definitions {
    pub indexes: Vec<Described>,
    pub lexicon: Lexicon,
    /// The commands that it refused, with their errors. Indexes may be missing if there are any.
    pub refusals: Vec<String>,
    /// Whether it may have aliases that it can't list, as Redis before 8.10.
    pub hides_aliases: bool,
    /// A sentence for each index that may have options which are not copied.
    pub losses: Vec<String>,
    is_coterie: bool,
}

/// Asks for the indexes of the first `databases`, and for some dictionaries of database 0.
pub async fn ask<S: Source>(
    source: &mut S,
    databases: u32,
    dictionaries: &[Vec<u8>],
) -> Result<Definitions, S::Error> {
    let mut found = Definitions::default();
    let server = found.accept("INFO", source.call(&[b"INFO", b"server"]).await?);
    let server = server.and_then(text).unwrap_or_default();
    let is = |field: &str| memchr::memmem::find(&server, field.as_bytes()).is_some();
    found.is_coterie = is("coterie_version:");
    found.ask_database(source, DatabaseId::DEFAULT).await?;
    for name in dictionaries {
        let reply = source.call(&[b"FT.DICTDUMP", name]).await?;
        let words = found.accept(&format!("FT.DICTDUMP {}", shown(name)), reply);
        if let Some(words) = words.and_then(texts).filter(|it| !it.is_empty()) {
            let name = (DatabaseId::DEFAULT, name.clone());
            (found.lexicon.dictionaries).insert(name, words.into_iter().collect());
        }
    }
    // Redis has indexes only in database 0, but lists them in each.
    if is("valkey_version:") || found.is_coterie {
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
            self.ask_synonyms(source, (database, name.clone())).await?;
            let mut index = Described {
                database,
                name,
                info,
                aliases: aliases.unwrap_or_default(),
            };
            self.ask_phonetics(source, &mut index).await?;
            // Coterie lists all options that were given.
            if !self.is_coterie {
                self.complete(source, &mut index).await?;
            }
            self.indexes.push(index);
        }
        Ok(())
    }

    /// Adds the options of vector fields that `FT.INFO` lacks, and notes those that stay unknown or don't exist here.
    async fn complete<S: Source>(
        &mut self,
        source: &mut S,
        index: &mut Described,
    ) -> Result<(), S::Error> {
        let mut lost = vectors::complete(source, index).await?;
        for (name, default, option) in VALKEY_OPTIONS {
            let value = field(&mut index.info, name).cloned().and_then(word);
            lost.extend(
                value
                    .filter(|it| it != default.as_bytes())
                    .map(|_| option.to_owned()),
            );
        }
        if !lost.is_empty() {
            self.losses.push(format!(
                "The index {} gets the defaults for {}, which can't be copied. If it was created with others, results may differ.",
                shown(&index.name),
                lost.join("; ")
            ));
        }
        Ok(())
    }

    async fn ask_synonyms<S: Source>(
        &mut self,
        source: &mut S,
        index: IndexName,
    ) -> Result<(), S::Error> {
        let reply = source.call(&[b"FT.SYNDUMP", &index.1]).await?;
        let reply = self.accept_if_known(&format!("FT.SYNDUMP {}", shown(&index.1)), reply);
        if let Some(groups) = reply.map(groups).filter(|it| !it.is_empty()) {
            self.lexicon.synonyms.insert(index, groups);
        }
        Ok(())
    }

    /// Lists `PHONETIC` among the options of its fields, as Coterie does. Redis shows it only in the expansion of a word.
    async fn ask_phonetics<S: Source>(
        &mut self,
        source: &mut S,
        index: &mut Described,
    ) -> Result<(), S::Error> {
        let Some(Reply::Array(attributes)) = field(&mut index.info, "attributes") else {
            return Ok(());
        };
        for attribute in attributes {
            let mut text_of = |name| field(attribute, name).cloned().and_then(text);
            let is_text = text_of("type").is_some_and(|it| it == b"TEXT");
            let may_hide_it = is_text && text_of("PHONETIC").is_none();
            let Some(name) = text_of("attribute").filter(|_| may_hide_it) else {
                continue;
            };
            let query = [b"@", &*escaped(&name), b":kash"].concat();
            let plan = source.call(&[b"FT.EXPLAIN", &index.name, &query]).await?;
            let plan = self.accept_if_known(&format!("FT.EXPLAIN {}", shown(&index.name)), plan);
            if let (Some(plan), Reply::Array(options)) = (plan.and_then(text), attribute)
                && memchr::memmem::find(&plan, b"<KX").is_some()
            {
                // The identifier and the name come first. Flags come last, and are no pairs.
                let option = ["PHONETIC", "dm:en"].map(|it| Reply::BulkString(it.into()));
                options.splice(4..4, option);
            }
        }
        Ok(())
    }

    /// Like [`Definitions::accept`], for a command that Valkey and earlier versions of Coterie lack. Only a missing permission is
    /// then a refusal.
    fn accept_if_known(&mut self, command: &str, reply: Reply) -> Option<Reply> {
        match &reply {
            Reply::Error(line) if !line.starts_with("NOPERM") => None,
            _ => self.accept(command, reply),
        }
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

/// Returns a text or an integer as an argument of a command.
fn word(reply: Reply) -> Option<Vec<u8>> {
    match reply {
        Reply::Integer(number) => Some(number.to_string().into()),
        other => text(other),
    }
}

fn texts(reply: Reply) -> Option<Vec<Vec<u8>>> {
    match reply {
        Reply::Array(elements) => Some(elements.into_iter().filter_map(text).collect()),
        _ => None,
    }
}
