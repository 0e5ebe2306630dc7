//! Assigns the names in a command to the columns of its rows.

use std::sync::Arc;

use hashbrown::{HashMap, HashSet};

use crate::content::{Form, Selector};
use crate::definition::{Definition, Flag, Kind, Source};
use crate::error::{Result, at_most, invalid, shown};
use crate::expression::MATCHED_TERMS;
use crate::syntax::{Context, Selection};

const COLUMNS_MAX: usize = 4096;
/// The column of a hit's key.
pub(crate) const KEY: usize = 0;

/// The source of a column's values.
pub(crate) enum Origin {
    Key,
    Score,
    /// The tree of `EXPLAINSCORE`.
    Explanation,
    /// The list of the terms that matched.
    Terms,
    /// The same for all of the words, without tags.
    Words,
    Distance(usize),
    /// A field whose value the index holds.
    Stored(usize),
    Loaded(Selector, Form),
    /// A step fills it.
    Computed,
}

impl Origin {
    /// Returns whether a hit has a value for it, apart from its key.
    pub(crate) fn is_in_hit(&self) -> bool {
        !matches!(self, Origin::Key | Origin::Loaded(..) | Origin::Computed)
    }
}

/// The columns of a reply.
#[derive(Default)]
pub(crate) struct Output {
    pub columns: Vec<(Arc<[u8]>, usize)>,
    /// Whether the query has `FORMAT EXPAND`, and the columns whose texts it expands as JSON.
    pub expands: bool,
    pub json: HashSet<usize>,
    places: HashMap<Arc<[u8]>, usize>,
}

impl Output {
    fn new(expands: bool) -> Output {
        Output {
            expands,
            ..Output::default()
        }
    }

    pub fn has(&self, name: &[u8]) -> bool {
        self.places.contains_key(name)
    }

    /// Adds a column, or replaces the one with this name.
    fn set(&mut self, name: &[u8], column: usize) {
        let name: Arc<[u8]> = name.into();
        let place = *self
            .places
            .entry(name.clone())
            .or_insert(self.columns.len());
        if place == self.columns.len() {
            self.columns.push((name, column));
        } else {
            self.columns[place].1 = column;
        }
    }
}

pub(crate) struct Columns<'a> {
    definition: &'a Definition,
    pub dialect: u8,
    origins: Vec<Origin>,
    loads_hash: bool,
    /// Whether `__key` has been loaded.
    pub loads_key: bool,
    /// The number of columns since the last `GROUPBY`, before which there is one for each origin.
    grouped: Option<usize>,
    /// The columns that steps can read.
    named: HashMap<Vec<u8>, usize>,
    output: Output,
}

impl<'a> Columns<'a> {
    pub fn new(context: &Context<'a>, expands: bool) -> Self {
        let definition = context.definition;
        // An expanded path has all its matches, as in dialect 3.
        let dialect = context.dialect.max(if expands { 3 } else { 1 });
        let (origins, named, output) = (vec![Origin::Key], HashMap::new(), Output::new(expands));
        Columns {
            definition,
            dialect,
            origins,
            loads_hash: false,
            loads_key: false,
            grouped: None,
            named,
            output,
        }
    }

    pub fn finish(self) -> (Vec<Origin>, bool, Arc<Output>) {
        (self.origins, self.loads_hash, Arc::new(self.output))
    }

    pub fn is_json(&self) -> bool {
        self.definition.source() != Source::Hash
    }

    pub fn output(&self) -> &Output {
        &self.output
    }

    /// Adds a column without a name.
    pub fn add(&mut self, origin: Origin) -> Result<usize> {
        let column = match &mut self.grouped {
            Some(width) => std::mem::replace(width, *width + 1),
            None => {
                self.origins.push(origin);
                self.origins.len() - 1
            }
        };
        at_most(column, COLUMNS_MAX, "The number of properties")?;
        Ok(column)
    }

    /// Lets steps read a column by a name.
    pub fn name(&mut self, name: &[u8], column: usize) {
        self.named.insert(name.to_vec(), column);
    }

    pub fn named(&self, name: &[u8]) -> Option<usize> {
        self.named.get(name).copied()
    }

    /// Returns a column in the reply.
    pub fn show(&mut self, name: &[u8], column: usize) {
        self.output.set(name, column);
    }

    /// Adds a column that steps can read and the reply has.
    pub fn define(&mut self, name: &[u8], origin: Origin) -> Result<usize> {
        let column = self.add(origin)?;
        self.name(name, column);
        self.show(name, column);
        Ok(column)
    }

    /// Names the distances that a query yields, and returns them too if `is_shown`.
    pub(crate) fn add_distances(&mut self, selection: &Selection, is_shown: bool) -> Result<()> {
        for (place, vector) in selection.vectors.iter().enumerate() {
            let Some(name) = &vector.name else { continue };
            if self.definition.place(name).is_some() {
                return Err(invalid!(
                    "Property `{}` already exists in schema",
                    shown(name)
                ));
            }
            if self.named(name).is_some() {
                return Err(invalid!(
                    "Property `{}` specified more than once",
                    shown(name)
                ));
            }
            let column = self.add(Origin::Distance(place))?;
            self.name(name, column);
            if is_shown {
                self.show(name, column);
            }
        }
        Ok(())
    }

    /// Adds the column in which the reply has a hash field or a path.
    pub(crate) fn add_returned(&mut self, name: &[u8]) -> Result<usize> {
        let form = match (self.dialect, name) {
            (3.., _) => Form::Matches,
            (_, b"$") => Form::Json,
            _ => Form::Text,
        };
        let column = self.add(Origin::Loaded(self.definition.selector(name)?, form))?;
        self.output
            .json
            .extend(self.output.expands.then_some(column));
        Ok(column)
    }

    /// Returns all of a hash, or the whole document as `$`.
    pub(crate) fn load_all(&mut self) -> Result<()> {
        if self.is_json() {
            let column = self.add_returned(b"$")?;
            self.show(b"$", column);
        } else {
            self.loads_hash = true;
        }
        Ok(())
    }

    /// Adds a property of `LOAD`.
    pub fn load(&mut self, name: &[u8], alias: &[u8]) -> Result<()> {
        let place = self.definition.place(name);
        let is_numeric =
            place.is_some_and(|place| matches!(self.definition.fields[place].kind, Kind::Numeric));
        let (column, shown) = match (self.named(name), place) {
            (Some(column), _) => (column, column),
            _ if name == b"__key" => {
                self.loads_key = true;
                (KEY, KEY)
            }
            (_, Some(place)) if is_numeric && !self.is_json() => self
                .add(Origin::Stored(place))
                .map(|column| (column, column))?,
            _ => {
                let column =
                    self.add(Origin::Loaded(self.definition.selector(name)?, Form::Typed))?;
                // Dialect 3 returns all matches of a path, but computes with the first.
                (
                    column,
                    if self.is_json() && self.dialect >= 3 {
                        self.add_returned(name)?
                    } else {
                        column
                    },
                )
            }
        };
        self.name(alias, column);
        self.show(alias, shown);
        Ok(())
    }

    /// Returns the origin of a field of the schema for sorting and grouping.
    pub fn origin(&self, place: usize) -> Origin {
        match &self.definition.fields[place] {
            field if field.is_stored() => Origin::Stored(place),
            field => Origin::Loaded(field.selector.clone(), Form::Typed),
        }
    }

    /// Returns the column of a property in `GROUPBY`, `REDUCE` or `SORTBY`, which load a field of the schema by themselves.
    pub fn resolve(&mut self, name: &[u8]) -> Result<usize> {
        if let Some(column) = self.named(name) {
            return Ok(column);
        }
        match self.definition.place(name) {
            _ if self.grouped.is_some() => Err(not_loaded(name)),
            Some(place) => self.define(name, self.origin(place)),
            None if name == b"__key" || self.loads_hash => {
                self.load(name, name).and_then(|()| self.resolve(name))
            }
            None => Err(invalid!(
                "Property `{}` not loaded nor in schema",
                shown(name)
            )),
        }
    }

    /// Returns the column of a property in an expression. As in Redis, it must be sortable or loaded.
    pub(crate) fn resolve_loaded(&mut self, name: &[u8]) -> Result<usize> {
        if name == MATCHED_TERMS {
            let known = self
                .origins
                .iter()
                .position(|it| matches!(it, Origin::Terms));
            return match self.grouped {
                Some(_) => Err(invalid!("matched_terms must come before GROUPBY")),
                None => known.map_or_else(|| self.add(Origin::Terms), Ok),
            };
        }
        let is_sortable = self
            .definition
            .place(name)
            .is_some_and(|place| self.definition.fields[place].has(Flag::Sortable));
        if is_sortable || self.loads_hash || name == b"__key" || self.named(name).is_some() {
            self.resolve(name)
        } else {
            Err(not_loaded(name))
        }
    }

    /// Begins the columns after a `GROUPBY`.
    pub fn group(&mut self) {
        self.grouped = Some(0);
        self.named.clear();
        self.output = Output::new(self.output.expands);
        self.loads_hash = false;
    }
}

fn not_loaded(name: &[u8]) -> crate::Error {
    invalid!("Property `{}` not loaded nor in pipeline", shown(name))
}
