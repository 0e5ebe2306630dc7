//! A parsed `FT.SEARCH`, `FT.AGGREGATE` or `FT.HYBRID`, with its searches, columns and steps.

mod aggregate;
mod columns;
mod earlier;
mod hybrid;
mod options;
mod search;
mod snippets;

use std::sync::Arc;

use coterie_protocol::RespVersion;

pub(crate) use columns::{Columns, KEY, Origin, Output};
pub(crate) use options::Options;

use crate::args::Args;
use crate::content::Content;
use crate::definition::Definition;
use crate::error::{Result, invalid};
use crate::index::{Index, Reach};
use crate::matching::{Hit, Scope, Scorer};
use crate::pipeline::{Fusion, Shape, Step};
use crate::synonyms::Synonyms;
use crate::syntax::{Node, Selection};

/// The commands that query an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Command {
    /// `FT.SEARCH`.
    Search,
    /// `FT.AGGREGATE`.
    Aggregate,
    /// `FT.HYBRID`.
    Hybrid,
}

/// The settings of a node and an index that apply to queries.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The dialect of a query that names none.
    pub dialect: u8,
    /// The most that `LIMIT` may ask for or skip.
    pub max_results: usize,
    /// The fewest bytes in a prefix, suffix or infix that matches anything.
    pub min_prefix: usize,
    /// The synonyms of the index, if it has any.
    pub synonyms: Option<Arc<Synonyms>>,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            dialect: 1,
            max_results: 1_000_000,
            min_prefix: 2,
            synonyms: None,
        }
    }
}

/// The options of `WITHCURSOR`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CursorOptions {
    /// The rows in each reply.
    pub count: usize,
    /// The milliseconds after which an unused cursor ends.
    pub max_idle: Option<u64>,
}

/// The rows that a `LIMIT` keeps.
#[derive(Clone, Copy)]
pub(crate) struct Window {
    pub offset: usize,
    pub count: usize,
}

impl Window {
    /// Redis returns this many rows of a search or a sort without `LIMIT`.
    pub const DEFAULT: Window = Window::first(10);
    pub const ALL: Window = Window::first(usize::MAX);

    pub const fn first(count: usize) -> Window {
        Window { offset: 0, count }
    }

    pub fn end(self) -> usize {
        self.offset.saturating_add(self.count)
    }
}

/// The order of hits. Ties are in the order of writing.
#[derive(Clone, Copy)]
pub(crate) enum Rank {
    Written,
    Score,
    Distance { vector: usize, descending: bool },
    Stored { field: usize, descending: bool },
}

impl Rank {
    pub fn is_descending(self) -> bool {
        match self {
            Rank::Written => false,
            Rank::Score => true,
            Rank::Distance { descending, .. } | Rank::Stored { descending, .. } => descending,
        }
    }
}

/// One search of the index. A hybrid query has two.
pub(crate) struct Branch {
    pub selection: Selection,
    pub scorer: Scorer,
    pub rank: Rank,
    /// The hits that are needed, if not all.
    pub window: Option<Window>,
}

impl Branch {
    /// Makes a branch. One with a KNN clause is always ranked by its distance, which merging needs.
    fn new(selection: Selection, scorer: Scorer, rank: Rank) -> Branch {
        let rank = selection.nearest.map_or(rank, |vector| Rank::Distance {
            vector,
            descending: false,
        });
        Branch {
            selection,
            scorer,
            rank,
            window: None,
        }
    }

    /// Returns the number of documents that its KNN clause asks for.
    pub fn nearest(&self) -> Option<usize> {
        match self.selection.vectors[self.selection.nearest?].reach {
            Reach::Nearest(count) => Some(count),
            Reach::Within(_) => None,
        }
    }

    /// Takes over a first sort and limit where the index can do them, so that fewer documents are loaded.
    fn absorb(&mut self, steps: &mut Vec<Step>, origins: &[Origin]) {
        if let Some(Step::Sort(keys)) = steps.first()
            && let [(column, descending)] = keys[..]
        {
            let rank = match (&origins[column], self.selection.nearest) {
                (&Origin::Stored(field), None) => Rank::Stored { field, descending },
                (&Origin::Distance(vector), None) => Rank::Distance { vector, descending },
                (&Origin::Distance(vector), Some(nearest)) if vector == nearest && !descending => {
                    self.rank
                }
                (Origin::Score, None) if descending => Rank::Score,
                _ => return,
            };
            self.rank = rank;
            steps.remove(0);
        }
        if let Some(&Step::Limit(window)) = steps.first() {
            self.window = Some(window);
            steps.remove(0);
        }
    }
}

/// A parsed command.
pub struct Query {
    pub(crate) definition: Arc<Definition>,
    pub(crate) branches: Vec<Branch>,
    pub(crate) fusion: Option<Fusion>,
    /// The source of each column of a hit's row.
    pub(crate) origins: Vec<Origin>,
    /// Whether rows also have all fields of their hashes.
    pub(crate) loads_hash: bool,
    /// Whether a step or the reply reads the keys.
    pub(crate) reads_keys: bool,
    /// Whether each node runs as many of the steps as it can, as for an aggregation.
    pub(crate) has_pushdown: bool,
    pub(crate) steps: Vec<Step>,
    pub(crate) output: Arc<Output>,
    pub(crate) shape: Shape,
    dialect: u8,
    timeout: Option<u64>,
    cursor: Option<CursorOptions>,
}

impl Query {
    /// Parses the arguments that follow the name of the index.
    pub fn parse(
        command: Command,
        args: &[&[u8]],
        definition: &Arc<Definition>,
        settings: &Settings,
    ) -> Result<Query> {
        let args = Args::new(args);
        match command {
            Command::Search => search::parse(args, definition, settings),
            Command::Aggregate => aggregate::parse(args, definition, settings),
            Command::Hybrid => hybrid::parse(args, definition, settings),
        }
    }

    /// Returns whether nodes that share it leave the normalization of scores to the merge.
    pub(crate) fn normalizes_after_merge(&self) -> bool {
        self.branches[0].scorer == Scorer::Bm25Normalized
    }

    /// Makes a query of one branch.
    fn new(
        definition: &Arc<Definition>,
        mut branch: Branch,
        columns: Columns<'_>,
        mut steps: Vec<Step>,
        shape: Shape,
    ) -> Query {
        let dialect = columns.dialect;
        let reads_keys = columns.loads_key || !matches!(shape, Shape::Aggregate);
        let (origins, loads_hash, output) = columns.finish();
        if !matches!(shape, Shape::Hybrid) {
            branch.absorb(&mut steps, &origins);
            if !matches!(branch.rank, Rank::Score)
                && !origins.iter().any(|origin| matches!(origin, Origin::Score))
            {
                branch.scorer = Scorer::Zero;
            }
        }
        let (definition, branches) = (definition.clone(), vec![branch]);
        Query {
            definition,
            branches,
            fusion: None,
            origins,
            loads_hash,
            reads_keys,
            has_pushdown: false,
            steps,
            output,
            shape,
            dialect,
            timeout: None,
            cursor: None,
        }
    }

    /// Returns its dialect, from 1 to 4.
    pub fn dialect(&self) -> u8 {
        self.dialect
    }

    /// Refuses a protocol that lacks the types of its reply.
    pub fn check_protocol(&self, version: RespVersion) -> Result<()> {
        if self.output.expands && version == RespVersion::Resp2 {
            return Err(invalid!("FORMAT EXPAND needs RESP3: send HELLO 3 first"));
        }
        Ok(())
    }

    /// Returns the milliseconds of `TIMEOUT`, where 0 asks for no limit.
    pub fn timeout(&self) -> Option<u64> {
        self.timeout
    }

    /// Returns the options of `WITHCURSOR`.
    pub fn cursor(&self) -> Option<CursorOptions> {
        self.cursor
    }

    /// Returns whether its cursor can keep keys in place of rows, because each match is loaded and becomes a row by itself.
    pub fn is_loaded_in_pages(&self) -> bool {
        let [branch] = &self.branches[..] else {
            return false;
        };
        self.cursor.is_some()
            && self.needs_contents()
            && matches!(branch.rank, Rank::Written)
            && branch.window.is_none()
            && branch.selection.vectors.is_empty()
            && !self.origins.iter().any(|it| matches!(it, Origin::Score))
            && self.steps.iter().all(|it| matches!(it, Step::Apply(..)))
    }

    /// Lets it match only the keys of one page.
    pub fn restrict_to(&mut self, keys: &[&[u8]]) {
        let keys = Node::Keys(keys.iter().map(|it| it.to_vec()).collect());
        self.branches[0].selection.restrict(vec![keys]);
    }

    /// Returns whether the rows need the contents of the hits.
    pub fn needs_contents(&self) -> bool {
        self.loads_hash
            || self
                .origins
                .iter()
                .any(|origin| matches!(origin, Origin::Loaded(..)))
    }

    /// Returns whether a hit's newer content still matches, with the same sort key, distances and sortable values.
    pub fn still_matches(&self, hit: &Hit, content: Content<'_>) -> bool {
        let Some(extract) = self.definition.extract(&hit.key, content) else {
            return false;
        };
        if extract.fingerprint() == hit.fingerprint {
            return true;
        }
        let mut index = Index::new(self.definition.clone());
        index.put(
            &hit.key,
            crate::Stamp {
                partition: hit.partition,
                version: hit.version,
                expires_at: None,
            },
            self.definition.analyze(extract),
        );
        let Ok(matches) = index.find(
            self,
            &Scope {
                alone: false,
                ..Scope::all(0)
            },
        ) else {
            return false;
        };
        // Scores depend on the other documents, so they can't be compared.
        matches
            .hits
            .iter()
            .filter(|again| again.branch == hit.branch)
            .any(|again| {
                let mut columns = self
                    .origins
                    .iter()
                    .zip(again.columns(self).zip(hit.columns(self)));
                (matches!(self.branches[hit.branch].rank, Rank::Score) || again.rank == hit.rank)
                    && columns.all(|(origin, (new, old))| {
                        matches!(origin, Origin::Score | Origin::Explanation) || new == old
                    })
            })
    }

    /// Returns the text of `FT.EXPLAIN`.
    pub fn explain(&self) -> String {
        self.branches
            .iter()
            .map(|branch| branch.selection.explain(&self.definition))
            .collect()
    }
}
