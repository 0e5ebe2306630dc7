//! Random elements of a collection (`HRANDFIELD`, `SRANDMEMBER`, `SPOP`, `ZRANDMEMBER`).

use std::borrow::Cow;

use coterie_executor::call::offload_policy::OffloadPolicy;
use coterie_executor::node::Node;
use coterie_executor::{CommandError, CommandResult, working_memory};
use coterie_protocol::text::parse_i64;
use coterie_protocol::{ReplyWriter, Request, RespVersion};
use coterie_store::{HashView, Score, SetView, SortedSetView, Weighed};
use hashbrown::HashSet;

/// A collection is sampled if it has more than this many times the requested elements. Otherwise it is listed.
const SAMPLED_SHARE: usize = 3;

/// Minimum length of an element in a reply, in bytes: that of an empty bulk string.
const ELEMENT_BYTES_MIN: u64 = 6;

/// An element and its value, which is empty in a set.
pub type Pair<'h> = (Cow<'h, [u8]>, Cow<'h, [u8]>);

/// A collection to draw elements from.
pub(crate) trait Sampled<'h>: Weighed {
    /// Returns the number of elements.
    fn len(self) -> usize;
    /// Returns all elements.
    fn list(self) -> Vec<Pair<'h>>;
    /// Returns a random element.
    fn near(self, random: u64) -> Option<Pair<'h>>;
}

impl<'h> Sampled<'h> for HashView<'h> {
    fn len(self) -> usize {
        self.len()
    }

    fn list(self) -> Vec<Pair<'h>> {
        self.pairs().map(|(f, v)| (f.into(), v.into())).collect()
    }

    fn near(self, random: u64) -> Option<Pair<'h>> {
        let mut drawn = None;
        self.sample(random, 1, |field, value| {
            drawn = Some((field.to_vec().into(), value.to_vec().into()));
        });
        drawn
    }
}

impl<'h> Sampled<'h> for SetView<'h> {
    fn len(self) -> usize {
        self.len()
    }

    fn list(self) -> Vec<Pair<'h>> {
        self.members()
            .map(|member| (member.into(), Cow::default()))
            .collect()
    }

    fn near(self, random: u64) -> Option<Pair<'h>> {
        let mut drawn = None;
        self.sample(random, 1, |member| {
            drawn = Some((member.to_vec().into(), Cow::default()));
        });
        drawn
    }
}

impl<'h> Sampled<'h> for SortedSetView<'h> {
    fn len(self) -> usize {
        self.len()
    }

    fn list(self) -> Vec<Pair<'h>> {
        let encoded = |score| Score::encode(score).to_vec().into();
        self.members()
            .map(|(member, score)| (member.into(), encoded(score)))
            .collect()
    }

    fn near(self, random: u64) -> Option<Pair<'h>> {
        let mut drawn = None;
        self.sample(random, 1, |member, score| {
            let score = Score::encode(score).to_vec();
            drawn = Some((member.to_vec().into(), score.into()));
        });
        drawn
    }
}

/// Draws elements with replacement.
pub enum Urn<'h, E> {
    /// All elements, which have the same chance.
    Listed(Vec<Pair<'h>>),
    /// A large collection, which draws its elements itself.
    Sampled(E),
}

impl<'h, E: Sampled<'h>> Urn<'h, E> {
    /// Prepares for drawing about `count` elements.
    pub fn new(elements: E, count: usize) -> Self {
        if elements.len() / SAMPLED_SHARE <= count {
            Urn::Listed(elements.list())
        } else {
            Urn::Sampled(elements)
        }
    }

    /// Draws an element; `None` if there is none.
    pub fn draw(&self) -> Option<Pair<'h>> {
        match self {
            Urn::Listed(pairs) if pairs.is_empty() => None,
            Urn::Listed(pairs) => Some(pairs[rand::random_range(0..pairs.len())].clone()),
            Urn::Sampled(elements) => elements.near(rand::random()),
        }
    }
}

/// Returns `count` different elements, or all if there are fewer.
pub(crate) fn distinct<'h, E: Sampled<'h>>(elements: E, count: usize) -> Vec<Pair<'h>> {
    if count < elements.len()
        && let urn @ Urn::Sampled(_) = Urn::new(elements, count)
    {
        // There are far more elements than requested, so that few are drawn twice.
        let mut chosen = HashSet::with_capacity(count);
        while chosen.len() < count
            && let Some(pair) = urn.draw()
        {
            chosen.insert(pair);
        }
        return chosen.into_iter().collect();
    }
    let mut all = elements.list();
    let count = count.min(all.len());
    let chosen = rand::seq::index::sample(&mut rand::rng(), all.len(), count);
    chosen
        .into_iter()
        .map(|index| std::mem::take(&mut all[index]))
        .collect()
}

/// Arguments of `HRANDFIELD` and `ZRANDMEMBER` after the key.
#[derive(Clone, Copy)]
pub struct Choice {
    /// Number of elements. If it is negative, an element may be chosen more than once.
    count: i64,
    with_values: bool,
}

impl Choice {
    /// Returns the number of elements in the reply, given that in the collection.
    fn drawn_from(self, len: usize) -> usize {
        let wanted = usize::try_from(self.count.unsigned_abs()).unwrap_or(usize::MAX);
        if self.count < 0 {
            wanted
        } else {
            wanted.min(len)
        }
    }

    /// Parses the arguments; `None` if there are none. `word` is the option that requests the values.
    pub fn parse(request: Request<'_>, word: &[u8]) -> Result<Option<Choice>, CommandError> {
        let Some(count) = request.get(2) else {
            return Ok(None);
        };
        let count = parse_i64(count).ok_or(CommandError::NotInteger)?;
        if count == i64::MIN {
            return Err(CommandError::line(
                "ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807",
            ));
        }
        let with_values = match request.get(3) {
            None => false,
            Some(last) if request.len() == 4 && last.eq_ignore_ascii_case(word) => true,
            Some(_) => return Err(CommandError::Syntax),
        };
        // Redis counts the reply's elements, two for each pair, in the same integer type.
        if with_values && count.unsigned_abs() > i64::MAX.unsigned_abs() / 2 {
            return Err(CommandError::OutOfRange);
        }
        Ok(Some(Choice { count, with_values }))
    }
}

/// Replies with random elements.
pub(crate) fn answer<'h>(
    reply: &mut ReplyWriter<'_>,
    (node, offload_policy): (&Node, &OffloadPolicy),
    elements: Option<impl Sampled<'h>>,
    choice: Option<Choice>,
    write_value: fn(&mut ReplyWriter<'_>, &[u8]),
) -> CommandResult {
    if let Some(elements) = elements {
        offload_policy.allow_part(
            elements,
            choice.map_or(1, |it| it.drawn_from(elements.len())),
        )?;
    }
    let Some(choice @ Choice { count, with_values }) = choice else {
        match elements.and_then(|elements| Urn::new(elements, 1).draw()) {
            Some((element, _)) => reply.bulk(&element),
            None => reply.null(),
        }
        return Ok(());
    };
    let Some(elements) = elements.filter(|_| count != 0) else {
        reply.array(0);
        return Ok(());
    };
    let mut answer = Answer {
        reply,
        write_value: with_values.then_some(write_value),
    };
    let wanted = choice.drawn_from(elements.len());
    let listed = wanted.saturating_mul(SAMPLED_SHARE).min(elements.len());
    let _memory = working_memory::reserve(node, 2 * listed * size_of::<Pair<'_>>())?;
    if count > 0 {
        let chosen = distinct(elements, wanted);
        answer.begin(chosen.len());
        chosen.into_iter().for_each(|pair| answer.write(pair));
        return Ok(());
    }
    let limit = node.config.load().proto_max_bulk_len;
    let too_long = || CommandError::line("ERR the reply would be longer than proto-max-bulk-len");
    // A request with a few digits must not fill the memory.
    if wanted as u64 > limit / ELEMENT_BYTES_MIN {
        return Err(too_long());
    }
    let urn = Urn::new(elements, wanted);
    answer.begin(wanted);
    for pair in (0..wanted).map_while(|_| urn.draw()) {
        answer.write(pair);
        if answer.reply.len() as u64 > limit {
            return Err(too_long());
        }
        if answer.reply.has_overflowed() {
            break;
        }
    }
    Ok(())
}

/// Elements with or without their values: pairs in RESP3, one after the other in RESP2.
struct Answer<'r, 'x> {
    reply: &'r mut ReplyWriter<'x>,
    /// Writes the value of an element; `None` if values are not requested.
    write_value: Option<fn(&mut ReplyWriter<'_>, &[u8])>,
}

impl Answer<'_, '_> {
    fn nests(&self) -> bool {
        self.write_value.is_some() && self.reply.version() == RespVersion::Resp3
    }

    fn begin(&mut self, elements: usize) {
        let is_flat = self.write_value.is_some() && !self.nests();
        self.reply
            .array(if is_flat { 2 * elements } else { elements });
    }

    fn write(&mut self, (element, value): Pair<'_>) {
        if self.nests() {
            self.reply.array(2);
        }
        self.reply.bulk(&element);
        if let Some(write_value) = self.write_value {
            write_value(self.reply, &value);
        }
    }
}
