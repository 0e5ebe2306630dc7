//! The header of a Bloom filter in the log, in RDB files and in `BF.SCANDUMP`.

use coterie_types::RdbField::{self, Double, Text, Unsigned};
use coterie_types::codec::{Reader, Writer};
use coterie_types::{Malformed, Tag, size_class};

use super::{Bloom, Layer, WORD_BITS};
use crate::filter::NOT_FOUND;
use crate::pages::{Pages, Words};
use crate::rdb::Fields;
use crate::sketch::{ARRAY_BYTES_MAX, Header, Sketch, require};

/// Redis' options of a filter. Any others mean another hash function or other sizes, and are refused (K4).
const SCALING: u32 = 5;
const NONSCALING: u32 = 13;
/// An error rate can be halved no more often before it is 0, which bounds both layers and hashes.
const HALVINGS_MAX: usize = 1075;

fn scales(options: u32) -> Result<bool, Malformed> {
    require(matches!(options, SCALING | NONSCALING)).map(|()| options == SCALING)
}

impl Layer {
    fn is_valid(&self) -> bool {
        self.capacity > 0
            && (self.error_rate > 0.0 && self.error_rate < 1.0)
            && self.bits_per_item.is_finite()
            && (1..=HALVINGS_MAX).contains(&(self.hashes as usize))
            && (1..=ARRAY_BYTES_MAX).contains(&self.bytes())
            && self.bits.is_multiple_of(WORD_BITS)
    }
}

impl Header for Bloom {
    const TAG: Tag = Tag(2);
    const NAME: &'static str = "MBbloom--";
    const RDB_VERSION: u16 = 4;
    const MISSING: &'static str = NOT_FOUND;

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_number(self.layers.len() as u64);
        for layer in &self.layers {
            out.put_number(layer.capacity);
            out.put_double(layer.error_rate);
            out.put_double(layer.bits_per_item);
            out.put_number(layer.hashes.into());
            out.put_number(layer.bits);
        }
        out.put_number(self.expansion.into());
        out.put_number(self.options().into());
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let mut layers = Vec::new();
        for _ in 0..reader.number::<u16>()? {
            layers.push(Layer {
                capacity: reader.number()?,
                error_rate: reader.double()?,
                bits_per_item: reader.double()?,
                hashes: reader.number()?,
                bits: reader.number()?,
                ..Layer::default()
            });
        }
        Ok(Bloom::of(
            layers,
            reader.number()?,
            scales(reader.number()?)?,
        ))
    }

    fn is_valid(&self) -> bool {
        (1..=HALVINGS_MAX).contains(&self.layers.len()) && self.layers.iter().all(Layer::is_valid)
    }

    fn array_bytes(&self) -> usize {
        self.newest().range().end
    }

    fn allocated_bytes(&self) -> usize {
        size_class(size_of_val(&*self.layers))
    }

    fn to_rdb(&self, array: &Pages) -> Vec<RdbField<'static>> {
        let head = [
            self.items(array),
            self.layers.len() as u64,
            self.options().into(),
            self.expansion.into(),
        ];
        let layers = self.layers.iter().flat_map(|layer| {
            [
                Unsigned(layer.capacity),
                Double(layer.error_rate),
                Unsigned(layer.hashes.into()),
                Double(layer.bits_per_item),
                Unsigned(layer.bits),
                Unsigned(0),
                Text(array.read(layer.range()).into()),
                Unsigned(layer.items(array)),
            ]
        });
        head.into_iter().map(Unsigned).chain(layers).collect()
    }

    fn read_rdb(fields: &mut Fields<'_>) -> Result<Sketch<Self>, Malformed> {
        let (items, count): (u64, u16) = (fields.number()?, fields.number()?);
        let (scales, expansion) = (scales(fields.number()?)?, fields.number()?);
        let (mut layers, mut contents) = (Vec::new(), Vec::new());
        for _ in 0..count {
            let layer = Layer {
                capacity: fields.number()?,
                error_rate: fields.double()?,
                hashes: fields.number()?,
                bits_per_item: fields.double()?,
                bits: fields.number()?,
                ..Layer::default()
            };
            require(fields.number() == Ok(0u64))?;
            contents.push((fields.text_of_length(layer.bytes())?, fields.number()?));
            layers.push(layer);
        }
        Bloom::of(layers, expansion, scales).filled(&contents, items)
    }
}

impl Bloom {
    fn options(&self) -> u32 {
        if self.scales { SCALING } else { NONSCALING }
    }

    /// Gives each layer its first bytes and its number of items, which must add up to the total.
    fn filled(self, contents: &[(&[u8], u64)], total: u64) -> Result<Sketch<Bloom>, Malformed> {
        let mut filter = Sketch::new(self)?;
        for (layer, (bytes, items)) in filter.header.layers.iter().zip(contents) {
            filter.array.set(layer.start, *items);
            filter.array.write(layer.range().start, bytes);
        }
        require(filter.header.items(&filter.array) == total).map(|()| filter)
    }

    pub(super) fn header_chunk(&self, array: &Pages) -> Vec<u8> {
        let mut out = self.items(array).to_le_bytes().to_vec();
        for number in [self.layers.len() as u32, self.options(), self.expansion] {
            out.extend(number.to_le_bytes());
        }
        for layer in &self.layers {
            for number in [layer.bytes() as u64, layer.bits, layer.items(array)] {
                out.extend(number.to_le_bytes());
            }
            out.put_double(layer.error_rate);
            out.put_double(layer.bits_per_item);
            out.extend(layer.hashes.to_le_bytes());
            out.extend(layer.capacity.to_le_bytes());
            out.push(0);
        }
        out
    }

    pub(super) fn read_header_chunk(chunk: &[u8]) -> Result<Sketch<Bloom>, Malformed> {
        let short = |reader: &mut Reader<'_>| reader.array().map(u32::from_le_bytes);
        let long = |reader: &mut Reader<'_>| reader.array().map(u64::from_le_bytes);
        let reader = &mut Reader(chunk);
        let (total, count) = (long(reader)?, short(reader)?);
        let (scales, expansion) = (scales(short(reader)?)?, short(reader)?);
        let (mut layers, mut contents) = (Vec::new(), Vec::new());
        for _ in 0..count {
            let (bytes, bits, items) = (long(reader)?, long(reader)?, long(reader)?);
            layers.push(Layer {
                error_rate: reader.double()?,
                bits_per_item: reader.double()?,
                hashes: short(reader)?,
                capacity: long(reader)?,
                bits,
                ..Layer::default()
            });
            require(reader.byte()? == 0 && bytes == bits / 8)?;
            contents.push((&[][..], items));
        }
        require(reader.is_empty())?;
        Bloom::of(layers, expansion, scales).filled(&contents, total)
    }
}
