//! Removal of the members with the lowest or highest scores: `ZPOPMIN`, `ZPOPMAX`, `ZMPOP`.

use std::ops::Range;

use coterie_base::events::EventClasses;
use coterie_executor::spec::Positions;
use coterie_executor::working_memory::{check_reply, reserve_copies};
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_protocol::text::{DoubleFormat, parse_i64};
use coterie_protocol::{ReplyWriter, Request};
use coterie_store::Text;
use coterie_store::effect::Effect;
use smallvec::SmallVec;

use super::{Form, Scored, borrowed, change, removed};
use crate::count::positive_count;
use crate::value::sorted_set_of;

/// End of the sorted set from which members are popped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum End {
    /// Lowest scores.
    Min,
    /// Highest scores.
    Max,
}

impl End {
    /// Parses `MIN` or `MAX`.
    pub fn parse(word: &[u8]) -> Result<Self, CommandError> {
        match () {
            () if word.eq_ignore_ascii_case(b"min") => Ok(End::Min),
            () if word.eq_ignore_ascii_case(b"max") => Ok(End::Max),
            () => Err(CommandError::Syntax),
        }
    }

    /// Returns the event of a pop from this end.
    pub fn event(self) -> &'static str {
        match self {
            End::Min => "zpopmin",
            End::Max => "zpopmax",
        }
    }
}

/// `ZPOPMIN`: removes and returns the members with the lowest scores.
pub fn zpopmin(call: &mut Call<'_, '_>) -> CommandResult {
    pop_some(call, End::Min)
}

/// `ZPOPMAX`: removes and returns the members with the highest scores.
pub fn zpopmax(call: &mut Call<'_, '_>) -> CommandResult {
    pop_some(call, End::Max)
}

fn pop_some(call: &mut Call<'_, '_>, end: End) -> CommandResult {
    let count = match call.request.len() {
        2 => return pop_one(call, end),
        3 => {
            let count = parse_i64(call.request.arg(2)).ok_or(CommandError::NotPositive)?;
            usize::try_from(count).map_err(|_| CommandError::NotPositive)?
        }
        _ => return Err(CommandError::Syntax),
    };
    let key = call.request.arg(1);
    pop(call, key, (end, count), |reply, doubles, members| {
        let form = Form::new(true, reply.version());
        form.write(reply, doubles, members.len(), borrowed(members));
    })
}

/// Removes one member, and writes it with its score as a flat array.
fn pop_one(call: &mut Call<'_, '_>, end: End) -> CommandResult {
    let key = call.request.arg(1);
    let set = sorted_set_of(call.transaction.get(call.database, key))?;
    let found = set.and_then(|set| match end {
        End::Min => set.member_at(0),
        End::Max => set.member_at(set.len().checked_sub(1)?),
    });
    let bytes = found.map_or(0, |(member, _)| member.len());
    call.offload_policy.allow_bytes(bytes)?;
    check_reply(call.node, bytes)?;
    Form::Flat.write(
        call.reply,
        call.node.doubles(),
        found.iter().len(),
        found.into_iter(),
    );
    if let Some((member, _)) = found {
        let member = SmallVec::<u8, 64>::from(&*member);
        change(call, &[removed(key, &member)])?;
        call.notify_taken(EventClasses::SORTED_SET, end.event(), key);
    }
    Ok(())
}

/// Removes up to `count` members from an end of the sorted set at a key. `write` makes the reply of them, the outermost first.
pub fn pop(
    call: &mut Call<'_, '_>,
    key: &[u8],
    (end, count): (End, usize),
    write: impl FnOnce(&mut ReplyWriter<'_>, DoubleFormat, &[Scored]),
) -> CommandResult {
    let set = sorted_set_of(call.transaction.get(call.database, key))?;
    let _memory = set.map_or(Ok(None), |set| {
        call.offload_policy.allow_part(set, set.len().min(count))?;
        reserve_copies(call.node, set, set.len().min(count))
    })?;
    let members: Vec<Scored> = set.map_or_else(Vec::new, |set| {
        let owned = |(member, score): (Text<'_>, f64)| (member.to_vec(), score);
        match end {
            End::Min => set.members().take(count).map(owned).collect(),
            End::Max => set.members().rev().take(count).map(owned).collect(),
        }
    });
    write(call.reply, call.node.doubles(), &members);
    let effects: Vec<Effect<'_>> = members
        .iter()
        .map(|(member, _)| removed(key, member))
        .collect();
    change(call, &effects)?;
    if !effects.is_empty() {
        call.notify_taken(EventClasses::SORTED_SET, end.event(), key);
    }
    Ok(())
}

/// Returns the first of these keys that exists. It is an error if that key does not hold a sorted set.
pub fn first_sorted_set<'c>(
    call: &mut Call<'c, '_>,
    keys: Range<usize>,
) -> Result<Option<&'c [u8]>, CommandError> {
    let request = call.request;
    for index in keys {
        let key = request.arg(index);
        let patience = call.resumption();
        let entry = call.transaction.get(call.database, key);
        if patience.ignores(key, entry) {
            continue;
        }
        if sorted_set_of(entry)?.is_some() {
            return Ok(Some(key));
        }
    }
    Ok(None)
}

/// `ZMPOP`: removes and returns members from the first sorted set that exists.
pub fn zmpop(call: &mut Call<'_, '_>) -> CommandResult {
    let many = Many::parse(call.request, 1)?;
    if !many.pop(call)? {
        call.reply.null_array();
    }
    Ok(())
}

/// Returns the positions of the keys of `ZMPOP`.
pub fn keys_of_zmpop(request: Request<'_>) -> Positions {
    Positions::counted(request, 1)
}

/// Arguments of `ZMPOP` and `BZMPOP`, which pop members from the first sorted set that exists.
pub struct Many {
    /// Positions of the keys among the arguments.
    pub keys: Range<usize>,
    end: End,
    count: usize,
}

impl Many {
    /// Parses the arguments from the number of keys on, which is at position `index`.
    pub fn parse(request: Request<'_>, index: usize) -> Result<Self, CommandError> {
        let keys = positive_count(request.arg(index))
            .map_err(|_| CommandError::line("ERR numkeys should be greater than 0"))?;
        let keys = index + 1..keys.saturating_add(index + 1);
        let mut words = request.skip(keys.end).iter();
        let end = End::parse(words.next().ok_or(CommandError::Syntax)?)?;
        let mut count = None;
        while let Some(word) = words.next() {
            let value = words.next().filter(|_| word.eq_ignore_ascii_case(b"count"));
            let number = value.filter(|_| count.is_none());
            let number = number.ok_or(CommandError::Syntax)?;
            count = Some(positive_count(number)?);
        }
        let count = count.unwrap_or(1);
        Ok(Many { keys, end, count })
    }

    /// Removes members and writes them to the reply. Returns false if none of the keys exists.
    pub fn pop(&self, call: &mut Call<'_, '_>) -> Result<bool, CommandError> {
        let Some(key) = first_sorted_set(call, self.keys.clone())? else {
            return Ok(false);
        };
        pop(
            call,
            key,
            (self.end, self.count),
            |reply, doubles, members| {
                reply.array(2);
                reply.bulk(key);
                Form::Pairs.write(reply, doubles, members.len(), borrowed(members));
            },
        )?;
        Ok(true)
    }
}
