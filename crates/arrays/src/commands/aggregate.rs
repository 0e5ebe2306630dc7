//! `AROP`: one result for the elements of a range.

use coterie_base::long_double::{self, LongDouble};
use coterie_protocol::text::parse_i64;
use coterie_types::command::{Call, Error, Outcome};

use super::{Walk, allow_visit, array, count_in, is};
use crate::doubles::as_double;
use crate::element::Digits;

/// The work of reading a number with 80 bits, which is done in software.
const PARSE_NANOSECONDS: usize = 500;

#[derive(Clone, Copy)]
enum Operation {
    Arithmetic(fn(LongDouble, LongDouble) -> LongDouble),
    Bitwise(fn(i64, i64) -> i64),
    Match,
    Used,
}

const OPERATIONS: [(&str, Operation); 8] = [
    ("SUM", Operation::Arithmetic(|a, b| (a + b).value)),
    (
        "MIN",
        Operation::Arithmetic(|a, b| if b < a { b } else { a }),
    ),
    (
        "MAX",
        Operation::Arithmetic(|a, b| if b > a { b } else { a }),
    ),
    ("AND", Operation::Bitwise(|a, b| a & b)),
    ("OR", Operation::Bitwise(|a, b| a | b)),
    ("XOR", Operation::Bitwise(|a, b| a ^ b)),
    ("MATCH", Operation::Match),
    ("USED", Operation::Used),
];

pub fn arop(call: &mut Call<'_, '_>) -> Outcome {
    let (request, walk) = (call.request, Walk::parse(call, 2)?);
    let found = OPERATIONS.iter().find(|it| is(request.arg(4), it.0));
    match (
        found.ok_or(Error::line("ERR unknown operation"))?.1,
        request.len(),
    ) {
        (Operation::Match, 6) => {
            let count = fold(
                call,
                walk,
                |it| (it == request.arg(5)).then_some(1),
                |a, b| a + b,
            )?;
            call.reply.integer(count.unwrap_or(0));
        }
        (Operation::Match, _) => return Err(Error::line("ERR MATCH requires a value argument")),
        (_, 6..) => return Err(Error::Arity),
        (Operation::Used, _) => {
            let count = array(call)?.map_or(Ok(0), |it| count_in(call, it, &walk.span()))?;
            call.reply.integer(count as i64);
        }
        (Operation::Bitwise(combine), _) => match fold(call, walk, integer, combine)? {
            Some(result) => call.reply.integer(result),
            None => call.reply.null(),
        },
        (Operation::Arithmetic(combine), _) => match fold(call, walk, number, combine)? {
            Some(result) => call
                .reply
                .bulk(long_double::format_significant(result).as_bytes()),
            None => call.reply.null(),
        },
    }
    Ok(())
}

/// Combines the elements that can be parsed.
fn fold<T: Copy>(
    call: &Call<'_, '_>,
    walk: Walk,
    parse: impl Fn(&[u8]) -> Option<T>,
    combine: fn(T, T) -> T,
) -> Outcome<Option<T>> {
    let (mut result, mut digits) = (None, Digits::default());
    for (_, element) in walk.elements(array(call)?) {
        allow_visit(call, Some(element))?;
        call.host.allow_work(PARSE_NANOSECONDS)?;
        if let Some(new) = parse(element.text(&mut digits)) {
            result = Some(result.map_or(new, |it| combine(it, new)));
        }
    }
    Ok(result)
}

fn number(text: &[u8]) -> Option<LongDouble> {
    (parse_i64(text).map(long_double::from_integer))
        .or_else(|| as_double(text).map(long_double::from_double))
        .or_else(|| long_double::parse(text))
}

fn integer(text: &[u8]) -> Option<i64> {
    parse_i64(text).or_else(|| {
        long_double::truncate(number(text).filter(|it| *it <= long_double::from_integer(i64::MAX))?)
    })
}
