//! Turns a source's move of list elements into commands on one list each. That is how `LMOVEM` of Redis 8.10 is applied.

use coterie_protocol::text::parse_u64;
use coterie_protocol::{OwnedRequest, Request, frame};

use super::inbound::across::string;

/// A move that has succeeded at the source, so that `EXACTLY` means the same as `COUNT`.
pub struct ListMove<'r> {
    pub from: &'r [u8],
    to: &'r [u8],
    pops_left: bool,
    pushes_left: bool,
    count: u64,
    keeps_order: bool,
}

fn is(word: &[u8], name: &str) -> bool {
    word.eq_ignore_ascii_case(name.as_bytes())
}

impl<'r> ListMove<'r> {
    /// Describes the move of one element between these ends.
    pub(crate) fn of_one([from, to]: [&'r [u8]; 2], ends: [&[u8]; 2]) -> Self {
        let [pops_left, pushes_left] = ends.map(|end| is(end, "left"));
        ListMove {
            from,
            to,
            pops_left,
            pushes_left,
            count: 1,
            keeps_order: true,
        }
    }

    /// Parses `LMOVEM from to end end [COUNT|EXACTLY count OBO|BULK]`; `None` for any other request.
    pub fn parse(request: Request<'r>) -> Option<Self> {
        if !is(request.get(0)?, "lmovem") || ![5, 8].contains(&request.len()) {
            return None;
        }
        let [keys, ends] = [[1, 2], [3, 4]].map(|places| places.map(|it| request.arg(it)));
        Some(ListMove {
            count: request
                .get(6)
                .map_or(Some(1), parse_u64)
                .filter(|it| *it > 0)?,
            keeps_order: request.get(7).is_none_or(|it| is(it, "bulk")),
            ..ListMove::of_one(keys, ends)
        })
    }

    /// Returns the command that reads the elements.
    pub fn read(&self) -> OwnedRequest {
        let [first, last] = match self.pops_left {
            true => ["0".to_owned(), (self.count - 1).to_string()],
            false => [format!("-{}", self.count), "-1".to_owned()],
        };
        OwnedRequest::new(&[b"LRANGE", self.from, first.as_bytes(), last.as_bytes()])
    }

    /// Returns the commands that move the elements in its reply; `None` if there are none.
    pub fn writes(&self, reply: &[u8]) -> Option<Vec<OwnedRequest>> {
        let elements = frame::elements(reply).filter(|it| !it.is_empty())?;
        let mut elements = Vec::from_iter(elements.into_iter().filter_map(string));
        // This puts them in the order in which they are pushed.
        if (self.keeps_order && self.pushes_left) || !(self.keeps_order || self.pops_left) {
            elements.reverse();
        }
        if self.from == self.to && self.pops_left == self.pushes_left {
            // Popping them first could delete the list, and its expiry with it.
            let set = |(element, depth): (&[u8], i64)| {
                let index = if self.pops_left { depth } else { -1 - depth };
                OwnedRequest::new(&[b"LSET", self.to, index.to_string().as_bytes(), element])
            };
            return Some(elements.into_iter().rev().zip(0..).map(set).collect());
        }
        let pop: &[u8] = if self.pops_left { b"LPOP" } else { b"RPOP" };
        let push: &[u8] = if self.pushes_left { b"LPUSH" } else { b"RPUSH" };
        // If replication is given up between these two, the elements are in both lists and not in neither.
        Some(vec![
            OwnedRequest::new(&[&[push, self.to], &elements[..]].concat()),
            OwnedRequest::new(&[pop, self.from, elements.len().to_string().as_bytes()]),
        ])
    }
}
