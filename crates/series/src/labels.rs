//! The labels of a series, packed into one shared string.

use std::sync::Arc;

use coterie_protocol::{ReplyWriter, Request, RespVersion};
use coterie_types::Malformed;
use coterie_types::codec::{Reader, Writer};
use coterie_types::command::Outcome;

use crate::arguments::after;
use crate::rows::begin_entries;
use crate::sample::Encoded;

/// A name and its value.
pub type Label<'a> = (&'a [u8], &'a [u8]);

/// They keep their order, and a name may occur several times.
#[derive(Clone, Default)]
pub struct Labels(Arc<[u8]>);

impl Labels {
    /// Reads the option `LABELS`, if it is there.
    pub fn parse(arguments: Request<'_>) -> Outcome<Option<Labels>> {
        let Some(rest) = after(arguments, "LABELS") else {
            return Ok(None);
        };
        let pairs = (0..rest.len() / 2).map(|it| (rest.arg(2 * it), rest.arg(2 * it + 1)));
        let is_reserved = |byte| b"(),".contains(byte);
        if pairs.clone().any(|(name, value)| {
            name.is_empty() || value.is_empty() || value.iter().any(is_reserved)
        }) {
            return Err(error!("Couldn't parse LABELS"));
        }
        Ok(Some(pairs.collect()))
    }

    pub fn iter(&self) -> impl Iterator<Item = Label<'_>> + Clone {
        let mut reader = Reader(&self.0);
        std::iter::from_fn(move || reader.bytes().ok().zip(reader.bytes().ok()))
    }

    pub fn length(&self) -> usize {
        self.0.len()
    }

    pub fn write(&self, reply: &mut ReplyWriter<'_>) {
        begin_entries(self.iter().count(), reply);
        self.iter()
            .for_each(|(name, value)| write_label(name, Some(value), reply));
    }
}

impl<'a> FromIterator<Label<'a>> for Labels {
    fn from_iter<I: IntoIterator<Item = Label<'a>>>(labels: I) -> Labels {
        let mut bytes = Vec::new();
        for (name, value) in labels {
            bytes.put_bytes(name);
            bytes.put_bytes(value);
        }
        Labels(bytes.into())
    }
}

impl Encoded for Labels {
    fn encode(&self, out: &mut Vec<u8>) {
        out.put_bytes(&self.0);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Labels, Malformed> {
        Ok(Labels(reader.bytes()?.into()))
    }
}

pub fn write_label(name: &[u8], value: Option<&[u8]>, reply: &mut ReplyWriter<'_>) {
    if reply.version() == RespVersion::Resp2 {
        reply.array(2);
    }
    reply.bulk(name);
    match value {
        Some(value) => reply.bulk(value),
        None => reply.null(),
    }
}

coterie_types::defragment_fields!(Labels: 0);
