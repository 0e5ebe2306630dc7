//! The header of a cuckoo filter in the log, in RDB files and in `CF.SCANDUMP`.

use coterie_types::RdbField::{self, Text, Unsigned};
use coterie_types::codec::{Reader, Writer};
use coterie_types::{Malformed, Tag};

use super::Cuckoo;
use crate::filter::NOT_FOUND;
use crate::pages::Pages;
use crate::rdb::{Fields, narrow};
use crate::sketch::{ARRAY_BYTES_MAX, Header, Sketch, require};

/// With any other number than a power of two, a moved fingerprint would not be found again (K4).
fn bucket_bits(buckets: u64) -> Result<u8, Malformed> {
    require(buckets.is_power_of_two()).map(|()| buckets.ilog2() as u8)
}

impl Header for Cuckoo {
    const TAG: Tag = Tag(3);
    const NAME: &'static str = "MBbloomCF";
    const RDB_VERSION: u16 = 4;
    const MISSING: &'static str = NOT_FOUND;

    fn encode(&self, out: &mut Vec<u8>) {
        self.numbers().into_iter().for_each(|it| out.put_number(it));
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Cuckoo::from_numbers(|| reader.number())
    }

    fn is_valid(&self) -> bool {
        self.tables > 0
            && self.bucket_size > 0
            && self.max_iterations > 0
            && (self.expansion.is_power_of_two() || (self.expansion, self.tables) == (0, 1))
            && self.bucket_bits_of(self.tables - 1) <= ARRAY_BYTES_MAX.ilog2()
    }

    fn array_bytes(&self) -> usize {
        self.newest().range().end
    }

    fn to_rdb(&self, array: &Pages) -> Vec<RdbField<'static>> {
        let tables = self.oldest_first().flat_map(|it| {
            [
                Unsigned(it.buckets as u64),
                Text(array.read(it.range()).into()),
            ]
        });
        self.numbers()
            .into_iter()
            .map(Unsigned)
            .chain(tables)
            .collect()
    }

    fn read_rdb(fields: &mut Fields<'_>) -> Result<Sketch<Self>, Malformed> {
        let mut filter = Sketch::new(Cuckoo::from_numbers(|| fields.number())?)?;
        for table in filter.header.oldest_first() {
            require(fields.number() == Ok(table.buckets))?;
            filter
                .array
                .write(table.offset, fields.text_of_length(table.range().len())?);
        }
        Ok(filter)
    }
}

impl Cuckoo {
    fn numbers(self) -> [u64; 7] {
        [
            self.tables.into(),
            self.buckets(),
            self.items,
            self.deletions,
            self.bucket_size.into(),
            self.max_iterations.into(),
            self.expansion.into(),
        ]
    }

    fn from_numbers(mut next: impl FnMut() -> Result<u64, Malformed>) -> Result<Cuckoo, Malformed> {
        Ok(Cuckoo {
            tables: narrow(next()?)?,
            bucket_bits: bucket_bits(next()?)?,
            items: next()?,
            deletions: next()?,
            bucket_size: narrow(next()?)?,
            max_iterations: narrow(next()?)?,
            expansion: narrow(next()?)?,
        })
    }

    pub(super) const HEADER_CHUNK_BYTES: usize = 4 * size_of::<u64>() + 3 * size_of::<u16>();

    pub(super) fn header_chunk(self) -> Vec<u8> {
        let long = [
            self.items,
            self.buckets(),
            self.deletions,
            self.tables.into(),
        ]
        .map(u64::to_le_bytes);
        let short =
            [self.bucket_size.into(), self.max_iterations, self.expansion].map(u16::to_le_bytes);
        [long.as_flattened(), short.as_flattened()].concat()
    }

    pub(super) fn read_header_chunk(chunk: &[u8]) -> Result<Sketch<Cuckoo>, Malformed> {
        let short = |reader: &mut Reader<'_>| reader.array().map(u16::from_le_bytes);
        let long = |reader: &mut Reader<'_>| reader.array().map(u64::from_le_bytes);
        let reader = &mut Reader(chunk);
        Sketch::new(Cuckoo {
            items: long(reader)?,
            bucket_bits: bucket_bits(long(reader)?)?,
            deletions: long(reader)?,
            tables: narrow(long(reader)?)?,
            bucket_size: narrow(short(reader)?.into())?,
            max_iterations: short(reader)?,
            expansion: short(reader)?,
        })
    }
}
