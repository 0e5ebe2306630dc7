//! `SORT` and `SORT_RO`: return the elements of a list, set or sorted set in order, or values that they name.

mod options;
mod order;
mod pattern;
mod table;

use std::collections::BTreeSet;

use coterie_base::events::EventClasses;
use coterie_engine::Transaction;
use coterie_executor::reply::limit;
use coterie_executor::spec::Positions;
use coterie_executor::working_memory::{WorkingSet, reserve};
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_protocol::{DatabaseId, Request};
use coterie_store::effect::Kind;
use coterie_store::{Entry, Position, Text};

use crate::whole_values;
use options::Options;
use order::{Weighed, Weight};

pub use table::COMMANDS;

/// Memory that sorting takes for each element besides its bytes, roughly.
const ELEMENT_BYTES: usize = 128;

fn sort(call: &mut Call<'_, '_>) -> CommandResult {
    execute(call, true)
}

fn sort_ro(call: &mut Call<'_, '_>) -> CommandResult {
    execute(call, false)
}

/// Returns the positions of the keys: the first argument, and the one after the last `STORE`.
fn keys_of_sort(request: Request<'_>) -> Positions {
    Positions::first_and_stored(request, 2, |word| {
        let is = |name: &str| word.eq_ignore_ascii_case(name.as_bytes());
        match word {
            _ if is("limit") => (2, false),
            _ if is("get") || is("by") => (1, false),
            _ if is("store") => (1, true),
            _ => (0, false),
        }
    })
}

/// Whether the command reads keys that elements name. All partitions are locked then; in a cluster, the whole one of its key.
fn reads_other_keys(request: Request<'_>) -> bool {
    (2..request.len().saturating_sub(1)).any(|index| {
        let word = request.arg(index);
        let is_pattern = word.eq_ignore_ascii_case(b"by") || word.eq_ignore_ascii_case(b"get");
        is_pattern && request.arg(index + 1).contains(&b'*')
    })
}

fn execute(call: &mut Call<'_, '_>, may_store: bool) -> CommandResult {
    let (request, database) = (call.request, call.database);
    let is_confined =
        call.transaction.is_eventually_consistent() || !call.transaction.covers_everything();
    let mut options = Options::parse(request, may_store, is_confined)?;
    let key = request.arg(1);
    let loader = call.loader();
    let found = call.transaction.get(database, key);
    let kind = found.map(Entry::kind);
    if !matches!(kind, None | Some(Kind::List | Kind::Set | Kind::SortedSet)) {
        return Err(CommandError::WrongType);
    }
    found.map_or(Ok(()), |entry| loader.load_whole_with(entry, ELEMENT_BYTES))?;
    let _memory = reserve(
        call.node,
        found.map_or(0, Entry::element_count) * ELEMENT_BYTES,
    )?;
    // The order of a set's members differs between nodes, so a result that must be the same everywhere is sorted.
    if kind == Some(Kind::Set)
        && options.keeps_order
        && (options.store.is_some() || call.transaction.is_of_several())
    {
        options.keeps_order = false;
        options.is_alphabetic = true;
        options.by = None;
    }
    answer(call, &options)
}

/// Begins again with the values of some keys. That happens at most once for `BY` and once for `GET`.
fn load_and_answer(
    call: &mut Call<'_, '_>,
    options: &Options<'_>,
    keys: &BTreeSet<Vec<u8>>,
) -> CommandResult {
    call.load_values(
        call.database,
        &Vec::from_iter(keys.iter().map(Vec::as_slice)),
    )?;
    answer(call, options)
}

fn answer(call: &mut Call<'_, '_>, options: &Options<'_>) -> CommandResult {
    let (key, database) = (call.request.arg(1), call.database);
    let transaction = &*call.transaction;
    let elements = transaction
        .find(database, key)
        .map_or_else(Vec::new, |entry| elements(entry, options));
    let elements: Vec<&[u8]> = elements.iter().map(|element| &**element).collect();
    let range = options.range(elements.len());
    let elements = if options.keeps_order {
        elements
    } else {
        let cold = pattern::cold_keys(options.by.as_slice(), &elements, database, transaction);
        if !cold.is_empty() {
            return load_and_answer(call, options, &cold);
        }
        let look_up = |pattern, element| pattern::look_up(pattern, element, database, transaction);
        let weighed = weigh(elements, options, look_up)?;
        order::sorted(weighed, options, range.clone())
    };
    let chosen = &elements[range];
    let cold = pattern::cold_keys(&options.get, chosen, database, transaction);
    if !cold.is_empty() {
        return load_and_answer(call, options, &cold);
    }
    match options.store {
        None => {
            call.reply.array(chosen.len() * options.get.len().max(1));
            for result in results(transaction, database, options, chosen) {
                match result {
                    Some(value) => call.reply.bulk(&value),
                    None => call.reply.null(),
                }
                if call.reply.has_overflowed() {
                    break;
                }
            }
            Ok(())
        }
        Some(destination) => {
            let values = results(transaction, database, options, chosen);
            // Only patterns can make the result larger than the data.
            let limit = match options.get.is_empty() {
                true => usize::MAX,
                false => limit::of_server(&call.node.config.load()),
            };
            let memory = &mut WorkingSet::new(call.node);
            let values = copies(values, limit, memory)?;
            store(call, destination, &values)
        }
    }
}

/// Returns all elements in their present order. If they stay unsorted, `DESC` reverses lists and sorted sets.
fn elements<'e>(entry: &'e Entry, options: &Options<'_>) -> Vec<Text<'e>> {
    let is_reversed = options.keeps_order && options.is_descending;
    if let Some(list) = entry.list() {
        return directed(list.values(), is_reversed);
    }
    if let Some(set) = entry.sorted_set() {
        return directed(set.members().map(|(member, _)| member), is_reversed);
    }
    entry
        .set()
        .map_or_else(Vec::new, |set| set.members().collect())
}

fn directed<'e>(
    elements: impl DoubleEndedIterator<Item = Text<'e>>,
    is_reversed: bool,
) -> Vec<Text<'e>> {
    if is_reversed {
        elements.rev().collect()
    } else {
        elements.collect()
    }
}

/// Returns the elements with their sort keys.
fn weigh<'e>(
    elements: Vec<&'e [u8]>,
    options: &Options<'e>,
    look_up: impl Fn(&'e [u8], &'e [u8]) -> Option<Text<'e>>,
) -> Result<Vec<Weighed<'e>>, CommandError> {
    let weigh = |element| {
        let text = match options.by {
            None => Some(Text::from(element)),
            Some(pattern) => look_up(pattern, element),
        };
        let weight = if options.is_alphabetic {
            Weight::Text(text)
        } else {
            Weight::Score(
                text.as_deref()
                    .map_or(Some(0.0), order::score)
                    .ok_or(NOT_A_SCORE)?,
            )
        };
        Ok(Weighed { element, weight })
    };
    elements.into_iter().map(weigh).collect()
}

const NOT_A_SCORE: CommandError =
    CommandError::line("ERR One or more scores can't be converted into double");

/// Returns the values to return or store, for one element after the other.
fn results<'e>(
    transaction: &'e Transaction<'_>,
    database: DatabaseId,
    options: &'e Options<'_>,
    elements: &'e [&'e [u8]],
) -> impl Iterator<Item = Option<Text<'e>>> {
    elements.iter().flat_map(move |element| {
        let own = options.get.is_empty().then_some(Some(Text::from(*element)));
        let gets = options
            .get
            .iter()
            .map(move |pattern| pattern::look_up(pattern, element, database, transaction));
        own.into_iter().chain(gets)
    })
}

/// Copies the results, unless that takes more than `limit` bytes.
fn copies<'e>(
    values: impl Iterator<Item = Option<Text<'e>>>,
    mut limit: usize,
    memory: &mut WorkingSet<'_>,
) -> Result<Vec<Vec<u8>>, CommandError> {
    const TOO_LARGE: CommandError =
        CommandError::line("ERR The result exceeds max-reply-size. Nothing was stored.");
    let copy = |value: Text<'_>| {
        limit = limit
            .checked_sub(size_of::<Vec<u8>>() + value.len())
            .ok_or(TOO_LARGE)?;
        memory.grow(2 * size_of::<Vec<u8>>() + value.len())?;
        Ok(value.to_vec())
    };
    values.map(Option::unwrap_or_default).map(copy).collect()
}

/// Stores the results as a list. An empty result deletes the key.
fn store(call: &mut Call<'_, '_>, key: &[u8], values: &[Vec<u8>]) -> CommandResult {
    let old = call.transaction.overwritten_kind(call.database, key);
    let positions = Vec::from_iter(Position::of_new_list(
        values.len(),
        call.transaction.incarnation(),
    ));
    let elements = positions
        .iter()
        .zip(values)
        .map(|(position, value)| (position.as_bytes(), &value[..], None));
    let is_there = whole_values::store(call, (key, Kind::List), values.len(), elements)?;
    call.transaction.notify_overwritten(call.database, key, old);
    call.notify_stored(EventClasses::LIST, "sortstore", key, is_there);
    call.reply.integer(values.len() as i64);
    Ok(())
}
