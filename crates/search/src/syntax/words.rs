//! Turns the tokens and phrases of a query into the terms that documents with them have.

use std::collections::BTreeSet;

use super::parser::{Operand, Parser};
use super::{Expander, Fields, Node, Proximity};
use crate::error::{Result, at_most};
use crate::index::Space;
use crate::text::{
    NO_STOP_WORDS, Role, StopWords, beyond_ascii, folded, for_each_term, lower, words,
};
use crate::unicode::{chinese_words, fold, has_symbol};

/// A longer Chinese token is sought only as one phrase, which bounds the time for parsing it.
const SEGMENTED_BYTES_MAX: usize = 1024;
/// A longer token is always sought, so that nested groups don't look at much text again.
const PUNCTUATION_BYTES_MAX: usize = 32;
/// A short query is parsed on a thread with other clients, so its synonyms may take only about a millisecond. Each counts with
/// its length and some more bytes.
const SYNONYM_BYTES_MAX: usize = 256 << 10;
const SYNONYM_BYTES: usize = 32;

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

    /// Returns the node of a term that matches only itself.
    fn exact_word(&self, text: &[u8]) -> Node {
        Node::Word {
            text: text.to_vec(),
            fields: self.fields(),
            stem: None,
            phonetic: false,
        }
    }

    /// Returns the node of a term that also matches by its stem, its sound and its synonyms.
    fn expanded(&mut self, text: Vec<u8>) -> Result<Node> {
        let (mut forms, fields) = (self.synonyms(&text)?, self.fields());
        let definition = self.context.definition;
        let is_phonetic =
            |place| fields.contains(place) && definition.fields[place].phonetic.is_some();
        let word = Node::Word {
            stem: (self.context.expands(Expander::Stems))
                .then(|| self.context.language.stem(&text).into_owned()),
            text,
            phonetic: definition.has_phonetic_field()
                && self.context.expands(Expander::Sounds)
                && (0..definition.fields.len()).any(is_phonetic),
            fields,
        };
        if forms.is_empty() {
            return Ok(word);
        }
        forms.insert(0, word);
        Ok(Node::Or(forms))
    }

    /// Returns a node for each synonym of a folded word. One of several words is a phrase.
    fn synonyms(&mut self, word: &[u8]) -> Result<Vec<Node>> {
        let (context, mut nodes) = (self.context, Vec::new());
        let synonyms = (context.synonyms.iter()).filter(|_| context.expands(Expander::Synonyms));
        let mut others = BTreeSet::new();
        for synonym in synonyms.flat_map(|it| it.around(word)) {
            self.synonym_bytes += SYNONYM_BYTES + synonym.len();
            at_most(
                self.synonym_bytes,
                SYNONYM_BYTES_MAX,
                "The size of the query's synonyms",
            )?;
            others.extend((synonym != word).then_some(synonym));
        }
        for synonym in others {
            nodes.extend(self.phrase(synonym)?);
        }
        Ok(nodes)
    }

    /// Returns the node of a token, which matches by itself or by all of its words.
    pub(super) fn word(&mut self, token: &[u8], is_param: bool) -> Result<Operand> {
        if token.is_empty() {
            return self.phrase(token);
        }
        if self.context.language.is_chinese() && !token.is_ascii() {
            return self.chinese(token);
        }
        let lowered = lower(token);
        if !is_param && self.stop_words().contains(&lowered) {
            return Ok(None);
        }
        let Some(token) = beyond_ascii(token) else {
            return self.expanded(lowered).map(Some);
        };
        let mut parts = Vec::new();
        for (_, word, role) in words(token, self.stop_words()) {
            self.count_operand()?;
            if role == Role::Word && word != lowered {
                parts.push(self.expanded(word)?);
            }
        }
        self.inner_words += parts.len().saturating_sub(1);
        let mut forms = vec![self.expanded(lowered)?];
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
        forms.extend(self.synonyms(&folded(token))?);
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
                    Role::Word => words.push(self.exact_word(term)),
                    Role::Token if words.is_empty() => tokens.push(self.exact_word(term)),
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
