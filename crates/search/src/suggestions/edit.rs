//! The changes of suggestions, and their encoding. An edit in the log has any number of them.

use coterie_protocol::text::format_double;
use coterie_types::codec::{Reader, Writer};
use coterie_types::{Command, CowMap, Malformed, SLICE_BYTES};

use super::{Entry, Text};

const SET: u8 = 0;
const REMOVE: u8 = 1;

#[derive(Clone, Copy)]
pub(super) enum Edit<'a> {
    Set {
        text: &'a [u8],
        score: f32,
        /// Redis makes no difference between an empty payload and none.
        payload: &'a [u8],
    },
    Remove {
        text: &'a [u8],
    },
}

impl<'a> Edit<'a> {
    pub fn encode(&self, out: &mut Vec<u8>) {
        match *self {
            Edit::Set {
                text,
                score,
                payload,
            } => {
                out.push(SET);
                out.put_bytes(text);
                out.extend(score.to_le_bytes());
                out.put_bytes(payload);
            }
            Edit::Remove { text } => {
                out.push(REMOVE);
                out.put_bytes(text);
            }
        }
    }

    pub fn decode_all(bytes: &'a [u8]) -> Result<Vec<Self>, Malformed> {
        let (mut reader, mut edits) = (Reader(bytes), Vec::new());
        while !reader.is_empty() {
            let (kind, text) = (reader.byte()?, reader.bytes()?);
            edits.push(match kind {
                SET => Edit::set(text, f32::from_le_bytes(reader.array()?), reader.bytes()?)?,
                REMOVE => Edit::Remove { text },
                _ => return Err(Malformed),
            });
        }
        Ok(edits)
    }

    /// Fails if the score is NaN.
    pub fn set(text: &'a [u8], score: f32, payload: &'a [u8]) -> Result<Self, Malformed> {
        let edit = Edit::Set {
            text,
            score,
            payload,
        };
        (!score.is_nan()).then_some(edit).ok_or(Malformed)
    }

    pub(crate) fn to_command(self) -> Command {
        let (name, arguments) = match self {
            Edit::Remove { text } => ("FT.SUGDEL", vec![text.into()]),
            Edit::Set {
                text,
                score,
                payload,
            } => {
                let mut arguments = vec![text.into(), Vec::new()];
                format_double(score.into(), &mut arguments[1]);
                if !payload.is_empty() {
                    arguments.extend(["PAYLOAD".into(), payload.into()]);
                }
                ("FT.SUGADD", arguments)
            }
        };
        Command { name, arguments }
    }
}

/// Returns the edits that add all entries.
pub(super) fn slices(all: CowMap<Text, Entry>) -> impl Iterator<Item = Vec<u8>> {
    let mut ranks = 0..all.len();
    std::iter::from_fn(move || {
        let mut slice = Vec::new();
        for (text, entry) in all.between(ranks.clone()) {
            let edit = Edit::Set {
                text,
                score: entry.score,
                payload: entry.payload(),
            };
            edit.encode(&mut slice);
            ranks.start += 1;
            if slice.len() >= SLICE_BYTES {
                break;
            }
        }
        (!slice.is_empty()).then_some(slice)
    })
}
