//! Finds the end of a record without decoding it, and goes on where it was when more bytes arrive.

use super::layout::{ELEMENT, Part};
use crate::template::{self, PACKED_NAMES, PLAIN_NAMES, Templates};
use crate::{BYTES_MAX, Reader};

/// A walk that may pause does so at the latest after this many bytes.
const PAUSE_BYTES: usize = 256 << 10;

/// Reason why a walk has not reached the record's end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Stop {
    /// More bytes are needed.
    Short,
    Malformed,
    TooLarge,
}

/// Parts that are being passed, `rounds` more times after this one.
struct Level {
    parts: &'static [Part],
    next: usize,
    rounds: u64,
}

/// A walk through one record.
#[derive(Default)]
pub struct Walk {
    levels: Vec<Level>,
    /// Length of the parts that have been passed.
    passed: usize,
    /// Number of nodes of a list or stream after which it pauses; `None` if it never does.
    nodes_max: Option<u64>,
    /// Number of nodes since the last pause.
    nodes: u64,
    /// Length at which the record counts as too large.
    pub bytes_max: usize,
}

impl Walk {
    pub fn is_under_way(&self) -> bool {
        !self.levels.is_empty()
    }

    /// Begins a record with these parts behind its first byte.
    pub fn begin(&mut self, parts: &'static [Part], nodes_max: Option<u64>) {
        (self.passed, self.nodes_max, self.nodes) = (1, nodes_max, 0);
        self.enter(parts, 1);
    }

    fn enter(&mut self, parts: &'static [Part], times: u64) {
        if let Some(rounds) = times.checked_sub(1) {
            let next = 0;
            self.levels.push(Level {
                parts,
                next,
                rounds,
            });
        }
    }

    /// Returns the length of the record that `bytes` begin with, and 0. At a pause, it returns the length so far and the
    /// number of nodes that are left; the next call gets the bytes from there on.
    pub fn finish(&mut self, bytes: &[u8], templates: &Templates) -> Result<(usize, u64), Stop> {
        while let Some(level) = self.levels.last_mut() {
            let Some(&part) = level.parts.get(level.next) else {
                let left = level.rounds;
                match left.checked_sub(1) {
                    Some(rounds) => (level.rounds, level.next) = (rounds, 0),
                    None => drop(self.levels.pop()),
                }
                if let Some(nodes_max) = self.nodes_max
                    && self.pauses_after_node(left, nodes_max)
                {
                    self.nodes = 0;
                    return Ok((std::mem::take(&mut self.passed), left));
                }
                continue;
            };
            let at = self.passed;
            let mut cursor = Cursor {
                bytes,
                at,
                bytes_max: self.bytes_max,
            };
            let then = cursor.pass(part, templates)?;
            self.passed = cursor.at;
            level.next += usize::from(!matches!(then, Then::Again));
            if let Then::Enter(parts, times) = then {
                self.enter(parts, times);
            }
        }
        Ok((self.passed, 0))
    }

    fn pauses_after_node(&mut self, left: u64, nodes_max: u64) -> bool {
        // Nodes are the second part of a record, behind the key. A stream's groups come later, and stay together.
        let is_node = matches!(self.levels[..], [Level { next: 2, .. }, _]);
        self.nodes += 1;
        is_node && left > 0 && (self.nodes >= nodes_max || self.passed >= PAUSE_BYTES)
    }
}

/// The step after a part.
enum Then {
    Next,
    Again,
    Enter(&'static [Part], u64),
}

struct Cursor<'a> {
    bytes: &'a [u8],
    at: usize,
    bytes_max: usize,
}

impl<'a> Cursor<'a> {
    fn pass(&mut self, part: Part, templates: &Templates) -> Result<Then, Stop> {
        match part {
            Part::Number => drop(self.number()?),
            Part::Text => self.text()?,
            Part::Bytes(count) => self.skip(count.into())?,
            Part::Score => match self.byte()? {
                253.. => {}
                length => self.skip(length.into())?,
            },
            Part::Many(parts) => return Ok(Then::Enter(parts, self.number()?)),
            Part::Tagged => return self.tagged(),
            Part::Template(values) => return self.template(values.into()),
            Part::TemplateId => {
                let template = templates.get(self.number()?).map_err(|_| Stop::Malformed)?;
                return Ok(Then::Enter(&[Part::Text], template.fields));
            }
            Part::Array => {
                let count = self.number()?;
                if self.number()? != 0 {
                    self.number()?;
                }
                return Ok(Then::Enter(ELEMENT, count));
            }
            Part::Command => return Ok(Then::Enter(&[Part::Argument], self.resp_length(b'*')?)),
            Part::Argument => {
                let length = self.resp_length(b'$')?;
                self.skip(length)?;
                if self.take(2)? != b"\r\n" {
                    return Err(Stop::Malformed);
                }
            }
            Part::Element => match self.number()? {
                0 | 3 => self.text()?,
                1 | 2 => self.skip(8)?,
                _ => return Err(Stop::Malformed),
            },
        }
        Ok(Then::Next)
    }

    /// Passes the beginning of a template, whose fields are followed by `values` strings each.
    fn template(&mut self, values: u64) -> Result<Then, Stop> {
        let start = self.at;
        let strings = match self.number()? {
            PLAIN_NAMES => self.number()?.saturating_mul(1 + values),
            PACKED_NAMES => {
                self.text()?;
                let names = template::names(&mut Reader::new(&self.bytes[start..], BYTES_MAX));
                names.map_err(|_| Stop::Malformed)?.len() as u64 * values
            }
            _ => return Err(Stop::Malformed),
        };
        Ok(Then::Enter(&[Part::Text], strings))
    }

    /// Passes one of a module's integers, floats, doubles or strings.
    fn tagged(&mut self) -> Result<Then, Stop> {
        match self.number()? {
            0 => return Ok(Then::Next),
            1 | 2 => drop(self.number()?),
            3 => self.skip(4)?,
            4 => self.skip(8)?,
            5 => self.text()?,
            _ => return Err(Stop::Malformed),
        }
        Ok(Then::Again)
    }

    /// Reads the line that begins an array or a bulk string of RESP.
    fn resp_length(&mut self, mark: u8) -> Result<u64, Stop> {
        const DIGITS_MAX: usize = 18;
        if self.byte()? != mark {
            return Err(Stop::Malformed);
        }
        let mut length = 0;
        for digits in 0..=DIGITS_MAX {
            match self.byte()? {
                digit @ b'0'..=b'9' => length = length * 10 + u64::from(digit - b'0'),
                b'\r' if digits > 0 && self.byte()? == b'\n' => return Ok(length),
                _ => break,
            }
        }
        Err(Stop::Malformed)
    }

    fn take(&mut self, count: u64) -> Result<&'a [u8], Stop> {
        let end = count.saturating_add(self.at as u64);
        // Or a damaged length would have the caller keep all that follows.
        if end > self.bytes_max as u64 {
            return Err(Stop::TooLarge);
        }
        let taken = self.bytes.get(self.at..end as usize).ok_or(Stop::Short)?;
        self.at = end as usize;
        Ok(taken)
    }

    fn skip(&mut self, count: u64) -> Result<(), Stop> {
        self.take(count).map(drop)
    }

    fn byte(&mut self) -> Result<u8, Stop> {
        self.take(1).map(|bytes| bytes[0])
    }

    fn number(&mut self) -> Result<u64, Stop> {
        let first = self.byte()?;
        self.number_from(first)
    }

    fn number_from(&mut self, first: u8) -> Result<u64, Stop> {
        let (high, more) = match first {
            ..0x40 => return Ok(first.into()),
            0x40..0x80 => (first & 0x3f, 1),
            0x80 => (0, 4),
            0x81 => (0, 8),
            _ => return Err(Stop::Malformed),
        };
        let bytes = self.take(more)?.iter();
        Ok(bytes.fold(high.into(), |number, byte| number << 8 | u64::from(*byte)))
    }

    fn text(&mut self) -> Result<(), Stop> {
        let length = match self.byte()? {
            integer @ 0xc0..=0xc2 => 1 << (integer & 3),
            0xc3 => {
                let compressed = self.number()?;
                self.number()?;
                compressed
            }
            first => self.number_from(first)?,
        };
        self.skip(length)
    }
}
