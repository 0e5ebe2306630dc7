//! Members in a range: `ZRANGE` and its older forms, `ZRANGESTORE`.

use std::ops::Range;

use coterie_executor::working_memory::WorkingSet;
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_protocol::Request;
use coterie_protocol::text::parse_i64;
use coterie_store::SortedSetView;

use super::bounds::{By, Span};
use super::{Form, copies, replace};
use crate::value::{is_compact_sorted_set, sorted_set_of};

/// Options that a command's name implies. `None` means that the option can be given.
#[derive(Clone, Copy)]
struct Preset {
    by: Option<By>,
    reverse: Option<bool>,
}

impl Preset {
    const fn new(by: By, reverse: bool) -> Self {
        Preset {
            by: Some(by),
            reverse: Some(reverse),
        }
    }
}

/// `ZRANGE` and `ZRANGESTORE` take all options as arguments.
const NOTHING: Preset = Preset {
    by: None,
    reverse: None,
};

/// `ZRANGE`: returns the members in a range of ranks, scores or members.
pub fn zrange(call: &mut Call<'_, '_>) -> CommandResult {
    answer(call, NOTHING)
}

/// `ZREVRANGE`: returns the members in a range of ranks, the highest score first.
pub fn zrevrange(call: &mut Call<'_, '_>) -> CommandResult {
    answer(call, Preset::new(By::Rank, true))
}

/// `ZRANGEBYSCORE`: returns the members in a range of scores.
pub fn zrangebyscore(call: &mut Call<'_, '_>) -> CommandResult {
    answer(call, Preset::new(By::Score, false))
}

/// `ZREVRANGEBYSCORE`: returns the members in a range of scores, the highest first.
pub fn zrevrangebyscore(call: &mut Call<'_, '_>) -> CommandResult {
    answer(call, Preset::new(By::Score, true))
}

/// `ZRANGEBYLEX`: returns the members between two members.
pub fn zrangebylex(call: &mut Call<'_, '_>) -> CommandResult {
    answer(call, Preset::new(By::Member, false))
}

/// `ZREVRANGEBYLEX`: returns the members between two members, the last first.
pub fn zrevrangebylex(call: &mut Call<'_, '_>) -> CommandResult {
    answer(call, Preset::new(By::Member, true))
}

fn answer(call: &mut Call<'_, '_>, preset: Preset) -> CommandResult {
    let query = Query::parse(call.request.skip(1), preset, false)?;
    let config = call.node.config.load();
    let set = sorted_set_of(call.transaction.get(call.database, query.key))?;
    let Some(set) = set else {
        match query.must_exist {
            true => call.reply.null_array(),
            false => call.reply.array(0),
        }
        return Ok(());
    };
    let ranks = query.ranks(set, is_compact_sorted_set(set, &config));
    call.offload_policy.allow_part(set, ranks.len())?;
    let form = Form::new(query.with_scores, call.reply.version());
    let (count, members) = (ranks.len(), set.members_at(ranks));
    if query.reverse {
        form.write(
            call.reply,
            config.redis_version.doubles(),
            count,
            members.rev(),
        );
    } else {
        form.write(call.reply, config.redis_version.doubles(), count, members);
    }
    Ok(())
}

/// `ZRANGESTORE`: stores the result of `ZRANGE`.
pub fn zrangestore(call: &mut Call<'_, '_>) -> CommandResult {
    let request = call.request;
    let query = Query::parse(request.skip(2), NOTHING, true)?;
    let config = call.node.config.load();
    call.transaction.count_lookups();
    let set = sorted_set_of(call.transaction.get(call.database, query.key))?;
    let ranks = set.map_or(0..0, |set| {
        query.ranks(set, is_compact_sorted_set(set, &config))
    });
    set.map_or(Ok(()), |set| {
        call.offload_policy.allow_part(set, ranks.len())
    })?;
    let memory = &mut WorkingSet::new(call.node);
    let members = set.map_or(Ok(Vec::new()), |set| copies(set.members_at(ranks), memory))?;
    replace(call, "zrangestore", request.arg(1), &members)
}

/// Parsed arguments of the range commands.
struct Query<'a> {
    key: &'a [u8],
    span: Span<'a>,
    reverse: bool,
    /// `LIMIT`: number of members to skip; a negative number skips all.
    offset: i64,
    /// `LIMIT`: maximum number of members; a negative number means no limit.
    limit: i64,
    with_scores: bool,
    /// `XX`: a missing key gives null instead of no members.
    must_exist: bool,
}

impl<'a> Query<'a> {
    /// Parses a key, both ends of the range, and the options.
    fn parse(request: Request<'a>, preset: Preset, stores: bool) -> Result<Self, CommandError> {
        let Preset {
            mut by,
            mut reverse,
        } = preset;
        let (mut offset, mut limit, mut with_scores) = (0, -1, false);
        let mut must_exist = false;
        let options = request.skip(3);
        let mut index = 0;
        while let Some(word) = options.get(index) {
            let is = |name: &[u8]| word.eq_ignore_ascii_case(name);
            let integer = |at| parse_i64(options.arg(at)).ok_or(CommandError::NotInteger);
            match () {
                () if is(b"withscores") && !stores => with_scores = true,
                () if is(b"xx") && !stores => must_exist = true,
                () if is(b"limit") && index + 2 < options.len() => {
                    offset = integer(index + 1)?;
                    limit = integer(index + 2)?;
                    index += 2;
                }
                () if is(b"rev") && reverse.is_none() => reverse = Some(true),
                () if is(b"bylex") && by.is_none() => by = Some(By::Member),
                () if is(b"byscore") && by.is_none() => by = Some(By::Score),
                () => return Err(CommandError::Syntax),
            }
            index += 1;
        }
        let (by, reverse) = (by.unwrap_or(By::Rank), reverse.unwrap_or(false));
        if limit != -1 && by == By::Rank {
            return Err(CommandError::line(
                "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX",
            ));
        }
        if with_scores && by == By::Member {
            return Err(CommandError::line(
                "ERR syntax error, WITHSCORES not supported in combination with BYLEX",
            ));
        }
        let (mut min, mut max) = (request.arg(1), request.arg(2));
        if reverse && by != By::Rank {
            std::mem::swap(&mut min, &mut max);
        }
        Ok(Query {
            key: request.arg(0),
            span: Span::parse(by, min, max)?,
            reverse,
            offset,
            limit,
            with_scores,
            must_exist,
        })
    }

    /// Returns the ranks of the members to return, counted from the lowest score.
    fn ranks(&self, set: SortedSetView<'_>, is_compact: bool) -> Range<usize> {
        let Range { start, end } = self.span.ranks(set, is_compact, self.reverse);
        if matches!(self.span, Span::Ranks(..)) {
            return start..end;
        }
        let length = end - start;
        let skipped = usize::try_from(self.offset).map_or(length, |offset| offset.min(length));
        let limit = usize::try_from(self.limit).unwrap_or(usize::MAX);
        let taken = limit.min(length - skipped);
        if self.reverse {
            end - skipped - taken..end - skipped
        } else {
            start + skipped..start + skipped + taken
        }
    }
}
