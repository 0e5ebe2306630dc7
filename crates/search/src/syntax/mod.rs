//! The query language: its tree, its parser and its explanation.

mod brackets;
mod explain;
mod parser;
mod scanner;
mod tags;
mod words;

use std::cell::Cell;
use std::sync::Arc;

use hashbrown::HashMap;

pub(crate) use brackets::numeric_range;
pub(crate) use scanner::Scanner;

use crate::definition::Definition;
use crate::error::{Result, at_most, invalid, shown};
use crate::index::{Region, Space, VectorQuery};
use crate::pattern::Pattern;
use crate::synonyms::Synonyms;
use crate::text::Language;

/// The values of `PARAMS`. They replace single terms, numbers and vectors, and are never parsed as queries.
#[derive(Default)]
pub(crate) struct Params<'a> {
    values: HashMap<&'a [u8], &'a [u8]>,
    given_bytes: usize,
    /// Each use copies its value, so a short query could otherwise fill the memory.
    used_bytes: Cell<usize>,
}

impl<'a> Params<'a> {
    pub fn add(&mut self, name: &'a [u8], value: &'a [u8]) -> Result<()> {
        self.given_bytes += value.len();
        match self.values.insert(name, value) {
            Some(_) => Err(invalid!("Duplicate parameter `{}`", shown(name))),
            None => Ok(()),
        }
    }

    pub fn get(&self, name: &[u8]) -> Result<&'a [u8]> {
        let value = self.values.get(name).copied();
        let value = value.ok_or_else(|| invalid!("No such parameter `{}`", shown(name)))?;
        self.used_bytes.set(self.used_bytes.get() + value.len());
        let limit = 4 * self.given_bytes + (1 << 20);
        at_most(
            self.used_bytes.get(),
            limit,
            "The size of the substituted parameters",
        )?;
        Ok(value)
    }

    /// Returns the value of `$name`, and any other word as it is.
    pub fn resolve(&self, word: &'a [u8]) -> Result<&'a [u8]> {
        word.strip_prefix(b"$")
            .map_or(Ok(word), |name| self.get(name))
    }
}

/// The text fields in which a word is sought.
#[derive(Clone, Default, PartialEq)]
pub(crate) enum Fields {
    #[default]
    All,
    /// Each field of the schema has a bit.
    Only(Arc<[u64]>),
}

impl Fields {
    #[inline]
    pub fn contains(&self, field: usize) -> bool {
        match self {
            Fields::All => true,
            Fields::Only(bits) => bits[field / 64] >> (field % 64) & 1 == 1,
        }
    }

    pub fn narrowed(&self, definition: &Definition, keep: impl Fn(usize) -> bool) -> Fields {
        let mut bits = vec![0; definition.fields.len().div_ceil(64)];
        for field in
            (0..definition.fields.len()).filter(|&field| self.contains(field) && keep(field))
        {
            bits[field / 64] |= 1 << (field % 64);
        }
        Fields::Only(bits.into())
    }
}

/// A condition on the positions of the words of an intersection.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Proximity {
    /// The most words that may lie between them, in all.
    pub slop: Option<usize>,
    pub in_order: bool,
    /// The further words that may lie between them, because a token such as `dog’s` has several.
    pub inner_words: usize,
}

impl Proximity {
    pub(crate) const PHRASE: Proximity = Proximity {
        slop: Some(0),
        in_order: true,
        inner_words: 0,
    };
}

pub(crate) enum Node {
    All,
    Nothing,
    Word {
        text: Vec<u8>,
        fields: Fields,
        /// Its stem, if the words with that stem match too.
        stem: Option<Vec<u8>>,
        /// Whether words that sound alike match too, in phonetic fields.
        phonetic: bool,
    },
    /// A tag, an empty text or a missing field, none of which has a score.
    Exact {
        space: Space,
        text: Vec<u8>,
    },
    Pattern {
        space: Space,
        pattern: Pattern,
        fields: Fields,
    },
    Region {
        field: usize,
        region: Region,
    },
    /// A vector range, by its place in [`Selection::vectors`].
    Near(usize),
    Keys(Vec<Vec<u8>>),
    And(Vec<Node>, Proximity),
    Or(Vec<Node>),
    Not(Box<Node>),
    Optional(Box<Node>),
    Weighted(f64, Box<Node>),
}

impl Node {
    /// Applies `$phonetic: false`.
    fn ignore_sounds(&mut self) {
        match self {
            Node::Word { phonetic, .. } => *phonetic = false,
            Node::And(children, _) | Node::Or(children) => {
                children.iter_mut().for_each(Node::ignore_sounds)
            }
            Node::Not(child) | Node::Optional(child) | Node::Weighted(_, child) => {
                child.ignore_sounds()
            }
            _ => {}
        }
    }

    /// Returns the intersection of some nodes, unless there are none.
    fn all(mut children: Vec<Node>, proximity: Proximity) -> Option<Node> {
        match children.len() {
            0 | 1 => children.pop(),
            _ => Some(Node::And(children, proximity)),
        }
    }

    /// The same for their union.
    fn any(mut children: Vec<Node>) -> Option<Node> {
        match children.len() {
            0 | 1 => children.pop(),
            _ => Some(Node::Or(children)),
        }
    }
}

/// A way in which a word of a query finds others.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Expander {
    Stems,
    Synonyms,
    Sounds,
}

/// The options of a command that change the meaning of its query.
pub(crate) struct Context<'a> {
    pub definition: &'a Definition,
    pub params: Params<'a>,
    pub dialect: u8,
    pub language: Language,
    pub verbatim: bool,
    /// The only one that applies, if not all do.
    pub expander: Option<Expander>,
    pub synonyms: Option<Arc<Synonyms>>,
    pub stop_words: bool,
    pub proximity: Proximity,
    pub fields: Fields,
    pub min_prefix: usize,
}

impl Context<'_> {
    fn expands(&self, expander: Expander) -> bool {
        !self.verbatim && self.expander.is_none_or(|only| only == expander)
    }
}

/// A parsed query.
pub(crate) struct Selection {
    pub root: Node,
    pub vectors: Vec<VectorQuery>,
    /// The place in `vectors` of the search for the nearest among the documents that `root` matches.
    pub nearest: Option<usize>,
}

impl Selection {
    /// Adds a condition that the documents must also meet.
    pub(crate) fn restrict(&mut self, conditions: Vec<Node>) {
        if !conditions.is_empty() {
            let root = std::mem::replace(&mut self.root, Node::Nothing);
            self.root = Node::And(
                [root].into_iter().chain(conditions).collect(),
                Proximity::default(),
            );
        }
    }
}
