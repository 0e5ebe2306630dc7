//! JSONPath in the dialect of Redis, and the legacy paths that don't begin with `$`.

mod condition;
mod filter;
mod function;
mod operand;
mod parse;
mod pattern;
mod select;

use crate::budget::{Budget, Exhausted};
use crate::document::Document;
use crate::node::Node;
pub use filter::equal;
use function::Function;
pub use parse::{PathError, is_legacy};
pub use pattern::Patterns;
pub use select::{Match, children, position};

/// A parsed path.
#[derive(Clone, Debug)]
pub struct Path {
    segments: Vec<Segment>,
    is_legacy: bool,
}

#[derive(Clone, Debug)]
struct Segment {
    /// Whether it follows `..`, and so applies to all descendants too.
    is_recursive: bool,
    selectors: Vec<Selector>,
}

#[derive(Clone, Debug)]
enum Selector {
    Name(String),
    /// An index, which counts from the end if it is negative.
    Index(i64),
    Slice {
        start: Option<i64>,
        end: Option<i64>,
        step: usize,
    },
    Wildcard,
    Filter(Box<Filter>),
}

#[derive(Clone, Debug)]
enum Filter {
    Any(Vec<Filter>),
    All(Vec<Filter>),
    Not(Box<Filter>),
    Exists(Term),
    Compare(Term, Operator, Term),
    Relate(Term, Relation, Term),
}

#[derive(Clone, Debug)]
enum Term {
    Literal(Document),
    /// A path from `@`.
    Current(Vec<Segment>),
    /// A path from `$`.
    Root(Vec<Segment>),
    /// A value that goes through functions, each with its further arguments. Arithmetic operators count as functions.
    Computed(Box<Term>, Vec<(Function, Vec<Term>)>),
}

#[derive(Clone, Copy, Debug)]
enum Operator {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    Matches,
}

/// An operator that is written as a word. It looks at whole lists, where the others look at each value.
#[derive(Clone, Copy, Debug)]
enum Relation {
    In,
    SubsetOf,
    AnyOf,
    Size,
    Empty,
}

impl Path {
    /// Returns whether it is a legacy path, of which commands report one match instead of all.
    pub fn is_legacy(&self) -> bool {
        self.is_legacy
    }

    pub(crate) fn is_root(&self) -> bool {
        self.segments.is_empty()
    }

    /// Returns whether it consists of single names and indexes, and so has at most one match.
    pub fn is_singular(&self) -> bool {
        self.segments.iter().all(|segment| {
            !segment.is_recursive
                && matches!(
                    segment.selectors[..],
                    [Selector::Name(_) | Selector::Index(_)]
                )
        })
    }

    /// Returns its matches, within a budget that is proportional to the size of the document.
    pub fn select<'a>(&self, root: Node<'a>) -> Result<Vec<Node<'a>>, Exhausted> {
        let budget = Budget::full();
        budget.admit(root.encoded_bytes_max());
        self.select_within(root, &budget)
    }

    /// Returns whether it may match a value twice, or one inside another.
    pub(crate) fn may_overlap(&self) -> bool {
        self.segments
            .iter()
            .any(|it| it.is_recursive || it.selectors.len() > 1)
    }

    /// Splits off the single names at its end. Returns the rest, whether `..` precedes the names, and the names.
    pub(crate) fn split_names(&self) -> (Path, bool, Vec<&str>) {
        let (mut rest, mut is_recursive, mut names) = (&self.segments[..], false, Vec::new());
        while !is_recursive
            && let Some((last, before)) = rest.split_last()
            && let [Selector::Name(name)] = &last.selectors[..]
        {
            names.push(name.as_str());
            (rest, is_recursive) = (before, last.is_recursive);
        }
        names.reverse();
        let segments = rest.to_vec();
        (Path { segments, ..*self }, is_recursive, names)
    }

    /// Returns the path of the parent, and the name in it; `None` unless its last step is one name.
    pub(crate) fn split_name(&self) -> Option<(Path, &str)> {
        let (last, parent) = self.segments.split_last()?;
        match &last.selectors[..] {
            [Selector::Name(name)] => Some((
                Path {
                    segments: parent.to_vec(),
                    ..*self
                },
                name,
            )),
            _ => None,
        }
    }
}
