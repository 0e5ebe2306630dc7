//! Keeps the commands of a time series behind the other key of its rule, which another leader may send.
//!
//! Redis refuses a rule whose destination is missing, and drops one at the next sample if the destination does not name its
//! source. So a new rule, and the first edit of a series that was sent whole, wait until all other leaders have been polled.

use std::collections::{BTreeMap, BTreeSet};

use coterie_protocol::DatabaseId;

use super::backlog::{Writer, take_argument};
use crate::rdb::module_type;
use crate::store::tap::Told;

/// Number of polls, each a millisecond or more apart, in which the other parts of a distributed transaction are expected.
const RECENT_POLLS: u32 = 8192;

type Name = (DatabaseId, Vec<u8>);

/// A [`Told`] that owns its arguments.
struct Command {
    /// Its place among the commands that were looked at.
    number: u64,
    /// The key that a new rule writes to.
    destination: Option<Name>,
    is_field_expiry: bool,
    count: u32,
    arguments: Vec<u8>,
}

/// The commands of one leader that wait for its next poll.
#[derive(Default)]
pub struct Deferred {
    commands: BTreeMap<Name, Vec<Command>>,
    /// The series that were recently sent whole or given a rule, and not edited since, in a younger and an older generation.
    restored: [BTreeSet<Name>; 2],
    /// The keys that were deleted while commands waited, each with the number of the deletion.
    deleted: BTreeMap<Name, u64>,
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
            encoded = Told::split(encoded, &mut commands)?;
            commands.first()?;
            commands.retain(|it| !self.defers(it));
            writer.transaction(&commands);
        }
        Some(())
    }

    pub fn flush(&mut self, writer: &mut Writer) {
        let commands = self.take();
        writer.transaction(&Vec::from_iter(commands.iter().map(told)));
    }

    /// Writes a transaction of the only leader. Its new rules go to its end, behind the destinations that it sends whole.
    pub(super) fn write_whole(commands: &[Told<'_>], writer: &mut Writer) {
        if !commands.iter().any(|it| verb_of(it) == b"TS.CREATERULE") {
            return writer.transaction(commands);
        }
        // Nothing may wait beyond a change of a whole database.
        let runs = commands.chunk_by(|_, next| !matches!(verb_of(next), b"FLUSHDB" | b"SWAPDB"));
        let runs = Vec::from_iter(runs.map(|run| {
            let mut deferred = Deferred::default();
            let first = Vec::from_iter(run.iter().copied().filter(|it| !deferred.defers(it)));
            (first, deferred.take())
        }));
        let mut ordered = Vec::new();
        for (first, last) in &runs {
            ordered.extend_from_slice(first);
            ordered.extend(last.iter().map(told));
            if last.iter().any(|it| it.1.destination.is_none()) {
                // The replica's own rules have applied those edits to the final state of their destinations.
                let names = BTreeSet::from_iter(last.iter().flat_map(|it| &it.1.destination));
                let restores =
                    |it: &&Told<'_>| restored_by(it).is_some_and(|it| names.contains(&it));
                ordered.extend(first.iter().filter(restores));
            }
        }
        writer.transaction(&ordered);
    }

    /// Returns the waiting commands in their order, without rules whose destination has since been deleted.
    fn take(&mut self) -> Vec<(DatabaseId, Command)> {
        let (deleted, mut all) = (std::mem::take(&mut self.deleted), Vec::new());
        for ((database, _), commands) in std::mem::take(&mut self.commands) {
            all.extend(commands.into_iter().map(|it| (database, it)));
        }
        all.retain(|(_, command)| {
            let deletion = command.destination.as_ref().and_then(|it| deleted.get(it));
            deletion.is_none_or(|it| *it < command.number)
        });
        all.sort_by_key(|it| it.1.number);
        all
    }

    fn defers(&mut self, command: &Told<'_>) -> bool {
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
                if verb != b"RESTORE" {
                    self.deleted.insert(name, self.number);
                } else if module_type(payload).is_some_and(|it| it == "TSDB-TYPE") {
                    self.restored[0].insert(name);
                }
                return false;
            }
            [b'T', b'S', b'.', rest @ ..] => {
                let was_restored = self.restored.each_mut().map(|it| it.remove(&name));
                if rest == b"CREATERULE" {
                    // A snapshot may bring the rule in place of this command.
                    self.restored[0].insert(name.clone());
                }
                was_restored.contains(&true) || rest == b"CREATERULE"
            }
            _ => false,
        };
        let waits = begins || self.commands.contains_key(&name);
        if waits {
            self.commands.entry(name).or_default().push(Command {
                number: self.number,
                destination: (verb == b"TS.CREATERULE")
                    .then(|| (command.database, word().to_vec())),
                is_field_expiry: command.is_field_expiry,
                count: command.count,
                arguments: command.arguments.to_vec(),
            });
        }
        waits
    }
}

fn told((database, command): &(DatabaseId, Command)) -> Told<'_> {
    Told {
        database: *database,
        is_field_expiry: command.is_field_expiry,
        count: command.count,
        arguments: &command.arguments,
    }
}

fn restored_by(command: &Told<'_>) -> Option<Name> {
    let mut arguments = command.arguments;
    take_argument(&mut arguments).filter(|it| *it == b"RESTORE")?;
    Some((command.database, take_argument(&mut arguments)?.to_vec()))
}

fn verb_of<'a>(command: &Told<'a>) -> &'a [u8] {
    let mut arguments = command.arguments;
    take_argument(&mut arguments).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::tap::put_argument;

    #[test]
    fn only_the_source_of_a_new_rule_waits_until_it_is_replaced() {
        let mut deferred = Deferred::default();
        for (line, waits) in [
            ("TS.ADD s 1 1", false),
            ("TS.CREATERULE s d", true),
            ("TS.ADD other 1 1", false),
            ("PERSIST s", true),
            ("DEL s", false),
            ("SADD s member", false),
            ("TS.CREATERULE z kept", true),
            ("TS.CREATERULE y gone", true),
            ("DEL gone", false),
            ("TS.CREATERULE a gone", true),
        ] {
            let mut arguments = Vec::new();
            line.split(' ')
                .for_each(|it| put_argument(it.as_bytes(), &mut arguments));
            let command = Told {
                database: DatabaseId(0),
                is_field_expiry: false,
                count: line.split(' ').count() as u32,
                arguments: &arguments,
            };
            assert_eq!(deferred.defers(&command), waits, "{line}");
        }
        let rules = deferred
            .take()
            .into_iter()
            .map(|it| it.1.destination.unwrap().1);
        assert_eq!(Vec::from_iter(rules), [b"kept", b"gone"]);
    }
}
