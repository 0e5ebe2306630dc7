//! The encoded form of an index: its graph in slices, and then its documents one by one.
//!
//! Documents may change in between, but no step may be applied. A node of the graph that no
//! encoded document names counts as removed. The caller adds a checksum and a version: decoding
//! only ensures that the index is consistent. An index is of no use after an error.

use super::Index;
use super::storage::Slot;
use crate::encoding::{DecodeError, Reader, Writer, ensure};
use crate::graph::{Node, State};
use crate::space::Vector;

/// The tag before each part of a slice.
#[derive(Clone, Copy)]
enum Part {
    AbsentNode,
    Node,
    End,
}

impl Index {
    /// Appends the nodes of the graph from one on, until `out` has `bytes_max`. Returns the first
    /// node of the next slice, or `None` after the last.
    pub fn encode_graph(&self, from: u32, bytes_max: usize, out: &mut Vec<u8>) -> Option<u32> {
        let writer = &mut Writer(out);
        for node in from..self.graph.end() {
            if self.graph.state(node) == State::Absent {
                writer.u8(Part::AbsentNode as u8);
            } else {
                writer.u8(Part::Node as u8);
                writer.bytes(self.storage.vector(node).blob());
                self.graph.encode_links(node, writer);
            }
            if writer.0.len() >= bytes_max {
                return Some(node + 1);
            }
        }
        writer.u8(Part::End as u8);
        writer.u64(self.steps);
        self.graph.encode_entry(writer);
        None
    }

    /// Adds the next slice to an index without documents, and returns whether it was the last.
    pub fn decode_graph(&mut self, bytes: &[u8]) -> Result<bool, DecodeError> {
        let reader = &mut Reader(bytes);
        while !reader.0.is_empty() {
            match reader.choice(&[Part::AbsentNode, Part::Node, Part::End])? {
                Part::AbsentNode => {
                    self.storage.push(None);
                    self.graph.push_absent();
                }
                Part::Node => {
                    let (vector, document) = (self.decode_vector(reader)?, None);
                    self.storage.push(Some(Slot { vector, document }));
                    self.graph.decode_links(reader)?;
                }
                Part::End => {
                    self.steps = reader.u64()?;
                    self.graph.decode_entry(reader)?;
                    ensure(reader.0.is_empty(), "bytes follow its end")?;
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Appends the vectors of a document, or their nodes if they are in the graph.
    pub fn encode_document(&self, document: u32, out: &mut Vec<u8>) {
        let (writer, nodes) = (&mut Writer(out), self.nodes(document));
        writer.u32(nodes.len() as u32);
        for &node in nodes {
            let is_linked = self.graph.state(node) != State::Absent;
            writer.u8(is_linked.into());
            match is_linked {
                true => writer.u32(node),
                false => writer.bytes(self.storage.vector(node).blob()),
            }
        }
    }

    /// Adds a new document after the graph, and returns the bytes that follow it.
    pub fn decode_document<'b>(
        &mut self,
        document: u32,
        bytes: &'b [u8],
    ) -> Result<&'b [u8], DecodeError> {
        let (reader, mut nodes) = (&mut Reader(bytes), Vec::new());
        for _ in 0..reader.u32()? {
            nodes.push(match reader.choice(&[false, true])? {
                true => self.claim_node(document, reader.u32()?)?,
                false => self.add_node(document, self.decode_vector(reader)?),
            });
        }
        if !nodes.is_empty() {
            self.documents.insert(document, nodes.into());
        }
        Ok(reader.0)
    }

    fn claim_node(&mut self, document: u32, node: Node) -> Result<Node, DecodeError> {
        self.graph.revive(node)?;
        self.storage.set_document(node, Some(document));
        self.vectors += 1;
        Ok(node)
    }

    fn decode_vector(&self, reader: &mut Reader<'_>) -> Result<Vector, DecodeError> {
        let blob = reader.bytes(self.space().blob_size())?;
        (self.space().parse_blob(blob)).map_err(|_| DecodeError("a vector is not finite"))
    }
}
