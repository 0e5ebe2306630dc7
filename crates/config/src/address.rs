//! The address of a server that is followed, as `replicaof` and `REPLICAOF` take it.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::error::ValueError;
use crate::kind::Kind;
use crate::values::Field;

/// A host and a port.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Address {
    /// A name or an IP address.
    pub host: String,
    /// The port for clients.
    pub port: u16,
}

impl Address {
    /// Reads the two words; `None` if they are no host and port.
    pub fn read(host: &str, port: &str) -> Option<Address> {
        let is_fit = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:%".contains(&byte);
        let port = port.parse().ok().filter(|port| *port != 0)?;
        let host = host.to_owned();
        ((1..=255).contains(&host.len()) && host.bytes().all(is_fit))
            .then_some(Address { host, port })
    }
}

impl fmt::Display for Address {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.contains(':') {
            true => write!(out, "[{}]:{}", self.host, self.port),
            false => write!(out, "{}:{}", self.host, self.port),
        }
    }
}

impl Field for Option<Address> {
    fn parse(_kind: &Kind, text: &str, _current: Option<&Self>) -> Result<Self, ValueError> {
        match text.split_ascii_whitespace().collect::<Vec<_>>()[..] {
            [] => Ok(None),
            [no, one] if no.eq_ignore_ascii_case("no") && one.eq_ignore_ascii_case("one") => {
                Ok(None)
            }
            [host, port] => (Address::read(host, port).map(Some)).ok_or(ValueError::NOT_AN_ADDRESS),
            _ => Err(ValueError::NOT_AN_ADDRESS),
        }
    }

    fn to_text(&self, _kind: &Kind) -> String {
        let words = |address: &Address| format!("{} {}", address.host, address.port);
        self.as_ref().map(words).unwrap_or_default()
    }
}
