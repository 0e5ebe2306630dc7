//! Module values whose type is built into Redis, and reads and writes its own RDB encoding.

use std::borrow::Cow;

use coterie_store::Entry;
use coterie_store::value::module;
use coterie_types::Malformed;
use coterie_types::native::{Native, RdbReader, RdbWriter};

use crate::Reader;
use crate::write::{put_number, put_string};

/// Returns the type that a value with this first byte has, if it is such a one.
pub(crate) fn type_of(kind: u8) -> Option<&'static Native> {
    module::registered().find_map(|it| it.native().filter(|it| it.rdb_type == kind))
}

/// Returns the first RDB version that has the type of such a value.
pub(crate) fn version_for(entry: &Entry) -> Option<u16> {
    let data_type = entry.module_tag()?.data_type()?;
    data_type.native().map(|_| data_type.rdb_version())
}

impl RdbReader for Reader<'_> {
    fn number(&mut self) -> Result<u64, Malformed> {
        Reader::number(self).map_err(|_| Malformed)
    }

    fn word(&mut self) -> Result<[u8; 8], Malformed> {
        self.array().map_err(|_| Malformed)
    }

    fn text(&mut self) -> Result<Cow<'_, [u8]>, Malformed> {
        self.string().map_err(|_| Malformed)
    }
}

pub(crate) struct Writer<'o>(pub &'o mut Vec<u8>);

impl RdbWriter for Writer<'_> {
    fn number(&mut self, number: u64) {
        put_number(number, self.0);
    }

    fn word(&mut self, word: [u8; 8]) {
        self.0.extend(word);
    }

    fn text(&mut self, text: &[u8]) {
        put_string(text, self.0);
    }
}
