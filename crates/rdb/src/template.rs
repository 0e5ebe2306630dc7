//! The hash templates of Redis 8.10: field names that many hashes share. Such hashes become ordinary ones here.
//!
//! A payload has the names before the values. A file has each template once, and its hashes refer to that by an ID. The
//! values are either strings, or one listpack that begins with the ID.

use std::collections::HashMap;
use std::sync::Arc;

use crate::listpack::Listpack;
use crate::reader::{DecodeError, Read, Reader};
use crate::{BYTES_MAX, kinds};

/// The names are one listpack.
pub const PACKED_NAMES: u64 = 0;
/// The names are strings behind their number.
pub const PLAIN_NAMES: u64 = 1;

/// Reads the field names that a payload begins with.
pub fn names(reader: &mut Reader<'_>) -> Read<Vec<Vec<u8>>> {
    let mut names = Vec::new();
    let mut add = |reader: &mut Reader<'_>, name: &[u8]| {
        reader.charge_element(name.len())?;
        names.push(name.to_vec());
        Ok(())
    };
    match reader.number()? {
        PACKED_NAMES => {
            let bytes = reader.string()?;
            let mut pack = Listpack::new(&bytes)?;
            while let Some(name) = pack.next()? {
                add(reader, &name.text())?;
            }
        }
        PLAIN_NAMES => {
            for _ in 0..reader.count()? {
                let name = reader.string()?;
                add(reader, &name)?;
            }
        }
        _ => return Err(DecodeError::Malformed),
    }
    Ok(names)
}

/// A template of a file.
pub struct Template {
    pub fields: u64,
    /// The names, as a payload has them. Keys share them, so that a batch of keys is no larger than its bytes.
    pub encoded: Arc<[u8]>,
}

/// The templates of a file by their IDs.
#[derive(Default)]
pub struct Templates(HashMap<u64, Template>);

impl Templates {
    /// Adds the template of a whole record. Its names are checked with each hash.
    pub fn add(&mut self, mut record: Reader<'_>) -> Read<()> {
        let id = record.number()?;
        let encoded = [&[PLAIN_NAMES as u8], record.rest()].concat().into();
        let fields = record.number()?;
        match self.0.insert(id, Template { fields, encoded }) {
            None if fields > 0 => Ok(()),
            _ => Err(DecodeError::Malformed),
        }
    }

    pub fn get(&self, id: u64) -> Read<&Template> {
        self.0.get(&id).ok_or(DecodeError::Malformed)
    }

    /// Returns the type, the template and the values that make a payload of a hash with an ID.
    pub fn resolve<'a>(&self, kind: u8, value: &'a [u8]) -> Read<(u8, &Template, &'a [u8])> {
        let mut reader = Reader::new(value, BYTES_MAX);
        if kind == kinds::HASH_TEMPLATE_ID {
            let template = self.get(reader.number()?)?;
            return Ok((kinds::HASH_TEMPLATE, template, reader.rest()));
        }
        let id = Listpack::new(&reader.string()?)?.number()?;
        let template = self.get(id.cast_unsigned())?;
        Ok((kinds::HASH_TEMPLATE_LISTPACK, template, value))
    }
}
