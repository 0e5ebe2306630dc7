//! Reads commands from JSON arrays and from paths.

use std::fmt;

use coterie_protocol::OwnedRequest;
use serde::de::{Deserialize, Deserializer, Error, SeqAccess, Visitor};
use serde_json::value::RawValue;

use super::TOKEN;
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

/// A JSON array with the name and the arguments of a command.
pub struct Command(pub OwnedRequest);

impl<'de> Deserialize<'de> for Command {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(Command(OwnedRequest::default()))
    }
}

impl<'de> Visitor<'de> for Command {
    type Value = Command;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a command as an array")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut words: A) -> Result<Command, A::Error> {
        // Raw, so that numbers keep all their digits.
        while let Some(word) = words.next_element::<&RawValue>()? {
            match word.get().as_bytes() {
                [b'"', text @ .., b'"'] if !text.contains(&b'\\') => self.0.push(text),
                [b'"', ..] => {
                    let text: String =
                        serde_json::from_str(word.get()).map_err(A::Error::custom)?;
                    self.0.push(text.as_bytes());
                }
                [b'[' | b'{' | b'n', ..] => {
                    return Err(Error::custom(
                        "an argument must be a string, a number or a boolean",
                    ));
                }
                literal => self.0.push(literal),
            }
        }
        match self.0.request().is_empty() {
            true => Err(Error::custom("a command is empty")),
            false => Ok(self),
        }
    }
}

/// A JSON array of commands.
pub struct Commands(pub Vec<OwnedRequest>);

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
        while let Some(Command(request)) = commands.next_element()? {
            if self.0.len() == COMMANDS_MAX {
                return Err(Error::custom(format_args!(
                    "more than {COMMANDS_MAX} commands"
                )));
            }
            self.0.push(request);
        }
        Ok(self)
    }
}
