//! The commands, and what they share of arguments and replies.

mod aggregate;
mod grep;
mod info;
mod read;
mod write;

use coterie_protocol::ReplyWriter;
use coterie_protocol::text::{parse_i64, parse_u64_lenient};
use coterie_types::command::{Call, Error, Outcome};

use crate::array::Array;
use crate::element::Element;
use crate::{INDEX_MAX, Span};

pub use aggregate::arop;
pub use grep::argrep;
pub use info::arinfo;
pub use read::{arcount, arget, argetrange, arlastitems, arlen, armget, arnext, arscan};
pub use write::{ardel, ardelrange, arinsert, armset, arring, arseek, arset};

const SYNTAX: Error = Error::line("ERR syntax error");
const INVALID_INDEX: Error = Error::line("ERR invalid array index");

/// The work of passing an element, besides a nanosecond for each of its bytes, and that of finding one.
const VISIT_NANOSECONDS: usize = 20;
const LOOKUP_NANOSECONDS: usize = 200;

fn array<'a>(call: &Call<'a, '_>) -> Outcome<Option<&'a Array>> {
    call.get(call.request.arg(1))
}

fn is(word: &[u8], name: &str) -> bool {
    word.eq_ignore_ascii_case(name.as_bytes())
}

fn index(text: &[u8]) -> Outcome<u64> {
    parse_u64_lenient(text)
        .filter(|it| *it <= INDEX_MAX)
        .ok_or(INVALID_INDEX)
}

fn limit(text: &[u8]) -> Outcome<usize> {
    match parse_i64(text) {
        None => Err(Error::line("ERR value is not an integer or out of range")),
        Some(..=0) => Err(Error::line("ERR LIMIT must be positive")),
        Some(limit) => Ok(limit as usize),
    }
}

/// The indexes from one to another, in either direction.
#[derive(Clone, Copy)]
struct Walk {
    from: u64,
    to: u64,
}

impl Walk {
    fn parse(call: &Call<'_, '_>, at: usize) -> Outcome<Walk> {
        Ok(Walk {
            from: index(call.request.arg(at))?,
            to: index(call.request.arg(at + 1))?,
        })
    }

    fn span(self) -> Span {
        self.from.min(self.to)..=self.from.max(self.to)
    }

    fn elements<'a>(
        self,
        array: Option<&'a Array>,
    ) -> Box<dyn Iterator<Item = (u64, Element<'a>)> + 'a> {
        match array {
            None => Box::new(std::iter::empty()),
            Some(array) if self.from <= self.to => Box::new(array.ascending(self.span())),
            Some(array) => Box::new(array.descending(self.span())),
        }
    }

    /// Returns what is at each index.
    fn positions(self, array: Option<&Array>) -> impl Iterator<Item = Option<Element<'_>>> {
        let mut elements = self.elements(array).peekable();
        (0..=self.from.abs_diff(self.to))
            .map(move |step| Some(elements.next_if(|it| it.0.abs_diff(self.from) == step)?.1))
    }
}

/// Returns the positions from an index down to 0, and then from the end of the array.
fn backwards(array: &Array, newest: u64) -> impl Iterator<Item = Option<Element<'_>>> {
    [newest, array.length().saturating_sub(1)]
        .into_iter()
        .flat_map(|from| Walk { from, to: 0 }.positions(Some(array)))
}

fn allow_visit(call: &Call<'_, '_>, element: Option<Element<'_>>) -> Outcome {
    call.host
        .allow_work(VISIT_NANOSECONDS + element.map_or(0, |it| it.encoded().len()))
}

/// Counts the elements of a span.
fn count_in(call: &Call<'_, '_>, array: &Array, span: &Span) -> Outcome<usize> {
    call.host.allow_work(
        LOOKUP_NANOSECONDS + array.count().min((span.end() - span.start()) as usize) * 4,
    )?;
    Ok(array.count_in(span))
}

fn reply_element(call: &mut Call<'_, '_>, element: Option<Element<'_>>) -> Outcome {
    allow_visit(call, element)?;
    match element {
        Some(element) => call.reply.bulk(element.text(&mut Default::default())),
        None => call.reply.null(),
    }
    Ok(())
}

fn reply_pair(call: &mut Call<'_, '_>, index: u64, element: Element<'_>) -> Outcome {
    call.reply.array(2);
    reply_number(call.reply, index);
    reply_element(call, Some(element))
}

fn reply_number(reply: &mut ReplyWriter<'_>, number: u64) {
    match i64::try_from(number) {
        Ok(number) => reply.integer(number),
        Err(_) => reply.big_number(&number.to_string()),
    }
}
