//! The Redis commands of one transaction, and their encoding on the way to the node that replicates to Redis.
//!
//! A command is: kind `u8`, database `u16`, number of arguments `u32`, length `u64`, and the arguments as bulk strings. A
//! transaction ends with the byte [`END`]. Numbers are little-endian.

use std::collections::{BTreeMap, BTreeSet};

use coterie_protocol::DatabaseId;

use super::lists::Gaps;
use super::outlet::Transaction;
use super::{digits, streams};
use crate::partition::pinned::Pinned;
use crate::{Entry, Kind, Partition, StreamId};

/// Largest number of arguments to which a command grows by absorbing the next ones.
const JOINED_MAX: u32 = 1024;

const END: u8 = 0;
const COMMAND: u8 = 1;
/// A command that servers without expiry of fields don't know.
const FIELD_EXPIRY: u8 = 2;

struct Command {
    kind: u8,
    database: DatabaseId,
    count: u32,
    arguments: Vec<u8>,
    /// Whether it propagates an expiry outside of a journal, which a rollback does not take back.
    is_final: bool,
    /// A cold key, whose commands take the place of this one once it is read.
    pinned: Option<Pinned>,
}

type Name = (DatabaseId, Vec<u8>);

#[derive(Default)]
pub(crate) struct Commands {
    list: Vec<Command>,
    /// Keys that are sent whole at the end, so that their further changes need no command.
    restated: BTreeSet<Name>,
    /// Those of them that a snapshot could not encode, which are sent after a rollback too.
    pub owed: Vec<Name>,
    /// Whether a database was flushed or swapped, which ends the snapshots.
    pub is_flushed: bool,
    /// Streams whose mark is sent at the end, with the last id that replicas know of.
    marked: BTreeMap<Name, StreamId>,
    /// The placeholders that the latest `LREM` removes.
    gaps: Option<Gaps>,
}

/// Appends a bulk string.
pub fn put_argument(argument: &[u8], out: &mut Vec<u8>) {
    out.push(b'$');
    out.extend_from_slice(itoa::Buffer::new().format(argument.len()).as_bytes());
    out.extend_from_slice(b"\r\n");
    out.extend_from_slice(argument);
    out.extend_from_slice(b"\r\n");
}

impl Command {
    fn new(database: DatabaseId, words: &[&[u8]]) -> Self {
        let mut command = Command {
            kind: COMMAND,
            database,
            count: 0,
            arguments: Vec::new(),
            is_final: false,
            pinned: None,
        };
        command.extend(words);
        command
    }

    fn extend(&mut self, words: &[&[u8]]) {
        let bytes = words.iter().map(|word| word.len() + 16).sum();
        self.arguments.reserve(bytes);
        self.count += words.len() as u32;
        (words.iter()).for_each(|word| put_argument(word, &mut self.arguments));
    }
}

impl Commands {
    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    pub fn add(&mut self, database: DatabaseId, words: &[&[u8]]) {
        self.list.push(Command::new(database, words));
    }

    /// Takes over the commands of others that are finished.
    pub fn append(&mut self, others: &mut Commands) {
        self.list.append(&mut others.list);
    }

    pub(super) fn about<'a>(&'a mut self, database: DatabaseId, key: &'a [u8]) -> About<'a> {
        About {
            commands: self,
            database,
            key,
        }
    }

    pub(crate) fn is_restated(&self, database: DatabaseId, key: &[u8]) -> bool {
        !self.restated.is_empty() && self.restated.contains(&(database, key.to_vec()))
    }

    /// Adds the removal of a key, or of one of its elements, that has expired.
    pub fn expired(
        &mut self,
        name: (DatabaseId, &[u8]),
        field: Option<(Kind, &[u8])>,
        is_final: bool,
    ) {
        let (database, key) = name;
        let mut command = match field {
            _ if self.is_restated(database, key) => return,
            Some((Kind::Set, member)) => Command::new(database, &[b"SREM", key, member]),
            Some((_, field)) => Command::new(database, &[b"HDEL", key, field]),
            None => Command::new(database, &[b"DEL", key]),
        };
        command.is_final = is_final;
        self.list.push(command);
    }

    pub fn take_back(&mut self) {
        self.list.retain(|command| command.is_final);
        self.restated = self.owed.iter().cloned().collect();
        self.is_flushed = false;
        self.marked.clear();
    }

    /// Adds the commands that were left for the end.
    pub fn finish(&mut self, partition: &Partition, dump: fn(&Entry) -> Payload) {
        for (database, key) in std::mem::take(&mut self.marked).into_keys() {
            let entry = partition
                .entry(database, &key)
                .filter(|_| !self.is_restated(database, &key));
            if let Some(stream) = entry.and_then(Entry::stream) {
                streams::propagate_mark(&mut self.about(database, &key), stream);
            }
        }
        for (database, key) in std::mem::take(&mut self.restated) {
            match partition
                .entry(database, &key)
                .filter(|it| !it.is_partial())
            {
                Some(entry) if entry.is_read_unlocked() => self.list.push(Command {
                    pinned: Some(partition.pin(database, entry)),
                    ..Command::new(database, &[])
                }),
                entry => self.about(database, &key).whole(entry, dump),
            }
        }
    }

    pub(super) fn encode(&self, transaction: &mut Transaction) {
        let out = &mut transaction.commands;
        for command in &self.list {
            if let Some(pinned) = &command.pinned {
                transaction.pinned.push((out.len(), pinned.clone()));
                continue;
            }
            out.push(command.kind);
            out.extend_from_slice(&command.database.0.to_le_bytes());
            out.extend_from_slice(&command.count.to_le_bytes());
            out.extend_from_slice(&(command.arguments.len() as u64).to_le_bytes());
            out.extend_from_slice(&command.arguments);
        }
    }
}

/// Ends the encoded commands of a transaction.
pub(super) fn end_transaction(out: &mut Vec<u8>) {
    out.push(END);
}

/// Adds commands about one key.
pub(super) struct About<'a> {
    commands: &'a mut Commands,
    database: DatabaseId,
    key: &'a [u8],
}

impl About<'_> {
    fn command(&self, name: &str, rest: &[&[u8]]) -> Command {
        let mut command = Command::new(self.database, &[name.as_bytes(), self.key]);
        command.extend(rest);
        command
    }

    pub fn say(&mut self, name: &str, rest: &[&[u8]]) {
        let command = self.command(name, rest);
        self.commands.list.push(command);
    }

    /// Adds a command that takes any number of elements, or only its elements if the one before is like it.
    pub fn join(&mut self, name: &str, element: &[&[u8]]) {
        let mut next = self.command(name, &[]);
        let is_like = |last: &&mut Command| {
            (last.database, last.is_final) == (next.database, false)
                && last.count < JOINED_MAX
                && last.arguments.starts_with(&next.arguments)
        };
        if let Some(last) = self.commands.list.last_mut().filter(is_like) {
            return last.extend(element);
        }
        next.extend(element);
        self.commands.list.push(next);
    }

    /// Adds the `LREM` that removes these placeholders.
    pub fn close_gaps(&mut self, gaps: Gaps, rest: &[&[u8]]) {
        self.say("LREM", rest);
        self.commands.gaps = Some(gaps);
    }

    /// Returns what the last command removes, if it is an `LREM` of this key.
    pub fn gaps(&self) -> Option<Gaps> {
        let (gaps, last) = self.commands.gaps.zip(self.commands.list.last())?;
        let head = self.command("LREM", &[]).arguments;
        (last.database == self.database && last.arguments.starts_with(&head)).then_some(gaps)
    }

    /// Takes back the last command.
    pub(crate) fn unsay(&mut self) {
        self.commands.list.pop();
    }

    /// Adds a subcommand of `XGROUP`.
    pub fn group(&mut self, subcommand: &str, rest: &[&[u8]]) {
        let head = [b"XGROUP", subcommand.as_bytes(), self.key];
        (self.commands).add(self.database, &[&head, rest].concat());
    }

    pub fn field_expiry(&mut self, field: &[u8], at: u64) {
        let mut command = self.command(
            Propagated::FIELD_EXPIRY,
            &[&digits(at), b"FIELDS", b"1", field],
        );
        command.kind = FIELD_EXPIRY;
        self.commands.list.push(command);
    }

    /// Sets or removes the expiry of a member that replicas have.
    pub fn member_expiry(&mut self, member: &[u8], at: Option<u64>) {
        let name = Propagated::MEMBER_EXPIRY;
        match at {
            Some(at) => self.say(name, &[b"PXAT", &digits(at), b"MEMBERS", b"1", member]),
            None => self.say(name, &[b"MEMBERS", b"1", member]),
        }
    }

    /// Has the key sent whole at the end of the transaction.
    pub(crate) fn restate(&mut self) {
        let name = (self.database, self.key.to_vec());
        self.commands.restated.insert(name);
    }

    /// Has the mark of the stream sent at the end of the transaction. Replicas know `last_id` so far.
    pub fn mark(&mut self, last_id: StreamId) {
        let name = (self.database, self.key.to_vec());
        self.commands.marked.entry(name).or_insert(last_id);
    }

    /// Returns the last id that replicas know of a stream whose mark they lack.
    pub fn marked(&mut self) -> Option<&mut StreamId> {
        let marked = Some(&mut self.commands.marked).filter(|marked| !marked.is_empty())?;
        marked.get_mut(&(self.database, self.key.to_vec()))
    }

    pub fn string(&mut self, value: &[u8], expire_at: Option<u64>) {
        match expire_at {
            Some(at) => self.say("SET", &[value, b"PXAT", &digits(at.max(1))]),
            None => self.say("SET", &[value]),
        }
    }

    pub fn whole(&mut self, entry: Option<&Entry>, dump: fn(&Entry) -> Payload) {
        let Some(entry) = entry else {
            return self.say("DEL", &[]);
        };
        if entry.value_type() == Kind::String {
            return self.string(entry.value(), entry.expire_at());
        }
        let at = digits(entry.expire_at().map_or(0, |at| at.max(1)));
        let payload = dump(entry);
        self.say("RESTORE", &[&at, &payload.bytes, b"REPLACE", b"ABSTTL"]);
        if let Some(stream) = entry.stream().filter(|_| payload.lacks_entries) {
            return streams::propagate_entries(self, stream);
        }
        if entry.next_lapse().is_some() {
            entry.for_each_element(|name, _, until| match (until, entry.kind()) {
                (None, _) => {}
                (_, Kind::Set) => self.member_expiry(name, until),
                (Some(at), _) => self.field_expiry(name, at),
            });
        }
    }
}

/// A command as it was read from an outlet.
#[derive(Clone, Copy)]
pub struct Propagated<'a> {
    /// Its database.
    pub database: DatabaseId,
    /// Whether it is a [`Propagated::FIELD_EXPIRY`].
    pub is_field_expiry: bool,
    /// Number of its arguments, with the name.
    pub count: u32,
    /// The arguments as bulk strings.
    pub arguments: &'a [u8],
}

impl<'a> Propagated<'a> {
    /// The two commands that Redis 7.0 lacks.
    pub const FIELD_EXPIRY: &'static str = "HPEXPIREAT";
    pub const MEMBER_EXPIRY: &'static str = "SADDEX";

    /// Reads the commands of the first transaction into `commands`. Returns the bytes after it; `None` if it is malformed.
    pub fn split(mut bytes: &'a [u8], commands: &mut Vec<Propagated<'a>>) -> Option<&'a [u8]> {
        loop {
            let (&kind, rest) = bytes.split_first()?;
            if kind == END {
                return Some(rest);
            }
            let (database, rest) = rest.split_first_chunk()?;
            let (count, rest) = rest.split_first_chunk()?;
            let (length, rest) = rest.split_first_chunk()?;
            let length = usize::try_from(u64::from_le_bytes(*length)).ok()?;
            let arguments;
            (arguments, bytes) = rest.split_at_checked(length)?;
            commands.push(Propagated {
                database: DatabaseId(u16::from_le_bytes(*database)),
                is_field_expiry: kind == FIELD_EXPIRY,
                count: u32::from_le_bytes(*count),
                arguments,
            });
        }
    }
}

/// A value as `RESTORE` takes it.
pub struct Payload {
    pub bytes: Vec<u8>,
    /// Whether the value is a stream whose entries must follow as commands.
    pub lacks_entries: bool,
}
