//! Concrete paths, each of which names one place in a document.
//!
//! A location is encoded as its steps from the root. A name is a packed string, and an index is `00` and four bytes,
//! big-endian. A location therefore begins with those of its ancestors, and elements sort by their index.

use std::cmp::Ordering;

use crate::node::Node;
use crate::packed;
use crate::print::print_escape;

const INDEX: u8 = 0x00;

/// The step from a container to one of its values.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Step<'a> {
    Index(usize),
    Name(&'a [u8]),
}

impl<'a> Step<'a> {
    pub fn encode(self, out: &mut Vec<u8>) {
        match self {
            Step::Name(name) => packed::write_string(name, out),
            Step::Index(index) => {
                out.push(INDEX);
                out.extend_from_slice(&(index as u32).to_be_bytes());
            }
        }
    }

    /// Takes the step at the start of some bytes, if there is one.
    pub fn take(bytes: &mut &'a [u8]) -> Option<Step<'a>> {
        match **bytes {
            [INDEX, a, b, c, d, ref rest @ ..] => {
                *bytes = rest;
                Some(Step::Index(u32::from_be_bytes([a, b, c, d]) as usize))
            }
            [tag, ..] if packed::is_string(tag) => {
                packed::take(bytes).map(packed::string).map(Step::Name)
            }
            _ => None,
        }
    }
}

/// An encoded location.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Location<'a>(pub &'a [u8]);

impl<'a> Location<'a> {
    pub(crate) fn is_root(self) -> bool {
        self.0.is_empty()
    }

    pub fn steps(mut self) -> impl Iterator<Item = Step<'a>> {
        std::iter::from_fn(move || Step::take(&mut self.0))
    }

    /// Returns the first step, and the location relative to it.
    pub fn split_first(mut self) -> Option<(Step<'a>, Location<'a>)> {
        Some((Step::take(&mut self.0)?, self))
    }

    /// Orders locations so that no edit moves a later one: inner before outer, and indexes descending. Names ascend.
    pub fn edit_order(self, other: Location<'_>) -> Ordering {
        match self
            .steps()
            .zip(other.steps())
            .find(|(left, right)| left != right)
        {
            Some((Step::Index(left), Step::Index(right))) => right.cmp(&left),
            Some((left, right)) => left.cmp(&right),
            None => other.0.len().cmp(&self.0.len()),
        }
    }

    /// Returns the value that is there.
    pub fn resolve(self, root: Node<'_>) -> Option<Node<'_>> {
        self.steps().try_fold(root, |node, step| match step {
            Step::Index(index) => node.as_array()?.get(index),
            Step::Name(name) => node.as_object()?.get(name),
        })
    }

    /// Returns its normalized path (RFC 9535), such as `$['a'][0]`.
    pub fn normalized(self) -> Vec<u8> {
        self.to_path(print_escape)
    }

    /// Returns its path for Redis, which reads no escapes of control characters.
    pub(crate) fn for_redis(self) -> Vec<u8> {
        self.to_path(|byte, out| out.push(byte))
    }

    fn to_path(self, write_control: fn(u8, &mut Vec<u8>)) -> Vec<u8> {
        let mut out = b"$".to_vec();
        for step in self.steps() {
            out.push(b'[');
            match step {
                Step::Index(index) => {
                    out.extend_from_slice(itoa::Buffer::new().format(index).as_bytes())
                }
                Step::Name(name) => {
                    out.push(b'\'');
                    name.iter().for_each(|&byte| match byte {
                        b'\'' | b'\\' => out.extend_from_slice(&[b'\\', byte]),
                        ..0x20 => write_control(byte, &mut out),
                        _ => out.push(byte),
                    });
                    out.push(b'\'');
                }
            }
            out.push(b']');
        }
        out
    }
}
