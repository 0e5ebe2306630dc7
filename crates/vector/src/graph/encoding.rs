//! The encoded form of a graph.
//!
//! Each node has its state, and unless it is absent, its successor in the ring, its level and its
//! list for each layer. The entry follows unless all are absent. An unfinished sweep starts over.

use super::{Graph, Links, MAX_LEVEL, Node, State};
use crate::encoding::{DecodeError, Reader, Writer, ensure};

impl Graph {
    /// Writes the nodes below `count`, which must include all that are not absent.
    pub fn encode(&self, count: Node, writer: &mut Writer<'_>) {
        for node in 0..count {
            let state = self.state(node);
            writer.u8(match state {
                State::Absent => 0,
                State::Live => 1,
                State::Removed | State::Condemned => 2,
            });
            if state != State::Absent {
                let links = self.links(node);
                writer.u32(links.next);
                writer.u8(links.level() as u8);
                (0..=links.level()).for_each(|layer| writer.list(links.layer(layer)));
            }
        }
        if let Some(entry) = self.entry {
            writer.u32(entry);
        }
    }

    /// Reads `count` nodes into an empty graph.
    pub fn decode(&mut self, count: Node, reader: &mut Reader<'_>) -> Result<(), DecodeError> {
        for _ in 0..count {
            let state = reader.choice(&[State::Absent, State::Live, State::Removed])?;
            let links = match state {
                State::Absent => Links::default(),
                _ => decode_links(reader)?,
            };
            self.live += usize::from(state == State::Live);
            self.removed += usize::from(state == State::Removed);
            self.heap_size += links.heap_size();
            self.states.push(state);
            self.links.push(links);
        }
        ensure(
            self.nodes().all(|node| self.has_valid_links(node)),
            "a link is invalid",
        )?;
        if self.len() > 0 {
            let entry = reader.u32()?;
            self.entry = Some(entry);
            self.restore_ring(entry)?;
        }
        Ok(())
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
