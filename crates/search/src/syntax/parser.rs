//! Parses the operators, words and field names of a query.
//!
//! From dialect 2 on, `-`, `~` and a field apply to the next operand, and intersections bind tighter than unions. In
//! dialect 1, a run of plain words binds tightest, then unions, and `-` and `~` apply to the rest of their group.

use super::{Context, Fields, Node, Proximity, Scanner, Selection};
use crate::definition::Flag;
use crate::error::{Error, Result, at_most, invalid, shown};
use crate::index::{Space, VectorQuery};
use crate::pattern::Pattern;
use crate::text::{is_word_byte, unescape, word_length};

/// Matching a wildcard or a fuzzy term takes time proportional to its length for each term of the index.
pub(super) const PATTERN_BYTES_MAX: usize = 1024;
const OPERANDS_MAX: usize = 100_000;

pub(super) struct Parser<'a> {
    pub scanner: Scanner<'a>,
    pub context: &'a Context<'a>,
    pub vectors: Vec<VectorQuery>,
    /// The fields of the enclosing `@field:`, if there is one.
    fields: Option<Fields>,
    operands: usize,
    /// The number of words so far that follow another in their token.
    pub inner_words: usize,
    /// The size of the synonyms so far.
    pub synonym_bytes: usize,
}

/// An operand, which is `None` if it has only stop words and so is left out of its query.
pub(super) type Operand = Option<Node>;

impl Selection {
    pub fn parse(text: &[u8], context: &Context<'_>) -> Result<Selection> {
        let mut parser = Parser {
            scanner: Scanner::new(text),
            context,
            vectors: Vec::new(),
            fields: None,
            operands: 0,
            inner_words: 0,
            synonym_bytes: 0,
        };
        let root = if parser.peek().is_some() {
            parser.group()?
        } else {
            None
        };
        let nearest = (context.dialect > 1 && parser.arrow("["))
            .then(|| parser.nearest())
            .transpose()?;
        if parser.peek().is_some() {
            return Err(parser.scanner.error());
        }
        Ok(Selection {
            root: root.unwrap_or(Node::Nothing),
            vectors: parser.vectors,
            nearest,
        })
    }
}

impl<'a> Parser<'a> {
    /// Skips the punctuation that has no meaning, and returns the next byte.
    fn peek(&mut self) -> Option<u8> {
        loop {
            let (&byte, rest) = self.scanner.rest().split_first()?;
            let meaningful = match byte {
                b'(' | b')' | b'{' | b'}' | b'[' | b']' | b'|' | b'-' | b'~' | b':' | b';'
                | b'%' | b'*' | b'"' => true,
                b'@' | b'$' => word_length(rest) > 0,
                b'\'' => self.context.dialect > 1 && Scanner::length_until(rest, b"'").is_some(),
                b'=' => rest.starts_with(b">"),
                b'\\' => !rest.is_empty(),
                _ => is_word_byte(byte),
            };
            if meaningful {
                return Some(byte);
            }
            self.scanner.at += 1;
        }
    }

    fn eat(&mut self, symbol: &str) -> bool {
        self.peek();
        self.scanner.eat_adjacent(symbol)
    }

    /// Takes `=>` and an opening bracket, if both come next.
    pub fn arrow(&mut self, bracket: &str) -> bool {
        self.peek();
        let start = self.scanner.at;
        let found = self.scanner.eat_adjacent("=>") && self.scanner.eat(bracket);
        if !found {
            self.scanner.at = start;
        }
        found
    }

    pub(crate) fn count_operand(&mut self) -> Result<()> {
        self.operands += 1;
        at_most(
            self.operands,
            OPERANDS_MAX,
            "The number of terms in a query",
        )
    }

    fn group(&mut self) -> Result<Operand> {
        if self.context.dialect > 1 {
            self.union(|parser| parser.intersection(Parser::unary, Parser::has_operand))
        } else {
            self.intersection(|parser| parser.union(Parser::run), Parser::has_operand)
        }
    }

    fn has_operand(&mut self) -> bool {
        self.peek().is_some_and(|byte| !b"|)=".contains(&byte))
    }

    fn has_word(&mut self) -> bool {
        self.peek().is_some() && word_length(self.scanner.rest()) > 0
    }

    /// Parses dialect 1's run of plain words, or one other operand.
    fn run(&mut self) -> Result<Operand> {
        if self.has_word() {
            self.intersection(Parser::unary, Parser::has_word)
        } else {
            self.unary()
        }
    }

    fn union(&mut self, operand: fn(&mut Self) -> Result<Operand>) -> Result<Operand> {
        let mut children = Vec::from_iter(operand(self)?);
        while self.eat("|") {
            children.extend(operand(self)?);
        }
        Ok(Node::any(children))
    }

    fn intersection(
        &mut self,
        operand: fn(&mut Self) -> Result<Operand>,
        more: fn(&mut Self) -> bool,
    ) -> Result<Operand> {
        let before = self.inner_words;
        let mut children = Vec::from_iter(operand(self)?);
        while more(self) {
            children.extend(operand(self)?);
        }
        self.drop_punctuation(&mut children);
        let proximity = Proximity {
            inner_words: self.inner_words - before,
            ..self.context.proximity
        };
        Ok(Node::all(children, proximity))
    }

    fn unary(&mut self) -> Result<Operand> {
        self.count_operand()?;
        self.scanner.enter()?;
        let operand = if self.context.dialect > 1 {
            Parser::unary
        } else {
            Parser::group
        };
        let node = if let Some(number) = self.negative_number() {
            self.word(number, false)?
        } else if self.eat("-") {
            operand(self)?.map(|node| Node::Not(Box::new(node)))
        } else if self.eat("~") {
            operand(self)?.map(|node| Node::Optional(Box::new(node)))
        } else {
            let mut node = self.primary()?;
            while self.arrow("{") {
                node = self.attributes(node)?;
            }
            node
        };
        self.scanner.leave();
        Ok(node)
    }

    /// Takes a word like `-5`, which Redis reads as a term and not as a negation.
    fn negative_number(&mut self) -> Option<&'a [u8]> {
        self.peek();
        let digits = self.scanner.rest().strip_prefix(b"-")?;
        let digits = &digits[..word_length(digits)];
        (!digits.is_empty() && digits.iter().all(u8::is_ascii_digit))
            .then(|| self.scanner.take(1 + digits.len()))
    }

    fn primary(&mut self) -> Result<Operand> {
        let modern = self.context.dialect > 1;
        match self.peek() {
            Some(b'(') => {
                self.scanner.at += 1;
                let node = self.group()?;
                if self.eat(")") {
                    Ok(node)
                } else {
                    Err(self.scanner.error())
                }
            }
            Some(b'@') => self.field(),
            // Two apostrophes would otherwise make a phrase of the text between them. Redis refuses them too.
            Some(b'\'') if self.scanner.follows_word() => Err(self.scanner.error()),
            Some(b'"' | b'\'') => {
                let text = self.scanner.quoted()?;
                self.phrase(text)
            }
            Some(b'%') => self.fuzzy(),
            Some(b'w')
                if modern && self.scanner.rest().starts_with(b"w'") && self.has_closing_quote() =>
            {
                let text = self.wildcard()?;
                Ok(self.in_each_form(text, |it| self.word_pattern(Pattern::wildcard(&it))))
            }
            _ if modern && self.scanner.eat_adjacent("ismissing(") => self.missing().map(Some),
            _ => self.term(),
        }
    }

    fn has_closing_quote(&self) -> bool {
        Scanner::length_until(&self.scanner.rest()[2..], b"'").is_some()
    }

    /// Takes `w'...'`, and returns its pattern.
    pub(crate) fn wildcard(&mut self) -> Result<&'a [u8]> {
        self.scanner.at += 1;
        let text = self.scanner.quoted()?;
        let text = self.context.params.resolve(text)?;
        at_most(text.len(), PATTERN_BYTES_MAX, "The length of a pattern")?;
        Ok(text)
    }

    /// Parses a word or a parameter, either of which may have stars, or else a star alone.
    fn term(&mut self) -> Result<Operand> {
        let start = self.scanner.at;
        let before = self.scanner.eat_adjacent("*");
        let is_param = self.scanner.rest().starts_with(b"$");
        let Some(text) = self.literal()? else {
            // Dialect 1 knows the star only as the whole query.
            let alone = self.operands == 1 && self.peek().is_none();
            if before && (self.context.dialect > 1 || alone) {
                return Ok(Some(Node::All));
            }
            self.scanner.at = start;
            return Err(self.scanner.error());
        };
        let after = self.scanner.eat_adjacent("*");
        if before || after {
            return self.word_affix(&text, before, after);
        }
        self.word(&text, is_param)
    }

    /// Takes a word without its escapes, or the value of a parameter.
    fn literal(&mut self) -> Result<Option<Vec<u8>>> {
        if self.context.dialect > 1 && self.scanner.eat_adjacent("$") {
            return Ok(Some(self.context.params.get(self.scanner.word())?.to_vec()));
        }
        let word = self.scanner.word();
        Ok((!word.is_empty()).then(|| unescape(word).into_owned()))
    }

    pub(super) fn fields(&self) -> Fields {
        self.fields.as_ref().unwrap_or(&self.context.fields).clone()
    }

    pub(super) fn empty_text(&mut self) -> Result<Node> {
        let sought = self.fields();
        let mut children = Vec::new();
        for (place, field) in self.context.definition.fields.iter().enumerate() {
            if field.is_text() && field.has(Flag::IndexEmpty) && sought.contains(place) {
                self.count_operand()?;
                children.push(Node::Exact {
                    space: Space::Tags(place),
                    text: Vec::new(),
                });
            }
        }
        if children.is_empty() && self.fields.is_some() {
            Err(needs_index_empty())
        } else {
            Ok(Node::Or(children))
        }
    }

    pub(crate) fn affix(&self, space: Space, text: Vec<u8>, before: bool, after: bool) -> Node {
        if text.len() < self.context.min_prefix {
            return Node::Nothing;
        }
        let fields = if space == Space::Words {
            self.fields()
        } else {
            Fields::All
        };
        Node::Pattern {
            space,
            pattern: Pattern::affix(text, before, after),
            fields,
        }
    }

    fn word_pattern(&self, pattern: Pattern) -> Node {
        Node::Pattern {
            space: Space::Words,
            pattern,
            fields: self.fields(),
        }
    }

    fn fuzzy(&mut self) -> Result<Operand> {
        let distance = (0..3).take_while(|_| self.eat("%")).count();
        self.peek();
        let text = self.literal()?.ok_or_else(|| self.scanner.error())?;
        at_most(text.len(), PATTERN_BYTES_MAX, "The length of a pattern")?;
        if !(0..distance).all(|_| self.eat("%")) {
            return Err(self.scanner.error());
        }
        Ok(self.in_each_form(&text, |form| {
            let word = String::from_utf8_lossy(&form).chars().collect();
            self.word_pattern(Pattern::Fuzzy { word, distance })
        }))
    }

    fn missing(&mut self) -> Result<Node> {
        self.scanner.expect("@")?;
        let name = self.field_name();
        let place = name.place.ok_or_else(|| name.error("Unknown field"))?;
        self.scanner.expect(")")?;
        if !self.context.definition.fields[place].has(Flag::IndexMissing) {
            return Err(invalid!(
                "'ismissing' requires field '{}' to be defined with 'INDEXMISSING'",
                shown(name.text)
            ));
        }
        Ok(Node::Exact {
            space: Space::Missing(place),
            text: Vec::new(),
        })
    }

    fn field_name(&mut self) -> FieldName<'a> {
        let offset = self.scanner.at - 1;
        let text = self.scanner.word();
        FieldName {
            offset,
            text,
            place: self.context.definition.place(&unescape(text)),
        }
    }

    /// Parses `@field:` or a comparison, and what follows it.
    fn field(&mut self) -> Result<Operand> {
        let modern = self.context.dialect > 1;
        if modern && self.fields.is_some() {
            return Err(self.scanner.error());
        }
        self.scanner.at += 1;
        let mut names = vec![self.field_name()];
        if modern && let Some(node) = self.comparison(&names[0])? {
            return Ok(Some(node));
        }
        while self.scanner.eat("|") {
            self.count_operand()?;
            self.scanner.eat("@");
            names.push(self.field_name());
        }
        self.scanner.expect(":")?;
        match &names[..] {
            [name] if self.scanner.eat("{") => self.tags(name).map(Some),
            [name] if self.scanner.eat("[") => self.brackets(name).map(Some),
            _ => self.in_fields(&names),
        }
    }

    fn in_fields(&mut self, names: &[FieldName<'_>]) -> Result<Operand> {
        let definition = self.context.definition;
        let mut named = vec![false; definition.fields.len()];
        let places: Result<Vec<_>> = names
            .iter()
            .map(|name| self.resolve(name, "TEXT"))
            .collect();
        for &place in places.iter().flatten().flatten() {
            named[place] = true;
        }
        let fields = self.fields().narrowed(definition, |field| named[field]);
        let outer = self.fields.replace(fields);
        let node = if self.context.dialect > 1 {
            self.unary()
        } else {
            self.union(Parser::run)
        };
        self.fields = outer;
        // As in Redis, a syntax error is reported before a wrong field.
        node.and_then(|node| places.map(|_| node))
    }

    /// Returns the place of an indexed field of this type. Dialect 1 finds nothing in a field that is not one.
    pub fn resolve(&self, name: &FieldName<'_>, kind: &str) -> Result<Option<usize>> {
        let problem = match name
            .place
            .map(|place| &self.context.definition.fields[place])
        {
            Some(field) if field.kind.name() == kind => {
                return Ok(name.place.filter(|_| !field.has(Flag::NoIndex)));
            }
            Some(_) => name.error(&format!("Expected a {kind} field")),
            None => name.error("Unknown field"),
        };
        if self.context.dialect > 1 {
            Err(problem)
        } else {
            Ok(None)
        }
    }
}

pub(super) struct FieldName<'a> {
    pub offset: usize,
    pub text: &'a [u8],
    pub place: Option<usize>,
}

impl FieldName<'_> {
    pub fn error(&self, problem: &str) -> Error {
        invalid!(
            "{problem} at offset {} near {}",
            self.offset,
            shown(self.text)
        )
    }
}

pub(super) fn needs_index_empty() -> Error {
    invalid!("Use `INDEXEMPTY` in field creation in order to index and query for empty strings")
}
