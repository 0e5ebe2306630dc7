//! Keeps the commands of a time series behind the other key of its rule, which another leader may send.
//!
//! Redis drops a rule at the next sample if the destination does not name its source. A new rule has both series sent whole,
//! so the first edit of a series that was sent whole waits until all other leaders have been polled.

use std::collections::{BTreeMap, BTreeSet};

use coterie_executor::feeds::outbound::{Writer, take_argument};
use coterie_protocol::DatabaseId;
use coterie_rdb::module_type;
use coterie_store::partition::tap::Propagated;

/// Number of polls, each a millisecond or more apart, in which the other parts of a distributed transaction are expected.
const RECENT_POLLS: u32 = 8192;

type Name = (DatabaseId, Vec<u8>);

/// A [`Propagated`] that owns its arguments.
struct Command {
    /// Its place among the commands that were looked at.
    number: u64,
    is_field_expiry: bool,
    count: u32,
    arguments: Vec<u8>,
}

/// The commands of one leader that wait for its next poll.
#[derive(Default)]
pub struct Deferred {
    commands: BTreeMap<Name, Vec<Command>>,
    /// The series that were recently sent whole and not edited since, in a younger and an older generation.
    restored: [BTreeSet<Name>; 2],
    number: u64,
    polls: u32,
}

impl Deferred {
    pub fn is_empty(&self) -> bool {
        self.commands.is_empty()
    }

    /// Writes the commands that have waited, and then those of a poll that need not. `None` if they are malformed.
    pub fn write(&mut self, mut encoded: &[u8], writer: &mut Writer) -> Option<()> {
        self.flush(writer);
        self.polls = (self.polls + 1) % RECENT_POLLS;
        if self.polls == 0 {
            self.restored[1] = std::mem::take(&mut self.restored[0]);
        }
        let mut commands = Vec::new();
        while !encoded.is_empty() {
            commands.clear();
            encoded = Propagated::split(encoded, &mut commands)?;
            commands.first()?;
            commands.retain(|it| !self.defers(it));
            writer.transaction(&commands);
        }
        Some(())
    }

    pub fn flush(&mut self, writer: &mut Writer) {
        let commands = self.take();
        writer.transaction(&Vec::from_iter(commands.iter().map(|(database, it)| {
            Propagated {
                database: *database,
                is_field_expiry: it.is_field_expiry,
                count: it.count,
                arguments: &it.arguments,
            }
        })));
    }

    /// Returns the waiting commands in their order.
    fn take(&mut self) -> Vec<(DatabaseId, Command)> {
        let mut all = Vec::new();
        for ((database, _), commands) in std::mem::take(&mut self.commands) {
            all.extend(commands.into_iter().map(|it| (database, it)));
        }
        all.sort_by_key(|it| it.1.number);
        all
    }

    fn defers(&mut self, command: &Propagated<'_>) -> bool {
        let mut arguments = command.arguments;
        let mut word = || take_argument(&mut arguments).unwrap_or_default();
        let verb = word();
        if self.is_empty() && verb != b"RESTORE" && !verb.starts_with(b"TS.") {
            return false;
        }
        let name = (command.database, word().to_vec());
        self.number += 1;
        let begins = match verb {
            // Its first argument is no key.
            b"XGROUP" => return false,
            b"DEL" | b"SET" | b"RESTORE" => {
                // They replace all that the waiting commands would do to the key, and another rule may wait for them.
                self.commands.remove(&name);
                let (_expiry, payload) = (word(), word());
                if verb == b"RESTORE" && module_type(payload).is_some_and(|it| it == "TSDB-TYPE") {
                    self.restored[0].insert(name);
                }
                return false;
            }
            [b'T', b'S', b'.', ..] => {
                let was_restored = self.restored.each_mut().map(|it| it.remove(&name));
                was_restored.contains(&true)
            }
            _ => false,
        };
        let waits = begins || self.commands.contains_key(&name);
        if waits {
            self.commands.entry(name).or_default().push(Command {
                number: self.number,
                is_field_expiry: command.is_field_expiry,
                count: command.count,
                arguments: command.arguments.to_vec(),
            });
        }
        waits
    }
}

#[cfg(test)]
mod tests {
    use coterie_store::partition::tap::put_argument;

    use super::*;

    #[test]
    fn only_a_series_that_was_sent_whole_waits_until_it_is_replaced() {
        let mut deferred = Deferred::default();
        deferred.restored[0].extend(["a", "s", "z"].map(|it| (DatabaseId(0), it.into())));
        for (line, waits) in [
            ("TS.ADD s 1 1", true),
            ("TS.ADD other 1 1", false),
            ("PERSIST s", true),
            ("DEL s", false),
            ("SADD s member", false),
            ("TS.ADD z 1 1", true),
            ("TS.DEL a - +", true),
        ] {
            let mut arguments = Vec::new();
            line.split(' ')
                .for_each(|it| put_argument(it.as_bytes(), &mut arguments));
            let command = Propagated {
                database: DatabaseId(0),
                is_field_expiry: false,
                count: line.split(' ').count() as u32,
                arguments: &arguments,
            };
            assert_eq!(deferred.defers(&command), waits, "{line}");
        }
        let numbers = deferred.take().into_iter().map(|it| it.1.number);
        assert_eq!(Vec::from_iter(numbers), [5, 6]);
    }
}
