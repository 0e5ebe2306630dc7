//! Redis' encoding of suggestions: their number, and for each its text, score and payload. Both strings end with a zero byte.

use coterie_types::Malformed;
use coterie_types::RdbField::{self, Double, Text, Unsigned};

use super::Suggestions;
use super::edit::Edit;

/// Version 0 lacks the payloads.
pub const WRITTEN_VERSION: u16 = 1;
/// A number of documents may follow each entry, which only the terms of an index use.
pub const LATEST_VERSION: u16 = 2;

pub(super) fn write(suggestions: &Suggestions) -> Vec<RdbField<'static>> {
    let terminated = |bytes: &[u8]| Text([bytes, b"\0"].concat().into());
    let mut fields = vec![Unsigned(suggestions.by_text.len() as u64)];
    for (text, entry) in suggestions.by_text.iter() {
        let score = Double(entry.score.into());
        fields.extend([terminated(text), score, terminated(entry.payload())]);
    }
    fields
}

pub(super) fn read(version: u16, fields: &[RdbField<'_>]) -> Result<Suggestions, Malformed> {
    let (&[Unsigned(count), ..], ..=LATEST_VERSION) = (fields, version) else {
        return Err(Malformed);
    };
    let (mut suggestions, mut fields) = (Suggestions::default(), fields[1..].iter().peekable());
    for _ in 0..count {
        let text = terminated(fields.next())?;
        let Some(&Double(score)) = fields.next() else {
            return Err(Malformed);
        };
        let payload = match version {
            0 => &[],
            _ => terminated(fields.next())?,
        };
        fields.next_if(|it| version == LATEST_VERSION && matches!(it, Unsigned(_)));
        suggestions.change(&Edit::set(text, score as f32, payload)?);
    }
    fields
        .next()
        .is_none()
        .then_some(suggestions)
        .ok_or(Malformed)
}

fn terminated<'f>(field: Option<&'f RdbField<'_>>) -> Result<&'f [u8], Malformed> {
    match field {
        Some(Text(bytes)) => bytes.strip_suffix(b"\0").ok_or(Malformed),
        _ => Err(Malformed),
    }
}
