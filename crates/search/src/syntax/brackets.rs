//! Parses numeric, geo and vector conditions, and the attributes in `=>{...}`.

use coterie_protocol::text::{parse_f64, parse_i64};

use super::parser::{FieldName, Parser};
use super::{Node, Params, Scanner};
use crate::args::{self, upper};
use crate::error::{Error, Result, at_most, invalid, shown};
use crate::geo::Circle;
use crate::index::{Reach, Region, VectorQuery};
use crate::text::unescape;

const BRACKET_WORDS_MAX: usize = 32;
const VECTORS_MAX: usize = 64;

/// Parses the ends of a range, each of which is a number or a parameter, and is excluded by a `(` before it.
pub(crate) fn numeric_range(low: &[u8], high: &[u8], params: &Params<'_>) -> Result<Region> {
    let end = |word: &[u8], which: &str| {
        let (word, open) = word
            .strip_prefix(b"(")
            .map_or((word, false), |word| (word, true));
        let (sign, text) = match word {
            [b'-', b'$', name @ ..] => (-1.0, params.get(name)?),
            [b'+', b'$', name @ ..] | [b'$', name @ ..] => (1.0, params.get(name)?),
            _ => (1.0, word),
        };
        let (text, open) = text
            .strip_prefix(b"(")
            .map_or((text, open), |text| (text, true));
        let number =
            parse_f64(text).ok_or_else(|| invalid!("Bad {which} range: {}", shown(text)))?;
        Ok::<_, Error>((sign * number, open))
    };
    Ok(Region::range(end(low, "lower")?, end(high, "upper")?))
}

impl<'a> Parser<'a> {
    /// Parses the rest of a condition like `@price>=5`, if an operator comes next.
    pub fn comparison(&mut self, name: &FieldName<'_>) -> Result<Option<Node>> {
        let Some(operator) = ["==", "!=", ">=", "<=", ">", "<"]
            .into_iter()
            .find(|symbol| self.scanner.eat(symbol))
        else {
            return Ok(None);
        };
        self.scanner.skip_spaces();
        let word = self
            .scanner
            .take_while(|byte| byte.is_ascii_alphanumeric() || b"+-.$_".contains(&byte));
        let open = [b"(", word].concat();
        let (low, high): (&[u8], &[u8]) = match operator {
            ">=" => (word, b"inf"),
            ">" => (&open, b"inf"),
            "<=" => (b"-inf", word),
            "<" => (b"-inf", &open),
            _ => (word, word),
        };
        let node = self.region(
            name,
            "NUMERIC",
            numeric_range(low, high, &self.context.params)?,
        )?;
        Ok(Some(if operator == "!=" {
            Node::Not(Box::new(node))
        } else {
            node
        }))
    }

    fn region(&self, name: &FieldName<'_>, kind: &str, region: Region) -> Result<Node> {
        Ok(self
            .resolve(name, kind)?
            .map_or(Node::Nothing, |field| Node::Region { field, region }))
    }

    /// Takes the words up to the closing bracket.
    fn bracket_words(&mut self) -> Result<Vec<&'a [u8]>> {
        let mut words = Vec::new();
        loop {
            self.scanner
                .take_while(|byte| byte.is_ascii_whitespace() || byte == b',');
            if self.scanner.eat_adjacent("]") {
                return Ok(words);
            }
            let length = Scanner::length_until(self.scanner.rest(), b" \t\r\n,]");
            let length = length
                .filter(|_| words.len() < BRACKET_WORDS_MAX)
                .ok_or_else(|| self.scanner.error())?;
            words.push(self.scanner.take(length));
        }
    }

    /// Parses what follows `@field:[`.
    pub(crate) fn brackets(&mut self, name: &FieldName<'_>) -> Result<Node> {
        let error = self.scanner.error();
        let params = &self.context.params;
        let modern = self.context.dialect > 1;
        let number = |word| parse_f64(params.resolve(word)?).ok_or_else(|| error.clone());
        let words = self.bracket_words()?;
        let first = words.first().map(|word| upper(word)).unwrap_or_default();
        match (first.as_str(), &words[..]) {
            ("WITHIN" | "CONTAINS" | "INTERSECTS" | "DISJOINT", _) => {
                Err(Error::Unsupported("GEOSHAPE"))
            }
            ("VECTOR_RANGE", &[_, radius, vector]) if modern => {
                let place = self.add_vector(name, vector, Reach::within(number(radius)?)?)?;
                Ok(Node::Near(place))
            }
            (_, &[value]) if modern && !value.starts_with(b"(") => {
                self.region(name, "NUMERIC", numeric_range(value, value, params)?)
            }
            (_, &[low, high]) => self.region(name, "NUMERIC", numeric_range(low, high, params)?),
            (_, &[longitude, latitude, radius, unit]) => {
                let circle = Circle::new(
                    number(longitude)?,
                    number(latitude)?,
                    number(radius)?,
                    params.resolve(unit)?,
                )?;
                self.region(name, "GEO", Region::Circle(circle))
            }
            _ => Err(error),
        }
    }

    fn add_vector(&mut self, name: &FieldName<'_>, vector: &[u8], reach: Reach) -> Result<usize> {
        let field = self
            .resolve(name, "VECTOR")?
            .ok_or_else(|| name.error("Unknown field"))?;
        let vector = self.context.params.get(
            vector
                .strip_prefix(b"$")
                .ok_or_else(|| self.scanner.error())?,
        )?;
        self.vectors.push(VectorQuery::new(
            self.context.definition,
            field,
            vector,
            reach,
        )?);
        at_most(
            self.vectors.len(),
            VECTORS_MAX,
            "The number of vectors in a query",
        )?;
        Ok(self.vectors.len() - 1)
    }

    /// Parses what follows `=>[`, and returns the place of the vector.
    pub fn nearest(&mut self) -> Result<usize> {
        let (offset, error) = (self.scanner.at, self.scanner.error());
        let params = &self.context.params;
        let words = self.bracket_words()?;
        let [keyword, count, [b'@', field @ ..], vector, options @ ..] = &words[..] else {
            return Err(error);
        };
        if upper(keyword) != "KNN" || options.len() % 2 != 0 {
            return Err(error);
        }
        let count = args::count(params.resolve(count)?, "KNN")?;
        let field = unescape(field);
        let name = FieldName {
            offset,
            text: &field,
            place: self.context.definition.place(&field),
        };
        let place = self.add_vector(&name, vector, Reach::Nearest(count))?;
        self.vectors[place].name = Some([b"__", &*field, b"_score"].concat());
        for &[option, value] in options.as_chunks().0 {
            let value = self.value(value)?;
            self.vectors[place].set_option(&upper(option), &value)?;
        }
        if self.arrow("{") {
            self.attributes(Some(Node::Near(place)))?;
        }
        Ok(place)
    }

    fn value(&self, word: &'a [u8]) -> Result<Vec<u8>> {
        match word {
            [b'$', name @ ..] => self.context.params.get(name).map(Vec::from),
            _ => Ok(unescape(word).into_owned()),
        }
    }

    /// Parses what follows `=>{`, and applies it to a node.
    pub fn attributes(&mut self, node: Option<Node>) -> Result<Option<Node>> {
        let (mut weight, mut node) = match node {
            Some(Node::Weighted(weight, node)) => (weight, Some(*node)),
            node => (1.0, node),
        };
        while !self.scanner.eat("}") {
            self.scanner.expect("$")?;
            let name = upper(self.scanner.word());
            self.scanner.expect(":")?;
            let length = Scanner::length_until(self.scanner.rest(), b";}")
                .ok_or_else(|| self.scanner.error())?;
            let word = self.scanner.take(length).trim_ascii();
            let value = self.value(word)?;
            self.scanner.eat(";");
            let bad = || {
                invalid!(
                    "Invalid value ({}) for `{}`",
                    shown(&value),
                    name.to_ascii_lowercase()
                )
            };
            let truth = || match upper(&value).as_str() {
                "TRUE" | "1" => Ok(true),
                "FALSE" | "0" => Ok(false),
                _ => Err(bad()),
            };
            match (name.as_str(), &mut node) {
                ("WEIGHT", _) => {
                    weight = parse_f64(&value)
                        .filter(|weight| (0.0..1e30).contains(weight))
                        .ok_or_else(bad)?
                }
                ("SLOP", Some(Node::And(_, proximity))) => {
                    proximity.slop = usize::try_from(parse_i64(&value).ok_or_else(bad)?).ok();
                }
                ("INORDER", Some(Node::And(_, proximity))) => proximity.in_order = truth()?,
                ("PHONETIC", Some(node)) if !truth()? => node.ignore_sounds(),
                ("PHONETIC", _) if truth()? && !self.context.definition.has_phonetic_field() => {
                    return Err(invalid!("field does not support phonetics"));
                }
                ("SLOP" | "INORDER" | "PHONETIC", _) => {}
                (_, Some(Node::Near(place))) => self.vectors[*place].set_option(&name, &value)?,
                _ => return Err(invalid!("Invalid attribute {}", name.to_ascii_lowercase())),
            }
        }
        Ok(node.map(|node| {
            if weight == 1.0 {
                node
            } else {
                Node::Weighted(weight, Box::new(node))
            }
        }))
    }
}
