//! Payloads that carry a module value to another Coterie node in its own encoding, which loses nothing.
//!
//! Each looks like a value of the [partial](Partial) type with one string. In version 0, for `RESTORE`, that is the head of the value
//! or all of it. In version 1, for `COTERIE.BACKUP APPEND`, it is a further part.

use std::borrow::Cow;
use std::sync::Arc;

use coterie_store::value::cold::ColdError;
use coterie_store::value::module::{Derived, Partial, PartialType, Step, Transfer, Value};

use crate::module::{END, TEXT, id_of};
use crate::{BYTES_MAX, Reader, kinds, put_number, sign};

const HEAD_VERSION: u64 = 0;
const PART_VERSION: u64 = 1;

/// The values of the payloads, each with its index, and without RDB type and footer. Reading cold chunks blocks.
pub(crate) struct Values {
    transfer: Transfer,
    part_bytes: usize,
}

impl Values {
    pub fn of(value: Arc<dyn Value>, part_bytes: usize) -> Self {
        Values {
            transfer: Transfer::new(value, Derived::Omitted),
            part_bytes: part_bytes.max(1),
        }
    }
}

impl Iterator for Values {
    type Item = Result<(u64, Vec<u8>), ColdError>;

    fn next(&mut self) -> Option<Self::Item> {
        let index = (!self.transfer.is_done()).then_some(self.transfer.index)?;
        Some(
            self.transfer
                .next_step(self.part_bytes)
                .map(|it| (index, encode(it))),
        )
    }
}

fn encode(step: Step) -> Vec<u8> {
    let (mut prefix, mut out) = (Vec::new(), Vec::new());
    let (version, bytes) = match step {
        Step::Head(Partial::TAG, bytes) => (HEAD_VERSION, bytes),
        Step::Head(tag, bytes) => {
            Partial::encode_prefix(&[], tag, &mut prefix);
            (HEAD_VERSION, bytes)
        }
        Step::Part(bytes) => (PART_VERSION, bytes),
    };
    // Not compressed: a node expects long work only of a long request.
    for number in [
        id_of(&PartialType) | version,
        TEXT,
        (prefix.len() + bytes.len()) as u64,
    ] {
        put_number(number, &mut out);
    }
    out.extend(prefix);
    out.extend(bytes);
    put_number(END, &mut out);
    out
}

/// Makes a payload of one of the [`Values`].
pub(crate) fn payload(mut value: Vec<u8>) -> Vec<u8> {
    value.insert(0, kinds::MODULE);
    sign(value)
}

/// Returns the only payload of a value whose chunks are loaded.
pub(crate) fn whole(value: &dyn Value) -> Vec<u8> {
    payload(encode(Step::Head(value.data_type().tag(), value.encoded())))
}

fn string_of(payload: &[u8], version: u64) -> Option<Cow<'_, [u8]>> {
    let mut reader = Reader::new(payload.strip_prefix(&[kinds::MODULE])?, BYTES_MAX);
    let is_exact =
        reader.number() == Ok(id_of(&PartialType) | version) && reader.number() == Ok(TEXT);
    is_exact.then(|| reader.string().ok())?
}

/// Returns whether a payload is one for `RESTORE`.
pub fn is_head(payload: &[u8]) -> bool {
    string_of(payload, HEAD_VERSION).is_some()
}

/// Returns the part in a payload, if it is one for `COTERIE.BACKUP APPEND`.
pub fn part_of(payload: &[u8]) -> Option<Cow<'_, [u8]>> {
    string_of(payload, PART_VERSION)
}
