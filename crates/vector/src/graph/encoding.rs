//! The encoded form of a graph.
//!
//! A node has its successor in the ring, its level and its list for each layer. The entry follows
//! all nodes, unless there are none. An unfinished sweep starts over.

use super::{Graph, Links, MAX_LEVEL, Node, State};
use crate::encoding::{DecodeError, Reader, Writer, ensure};

impl Graph {
    /// Returns a number above all nodes.
    pub fn end(&self) -> Node {
        self.states.len() as Node
    }

    pub(crate) fn encode_links(&self, node: Node, writer: &mut Writer<'_>) {
        let links = self.links(node);
        writer.u32(links.next);
        writer.u8(links.level() as u8);
        (0..=links.level()).for_each(|layer| writer.list(links.layer(layer)));
    }

    pub(crate) fn encode_entry(&self, writer: &mut Writer<'_>) {
        self.entry.into_iter().for_each(|entry| writer.u32(entry));
    }

    pub(crate) fn push_absent(&mut self) {
        self.states.push(State::Absent);
        self.links.push(Links::default());
    }

    /// Adds the next node, which counts as removed until it is revived.
    pub(crate) fn decode_links(&mut self, reader: &mut Reader<'_>) -> Result<(), DecodeError> {
        decode_links(reader).map(|links| self.push_removed(links))
    }

    pub(super) fn push_removed(&mut self, links: Links) {
        self.removed += 1;
        self.heap_size += links.heap_size();
        self.states.push(State::Removed);
        self.links.push(links);
    }

    pub fn revive(&mut self, node: Node) -> Result<(), DecodeError> {
        let is_free = self.state(node) == State::Removed;
        ensure(is_free, "a vector is missing or shared")?;
        self.states[node as usize] = State::Live;
        self.live += 1;
        self.removed -= 1;
        Ok(())
    }

    /// Reads the entry, and checks the links of all nodes.
    pub(crate) fn decode_entry(&mut self, reader: &mut Reader<'_>) -> Result<(), DecodeError> {
        self.enter_at((self.len() > 0).then(|| reader.u32()).transpose()?)
    }

    pub(super) fn enter_at(&mut self, entry: Option<Node>) -> Result<(), DecodeError> {
        ensure(
            self.nodes().all(|node| self.has_valid_links(node)),
            "a link is invalid",
        )?;
        self.entry = entry;
        entry.map_or(Ok(()), |entry| self.restore_ring(entry))
    }

    fn has_valid_links(&self, node: Node) -> bool {
        (0..=self.links(node).level()).all(|layer| {
            let neighbors = self.links(node).layer(layer);
            let is_in_layer = |&other: &Node| {
                self.state(other) != State::Absent && self.links(other).level() >= layer
            };
            neighbors.len() <= self.capacity(layer) && neighbors.iter().all(is_in_layer)
        })
    }

    /// Sets the predecessors, and checks that the ring first returns to the entry after all nodes.
    fn restore_ring(&mut self, entry: Node) -> Result<(), DecodeError> {
        ensure(self.state(entry) != State::Absent, "the entry is absent")?;
        let mut node = entry;
        for remaining in (0..self.len()).rev() {
            let next = self.links(node).next;
            let is_valid = self.state(next) != State::Absent && (next == entry) == (remaining == 0);
            ensure(is_valid, "the ring is broken")?;
            self.join(node, next);
            node = next;
        }
        Ok(())
    }
}

fn decode_links(reader: &mut Reader<'_>) -> Result<Links, DecodeError> {
    let next = reader.u32()?;
    let level = usize::from(reader.u8()?);
    ensure(level <= MAX_LEVEL, "a level is too high")?;
    let bottom = reader.list()?;
    let upper = (0..level)
        .map(|_| reader.list())
        .collect::<Result<_, _>>()?;
    Ok(Links {
        bottom,
        upper,
        next,
        ..Links::default()
    })
}
