//! Describes operations to watchers and to replicas that run Redis.

use coterie_types::{Command, Event};

use super::{Action, Operation};
use crate::node::{Node, Text};

impl Operation<'_> {
    /// Returns its event. An append is a `jsonsplice` whose value is a string, and whose offset counts bytes.
    pub fn event(&self) -> Event {
        let (name, value, range) = match self.action {
            Action::Set(value) => ("jsonset", Some(value), None),
            Action::Remove => ("jsondel", None, None),
            Action::Splice {
                offset,
                removed,
                inserted,
            } => (
                "jsonsplice",
                Some(Node::Array(inserted)),
                Some((offset, removed)),
            ),
            Action::Append { offset, suffix } => (
                "jsonsplice",
                Some(Node::String(Text::flat(suffix))),
                Some((offset, 0)),
            ),
        };
        Event {
            name,
            element: Some(self.location.normalized()),
            value: value.map(Node::to_json),
            offset: range.map(|it| it.0 as u64),
            count: range.map(|it| it.1 as u64),
        }
    }

    /// Appends the commands that have its effect in Redis.
    ///
    /// Redis deletes a key whose root `JSON.DEL` leaves empty. No `Remove` that the commands make does that, but a
    /// splice from the start may.
    pub fn commands(&self, out: &mut Vec<Command>) {
        let path = self.location.for_redis();
        let digits = |number: usize| number.to_string().into_bytes();
        let mut push = |name, arguments| out.push(Command { name, arguments });
        match self.action {
            Action::Set(value) => push("JSON.SET", vec![path, value.to_json()]),
            Action::Remove => push("JSON.DEL", vec![path]),
            Action::Append { suffix, .. } => {
                push(
                    "JSON.STRAPPEND",
                    vec![path, Node::String(Text::flat(suffix)).to_json()],
                );
            }
            Action::Splice {
                offset,
                removed,
                inserted,
            } => {
                match (offset, offset + removed) {
                    _ if removed == 0 => {}
                    // Valkey empties the array if the end is negative.
                    (0, end) => push(
                        "JSON.ARRTRIM",
                        vec![path.clone(), digits(end), digits(i32::MAX as usize)],
                    ),
                    (_, end) => push(
                        "JSON.DEL",
                        vec![[&path, format!("[{offset}:{end}]").as_bytes()].concat()],
                    ),
                }
                if !inserted.is_empty() {
                    let values = inserted.iter().map(Node::to_json);
                    push(
                        "JSON.ARRINSERT",
                        [path, digits(offset)].into_iter().chain(values).collect(),
                    );
                }
            }
        }
    }
}
