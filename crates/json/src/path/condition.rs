//! Reads the conditions of filters. Those of Redis 8.8 keep their meaning, and the rest follows Redis 8.10.

use std::collections::BTreeMap;

use super::function::{Arithmetic, Function};
use super::parse::{Parser, PathError, called_name, first_word, is_in_name};
use super::{Filter, Operator, Relation, Segment, Selector, Term};
use crate::document::Document;
use crate::packed;
use crate::parse::parse;

const OPERATORS: [(&str, Operator); 7] = [
    ("==", Operator::Equal),
    ("!=", Operator::NotEqual),
    ("=~", Operator::Matches),
    ("<=", Operator::LessOrEqual),
    (">=", Operator::GreaterOrEqual),
    ("<", Operator::Less),
    (">", Operator::Greater),
];

/// Each word with its relation, and whether it negates that.
const RELATIONS: [(&str, Relation, bool); 8] = [
    ("in", Relation::In, false),
    ("nin", Relation::In, true),
    ("subsetof", Relation::SubsetOf, false),
    ("anyof", Relation::AnyOf, false),
    ("noneof", Relation::AnyOf, true),
    ("size", Relation::Size, false),
    ("sizeof", Relation::Size, false),
    ("empty", Relation::Empty, false),
];

const SUMS: [(&str, Arithmetic); 2] = [("+", Arithmetic::Add), ("-", Arithmetic::Subtract)];
const PRODUCTS: [(&str, Arithmetic); 3] = [
    ("*", Arithmetic::Multiply),
    ("/", Arithmetic::Divide),
    ("%", Arithmetic::Remainder),
];

type Read<T> = Result<T, PathError>;

impl Parser<'_> {
    pub fn filter(&mut self) -> Read<Filter> {
        self.nested(|it| Ok(join(it.list("||", Self::conjunction)?, Filter::Any)))
    }

    fn conjunction(&mut self) -> Read<Filter> {
        Ok(join(self.list("&&", Self::negation)?, Filter::All))
    }

    fn negation(&mut self) -> Read<Filter> {
        let mut is_negated = false;
        while self.skip("!") {
            is_negated = !is_negated;
        }
        Ok(negated_if(is_negated, self.condition()?))
    }

    fn condition(&mut self) -> Read<Filter> {
        // Only the contents of parentheses tell whether they group conditions or arithmetic.
        let first = if self.skip("(") {
            let filter = self.filter()?;
            self.expect(")")?;
            match filter {
                Filter::Exists(term) => term,
                other => return Ok(other),
            }
        } else {
            self.factor()?
        };
        self.comparison(first)
    }

    /// Reads the rest of a condition that begins with a factor.
    fn comparison(&mut self, first: Term) -> Read<Filter> {
        let left = self.sum_from(first)?;
        let word = first_word(self.rest());
        if let Some((_, relation, is_negated)) = RELATIONS.into_iter().find(|it| it.0 == word) {
            self.at += word.len();
            return Ok(negated_if(
                is_negated,
                Filter::Relate(left, relation, self.sum()?),
            ));
        }
        let Some(operator) = self.one_of(&OPERATORS) else {
            return Ok(Filter::Exists(left));
        };
        let right = self.sum()?;
        match has_mixed_union(&left) || has_mixed_union(&right) {
            true => Err(self.expected("a union of only names or only indexes")),
            false => Ok(Filter::Compare(left, operator, right)),
        }
    }

    fn one_of<T: Copy>(&mut self, tokens: &[(&str, T)]) -> Option<T> {
        tokens.iter().find(|it| self.skip(it.0)).map(|it| it.1)
    }

    fn sum(&mut self) -> Read<Term> {
        let first = self.factor()?;
        self.sum_from(first)
    }

    fn sum_from(&mut self, first: Term) -> Read<Term> {
        let mut sum = self.product_from(first)?;
        while let Some(operator) = self.one_of(&SUMS) {
            let first = self.factor()?;
            sum = sum.then(
                Function::Arithmetic(operator),
                vec![self.product_from(first)?],
            );
        }
        Ok(sum)
    }

    fn product_from(&mut self, mut product: Term) -> Read<Term> {
        while let Some(operator) = self.one_of(&PRODUCTS) {
            product = product.then(Function::Arithmetic(operator), vec![self.factor()?]);
        }
        Ok(product)
    }

    /// Reads a term with its sign and its methods.
    fn factor(&mut self) -> Read<Term> {
        let sign = match self.rest().as_bytes() {
            [b'-', b'0'..=b'9', ..] => None,
            _ => self.one_of(&[("-", Function::Minus), ("+", Function::Plus)]),
        };
        let mut term = self.term()?;
        while self.skip(".") {
            term = self.call(Some(term))?;
        }
        if self.skip("~") {
            term = term.then(Function::Keys, Vec::new());
        }
        Ok(match sign {
            Some(sign) => term.then(sign, Vec::new()),
            None => term,
        })
    }

    fn term(&mut self) -> Read<Term> {
        if self.skip("@") {
            self.subquery().map(Term::Current)
        } else if self.skip("$") {
            self.subquery().map(Term::Root)
        } else if self.skip("(") {
            let term = self.nested(Self::sum)?;
            self.expect(")").map(|()| term)
        } else if called_name(self.rest()).is_some() {
            self.call(None)
        } else {
            let literal = self.literal()?;
            Ok(Term::Literal(Document::new(packed::read(&literal))))
        }
    }

    /// Reads what follows `@` or `$`, where the first name needs no dot.
    fn subquery(&mut self) -> Read<Vec<Segment>> {
        let name = Some(self.take_while(is_in_name)).filter(|name| !name.is_empty());
        let first = name.map(|name| Segment {
            is_recursive: false,
            selectors: vec![Selector::Name(name.into())],
        });
        Ok(first.into_iter().chain(self.segments()?).collect())
    }

    /// Reads a call, whose first argument may have come before a dot.
    ///
    /// Redis gives an unknown function no value. Here it is an error, so that a command of a later Redis does not silently
    /// change other values than it did there.
    fn call(&mut self, receiver: Option<Term>) -> Read<Term> {
        let name = first_word(self.rest());
        let (function, counts) =
            Function::named(name).ok_or_else(|| self.expected("a known function"))?;
        self.at += name.len();
        self.expect("(")?;
        let mut arguments = Vec::from_iter(receiver);
        if !self.rest().starts_with(')') {
            arguments.extend(self.nested(|it| it.list(",", Self::sum))?);
        }
        if !counts.contains(&arguments.len()) {
            return Err(self.expected("as many arguments as the function takes"));
        }
        self.expect(")")?;
        Ok(arguments.remove(0).then(function, arguments))
    }

    /// Returns the packed form of a JSON value, whose strings may have either kind of quotes.
    fn literal(&mut self) -> Read<Vec<u8>> {
        let mut out = Vec::new();
        if let Some(string) = self.string()? {
            packed::write_string(string.as_bytes(), &mut out);
        } else if self.skip("[") {
            let elements = self.enclosed("]", Self::literal)?;
            packed::write_array(elements.iter().map(|it| packed::read(it)), &mut out);
        } else if self.skip("{") {
            let members = BTreeMap::from_iter(self.enclosed("}", Self::member)?);
            let members = members
                .iter()
                .map(|(name, it)| (name.as_bytes(), packed::read(it)));
            packed::write_object(members, &mut out);
        } else {
            let word = scalar(self.rest());
            let expected = "decimal, from_current, from_root, boolean_true, boolean_false, null";
            out = parse(word).map_err(|_| self.expected(expected))?;
            self.at += word.len();
        }
        Ok(out)
    }

    fn member(&mut self) -> Read<(String, Vec<u8>)> {
        let name = self.string()?.ok_or_else(|| self.expected("<string>"))?;
        self.expect(":")?;
        Ok((name, self.literal()?))
    }

    /// Reads any number of items between commas, and their closing bracket.
    fn enclosed<T>(&mut self, end: &'static str, item: fn(&mut Self) -> Read<T>) -> Read<Vec<T>> {
        let items = self.nested(|it| match it.rest().starts_with(end) {
            true => Ok(Vec::new()),
            false => it.list(",", item),
        })?;
        self.expect(end).map(|()| items)
    }
}

impl Term {
    /// Applies a function. The list of functions is flat, so that a long one does not make a deep tree.
    fn then(self, function: Function, arguments: Vec<Term>) -> Term {
        let (first, mut steps) = match self {
            Term::Computed(first, steps) => (first, steps),
            other => (Box::new(other), Vec::with_capacity(1)),
        };
        steps.push((function, arguments));
        Term::Computed(first, steps)
    }
}

/// Returns the number, `true`, `false` or `null` that a text may begin with.
fn scalar(text: &str) -> &str {
    let bytes = text.as_bytes();
    if bytes.first().is_some_and(u8::is_ascii_alphabetic) {
        return first_word(text);
    }
    let is_in_number = |at: &usize| match bytes[*at..] {
        [b'0'..=b'9' | b'e' | b'E', ..] | [b'.', b'0'..=b'9', ..] => true,
        [b'-' | b'+', ..] => matches!(bytes[..*at], [] | [.., b'e' | b'E']),
        _ => false,
    };
    &text[..(0..).take_while(is_in_number).count()]
}

/// Returns whether a term has a union of other than only names or only indexes. Neither Redis nor the standard compares one.
fn has_mixed_union(term: &Term) -> bool {
    let (Term::Current(segments) | Term::Root(segments)) = term else {
        return false;
    };
    let mut pairs = segments.iter().flat_map(|it| it.selectors.windows(2));
    pairs.any(|it| {
        !matches!(
            it,
            [Selector::Name(_), Selector::Name(_)] | [Selector::Index(_), Selector::Index(_)]
        )
    })
}

fn negated_if(is_negated: bool, filter: Filter) -> Filter {
    match is_negated {
        true => Filter::Not(Box::new(filter)),
        false => filter,
    }
}

fn join(filters: Vec<Filter>, joined: fn(Vec<Filter>) -> Filter) -> Filter {
    <[Filter; 1]>::try_from(filters).map_or_else(joined, |[only]| only)
}
