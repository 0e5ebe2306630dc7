//! The client of a forwarded request, for the logs of the node that executes it.
//!
//! | what | fields |
//! | --- | --- |
//! | sender | whether the request is a part `u8`, length of the identity `u16`, identity |
//! | identity | flags `u8` (1 IPv4, 2 the user `default`), address, name `text`, any other user `text` |
//! | address | with the flag, the IPv4 address `[u8; 4]` and the port `u16`; otherwise `text` |
//!
//! `text` is a `u8` length and that many bytes, so longer names are cut. Every batch has a sender, and few are logged. So a
//! node encodes an identity once, and the other decodes it only to log it.

use std::net::SocketAddrV4;
use std::sync::Arc;

use super::Fields;

const IPV4: u8 = 1;
const DEFAULT_USER: u8 = 2;
const DEFAULT: &[u8] = b"default";

/// What logs tell of a client.
#[derive(PartialEq, Eq, Debug)]
pub struct Identity<'a> {
    /// Its address, as in `CLIENT LIST`.
    pub address: String,
    /// `CLIENT SETNAME`; empty for none.
    pub name: &'a [u8],
    /// The name of its user; empty for none.
    pub user: &'a [u8],
}

/// The client of a forwarded request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Sender {
    /// Whether the request is a part of the client's command, which the client's node enters in its own slow log.
    pub is_part: bool,
    identity: Arc<[u8]>,
}

impl Sender {
    /// Returns the sender of whole commands.
    pub fn new(identity: &Identity<'_>) -> Self {
        let mut out = vec![0];
        match identity.address.parse::<SocketAddrV4>() {
            Ok(address) => {
                out[0] |= IPV4;
                out.extend(address.ip().octets());
                out.extend(address.port().to_le_bytes());
            }
            Err(_) => put_text(identity.address.as_bytes(), &mut out),
        }
        put_text(identity.name, &mut out);
        match identity.user {
            DEFAULT => out[0] |= DEFAULT_USER,
            user => put_text(user, &mut out),
        }
        Sender {
            is_part: false,
            identity: out.into(),
        }
    }

    /// Decodes the identity; `None` if it is malformed.
    pub fn identity(&self) -> Option<Identity<'_>> {
        let mut fields = Fields(&self.identity);
        let flags = fields.u8()?;
        Some(Identity {
            address: match flags & IPV4 {
                0 => String::from_utf8_lossy(take_text(&mut fields)?).into_owned(),
                _ => SocketAddrV4::new(fields.array::<4>()?.into(), fields.u16()?).to_string(),
            },
            name: take_text(&mut fields)?,
            user: match flags & DEFAULT_USER {
                0 => take_text(&mut fields)?,
                _ => DEFAULT,
            },
        })
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.push(self.is_part.into());
        out.extend_from_slice(&(self.identity.len() as u16).to_le_bytes());
        out.extend_from_slice(&self.identity);
    }

    pub(super) fn take(fields: &mut Fields<'_>) -> Option<Self> {
        let (is_part, length) = (fields.u8()? != 0, fields.u16()?);
        let identity = fields.bytes(length.into())?.into();
        Some(Sender { is_part, identity })
    }
}

fn put_text(text: &[u8], out: &mut Vec<u8>) {
    let length = u8::try_from(text.len()).unwrap_or(u8::MAX);
    out.push(length);
    out.extend_from_slice(&text[..usize::from(length)]);
}

fn take_text<'a>(fields: &mut Fields<'a>) -> Option<&'a [u8]> {
    let length = fields.u8()?;
    fields.bytes(length.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity<'a>(address: &str, name: &'a [u8], user: &'a [u8]) -> Identity<'a> {
        let address = address.to_owned();
        Identity {
            address,
            name,
            user,
        }
    }

    #[test]
    fn identities_round_trip_and_long_names_are_cut() {
        for address in ["10.0.0.7:50112", "[::1]:9", "/run/coterie.sock:0", ""] {
            for (name, user) in [("", "default"), ("report", "alice"), ("", "")] {
                let identity = identity(address, name.as_bytes(), user.as_bytes());
                assert_eq!(Sender::new(&identity).identity(), Some(identity));
            }
        }
        let sender = Sender::new(&identity("", &[b'n'; 1000], b"u"));
        assert_eq!(sender.identity(), Some(identity("", &[b'n'; 255], b"u")));
    }

    #[test]
    fn an_ordinary_client_takes_few_bytes() {
        let mut out = Vec::new();
        Sender::new(&identity("192.168.100.200:50112", b"", b"default")).put(&mut out);
        assert_eq!(out.len(), 11);
    }
}
