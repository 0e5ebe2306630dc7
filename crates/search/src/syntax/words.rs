//! Turns the tokens and phrases of a query into the terms that documents with them have.

use super::parser::{Operand, Parser};
use super::{Fields, Node, Proximity};
use crate::error::Result;
use crate::index::Space;
use crate::text::{NO_STOP_WORDS, Role, StopWords, beyond_ascii, for_each_term, lower, words};
use crate::unicode::{chinese_words, fold, has_symbol};

/// A longer Chinese token is sought only as one phrase, which bounds the time for parsing it.
const SEGMENTED_BYTES_MAX: usize = 1024;
/// A longer token is always sought, so that nested groups don't look at much text again.
const PUNCTUATION_BYTES_MAX: usize = 32;

/// Returns the fields in which a node, or its first part, seeks a word.
fn text_fields(node: &Node) -> Option<&Fields> {
    match node {
        Node::Word { fields, .. }
        | Node::Pattern {
            space: Space::Words,
            fields,
            ..
        } => Some(fields),
        Node::And(children, _) | Node::Or(children) => text_fields(children.first()?),
        _ => None,
    }
}

impl<'a> Parser<'a> {
    fn stop_words(&self) -> &'a StopWords {
        match self.context.stop_words {
            true => &self.context.definition.stop_words,
            false => &NO_STOP_WORDS,
        }
    }

    fn node(&self, text: Vec<u8>, stemmed: bool) -> Node {
        Node::Word {
            text,
            fields: self.fields(),
            stemmed,
        }
    }

    /// Returns the node of a token, which matches by itself or by all of its words.
    pub(super) fn word(&mut self, token: &[u8], is_param: bool) -> Result<Operand> {
        if token.is_empty() {
            return self.phrase(token);
        }
        if self.context.language.is_chinese() && !token.is_ascii() {
            return self.chinese(token);
        }
        let (lowered, stemmed) = (lower(token), !self.context.verbatim);
        if !is_param && self.stop_words().contains(&lowered) {
            return Ok(None);
        }
        let Some(token) = beyond_ascii(token) else {
            return Ok(Some(self.node(lowered, stemmed)));
        };
        let mut parts = Vec::new();
        for (_, word, role) in words(token, self.stop_words()) {
            self.count_operand()?;
            if role == Role::Word && word != lowered {
                parts.push(self.node(word, stemmed));
            }
        }
        self.inner_words += parts.len().saturating_sub(1);
        let mut forms = vec![self.node(lowered, stemmed)];
        forms.extend(Node::all(parts, self.context.proximity));
        Ok(Node::any(forms))
    }

    /// Drops the tokens of punctuation and stop words from an intersection that seeks words in the same fields.
    pub(super) fn drop_punctuation(&self, children: &mut Vec<Node>) {
        let mut others = children.iter().filter(|it| !self.is_punctuation(it));
        if children.len() > 1
            && let Some(fields) = others.find_map(text_fields).cloned()
        {
            children.retain(|it| !self.is_punctuation(it) || text_fields(it) != Some(&fields));
        }
    }

    fn is_punctuation(&self, node: &Node) -> bool {
        let Node::Word { text, .. } = node else {
            return false;
        };
        let lacks_words = |it| words(it, self.stop_words()).all(|it| it.2 != Role::Word);
        text.len() <= PUNCTUATION_BYTES_MAX
            && beyond_ascii(text).is_some_and(|it| !has_symbol(it) && lacks_words(it))
    }

    /// The index has single ideographs, so a token matches as their phrase, or by a phrase for each of its words.
    fn chinese(&mut self, token: &[u8]) -> Result<Operand> {
        let mut forms = Vec::from_iter(self.phrase(token)?);
        let short = beyond_ascii(token).filter(|it| it.len() <= SEGMENTED_BYTES_MAX);
        if let Some(words @ [_, _, ..]) = short.map(chinese_words).as_deref() {
            let mut phrases = Vec::new();
            for word in words {
                phrases.extend(self.phrase(word.as_bytes())?);
            }
            self.drop_punctuation(&mut phrases);
            forms.extend(Node::all(phrases, self.context.proximity));
        }
        Ok(Node::any(forms))
    }

    pub(super) fn phrase(&mut self, text: &[u8]) -> Result<Operand> {
        if text.is_empty() {
            return self.empty_text().map(Some);
        }
        let (mut words, mut tokens) = (Vec::new(), Vec::new());
        for_each_term(
            text,
            (self.context.language, self.stop_words()),
            |_, term, role| {
                match role {
                    Role::Word => words.push(self.node(term.to_vec(), false)),
                    Role::Token if words.is_empty() => tokens.push(self.node(term.to_vec(), false)),
                    Role::Token | Role::StopWord => {}
                }
                self.count_operand()
            },
        )?;
        // Tokens without words have no positions of their own.
        Ok(Node::all(words, Proximity::PHRASE).or_else(|| Node::all(tokens, Proximity::default())))
    }

    pub(super) fn word_affix(&mut self, text: &[u8], before: bool, after: bool) -> Result<Operand> {
        let affix = |form| self.affix(Space::Words, form, before, after);
        let mut forms = Vec::from_iter(self.in_each_form(text, affix));
        if self.context.language.is_chinese() && !text.is_ascii() {
            forms.extend(self.phrase(text)?);
        }
        Ok(Node::any(forms))
    }

    /// Returns the union of a pattern's nodes for tokens and for words.
    pub(super) fn in_each_form(&self, pattern: &[u8], node: impl Fn(Vec<u8>) -> Node) -> Operand {
        let mut forms = vec![lower(pattern)];
        // Wide stars and question marks must not become wildcards.
        let wildcards = |text: &[u8]| text.iter().filter(|it| b"*?\\".contains(it)).count();
        let folded = beyond_ascii(pattern).map(|it| fold(it).into_bytes());
        forms.extend(folded.filter(|it| wildcards(it) == wildcards(pattern)));
        forms.dedup();
        Node::any(forms.into_iter().map(node).collect())
    }
}
