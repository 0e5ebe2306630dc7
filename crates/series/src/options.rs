//! The options of a series, from arguments and from the server's settings.

use std::ops::RangeInclusive;
use std::str::FromStr;

use coterie_protocol::Request;
use coterie_protocol::text::{parse_f64, parse_i64};
use coterie_types::Malformed;
use coterie_types::codec::{Reader, Writer};
use coterie_types::command::{Error, Host, Outcome};

use crate::arguments::{after, is};
use crate::chunk::HEADER_BYTES;
use crate::sample::{Encoded, Sample};

pub const CHUNK_SIZES: RangeInclusive<u32> = 48..=1 << 20;
/// Larger chunk sizes act as this one, because a snapshot copies the open chunk, and a late sample logs a sealed one.
const CHUNK_BYTES_MAX: usize = 16 << 10;
/// Above this size, a chunk leaves room for its header and reference counts, which would take it to the next size class.
const SMALL_CHUNK_BYTES: usize = 128;

/// Logs and Redis' files have these numbers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Encoding {
    Uncompressed = 1,
    Compressed,
}

impl Encoding {
    const ALL: [Encoding; 2] = [Encoding::Uncompressed, Encoding::Compressed];

    pub fn named(name: &[u8]) -> Option<Encoding> {
        Self::ALL.into_iter().find(|it| is(name, it.name()))
    }

    pub fn numbered(number: u8) -> Result<Encoding, Malformed> {
        Self::ALL
            .into_iter()
            .find(|it| *it as u8 == number)
            .ok_or(Malformed)
    }

    pub fn name(self) -> &'static str {
        match self {
            Encoding::Uncompressed => "uncompressed",
            Encoding::Compressed => "compressed",
        }
    }
}

/// The handling of a second value for a timestamp. Logs and Redis' files have these numbers, and 0 for none.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Policy {
    Block = 1,
    Last,
    First,
    Min,
    Max,
    Sum,
}

impl Policy {
    const ALL: [Policy; 6] = [
        Policy::Block,
        Policy::Last,
        Policy::First,
        Policy::Min,
        Policy::Max,
        Policy::Sum,
    ];

    fn named(name: &[u8]) -> Option<Policy> {
        Self::ALL.into_iter().find(|it| is(name, it.name()))
    }

    pub fn numbered(number: u8) -> Result<Option<Policy>, Malformed> {
        number
            .checked_sub(1)
            .map(|it| Self::ALL.get(usize::from(it)).copied().ok_or(Malformed))
            .transpose()
    }

    pub fn name(self) -> &'static str {
        match self {
            Policy::Block => "block",
            Policy::Last => "last",
            Policy::First => "first",
            Policy::Min => "min",
            Policy::Max => "max",
            Policy::Sum => "sum",
        }
    }

    pub fn configured(host: &dyn Host) -> Policy {
        host.setting("ts-duplicate-policy")
            .and_then(|it| Policy::named(it.as_bytes()))
            .unwrap_or(Policy::Block)
    }

    /// Reads the policy after a word, if that is there.
    pub fn parse(arguments: Request<'_>, word: &str) -> Outcome<Option<Policy>> {
        let Some(rest) = after(arguments, word) else {
            return Ok(None);
        };
        let name = rest
            .get(0)
            .ok_or(error!("Couldn't parse DUPLICATE_POLICY"))?;
        Policy::named(name)
            .map(Some)
            .ok_or(error!("Unknown DUPLICATE_POLICY"))
    }

    pub fn resolve(self, old: f64, new: f64) -> Outcome<f64> {
        let are_alike = old.is_nan() == new.is_nan();
        match self {
            Policy::First => Ok(if old.is_nan() { new } else { old }),
            Policy::Last => Ok(if new.is_nan() { old } else { new }),
            Policy::Min if are_alike => Ok(if old < new { old } else { new }),
            Policy::Max if are_alike => Ok(if old > new { old } else { new }),
            Policy::Sum if are_alike => Ok(old + new),
            _ => Err(error!(
                "Error at upsert, update is not supported when DUPLICATE_POLICY is set to BLOCK mode, or either current or \
                 new value is NaN and DUPLICATE_POLICY is MAX/MIN/SUM"
            )),
        }
    }
}

/// The distances from the last sample within which `IGNORE` drops a new one.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct Tolerance {
    pub time: u64,
    pub value: f64,
}

impl Tolerance {
    fn parse(arguments: Request<'_>) -> Outcome<Tolerance> {
        match (
            arguments.get(0).and_then(parse_i64),
            arguments.get(1).and_then(parse_f64),
        ) {
            (Some(time @ 0..), Some(value @ 0.0..)) => Ok(Tolerance {
                time: time.cast_unsigned(),
                value,
            }),
            (Some(_), Some(_)) => Err(error!("IGNORE arguments cannot be negative")),
            _ => Err(error!("Couldn't parse IGNORE")),
        }
    }

    pub fn covers(self, last: Sample, new: Sample) -> bool {
        new.time
            .checked_sub(last.time)
            .is_some_and(|it| it <= self.time)
            && (new.value - last.value).abs() <= self.value
    }
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Options {
    /// As in the commands, 0 keeps all samples.
    pub retention: u64,
    pub chunk_size: u32,
    pub encoding: Encoding,
    /// Without one, the server's setting applies.
    pub policy: Option<Policy>,
    pub tolerance: Tolerance,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            retention: 0,
            chunk_size: 4096,
            encoding: Encoding::Compressed,
            policy: None,
            tolerance: Tolerance::default(),
        }
    }
}

fn setting<T: FromStr>(host: &dyn Host, name: &str) -> Option<T> {
    host.setting(name)?.parse().ok()
}

impl Options {
    /// Returns those of a new series.
    pub fn configured(host: &dyn Host) -> Options {
        let default = Options::default();
        Options {
            retention: setting(host, "ts-retention-policy").unwrap_or(default.retention),
            chunk_size: setting(host, "ts-chunk-size-bytes").unwrap_or(default.chunk_size),
            policy: Some(Policy::configured(host)),
            tolerance: Tolerance {
                time: setting(host, "ts-ignore-max-time-diff").unwrap_or_default(),
                value: setting(host, "ts-ignore-max-val-diff").unwrap_or_default(),
            },
            ..default
        }
    }

    /// Replaces those that are among the arguments.
    pub fn with(mut self, arguments: Request<'_>) -> Outcome<Options> {
        if let Some(rest) = after(arguments, "RETENTION") {
            let number = rest
                .get(0)
                .and_then(parse_i64)
                .ok_or(error!("Couldn't parse RETENTION"))?;
            self.retention = number
                .try_into()
                .map_err(|_| Error::line("TSDB: Couldn't parse RETENTION"))?;
        }
        if let Some(rest) = after(arguments, "CHUNK_SIZE") {
            let number = rest
                .get(0)
                .and_then(parse_i64)
                .ok_or(error!("Couldn't parse CHUNK_SIZE"))?;
            let size = u32::try_from(number)
                .ok()
                .filter(|it| CHUNK_SIZES.contains(it) && it.is_multiple_of(8));
            self.chunk_size = size.ok_or(error!(
                "CHUNK_SIZE value must be a multiple of 8 in the range [48 .. 1048576]"
            ))?;
        }
        if let Some(rest) = after(arguments, "ENCODING") {
            self.encoding = Encoding::named(rest.get(0).ok_or(Error::Arity)?)
                .ok_or(error!("unknown ENCODING parameter"))?;
        } else if after(arguments, "UNCOMPRESSED").is_some() {
            self.encoding = Encoding::Uncompressed;
        }
        self.policy = Policy::parse(arguments, "DUPLICATE_POLICY")?.or(self.policy);
        if let Some(rest) = after(arguments, "IGNORE") {
            self.tolerance = Tolerance::parse(rest)?;
        }
        Ok(self)
    }

    /// Returns the most bytes of a chunk's stream. Replicas seal chunks by it, so it is part of the data format.
    pub fn capacity(&self) -> usize {
        match self.chunk_size as usize {
            size @ ..=SMALL_CHUNK_BYTES => size,
            size => size.min(CHUNK_BYTES_MAX) - HEADER_BYTES - 2 * size_of::<u64>(),
        }
    }

    /// Returns the lowest timestamp that is retained beside this highest one.
    pub fn horizon(&self, last: u64) -> u64 {
        match self.retention {
            0 => 0,
            retention => last.saturating_sub(retention),
        }
    }
}

impl Encoded for Options {
    fn encode(&self, out: &mut Vec<u8>) {
        self.retention.encode(out);
        out.put_number(self.chunk_size.into());
        out.extend([self.encoding as u8, self.policy.map_or(0, |it| it as u8)]);
        self.tolerance.time.encode(out);
        self.tolerance.value.encode(out);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Options, Malformed> {
        Ok(Options {
            retention: u64::decode(reader)?,
            chunk_size: Some(reader.number()?)
                .filter(|it| CHUNK_SIZES.contains(it))
                .ok_or(Malformed)?,
            encoding: Encoding::numbered(reader.byte()?)?,
            policy: Policy::numbered(reader.byte()?)?,
            tolerance: Tolerance {
                time: u64::decode(reader)?,
                value: f64::decode(reader)?,
            },
        })
    }
}
