//! Reads commands from JSON arrays and from paths.

use std::borrow::Cow;
use std::fmt;

use coterie_protocol::OwnedRequest;
use serde::de::{Deserialize, Deserializer, Error, SeqAccess, Visitor};
use serde_json::value::RawValue;

use crate::api::credentials::TOKEN;
use crate::api::query::{Query, segment};

/// Maximum number of commands in one request. A worker executes them without a pause.
const COMMANDS_MAX: usize = 100_000;

/// Returns a request whose words are the segments of a path.
pub fn of_path(path: &str) -> OwnedRequest {
    let segments = path.strip_prefix('/').unwrap_or(path).split('/');
    OwnedRequest::new(&Vec::from_iter(segments.map(segment)))
}

/// Appends the arguments that follow those of the path: the body, and then the names and values of the parameters.
pub fn append(request: &mut OwnedRequest, body: &[u8], query: Query<'_>) {
    if !body.is_empty() {
        request.push(body);
    }
    for (name, value) in query
        .pairs()
        .filter(|(name, _)| **name != *TOKEN.as_bytes())
    {
        request.push(&name);
        if let Some(value) = value {
            request.push(&value);
        }
    }
}

/// A JSON array with the name and the arguments of a command, or the error reply to one that has other elements.
pub struct Command(pub Result<OwnedRequest, &'static str>);

impl<'de> Deserialize<'de> for Command {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(Words(OwnedRequest::default()))
    }
}

struct Words(OwnedRequest);

impl<'de> Visitor<'de> for Words {
    type Value = Command;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a command as an array")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut words: A) -> Result<Command, A::Error> {
        let mut is_valid = true;
        // Raw, so that numbers keep all their digits.
        while let Some(word) = words.next_element::<&RawValue>()? {
            match word.get().as_bytes() {
                [b'"', text @ .., b'"'] if !text.contains(&b'\\') => self.0.push(text),
                [b'"', ..] => {
                    let mut string = serde_json::Deserializer::from_str(word.get());
                    let pushed = string.deserialize_bytes(Unescaped(&mut self.0));
                    pushed.map_err(A::Error::custom)?;
                }
                [b'[' | b'{' | b'n', ..] => is_valid = false,
                literal => self.0.push(literal),
            }
        }
        Ok(Command(match is_valid {
            false => Err("ERR An argument must be a string, a number or a boolean"),
            true if self.0.request().is_empty() => Err("ERR The command is empty"),
            true => Ok(self.0),
        }))
    }
}

/// Appends a string. Half a surrogate pair is replaced, as JavaScript's encoders do it for a client of Redis.
struct Unescaped<'r>(&'r mut OwnedRequest);

impl Visitor<'_> for Unescaped<'_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a string")
    }

    /// `serde_json` encodes a surrogate like a character, in three bytes that UTF-8 forbids.
    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<(), E> {
        let mut text = Cow::Borrowed(bytes);
        for at in memchr::memchr_iter(0xed, bytes) {
            if let [_, 0xa0..=0xbf, _, ..] = bytes[at..] {
                text.to_mut()[at..at + 3].copy_from_slice("\u{fffd}".as_bytes());
            }
        }
        self.0.push(&text);
        Ok(())
    }
}

/// A JSON array of commands.
pub struct Commands(pub Vec<Command>);

impl<'de> Deserialize<'de> for Commands {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(Commands(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Commands {
    type Value = Commands;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an array of commands")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut commands: A) -> Result<Commands, A::Error> {
        while let Some(command) = commands.next_element()? {
            if self.0.len() == COMMANDS_MAX {
                return Err(Error::custom(format_args!(
                    "more than {COMMANDS_MAX} commands"
                )));
            }
            self.0.push(command);
        }
        Ok(self)
    }
}
