//! Adding members and changing scores: `ZADD`, `ZINCRBY`.

use coterie_base::events::EventClasses;
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_protocol::Request;
use coterie_protocol::text::parse_f64;
use coterie_store::Score;
use coterie_store::effect::Effect;
use hashbrown::HashMap;
use smallvec::SmallVec;

use super::{Packing, change, scored, sorted_set};

/// Options of `ZADD`.
#[derive(Clone, Copy, Default, Debug)]
pub struct Options {
    /// `NX`: existing members are left unchanged.
    pub only_new: bool,
    /// `XX`: no member is added.
    pub only_existing: bool,
    /// `GT`: scores only increase.
    only_greater: bool,
    /// `LT`: scores only decrease.
    only_less: bool,
    /// `CH`: the reply also counts members whose score changed.
    pub counts_changes: bool,
    /// `INCR`: the score is added to the present one, and the reply is the sum.
    increments: bool,
}

/// Whether a request that adds members has no options. They come first, so a score in their place means that there are
/// none.
pub fn has_no_options(request: Request<'_>) -> bool {
    request
        .get(2)
        .is_some_and(|score| parse_f64(score).is_some())
}

/// `ZADD`: adds members, or changes their scores.
pub fn zadd(call: &mut Call<'_, '_>) -> CommandResult {
    parse_and_add(call, Options::default())
}

/// `ZINCRBY`: adds to the score of a member.
pub fn zincrby(call: &mut Call<'_, '_>) -> CommandResult {
    let increments = true;
    parse_and_add(
        call,
        Options {
            increments,
            ..Options::default()
        },
    )
}

fn parse_and_add(call: &mut Call<'_, '_>, mut options: Options) -> CommandResult {
    let pairs = options.parse(call.request.skip(2));
    if pairs.is_empty() || !pairs.len().is_multiple_of(2) {
        return Err(CommandError::Syntax);
    }
    options.check(pairs.len() / 2)?;
    let pair = |index| {
        let score = parse_f64(pairs.arg(index)).ok_or(CommandError::NotFloat)?;
        Ok((score, pairs.arg(index + 1)))
    };
    let members: Result<SmallVec<_, 1>, CommandError> =
        (0..pairs.len()).step_by(2).map(pair).collect();
    add(call, options, &members?)
}

impl Options {
    /// Parses the options at the start of a request, and returns the rest.
    fn parse<'a>(&mut self, request: Request<'a>) -> Request<'a> {
        for (index, word) in request.iter().enumerate() {
            let is = |name: &[u8]| word.eq_ignore_ascii_case(name);
            match () {
                () if is(b"nx") => self.only_new = true,
                () if is(b"xx") => self.only_existing = true,
                () if is(b"gt") => self.only_greater = true,
                () if is(b"lt") => self.only_less = true,
                () if is(b"ch") => self.counts_changes = true,
                () if is(b"incr") => self.increments = true,
                () => return request.skip(index),
            }
        }
        Request::EMPTY
    }

    /// Checks that the options are compatible with each other and with the number of members.
    pub(super) fn check(&self, members: usize) -> CommandResult {
        if self.only_new && self.only_existing {
            return Err(CommandError::line(
                "ERR XX and NX options at the same time are not compatible",
            ));
        }
        let orders = usize::from(self.only_greater) + usize::from(self.only_less);
        if orders + usize::from(self.only_new) > 1 {
            return Err(CommandError::line(
                "ERR GT, LT, and/or NX options at the same time are not compatible",
            ));
        }
        if self.increments && members > 1 {
            return Err(CommandError::line(
                "ERR INCR option supports a single increment-element pair",
            ));
        }
        Ok(())
    }

    /// Returns the new score of a member; `None` if the member is left as it is.
    pub(super) fn decide(&self, old: Option<f64>, score: f64) -> Result<Option<f64>, CommandError> {
        let Some(old) = old else {
            return Ok((!self.only_existing).then_some(score));
        };
        if self.only_new {
            return Ok(None);
        }
        let new = if self.increments { old + score } else { score };
        if new.is_nan() {
            return Err(CommandError::line(
                "ERR resulting score is not a number (NaN)",
            ));
        }
        let is_refused = self.only_less && new >= old || self.only_greater && new <= old;
        Ok((!is_refused).then_some(new))
    }
}

/// Adds members with their scores to the call's key, or updates existing ones. The reply is that of `ZADD`.
pub fn add(call: &mut Call<'_, '_>, options: Options, members: &[(f64, &[u8])]) -> CommandResult {
    let (node, key) = (call.node, call.request.arg(1));
    // In an eventually consistent database, unchanged scores are written too: another replica may have a different one.
    let is_eventually_consistent = call.transaction.is_eventually_consistent();
    let set = sorted_set(call)?;
    let mut packing = Packing::of(set, &node.config.load());
    let mut writes: SmallVec<(&[u8], f64), 1> = SmallVec::new();
    // Index in `writes` of each member, since a member may be given more than once.
    let mut written: HashMap<&[u8], usize> = HashMap::new();
    let (mut added, mut updated, mut latest) = (0, 0, None);
    for &(score, member) in members {
        let earlier = written.get(member).copied();
        let old = match earlier {
            Some(index) => Some(writes[index].1),
            None => set.and_then(|set| set.score(member)),
        };
        let Some(new) = options.decide(old, score)? else {
            continue;
        };
        latest = Some(new);
        let is_changed = old.is_some_and(|old| old != new);
        added += i64::from(old.is_none());
        updated += i64::from(is_changed);
        if old.is_none() {
            packing.add(member);
        }
        let kept = packing.kept(new);
        match earlier {
            Some(index) if is_changed => writes[index].1 = kept,
            None if is_changed || old.is_none() || is_eventually_consistent => {
                if members.len() > 1 {
                    written.insert(member, writes.len());
                }
                writes.push((member, kept));
            }
            _ => {}
        }
    }
    write(call, key, &writes)?;
    if added + updated > 0 {
        let event = if options.increments { "zincr" } else { "zadd" };
        call.notify(EventClasses::SORTED_SET, event, key);
    }
    match (options.increments, latest) {
        (true, Some(score)) => call.reply.double_in(call.node.doubles(), score),
        (true, None) => call.reply.null(),
        (false, _) if options.counts_changes => call.reply.integer(added + updated),
        (false, _) => call.reply.integer(added),
    }
    Ok(())
}

fn write(call: &mut Call<'_, '_>, key: &[u8], writes: &[(&[u8], f64)]) -> CommandResult {
    let encoded = |(_, score): &(&[u8], f64)| Score::encode(*score);
    let scores: SmallVec<[u8; 8], 1> = writes.iter().map(encoded).collect();
    let effects: SmallVec<Effect<'_>, 1> = writes
        .iter()
        .zip(&scores)
        .map(|((member, _), score)| scored(key, member, score))
        .collect();
    change(call, &effects)
}
