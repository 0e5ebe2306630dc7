//! The encoded form of an index, for checkpoints.
//!
//! It has a version, the space, the algorithm, the number of steps, the vector of each node, the
//! nodes of each document, and the graph. The caller adds a checksum: decoding only ensures that
//! the index is consistent.

use super::storage::{Slot, Storage};
use super::{Algorithm, Hnsw, Index};
use crate::element::Element;
use crate::encoding::{DecodeError, Reader, Writer, ensure};
use crate::graph::State;
use crate::space::{Metric, Space};

const VERSION: u8 = 1;

impl Index {
    /// Passes the encoded index to `write`, in small pieces.
    pub fn encode(&self, write: &mut dyn FnMut(&[u8])) {
        let writer = &mut Writer(write);
        self.encode_header(writer);
        writer.u32(self.storage.end());
        for node in 0..self.storage.end() {
            let is_used =
                self.storage.document(node).is_some() || self.graph.state(node) != State::Absent;
            writer.u8(is_used.into());
            if is_used {
                writer.bytes(self.storage.vector(node).blob());
            }
        }
        writer.u32(self.len() as u32);
        for (&document, nodes) in &self.documents {
            writer.u32(document);
            writer.list(nodes);
        }
        if self.algorithm != Algorithm::Flat {
            self.graph.encode(self.storage.end(), writer);
        }
    }

    /// Restores an index from exactly the bytes that [`Index::encode`] wrote.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let reader = &mut Reader(bytes);
        let mut index = Self::decode_header(reader)?;
        index.decode_vectors(reader)?;
        index.decode_documents(reader)?;
        if index.algorithm != Algorithm::Flat {
            index.graph.decode(index.storage.end(), reader)?;
        }
        ensure(reader.0.is_empty(), "bytes follow its end")?;
        index.find_unlinked()?;
        Ok(index)
    }

    fn encode_header(&self, writer: &mut Writer<'_>) {
        let space = self.space();
        writer.bytes(&[VERSION, space.element() as u8, space.metric() as u8]);
        writer.u32(space.dimensions() as u32);
        writer.u8((self.algorithm != Algorithm::Flat).into());
        if let Algorithm::Hnsw(hnsw) = self.algorithm {
            writer.u32(hnsw.m as u32);
            writer.u32(hnsw.ef_construction as u32);
            writer.u64(hnsw.ef_runtime as u64);
            writer.u64(hnsw.epsilon.to_bits());
        }
        writer.u64(self.steps);
    }

    fn decode_header(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        ensure(reader.u8()? == VERSION, "its version is unknown")?;
        let (element, metric) = (reader.choice(&Element::ALL)?, reader.choice(&Metric::ALL)?);
        let space = Space::new(element, reader.u32()? as usize, metric)
            .map_err(|_| DecodeError("its dimensions are out of range"))?;
        let algorithm = match reader.choice(&[false, true])? {
            false => Algorithm::Flat,
            true => Algorithm::Hnsw(Hnsw {
                m: reader.u32()? as usize,
                ef_construction: reader.u32()? as usize,
                ef_runtime: reader.u64()? as usize,
                epsilon: f64::from_bits(reader.u64()?),
            }),
        };
        let index =
            Self::new(space, algorithm).map_err(|_| DecodeError("a parameter is out of range"))?;
        Ok(Self {
            steps: reader.u64()?,
            ..index
        })
    }

    fn decode_vectors(&mut self, reader: &mut Reader<'_>) -> Result<(), DecodeError> {
        let space = self.space();
        let mut slots = Vec::new();
        for _ in 0..reader.u32()? {
            let mut slot = None;
            if reader.choice(&[false, true])? {
                let vector = space.parse_blob(reader.bytes(space.blob_size())?);
                let vector = vector.map_err(|_| DecodeError("a vector is not finite"))?;
                slot = Some(Slot {
                    vector,
                    document: None,
                });
            }
            slots.push(slot);
        }
        self.storage = Storage::new(space, slots);
        Ok(())
    }

    fn decode_documents(&mut self, reader: &mut Reader<'_>) -> Result<(), DecodeError> {
        for _ in 0..reader.u32()? {
            let (document, nodes) = (reader.u32()?, reader.list()?);
            ensure(!nodes.is_empty(), "a document has no vector")?;
            for &node in &nodes {
                let is_free = self
                    .storage
                    .get(node)
                    .is_some_and(|slot| slot.document.is_none());
                ensure(is_free, "a vector is missing or shared")?;
                self.storage.set_document(node, Some(document));
            }
            self.vectors += nodes.len();
            ensure(
                self.documents.insert(document, nodes).is_none(),
                "a document occurs twice",
            )?;
        }
        Ok(())
    }

    /// Checks that the graph agrees with the documents, and notes the vectors that it lacks.
    fn find_unlinked(&mut self) -> Result<(), DecodeError> {
        for node in 0..self.storage.end() {
            let slot = self.storage.get(node);
            match (slot.map(|slot| slot.document), self.graph.state(node)) {
                (Some(Some(_)), State::Absent) => {
                    if self.algorithm != Algorithm::Flat {
                        self.unlinked.insert(node);
                    }
                }
                (Some(Some(_)), State::Live)
                | (Some(None), State::Removed)
                | (None, State::Absent) => {}
                _ => return Err(DecodeError("the graph contradicts the documents")),
            }
        }
        Ok(())
    }
}
