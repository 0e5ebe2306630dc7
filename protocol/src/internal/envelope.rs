//! Numbers and routes around [pub/sub frames](super::pubsub).
//!
//! | kind | what | fields |
//! | --- | --- | --- |
//! | 7 | a frame of the sender | number `u64`, whether it is a repetition `u8`, the frame |
//! | 8 | the same, to be passed on | id of the receiver, then as 7 |
//! | 9 | a frame that was passed on | id of its origin, then as 7 |
//!
//! The numbers of a node grow, also over restarts. A receiver drops a frame unless its number is above all that it has
//! had from that origin, so an origin may repeat its latest frames when it changes their route.

use super::Fields;
use super::execute::Malformed;
use crate::NodeId;

/// The part of its route that an envelope is on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Leg {
    /// From its origin to its receiver.
    Direct,
    /// From its origin to a third node, which passes it on to this receiver.
    To(NodeId),
    /// From the third node to the receiver, with this origin.
    From(NodeId),
}

/// A numbered pub/sub frame.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Envelope<'a> {
    /// The part of its route that it is on.
    pub leg: Leg,
    /// Its number at its origin.
    pub number: u64,
    /// Whether it may have been sent before.
    pub is_repeated: bool,
    /// The encoded frame.
    pub frame: &'a [u8],
}

impl<'a> Envelope<'a> {
    /// Encodes a body.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.frame.len() + 32);
        let (kind, node) = match &self.leg {
            Leg::Direct => (7, &[][..]),
            Leg::To(node) => (8, &node.0[..]),
            Leg::From(node) => (9, &node.0[..]),
        };
        out.push(kind);
        out.extend_from_slice(node);
        out.extend_from_slice(&self.number.to_le_bytes());
        out.push(self.is_repeated.into());
        out.extend_from_slice(self.frame);
        out
    }

    /// Decodes a body, but not the frame in it.
    ///
    /// # Errors
    /// The body is malformed.
    pub fn decode(body: &'a [u8]) -> Result<Self, Malformed> {
        Self::take(Fields(body)).ok_or(Malformed)
    }

    fn take(mut fields: Fields<'a>) -> Option<Self> {
        let leg = match fields.u8()? {
            7 => Leg::Direct,
            8 => Leg::To(NodeId(fields.array()?)),
            9 => Leg::From(NodeId(fields.array()?)),
            _ => return None,
        };
        Some(Envelope {
            leg,
            number: fields.u64()?,
            is_repeated: fields.u8().filter(|flag| *flag < 2)? == 1,
            frame: fields.0,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_as_documented() {
        let node = NodeId([5; 20]);
        for (leg, head) in [
            (Leg::Direct, vec![7]),
            (Leg::To(node), [&[8][..], &node.0].concat()),
            (Leg::From(node), [&[9][..], &node.0].concat()),
        ] {
            let envelope = Envelope {
                leg,
                number: 0x102,
                is_repeated: true,
                frame: b"\x06",
            };
            let body = envelope.encode();
            assert_eq!(body, [&head[..], b"\x02\x01\0\0\0\0\0\0\x01\x06"].concat());
            assert_eq!(Envelope::decode(envelope.frame), Err(Malformed));
            assert_eq!(Envelope::decode(&body), Ok(envelope));
            assert_eq!(Envelope::decode(&body[..body.len() - 2]), Err(Malformed));
        }
    }
}
