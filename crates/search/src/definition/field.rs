//! A field of a schema, with its type and options.

use super::{Source, VectorOptions};
use crate::args::Args;
use crate::content::Selector;
use crate::error::{Error, Result, invalid, shown};
use crate::phonetic::parse_matcher;

#[derive(Clone)]
pub(crate) enum Kind {
    Text { weight: f64 },
    Tag { separator: Option<u8> },
    Numeric,
    Geo,
    Vector(VectorOptions),
}

impl Kind {
    pub fn name(&self) -> &'static str {
        match self {
            Kind::Text { .. } => "TEXT",
            Kind::Tag { .. } => "TAG",
            Kind::Numeric => "NUMERIC",
            Kind::Geo => "GEO",
            Kind::Vector(_) => "VECTOR",
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Flag {
    NoStem,
    CaseSensitive,
    WithSuffixTrie,
    IndexEmpty,
    IndexMissing,
    Sortable,
    Unnormalized,
    NoIndex,
}

/// The flags are in the order that Redis' parser needs.
pub(super) const FLAGS: [(Flag, &str); 8] = [
    (Flag::NoStem, "NOSTEM"),
    (Flag::CaseSensitive, "CASESENSITIVE"),
    (Flag::WithSuffixTrie, "WITHSUFFIXTRIE"),
    (Flag::IndexEmpty, "INDEXEMPTY"),
    (Flag::IndexMissing, "INDEXMISSING"),
    (Flag::Sortable, "SORTABLE"),
    (Flag::Unnormalized, "UNF"),
    (Flag::NoIndex, "NOINDEX"),
];

#[derive(Clone)]
pub(crate) struct Field {
    /// The name in queries.
    pub name: Vec<u8>,
    pub selector: Selector,
    pub kind: Kind,
    /// The matcher of a text whose words are also found by their sound.
    pub phonetic: Option<&'static str>,
    flags: u8,
}

impl Field {
    pub(super) fn parse(args: &mut Args<'_>, source: Source) -> Result<Field> {
        let identifier = args.value("SCHEMA")?;
        let name = args.alias()?.unwrap_or(identifier);
        let kind = match args.keyword().as_deref() {
            Some("TEXT") => Kind::Text { weight: 1.0 },
            Some("TAG") => Kind::Tag {
                separator: (source == Source::Hash).then_some(b','),
            },
            Some("NUMERIC") => Kind::Numeric,
            Some("GEO") => Kind::Geo,
            Some("VECTOR") => Kind::Vector(VectorOptions::parse(args)?),
            Some("GEOSHAPE") => return Err(Error::Unsupported("GEOSHAPE")),
            Some(_) => return Err(invalid!("Invalid field type for field `{}`", shown(name))),
            None => return Err(invalid!("Field `{}` does not have a type", shown(name))),
        };
        let mut field = Field {
            name: name.to_vec(),
            selector: Selector::parse(identifier, source)?,
            kind,
            phonetic: None,
            flags: 0,
        };
        while field.parse_option(args)? {}
        if field.has(Flag::NoIndex) && field.has(Flag::IndexMissing) {
            return Err(invalid!(
                "'Field cannot be defined with both `NOINDEX` and `INDEXMISSING` `{}` '",
                shown(name)
            ));
        }
        if field.implies_unnormalized() {
            field.flags |= 1 << Flag::Unnormalized as u8;
        }
        Ok(field)
    }

    fn implies_unnormalized(&self) -> bool {
        self.has(Flag::Sortable)
            && (self.has(Flag::CaseSensitive) || matches!(self.kind, Kind::Numeric))
    }

    /// Takes one option, and returns whether there was one.
    fn parse_option(&mut self, args: &mut Args<'_>) -> Result<bool> {
        match &mut self.kind {
            Kind::Text { weight } if args.eat("WEIGHT") => {
                let given = args
                    .number("weight")
                    .ok()
                    .filter(|weight| (0.0..1e30).contains(weight));
                *weight = given.ok_or_else(|| crate::args::mistyped("weight"))?;
            }
            Kind::Text { .. } if args.eat("PHONETIC") => {
                self.phonetic = Some(parse_matcher(args.value("PHONETIC")?)?);
            }
            Kind::Tag { separator } if args.eat("SEPARATOR") => match args.value("SEPARATOR")? {
                [byte] => *separator = Some(*byte),
                other => {
                    return Err(invalid!(
                        "Tag separator must be a single character. Got `{}`",
                        shown(other)
                    ));
                }
            },
            _ => match FLAGS
                .iter()
                .find(|(flag, name)| self.allows(*flag) && args.eat(name))
            {
                Some((flag, _)) => self.flags |= 1 << *flag as u8,
                None => return Ok(false),
            },
        }
        Ok(true)
    }

    fn allows(&self, flag: Flag) -> bool {
        match flag {
            Flag::NoStem => self.is_text(),
            Flag::CaseSensitive => matches!(self.kind, Kind::Tag { .. }),
            Flag::WithSuffixTrie | Flag::IndexEmpty => {
                matches!(self.kind, Kind::Text { .. } | Kind::Tag { .. })
            }
            Flag::IndexMissing => true,
            Flag::Sortable | Flag::NoIndex => !matches!(self.kind, Kind::Vector(_)),
            Flag::Unnormalized => self.has(Flag::Sortable),
        }
    }

    pub fn has(&self, flag: Flag) -> bool {
        self.flags & 1 << flag as u8 != 0
    }

    pub fn is_text(&self) -> bool {
        matches!(self.kind, Kind::Text { .. })
    }

    /// Returns whether the index holds the field's value, so that sorting by it loads nothing.
    pub fn is_stored(&self) -> bool {
        self.has(Flag::Sortable) || matches!(self.kind, Kind::Numeric)
    }

    pub(crate) fn flag_names(&self) -> impl Iterator<Item = &'static str> {
        FLAGS
            .iter()
            .filter(|(flag, _)| self.has(*flag))
            .map(|(_, name)| *name)
    }

    pub(super) fn push_args(&self, args: &mut Vec<Vec<u8>>) {
        args.extend([
            self.selector.name.clone(),
            "AS".into(),
            self.name.clone(),
            self.kind.name().into(),
        ]);
        match &self.kind {
            Kind::Text { weight } => args.extend(["WEIGHT".into(), weight.to_string().into()]),
            Kind::Tag {
                separator: Some(separator),
            } => args.extend(["SEPARATOR".into(), vec![*separator]]),
            Kind::Vector(options) => options.push_args(args),
            _ => {}
        }
        if let Some(matcher) = self.phonetic {
            args.extend(["PHONETIC".into(), matcher.into()]);
        }
        // Valkey refuses `UNF`.
        let is_needed = |name: &&str| *name != "UNF" || !self.implies_unnormalized();
        args.extend(self.flag_names().filter(is_needed).map(Vec::from));
    }
}
