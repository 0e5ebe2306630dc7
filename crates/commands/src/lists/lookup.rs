//! Commands that read lists: `LLEN`, `LRANGE`, `LINDEX`, `LPOS`.

use coterie_executor::call::offload_policy::OffloadPolicy;
use coterie_executor::cold::pages::{Direction, Loader};
use coterie_executor::offload::BULK_BYTES;
use coterie_executor::working_memory::WorkingSet;
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_protocol::Request;
use coterie_protocol::text::parse_i64;
use coterie_store::{ListView, Weighed};

use super::search::for_each_match;
use super::{End, index_of, indices, integer, list};
use crate::value::list_of;

/// `LLEN`: returns the number of elements.
pub fn llen(call: &mut Call<'_, '_>) -> CommandResult {
    let length = list(call)?.map_or(0, ListView::len);
    call.reply.integer(length as i64);
    Ok(())
}

/// `LRANGE`: returns the elements between two indices.
pub fn lrange(call: &mut Call<'_, '_>) -> CommandResult {
    let (first, last) = (integer(call, 2)?, integer(call, 3)?);
    let loader = call.loader();
    let entry = call.transaction.get(call.database, call.request.arg(1));
    let Some(list) = list_of(entry)? else {
        call.reply.array(0);
        return Ok(());
    };
    let range = indices(first, last, list.len());
    call.offload_policy.allow_part(list, range.len())?;
    if let OffloadPolicy::Offloaded(_) = call.offload_policy {
        let each = list.element_bytes() + BULK_BYTES;
        call.reply.reserve(range.len() * each);
    }
    call.reply.array(range.len());
    loader.read(list, range, Direction::Forward, |part, indices| {
        part.values_at(indices)
            .for_each(|value| call.reply.bulk(&value));
        Ok(!call.reply.has_overflowed())
    })
}

/// `LINDEX`: returns the element at an index.
pub fn lindex(call: &mut Call<'_, '_>) -> CommandResult {
    let index = integer(call, 2);
    let loader = call.loader();
    let entry = call.transaction.get(call.database, call.request.arg(1));
    // An invalid index is an error only if the list exists.
    let value = match list_of(entry)? {
        Some(list) => {
            let index = index_of(index?, list.len());
            loader.load_at(list, index.map_or(0..0, |it| it..it + 1))?;
            index.and_then(|index| list.value_at(index))
        }
        None => None,
    };
    call.offload_policy
        .allow_bytes(value.map_or(0, |(_, value)| value.len()))?;
    match value {
        Some((_, value)) => call.reply.bulk(&value),
        None => call.reply.null(),
    }
    Ok(())
}

/// Options of `LPOS`.
struct Search {
    /// Whether the search starts at the last element (negative `RANK`).
    backwards: bool,
    /// Number of matches to skip.
    skipped: u64,
    /// `COUNT`: maximum number of matches; `None` for a single match, which is returned without an array.
    count: Option<usize>,
    /// `MAXLEN`: maximum number of elements to compare.
    looked_at: usize,
}

impl Search {
    fn parse(options: Request<'_>) -> Result<Self, CommandError> {
        let mut search = Search {
            backwards: false,
            skipped: 0,
            count: None,
            looked_at: usize::MAX,
        };
        let mut words = options.iter();
        while let Some(option) = words.next() {
            let value = words.next().ok_or(CommandError::Syntax)?;
            let at_most = |error: &'static str| -> Result<usize, CommandError> {
                let number = parse_i64(value).and_then(|number| usize::try_from(number).ok());
                let number = number.ok_or(CommandError::line(error))?;
                Ok(if number == 0 { usize::MAX } else { number })
            };
            if option.eq_ignore_ascii_case(b"rank") {
                let rank = parse_i64(value).ok_or(CommandError::NotInteger)?;
                search.backwards = rank < 0;
                search.skipped = match rank {
                    0 => {
                        return Err(CommandError::line(
                            "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to start from the end of the list",
                        ));
                    }
                    i64::MIN => {
                        return Err(CommandError::line(
                            "ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807",
                        ));
                    }
                    rank => rank.unsigned_abs() - 1,
                };
            } else if option.eq_ignore_ascii_case(b"count") {
                search.count = Some(at_most("ERR COUNT can't be negative")?);
            } else if option.eq_ignore_ascii_case(b"maxlen") {
                search.looked_at = at_most("ERR MAXLEN can't be negative")?;
            } else {
                return Err(CommandError::Syntax);
            }
        }
        Ok(search)
    }

    /// Returns the indices of the matching elements.
    fn run(
        &self,
        context: (Loader<'_>, &OffloadPolicy),
        list: ListView<'_>,
        wanted: &[u8],
        memory: &mut WorkingSet<'_>,
    ) -> Result<Vec<usize>, CommandError> {
        let end = if self.backwards {
            End::Right
        } else {
            End::Left
        };
        let (mut matches, mut indices, mut room) = (0, Vec::new(), Ok(()));
        for_each_match(
            context,
            list,
            wanted,
            (end, self.looked_at),
            &mut |distance, _| {
                matches += 1;
                if matches > self.skipped {
                    room = memory.grow(size_of::<usize>());
                    indices.push(end.index(list.len()).abs_diff(distance));
                }
                room.is_ok() && indices.len() < self.count.unwrap_or(1)
            },
        )?;
        room.map(|()| indices)
    }
}

/// `LPOS`: returns the indices of elements with a value.
pub fn lpos(call: &mut Call<'_, '_>) -> CommandResult {
    let wanted = call.request.arg(2);
    let search = Search::parse(call.request.skip(3))?;
    let (loader, offload_policy) = (call.loader(), call.offload_policy);
    let mut memory = WorkingSet::new(call.node);
    let found = match list(call)? {
        Some(list) => search.run((loader, offload_policy), list, wanted, &mut memory)?,
        None => Vec::new(),
    };
    match (search.count, found.first()) {
        (Some(_), _) => {
            call.reply.array(found.len());
            found
                .iter()
                .for_each(|&index| call.reply.integer(index as i64));
        }
        (None, Some(&index)) => call.reply.integer(index as i64),
        (None, None) => call.reply.null(),
    }
    Ok(())
}
