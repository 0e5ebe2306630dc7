//! Parses `FT.ADD`, which dates from when indexes stored their documents, into the fields of a hash.

use std::sync::Arc;

use crate::args::{self, Args};
use crate::content::{Content, Selector};
use crate::definition::{Definition, Filter, Source};
use crate::error::{Result, invalid};
use crate::reader::Reader;
use crate::text::Language;

/// The treatment of a document that exists already.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum IfPresent {
    /// The command fails.
    Fail,
    /// `REPLACE`: its other fields are deleted.
    Replace,
    /// `REPLACE PARTIAL`: its other fields stay.
    Merge,
}

/// A parsed `FT.ADD`.
pub struct Addition<'a> {
    /// See [`IfPresent`].
    pub if_present: IfPresent,
    /// Whether a missing document is created.
    pub creates: bool,
    /// The names and values to write, including those of the score, the language and the payload.
    pub fields: Vec<(&'a [u8], &'a [u8])>,
    condition: Option<Arc<Filter>>,
}

impl<'a> Addition<'a> {
    /// Parses the arguments that follow the key.
    pub fn parse(args: &'a [&'a [u8]], definition: &'a Definition) -> Result<Addition<'a>> {
        if definition.source() != Source::Hash {
            return Err(invalid!("ERR FT.ADD needs an index of hashes"));
        }
        let mut args = Args::new(args);
        let mut addition = Addition {
            if_present: IfPresent::Fail,
            creates: true,
            fields: Vec::new(),
            condition: None,
        };
        addition.set_score(args.value("FT.ADD")?, definition)?;
        let (mut replaces, mut is_partial) = (false, false);
        while !args.eat("FIELDS") {
            let option = args.keyword();
            let option = option.ok_or_else(|| invalid!("No field list found"))?;
            match option.as_str() {
                "REPLACE" => replaces = true,
                "PARTIAL" => is_partial = true,
                "NOCREATE" => addition.creates = false,
                // Redis stores the document all the same.
                "NOSAVE" => {}
                "IF" => addition.condition = Some(definition.parse_filter(args.value("IF")?)?),
                "LANGUAGE" => addition.set_language(args.value(&option)?, definition)?,
                "PAYLOAD" => {
                    addition.set(&definition.payload_field, "PAYLOAD", args.value(&option)?)?
                }
                other => return Err(args::unknown(other)),
            }
        }
        addition.if_present = match (replaces, is_partial) {
            (false, _) => IfPresent::Fail,
            (true, false) => IfPresent::Replace,
            (true, true) => IfPresent::Merge,
        };
        while let Some(name) = args.next() {
            addition.fields.push((name, args.value("FIELDS")?));
        }
        match addition.fields.is_empty() {
            true => Err(invalid!("No field list found")),
            false => Ok(addition),
        }
    }

    fn set_score(&mut self, text: &'a [u8], definition: &'a Definition) -> Result<()> {
        let score = args::number(text, "the score")?;
        if !(0.0..=1.0).contains(&score) {
            return Err(invalid!("Score must be between 0 and 1"));
        }
        // Clients send 1 when their user has named none.
        match definition.score_field {
            None if score == 1.0 || score == definition.score => Ok(()),
            _ => self.set(&definition.score_field, "SCORE", text),
        }
    }

    fn set_language(&mut self, name: &'a [u8], definition: &'a Definition) -> Result<()> {
        let language = Language::parse(name).ok_or_else(|| invalid!("Unsupported language"))?;
        match definition.language_field {
            None if language == definition.language => Ok(()),
            _ => self.set(&definition.language_field, "LANGUAGE", name),
        }
    }

    /// Stores an option in the field from which the index reads it.
    fn set(&mut self, field: &'a Option<Selector>, option: &str, value: &'a [u8]) -> Result<()> {
        let field = field.as_ref().ok_or_else(|| {
            invalid!("ERR The index would ignore this {option}. Create it with a {option}_FIELD")
        })?;
        self.fields.push((&field.name, value));
        Ok(())
    }

    /// Returns whether a document that exists meets the condition after `IF`.
    pub fn may_change(&self, key: &[u8], content: Content<'_>) -> Result<bool> {
        let admits = |it: &Arc<Filter>| it.admits(key, &Reader::new(content, true));
        self.condition.as_ref().map_or(Ok(true), admits)
    }
}
