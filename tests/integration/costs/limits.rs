//! How much a request may cost, given its job and its costs on a tenth of the elements.

use coterie_sweep::{ELEMENT_BYTES, Example, Growth};

use super::meter::Costs;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Count {
    Reply,
    Allocated,
    Reserved,
    Unreserved,
    Logged,
    Traffic,
    Messages,
}

impl Count {
    pub const ALL: [Count; 7] = [
        Count::Reply,
        Count::Allocated,
        Count::Reserved,
        Count::Unreserved,
        Count::Logged,
        Count::Traffic,
        Count::Messages,
    ];

    pub fn of(self, costs: &Costs) -> usize {
        match self {
            Count::Reply => costs.reply,
            Count::Allocated => costs.allocated,
            Count::Reserved => costs.reserved,
            Count::Unreserved => costs.unreserved,
            Count::Logged => costs.logged,
            Count::Traffic => costs.traffic,
            Count::Messages => costs.messages,
        }
    }

    /// Returns what any request may take.
    pub fn allowance(self) -> usize {
        match self {
            Count::Reply | Count::Traffic => 8 << 10,
            Count::Allocated | Count::Reserved => 64 << 10,
            Count::Unreserved => 256 << 10,
            Count::Logged => 1536,
            Count::Messages => 32,
        }
    }
}

pub struct Limits<'a> {
    pub example: &'a Example,
    /// The costs on a tenth of the elements.
    pub small: Costs,
    pub elements: usize,
}

impl Limits<'_> {
    /// Returns the value that is compared with the limit. The largest replies are never recorded, so the log of the smaller
    /// run counts too, apart from a small value that is logged whole.
    pub fn value(&self, count: Count, large: &Costs) -> usize {
        const SMALL_VALUE_BYTES: usize = 4 << 10;
        match count {
            Count::Logged => large
                .logged
                .max(self.small.logged.saturating_sub(SMALL_VALUE_BYTES)),
            _ => count.of(large),
        }
    }

    /// Returns the limit of a count that has no exception.
    pub fn of(&self, count: Count, large: &Costs) -> usize {
        let Example {
            work,
            change,
            reply,
            ..
        } = *self.example;
        let by = |growth, constant| match growth {
            Growth::Linear => self.linear(count),
            _ => constant + count.allowance(),
        };
        match count {
            Count::Reply => by(reply, 0),
            Count::Allocated | Count::Reserved => by(work, count.of(&self.small)),
            // `client-query-buffer-limit` bounds the request's own buffer.
            Count::Unreserved => self.small.unreserved + 2 * large.request + count.allowance(),
            Count::Logged => by(change, 0),
            Count::Traffic => {
                (large.request + large.reply + large.logged) * 5 / 4 + count.allowance()
            }
            Count::Messages => {
                (large.request + large.reply + large.logged) / (8 << 10) + count.allowance()
            }
        }
    }

    /// Returns the limit of a count that may grow with the elements: twice its tenfold, since buffers double. The
    /// smaller run counts as at least six copies of its elements, because it may have fitted into existing buffers.
    pub fn linear(&self, count: Count) -> usize {
        let tenfold = (10 * count.of(&self.small)).max(6 * self.elements * ELEMENT_BYTES);
        2 * tenfold + count.allowance()
    }

    /// Reports an example that does less than it says, and so would pass without testing anything.
    pub fn overstatement(&self, large: &Costs) -> Option<String> {
        if self.example.change != Growth::Nothing && large.logged == 0 {
            return Some("changes nothing".into());
        }
        (self.example.reply == Growth::Linear && large.reply < 3 * self.small.reply)
            .then(|| format!("the reply does not grow: {} bytes", large.reply))
    }
}
