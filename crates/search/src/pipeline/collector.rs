//! The reducers that keep the first values in some order: `TOLIST`, `FIRST_VALUE`, `RANDOM_SAMPLE` and `COLLECT`.

use std::cmp::Ordering;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use coterie_base::working_memory::Reservation;
use hashbrown::HashSet;

use super::Row;
use super::partial::{pack, unpack};
use super::steps::{SortKeys, parse_sort_keys};
use crate::args::{Args, property};
use crate::error::{Error, Result, invalid};
use crate::meter::{grow, release};
use crate::query::{Columns, Window};
use crate::value::{Value, compare_keys};

/// The values that a row offers.
enum Input {
    /// The items of a column, unless it is null.
    Items(usize),
    /// A column, even if it is null. The result is one such value instead of a list.
    Single(usize),
    /// A column unless it is null, with a random number as its sort key.
    Sampled(usize),
    /// A map of named columns.
    Fields(Vec<(Arc<[u8]>, usize)>),
}

struct Options {
    input: Input,
    order: SortKeys,
    is_distinct: bool,
    window: Window,
}

#[derive(Clone)]
struct Entry {
    value: Value,
    sort_keys: Box<[Value]>,
    /// The position of its row, which breaks ties.
    position: u64,
}

impl Entry {
    fn memory(&self) -> usize {
        let values = self.sort_keys.iter().chain([&self.value]);
        size_of_val(&*self.sort_keys) + values.map(Value::memory).sum::<usize>()
    }
}

#[derive(Clone)]
pub(crate) struct Collector {
    options: Arc<Options>,
    entries: Vec<Entry>,
}

impl Collector {
    fn new(input: Input, order: SortKeys, is_distinct: bool, window: Window) -> Collector {
        Collector {
            options: Arc::new(Options {
                input,
                order,
                is_distinct,
                window,
            }),
            entries: Vec::new(),
        }
    }

    pub(super) fn list(column: usize) -> Collector {
        Collector::new(Input::Items(column), Vec::new(), true, Window::ALL)
    }

    pub(super) fn first(column: usize, order: SortKeys) -> Collector {
        Collector::new(Input::Single(column), order, false, Window::first(1))
    }

    pub(super) fn sample(column: usize, size: usize) -> Collector {
        let order = vec![(column, false)];
        Collector::new(Input::Sampled(column), order, false, Window::first(size))
    }

    /// Parses the arguments of `COLLECT`.
    pub(super) fn parse(args: &mut Args<'_>, columns: &mut Columns<'_>) -> Result<Collector> {
        if !args.eat("FIELDS") {
            return Err(invalid!("Bad arguments for COLLECT: FIELDS is required"));
        }
        let fields = if args.eat("*") {
            columns.output().columns.clone()
        } else {
            let names = args.list("FIELDS")?.iter().map(|name| property(name));
            names
                .map(|name| Ok((name.into(), columns.resolve(name)?)))
                .collect::<Result<_>>()?
        };
        let is_distinct = args.eat("DISTINCT");
        let order = if args.eat("SORTBY") {
            parse_sort_keys(args.list("SORTBY")?, columns)?
        } else {
            Vec::new()
        };
        let window = if args.eat("LIMIT") {
            Window {
                offset: args.count("LIMIT")?,
                count: args.count("LIMIT")?,
            }
        } else {
            Window::ALL
        };
        Ok(Collector::new(
            Input::Fields(fields),
            order,
            is_distinct,
            window,
        ))
    }

    pub(super) fn add(&mut self, row: &Row, position: u64, memory: &mut Reservation) -> Result<()> {
        let Collector { options, entries } = self;
        let get = |column: usize| row.get(column).cloned().unwrap_or(Value::Null);
        let sort_keys = || options.order.iter().map(|key| get(key.0)).collect();
        let mut push = |value: Value, sort_keys: Box<[Value]>| {
            options.push(
                entries,
                Entry {
                    value,
                    sort_keys,
                    position,
                },
                memory,
            )
        };
        match &options.input {
            Input::Items(column) | Input::Sampled(column) if get(*column) == Value::Null => Ok(()),
            Input::Items(column) => {
                (get(*column).items().iter()).try_for_each(|item| push(item.clone(), sort_keys()))
            }
            Input::Single(column) => push(get(*column), sort_keys()),
            Input::Sampled(column) => {
                // The crate has no source of randomness.
                let hash =
                    BuildHasherDefault::<DefaultHasher>::new().hash_one((row.version, &row.values));
                push(get(*column), Box::new([Value::Number(hash as f64)]))
            }
            Input::Fields(fields) => {
                let pairs = fields.iter().filter_map(|(name, column)| {
                    Some([Value::Text(name.clone()), row.get(*column)?.clone()])
                });
                push(Value::Map(pairs.flatten().collect()), sort_keys())
            }
        }
    }

    /// Returns the positions of its entries, and a list in which each value is followed by its sort keys.
    pub(super) fn export(mut self) -> [Value; 2] {
        self.options.prune(&mut self.entries);
        let positions = pack(self.entries.iter().map(|it| it.position));
        let values =
            (self.entries.into_iter()).flat_map(|it| [it.value].into_iter().chain(it.sort_keys));
        [positions, Value::List(values.collect())]
    }

    /// Adds the entries that another node has exported.
    pub(super) fn merge(
        &mut self,
        [positions, values]: [&Value; 2],
        memory: &mut Reservation,
    ) -> Result<()> {
        let mut chunks = values.items().chunks_exact(1 + self.options.order.len());
        for position in unpack(positions)? {
            let chunk = chunks.next().ok_or(Error::Malformed)?;
            let entry = Entry {
                value: chunk[0].clone(),
                sort_keys: chunk[1..].into(),
                position,
            };
            self.options.push(&mut self.entries, entry, memory)?;
        }
        Ok(())
    }

    pub(super) fn finish(mut self) -> Value {
        self.options.prune(&mut self.entries);
        let mut values =
            (self.entries.into_iter().skip(self.options.window.offset)).map(|it| it.value);
        match self.options.input {
            Input::Single(_) => values.next().unwrap_or(Value::Null),
            _ => Value::List(values.collect()),
        }
    }
}

impl Options {
    /// Adds an entry. A full list is pruned, and then gets room for half as many again.
    fn push(&self, entries: &mut Vec<Entry>, entry: Entry, memory: &mut Reservation) -> Result<()> {
        if entries.len() == entries.capacity() {
            let held = |entries: &[Entry]| entries.iter().map(Entry::memory).sum::<usize>();
            let (before, buffer) = (held(entries), size_of_val(&entries[..]));
            memory.try_grow(buffer)?;
            self.prune(entries);
            release(memory, buffer + before - held(entries));
            let additional = 1 + entries.len() / 2;
            grow(memory, entries, additional)?;
        }
        memory.try_grow(entry.memory())?;
        entries.push(entry);
        Ok(())
    }

    /// Sorts the entries, and drops those that cannot be in the result.
    fn prune(&self, entries: &mut Vec<Entry>) {
        entries.sort_by(|one, other| self.compare(one, other));
        if self.is_distinct {
            let mut seen = HashSet::with_capacity(entries.len());
            entries.retain(|entry| seen.insert(entry.value.clone()));
        }
        entries.truncate(self.window.end());
    }

    fn compare(&self, one: &Entry, other: &Entry) -> Ordering {
        let mut orders = (self.order.iter().enumerate()).map(|(at, &(_, descending))| {
            compare_keys(one.sort_keys.get(at), other.sort_keys.get(at), descending)
        });
        (orders.find(|order| order.is_ne())).unwrap_or(one.position.cmp(&other.position))
    }
}
