//! Writes values as JSON text.

use crate::budget::{Budget, Exhausted};
use crate::node::{Array, Layout, Node, Object};
use crate::packed::{self, Values};

/// A string up to this length is checked and copied as one block, together with the bytes behind it.
const BLOCK: usize = 32;

/// The white space that `JSON.GET` is asked for. The default is none.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Style<'a> {
    pub indent: &'a [u8],
    pub newline: &'a [u8],
    pub space: &'a [u8],
}

/// Appends text to a buffer until that exceeds a limit.
pub struct Printer<'a> {
    out: &'a mut Vec<u8>,
    style: Option<Style<'a>>,
    limit: usize,
    budget: Option<&'a Budget>,
    /// The length that the text can reach before it needs more memory from the budget.
    reserved: usize,
    level: usize,
}

impl<'a> Printer<'a> {
    pub fn new(out: &'a mut Vec<u8>, style: Style<'a>, limit: usize) -> Self {
        Printer {
            out,
            style: (style != Style::default()).then_some(style),
            limit,
            budget: None,
            reserved: limit,
            level: 0,
        }
    }

    /// Makes it reserve whatever exceeds the present capacity of the buffer.
    pub fn paid_from(self, budget: &'a Budget) -> Self {
        Printer {
            budget: Some(budget),
            reserved: self.out.capacity().min(self.limit),
            ..self
        }
    }

    #[inline(always)]
    pub fn value(&mut self, node: Node<'_>) -> Result<(), Exhausted> {
        match node {
            Node::Null => self.out.extend_from_slice(b"null"),
            Node::Bool(true) => self.out.extend_from_slice(b"true"),
            Node::Bool(false) => self.out.extend_from_slice(b"false"),
            Node::Number(number) => number.print(self.out),
            Node::String(text) => {
                self.allow(text.len())?;
                print_string(&text.to_bytes(), self.out);
            }
            Node::Array(Array(Layout::Packed(encoding)))
            | Node::Object(Object(Layout::Packed(encoding)))
                if self.style.is_none() =>
            {
                self.packed(encoding, matches!(node, Node::Object(_)))?
            }
            Node::Array(array) => self.array(array.iter())?,
            Node::Object(object) => {
                self.object(object.iter(), |printer, value| printer.value(value))?
            }
        }
        Ok(())
    }

    /// Writes the container with which some bytes begin, without white space.
    fn packed(&mut self, bytes: &[u8], is_object: bool) -> Result<(), Exhausted> {
        let mut values = Values::of(bytes);
        if values.dense.is_some() {
            return self.array(values);
        }
        let [open, after_even, close] = if is_object { *b"{:}" } else { *b"[,]" };
        self.out.push(open);
        for at in 0..values.count {
            if at > 0 {
                self.out.push(if at % 2 == 1 { after_even } else { b',' });
            }
            let rest = values.body;
            if let Some(length) = print_block(rest, self.out) {
                values.body = &rest[length..];
            } else if let Some(encoding) = packed::take(&mut values.body) {
                match packed::read(encoding) {
                    Node::Array(_) => self.packed(rest, false)?,
                    Node::Object(_) => self.packed(rest, true)?,
                    scalar => self.value(scalar)?,
                }
            }
            self.allow(0)?;
        }
        self.out.push(close);
        Ok(())
    }

    pub fn array<'n>(&mut self, elements: impl Iterator<Item = Node<'n>>) -> Result<(), Exhausted> {
        self.container(*b"[]", elements, |printer, element| printer.value(element))
    }

    /// Writes an object, whose values are written by a function.
    pub fn object<'n, T>(
        &mut self,
        members: impl Iterator<Item = (&'n [u8], T)>,
        mut write: impl FnMut(&mut Self, T) -> Result<(), Exhausted>,
    ) -> Result<(), Exhausted> {
        self.container(*b"{}", members, |printer, (name, value)| {
            printer.allow(name.len())?;
            print_string(name, printer.out);
            printer.out.push(b':');
            if let Some(style) = printer.style {
                printer.out.extend_from_slice(style.space);
            }
            write(printer, value)
        })
    }

    #[inline(always)]
    fn container<T>(
        &mut self,
        [open, close]: [u8; 2],
        items: impl Iterator<Item = T>,
        mut write: impl FnMut(&mut Self, T) -> Result<(), Exhausted>,
    ) -> Result<(), Exhausted> {
        self.out.push(open);
        self.level += 1;
        let mut is_empty = true;
        for item in items {
            if !std::mem::take(&mut is_empty) {
                self.out.push(b',');
            }
            self.break_line()?;
            write(self, item)?;
        }
        self.level -= 1;
        if !is_empty {
            self.break_line()?;
        }
        self.out.push(close);
        Ok(())
    }

    #[inline(always)]
    fn break_line(&mut self) -> Result<(), Exhausted> {
        let Some(style) = self.style else {
            return self.allow(0);
        };
        self.allow(style.newline.len() + self.level * style.indent.len())?;
        self.out.extend_from_slice(style.newline);
        (0..self.level).for_each(|_| self.out.extend_from_slice(style.indent));
        Ok(())
    }

    #[inline(always)]
    fn allow(&mut self, bytes: usize) -> Result<(), Exhausted> {
        match self.out.len() + bytes <= self.reserved {
            true => Ok(()),
            false => self.reserve(self.out.len() + bytes),
        }
    }

    #[cold]
    fn reserve(&mut self, length: usize) -> Result<(), Exhausted> {
        let budget = self
            .budget
            .filter(|_| length <= self.limit)
            .ok_or(Exhausted)?;
        let reserved = (length + length / 2).min(self.limit);
        budget.reserve(reserved - self.reserved)?;
        self.reserved = reserved;
        // Numbers and punctuation are written unasked, and must not double the buffer.
        self.out
            .reserve_exact(reserved + 2 * BLOCK - self.out.len());
        Ok(())
    }
}

impl Node<'_> {
    /// Appends it as JSON text without white space.
    pub fn write_json(self, out: &mut Vec<u8>) {
        // No buffer reaches this limit.
        let _ = Printer::new(out, Style::default(), usize::MAX).value(self);
    }

    /// Returns it as JSON text without white space.
    pub fn to_json(self) -> Vec<u8> {
        let mut out = Vec::with_capacity(text_bytes_guess(&[self]));
        self.write_json(&mut out);
        out
    }
}

/// Returns a capacity that holds the text of most values.
pub fn text_bytes_guess(nodes: &[Node<'_>]) -> usize {
    nodes.iter().map(|it| it.encoded_bytes_max()).sum::<usize>() * 3 / 2 + 24
}

/// Returns the number of bytes before the first quote, backslash or control character.
#[inline(always)]
pub fn plain_length(text: &[u8]) -> usize {
    const ONES: u64 = u64::MAX / 255;
    // The lowest byte whose high bit is set in the result is the first one below the limit.
    let below = |word: u64, limit: u64| word.wrapping_sub(ONES * limit) & !word & (ONES << 7);
    let (words, rest) = text.as_chunks::<8>();
    for (index, word) in words.iter().enumerate() {
        let word = u64::from_le_bytes(*word);
        let found =
            below(word, 0x20) | below(word ^ (ONES * 0x22), 1) | below(word ^ (ONES * 0x5c), 1);
        if found != 0 {
            return 8 * index + found.trailing_zeros() as usize / 8;
        }
    }
    8 * words.len()
        + rest
            .iter()
            .take_while(|byte| !matches!(byte, ..0x20 | b'"' | b'\\'))
            .count()
}

/// Appends the first value if it is a short string without escapes, and returns the length of its encoding. Loops of
/// fixed length become vector instructions, and no branch depends on the string's length.
#[inline(always)]
fn print_block(bytes: &[u8], out: &mut Vec<u8>) -> Option<usize> {
    let block = bytes.first_chunk::<{ BLOCK + 2 }>()?;
    let length = packed::short_string_length(block[0]).filter(|&it| usize::from(it) <= BLOCK)?;
    let mut escapes = 0;
    for (at, &byte) in block[1..=BLOCK].iter().enumerate() {
        let is_special = (byte < 0x20) | (byte == b'"') | (byte == b'\\');
        escapes |= u8::from(is_special & ((at as u8) < length));
    }
    if escapes != 0 {
        return None;
    }
    let (start, length) = (out.len(), usize::from(length));
    out.extend_from_slice(block);
    (out[start], out[start + 1 + length]) = (b'"', b'"');
    out.truncate(start + length + 2);
    Some(1 + length)
}

/// Appends a string with its quotes.
#[inline]
pub fn print_string(mut text: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    loop {
        let (plain, rest) = text.split_at(plain_length(text));
        out.extend_from_slice(plain);
        let Some((&special, rest)) = rest.split_first() else {
            return out.push(b'"');
        };
        print_escape(special, out);
        text = rest;
    }
}

/// Appends the escape of a quote, backslash or control character.
pub fn print_escape(byte: u8, out: &mut Vec<u8>) {
    let hex = |digit: u8| b"0123456789abcdef"[usize::from(digit)];
    let letter = match byte {
        b'"' | b'\\' => byte,
        0x08 => b'b',
        0x0c => b'f',
        b'\n' => b'n',
        b'\r' => b'r',
        b'\t' => b't',
        _ => {
            return out.extend_from_slice(&[
                b'\\',
                b'u',
                b'0',
                b'0',
                hex(byte >> 4),
                hex(byte & 15),
            ]);
        }
    };
    out.extend_from_slice(&[b'\\', letter]);
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn strings_around_the_size_of_a_block_keep_their_escapes() {
        for length in 0..BLOCK + 4 {
            for last in ["", "\"", "\\", "\u{1f}", "é"] {
                let text = "x".repeat(length) + last;
                let value = json!([text, { text.as_str(): text, "~": [[], {}, [1, 2], 0.5] }, "y".repeat(length)]);
                let encoding = crate::parse::parse(&value.to_string()).unwrap();
                assert_eq!(
                    packed::read(&encoding).to_json(),
                    value.to_string().as_bytes()
                );
            }
        }
    }
}
