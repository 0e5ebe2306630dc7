//! Borrowed values, which read the same whether they are packed or trees.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use crate::number::Number;
use crate::packed::{self, HEADER_BYTES_MAX, Values};
use crate::tree::{Leaf, List, Map, Rope};

/// A value in a document.
#[derive(Clone, Copy)]
pub enum Node<'a> {
    Null,
    Bool(bool),
    Number(Number),
    String(Text<'a>),
    Array(Array<'a>),
    Object(Object<'a>),
}

/// How a string, array or object lies in memory.
pub(crate) enum Layout<'a, T> {
    /// The encoding of a container, or the content of a string.
    Packed(&'a [u8]),
    Tree(&'a Arc<T>),
}

impl<T> Clone for Layout<'_, T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for Layout<'_, T> {}

/// A string.
#[derive(Clone, Copy)]
pub struct Text<'a>(pub(crate) Layout<'a, Rope>);

/// An array.
#[derive(Clone, Copy)]
pub struct Array<'a>(pub(crate) Layout<'a, List>);

/// An object, whose members are in the order of their insertion.
#[derive(Clone, Copy)]
pub struct Object<'a>(pub(crate) Layout<'a, Map>);

impl<'a> Node<'a> {
    #[inline]
    pub(crate) fn as_number(self) -> Option<Number> {
        match self {
            Node::Number(number) => Some(number),
            _ => None,
        }
    }

    /// Returns the nearest `f64` of any number.
    #[inline]
    pub fn as_f64(self) -> Option<f64> {
        self.as_number().map(Number::to_f64)
    }

    /// Returns a string, which is borrowed unless it is long and has been appended to.
    pub fn as_str(self) -> Option<Cow<'a, str>> {
        self.as_text().map(Text::to_str)
    }

    pub(crate) fn as_text(self) -> Option<Text<'a>> {
        match self {
            Node::String(text) => Some(text),
            _ => None,
        }
    }

    pub fn as_array(self) -> Option<Array<'a>> {
        match self {
            Node::Array(array) => Some(array),
            _ => None,
        }
    }

    pub fn as_object(self) -> Option<Object<'a>> {
        match self {
            Node::Object(object) => Some(object),
            _ => None,
        }
    }

    /// Returns the name that `JSON.TYPE` has for it.
    pub fn type_name(self) -> &'static str {
        match self {
            Node::Null => "null",
            Node::Bool(_) => "boolean",
            Node::Number(Number::Float(_)) => "number",
            Node::Number(_) => "integer",
            Node::String(_) => "string",
            Node::Array(_) => "array",
            Node::Object(_) => "object",
        }
    }

    /// Appends its canonical encoding, which two values share only if they have the same text.
    #[inline]
    pub fn encode(self, out: &mut Vec<u8>) {
        match self {
            Node::Null => out.push(packed::NULL),
            Node::Bool(false) => out.push(packed::FALSE),
            Node::Bool(true) => out.push(packed::TRUE),
            Node::Number(number) => packed::write_number(number, out),
            Node::String(Text(Layout::Packed(text))) => packed::write_string(text, out),
            Node::Array(Array(Layout::Packed(bytes)))
            | Node::Object(Object(Layout::Packed(bytes))) => {
                out.extend_from_slice(bytes);
            }
            Node::String(text) => text.encode(out),
            Node::Array(array) => packed::write_array(array.iter(), out),
            Node::Object(object) => packed::write_object(object.iter(), out),
        }
    }

    /// Returns an upper bound of the length of its encoding, in constant time.
    #[inline]
    pub fn encoded_bytes_max(self) -> usize {
        match self {
            Node::Null | Node::Bool(_) => 1,
            Node::Number(number) => packed::number_bytes(number),
            Node::String(text) => packed::string_bytes(text.len()),
            Node::Array(Array(Layout::Packed(bytes)))
            | Node::Object(Object(Layout::Packed(bytes))) => bytes.len(),
            Node::Array(Array(Layout::Tree(list))) => HEADER_BYTES_MAX + list.encoded_bytes_max(),
            Node::Object(Object(Layout::Tree(map))) => HEADER_BYTES_MAX + map.encoded_bytes_max(),
        }
    }

    /// Counts it and all values in it.
    pub(crate) fn count_values(self) -> usize {
        1 + match self {
            Node::Array(array) => array.iter().map(Node::count_values).sum(),
            Node::Object(object) => object.iter().map(|(_, it)| it.count_values()).sum(),
            _ => 0,
        }
    }

    /// Returns the number of levels of containers, which is 0 for a scalar.
    pub(crate) fn levels(self) -> usize {
        let below = match self {
            Node::Array(array) => array.iter().map(Node::levels).max(),
            Node::Object(object) => object.iter().map(|(_, it)| it.levels()).max(),
            _ => return 0,
        };
        1 + below.unwrap_or(0)
    }
}

impl fmt::Debug for Node<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&String::from_utf8_lossy(&self.to_json()))
    }
}

impl<'a> Text<'a> {
    #[inline]
    pub(crate) fn flat(text: &'a [u8]) -> Self {
        Text(Layout::Packed(text))
    }

    /// Returns its length in bytes.
    #[inline]
    pub fn len(self) -> usize {
        match self.0 {
            Layout::Packed(text) => text.len(),
            Layout::Tree(rope) => rope.len(),
        }
    }

    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// Returns its UTF-8.
    #[inline]
    pub fn to_bytes(self) -> Cow<'a, [u8]> {
        match self.0 {
            Layout::Packed(text) => Cow::Borrowed(text),
            Layout::Tree(rope) => rope.to_bytes(),
        }
    }

    pub fn to_str(self) -> Cow<'a, str> {
        match self.to_bytes() {
            Cow::Borrowed(text) => Cow::Borrowed(str::from_utf8(text).unwrap_or_default()),
            Cow::Owned(text) => Cow::Owned(String::from_utf8(text).unwrap_or_default()),
        }
    }

    fn encode(self, out: &mut Vec<u8>) {
        packed::write_string(&self.to_bytes(), out);
    }
}

impl<'a> Array<'a> {
    pub(crate) const EMPTY: Self = Array(Layout::Packed(&[packed::ARRAY, 0, 0]));

    #[inline]
    pub(crate) fn packed(encoding: &'a [u8]) -> Self {
        Array(Layout::Packed(encoding))
    }

    pub fn len(self) -> usize {
        self.iter().len()
    }

    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    pub fn get(self, index: usize) -> Option<Node<'a>> {
        self.iter().nth(index)
    }

    #[inline]
    pub fn iter(self) -> Elements<'a> {
        match self.0 {
            Layout::Packed(encoding) => Elements {
                run: Values::of(encoding),
                rest: None,
            },
            Layout::Tree(list) => Elements::of(list),
        }
    }
}

/// The elements of an array. Skipping some takes logarithmic time.
#[derive(Clone)]
pub struct Elements<'a> {
    run: Values<'a>,
    /// The list, and the position in it that follows the run.
    rest: Option<(&'a List, usize)>,
}

impl<'a> Elements<'a> {
    pub(crate) fn of(list: &'a List) -> Self {
        Elements {
            run: Values::default(),
            rest: Some((list, 0)),
        }
    }

    /// Returns the element that is this far behind the run.
    fn seek(&mut self, skipped: usize) -> Option<Node<'a>> {
        self.run = Values::default();
        let (list, position) = self.rest.take()?;
        let position = position.checked_add(skipped)?;
        match list.leaf_at(position)? {
            (Leaf::Large(value), _) => {
                self.rest = Some((list, position + 1));
                Some(value.node())
            }
            (Leaf::Run(run), offset) => {
                self.run = Values::of(run);
                self.rest = Some((list, position - offset + self.run.count));
                self.run.nth(offset)
            }
        }
    }
}

impl<'a> Iterator for Elements<'a> {
    type Item = Node<'a>;

    #[inline(always)]
    fn next(&mut self) -> Option<Node<'a>> {
        match self.run.count {
            0 => self.seek(0),
            _ => self.run.next(),
        }
    }

    fn nth(&mut self, skipped: usize) -> Option<Node<'a>> {
        match skipped.checked_sub(self.run.count) {
            Some(beyond) => self.seek(beyond),
            None => self.run.nth(skipped),
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        let count = self.run.count
            + self
                .rest
                .map_or(0, |(list, position)| list.len() - position);
        (count, Some(count))
    }
}

impl ExactSizeIterator for Elements<'_> {}

impl<'a> Object<'a> {
    pub(crate) const EMPTY: Self = Object(Layout::Packed(&[packed::OBJECT, 0, 0]));

    #[inline]
    pub(crate) fn packed(encoding: &'a [u8]) -> Self {
        Object(Layout::Packed(encoding))
    }

    pub fn len(self) -> usize {
        match self.0 {
            Layout::Packed(encoding) => Values::of(encoding).count / 2,
            Layout::Tree(map) => map.len(),
        }
    }

    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    pub fn get(self, name: impl AsRef<[u8]>) -> Option<Node<'a>> {
        self.find(name.as_ref()).map(|(_, value)| value)
    }

    /// Returns the position and the value of a member.
    pub(crate) fn find(self, name: &[u8]) -> Option<(usize, Node<'a>)> {
        let mut values = match self.0 {
            Layout::Packed(encoding) => Values::of(encoding),
            Layout::Tree(map) => return map.find(name),
        };
        for position in 0.. {
            let (known, value) = (values.next_encoding()?, values.next_encoding()?);
            if packed::string(known) == name {
                return Some((position, packed::read(value)));
            }
        }
        None
    }

    /// Returns the names, in UTF-8, and the values.
    #[inline]
    pub fn iter(self) -> Members<'a> {
        Members(match self.0 {
            Layout::Packed(encoding) => Cursor::Packed(Values::of(encoding)),
            Layout::Tree(map) => Cursor::Lists(map.names(), map.values()),
        })
    }
}

/// The members of an object.
pub struct Members<'a>(Cursor<'a>);

enum Cursor<'a> {
    Packed(Values<'a>),
    Lists(Elements<'a>, Elements<'a>),
}

impl<'a> Iterator for Members<'a> {
    type Item = (&'a [u8], Node<'a>);

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        match &mut self.0 {
            Cursor::Packed(values) => {
                let name = packed::string(values.next_encoding()?);
                Some((name, packed::read(values.next_encoding()?)))
            }
            Cursor::Lists(names, values) => Some((flat_text(names.next()?), values.next()?)),
        }
    }
}

/// Returns the content of a string that nothing was appended to, such as a name.
#[inline]
pub(crate) fn flat_text(node: Node<'_>) -> &[u8] {
    match node {
        Node::String(Text(Layout::Packed(text))) => text,
        Node::String(Text(Layout::Tree(rope))) => rope.original(),
        _ => &[],
    }
}
