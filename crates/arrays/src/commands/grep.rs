//! `ARGREP`: the elements whose text fulfils some predicates.

use coterie_protocol::Request;
use coterie_protocol::text::glob::{self, Case};
use coterie_types::command::{Call, Error, Host, Outcome};
use memchr::memmem::Finder;

use super::{SYNTAX, VISIT_NANOSECONDS, Walk, array, index, limit, reply_number, reply_pair};
use crate::element::Digits;
use crate::regex::Regex;

const PREDICATES_MAX: usize = 250;
const REGEX_BYTES_MAX: usize = 2048;
/// The work of compiling a byte of an expression, and one with counted repetitions, which multiply its size.
const COMPILE_NANOSECONDS: usize = 2000;
const EXPAND_NANOSECONDS: usize = 10_000_000;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Exact,
    Substring,
    Glob,
    Regex,
}

struct Options<'a> {
    patterns: Vec<(Kind, &'a [u8])>,
    needs_all: bool,
    with_values: bool,
    case: Case,
    limit: usize,
}

impl<'a> Options<'a> {
    fn parse(request: Request<'a>) -> Outcome<Self> {
        let mut options = Options {
            patterns: Vec::new(),
            needs_all: false,
            with_values: false,
            case: Case::Sensitive,
            limit: usize::MAX,
        };
        let mut words = request.iter().skip(4);
        while let Some(word) = words.next() {
            let mut value = || words.next().ok_or(SYNTAX);
            match &word.to_ascii_uppercase()[..] {
                b"EXACT" => options.add(Kind::Exact, value()?)?,
                b"MATCH" => options.add(Kind::Substring, value()?)?,
                b"GLOB" => options.add(Kind::Glob, value()?)?,
                b"RE" => options.add(Kind::Regex, value()?)?,
                b"AND" => options.needs_all = true,
                b"OR" => options.needs_all = false,
                b"WITHVALUES" => options.with_values = true,
                b"NOCASE" => options.case = Case::Insensitive,
                b"LIMIT" => options.limit = limit(value()?)?,
                _ => return Err(SYNTAX),
            }
        }
        Some(options)
            .filter(|it| !it.patterns.is_empty())
            .ok_or(SYNTAX)
    }

    fn add(&mut self, kind: Kind, pattern: &'a [u8]) -> Outcome {
        if self.patterns.len() == PREDICATES_MAX {
            return Err(Error::Line(
                format!("ERR too many predicates, maximum is {PREDICATES_MAX}").into(),
            ));
        }
        if kind == Kind::Regex && pattern.len() > REGEX_BYTES_MAX {
            return Err(Error::Line(
                format!("ERR regular expression is too long, maximum is {REGEX_BYTES_MAX} bytes")
                    .into(),
            ));
        }
        self.patterns.push((kind, pattern));
        Ok(())
    }

    fn compile(&self, host: &dyn Host) -> Outcome<Vec<Predicate<'a>>> {
        let expressions = self
            .patterns
            .iter()
            .filter(|it| it.0 == Kind::Regex)
            .count();
        let compile = |&(kind, pattern): &(Kind, &'a [u8])| {
            Ok(match kind {
                Kind::Exact => Predicate::Exact(pattern),
                Kind::Glob => Predicate::Glob(pattern),
                Kind::Substring => {
                    let mut buffer = Vec::new();
                    let finder = Finder::new(folded(pattern, self.case, &mut buffer)).into_owned();
                    Predicate::Substring(Box::new(finder))
                }
                Kind::Regex => {
                    let may_expand = pattern.contains(&b'{');
                    host.allow_work(if may_expand {
                        EXPAND_NANOSECONDS
                    } else {
                        pattern.len() * COMPILE_NANOSECONDS
                    })?;
                    Predicate::Regex(Box::new(Regex::new(pattern, self.case, expressions)?))
                }
            })
        };
        self.patterns.iter().map(compile).collect()
    }
}

enum Predicate<'a> {
    Exact(&'a [u8]),
    Substring(Box<Finder<'static>>),
    Glob(&'a [u8]),
    Regex(Box<Regex>),
}

impl Predicate<'_> {
    fn steps_per_byte(&self) -> usize {
        match self {
            Predicate::Exact(_) | Predicate::Substring(_) => 1,
            Predicate::Glob(pattern) => pattern.len(),
            Predicate::Regex(regex) => regex.states(),
        }
    }

    fn holds(&mut self, text: &[u8], case: Case, buffer: &mut Vec<u8>) -> Outcome<bool> {
        Ok(match self {
            Predicate::Exact(other) if case == Case::Sensitive => text == *other,
            Predicate::Exact(other) => text.eq_ignore_ascii_case(other),
            Predicate::Substring(finder) => finder.find(folded(text, case, buffer)).is_some(),
            Predicate::Glob(pattern) => glob::matches(pattern, text, case),
            Predicate::Regex(regex) => regex.is_match(text)?,
        })
    }
}

fn folded<'t>(text: &'t [u8], case: Case, buffer: &'t mut Vec<u8>) -> &'t [u8] {
    if case == Case::Sensitive {
        return text;
    }
    buffer.clear();
    buffer.extend(text.iter().map(u8::to_ascii_lowercase));
    buffer
}

/// Returns `None` for the last index of the array.
fn bound(text: &[u8]) -> Outcome<Option<u64>> {
    match text {
        b"-" => Ok(Some(0)),
        b"+" => Ok(None),
        _ => index(text).map(Some),
    }
}

pub fn argrep(call: &mut Call<'_, '_>) -> Outcome {
    let bounds = [bound(call.request.arg(2))?, bound(call.request.arg(3))?];
    let options = Options::parse(call.request)?;
    let (mut predicates, array) = (options.compile(call.host)?, array(call)?);
    let last = array.map_or(0, |it| it.length().saturating_sub(1));
    let [from, to] = bounds.map(|it| it.unwrap_or(last));
    let steps: usize = predicates.iter().map(Predicate::steps_per_byte).sum();
    let (mut digits, mut buffer) = (Digits::default(), Vec::new());
    let (mark, mut count) = (call.reply.begin_array(), 0);
    for (index, element) in (Walk { from, to }).elements(array) {
        let text = element.text(&mut digits);
        call.host
            .allow_work(predicates.len() * VISIT_NANOSECONDS + steps * text.len())?;
        let mut outcomes = predicates
            .iter_mut()
            .map(|it| it.holds(text, options.case, &mut buffer));
        let undecided = Ok(options.needs_all);
        match (
            outcomes.find(|it| *it != undecided).unwrap_or(undecided)?,
            options.with_values,
        ) {
            (false, _) => continue,
            (true, true) => reply_pair(call, index, element)?,
            (true, false) => reply_number(call.reply, index),
        }
        count += 1;
        if count == options.limit {
            break;
        }
    }
    call.reply.end_array(mark, count);
    Ok(())
}
