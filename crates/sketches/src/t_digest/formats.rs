//! The header of a t-digest in the log, and the whole digest in RDB files.

use coterie_types::RdbField::{self, Double, Unsigned};
use coterie_types::codec::{Reader, Writer};
use coterie_types::{Malformed, Tag};

use super::{Centroid, TDigest, WEIGHT_MAX};
use crate::pages::Pages;
use crate::rdb::{Fields, narrow};
use crate::sketch::{Header, Sketch, require};

/// Keeps the number of centroids within 32 bits.
const COMPRESSION_MAX: u32 = 1 << 28;

/// Converts a count that Redis saves as a float.
fn whole<T: TryFrom<u64>>(number: f64) -> Result<T, Malformed> {
    require(number as u64 as f64 == number)?;
    narrow(number as u64)
}

impl Header for TDigest {
    const TAG: Tag = Tag(6);
    const NAME: &'static str = "TDIS-TYPE";
    const RDB_VERSION: u16 = 0;
    const MISSING: &'static str = "ERR T-Digest: key does not exist";

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_number(self.compression.into());
        out.put_number(self.merged.into());
        out.put_number(self.buffered.into());
        out.put_number(self.merged_weight);
        out.put_number(self.buffered_weight);
        out.put_number(self.compressions);
        out.put_double(self.min);
        out.put_double(self.max);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(TDigest {
            compression: reader.number()?,
            merged: reader.number()?,
            buffered: reader.number()?,
            merged_weight: reader.number()?,
            buffered_weight: reader.number()?,
            compressions: reader.number()?,
            min: reader.double()?,
            max: reader.double()?,
        })
    }

    fn is_valid(&self) -> bool {
        (1..=COMPRESSION_MAX).contains(&self.compression)
            && self.centroids() <= self.capacity()
            && (self.centroids() as u64..=WEIGHT_MAX).contains(&self.weight())
            && self.min.is_finite()
            && self.max.is_finite()
    }

    /// The array doubles as the buffer fills, and shrinks when that is merged.
    fn array_bytes(&self) -> usize {
        self.centroids().next_power_of_two().min(self.capacity()) * size_of::<Centroid>()
    }

    /// Redis' format has no place for buffered centroids.
    fn to_rdb(&self, array: &Pages) -> Vec<RdbField<'static>> {
        let centroids = self.merged_centroids(array);
        let header = self.after_merging(centroids.len());
        let mut fields = vec![
            Double(header.compression.into()),
            Double(header.min),
            Double(header.max),
            Unsigned(header.capacity() as u64),
            Unsigned(header.merged.into()),
            Unsigned(header.buffered.into()),
            Unsigned(header.compressions),
            Double(header.merged_weight as f64),
            Double(header.buffered_weight as f64),
        ];
        fields.extend(centroids.iter().map(|it| Double(it.mean)));
        fields.extend(centroids.iter().map(|it| Double(it.weight)));
        fields
    }

    fn read_rdb(fields: &mut Fields<'_>) -> Result<Sketch<Self>, Malformed> {
        let (compression, min, max) =
            (whole(fields.double()?)?, fields.double()?, fields.double()?);
        let capacity: usize = fields.number()?;
        let header = TDigest {
            compression,
            min,
            max,
            merged: fields.number()?,
            buffered: fields.number()?,
            compressions: fields.number()?,
            merged_weight: whole(fields.double()?)?,
            buffered_weight: whole(fields.double()?)?,
        };
        let mut column = || {
            (0..header.merged)
                .map(|_| fields.double())
                .collect::<Result<Vec<_>, _>>()
        };
        let (means, weights) = match (header.merged, header.buffered) {
            // Redis leaves a single observation in the buffer, which it does not save.
            (0, 1) => (vec![min], vec![1.0]),
            (_, 0) => (column()?, column()?),
            _ => return Err(Malformed),
        };
        require(
            capacity == header.capacity() && weights.iter().sum::<f64>() == header.weight() as f64,
        )?;
        require(means.is_sorted())?;
        let mut digest = Sketch::new(header)?;
        for (index, (mean, weight)) in means.into_iter().zip(weights).enumerate() {
            require(mean.is_finite() && whole::<u64>(weight)? > 0)?;
            Centroid { mean, weight }.write(&mut digest.array, index);
        }
        Ok(digest)
    }
}
