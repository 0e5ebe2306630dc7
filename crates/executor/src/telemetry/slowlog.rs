//! `SLOWLOG` and `COMMANDLOG`: the latest commands that took long, or were large.

use std::collections::VecDeque;

use coterie_base::lock::Mutex;
use smallvec::SmallVec;

use crate::clients::Client;

/// Highest number of arguments kept of a command, and highest number of bytes kept of an argument.
const ARGUMENTS_MAX: usize = 32;
const ARGUMENT_BYTES_MAX: usize = 128;

/// One slow command.
#[derive(Clone, Debug)]
pub struct SlowCommand {
    /// Number of the entry, counting from the start of the server.
    pub id: u64,
    /// Unix seconds.
    pub at: u64,
    /// How long it took, in microseconds. In the logs of large requests and replies: their size in bytes.
    pub microseconds: u64,
    /// Its arguments, shortened as Redis does.
    pub arguments: Vec<Vec<u8>>,
    /// Address of the client.
    pub address: String,
    /// Name of the client.
    pub name: Vec<u8>,
}

/// The latest slow commands.
#[derive(Default)]
pub struct SlowLog {
    entries: Mutex<(u64, VecDeque<SlowCommand>)>,
}

impl SlowLog {
    /// Adds a command and keeps the latest `max`. `arguments` must be [`shorten`]ed and must not contain secrets.
    pub fn push(
        &self,
        arguments: Vec<Vec<u8>>,
        microseconds: u64,
        now_ms: u64,
        client: &Client,
        max: usize,
    ) {
        let name = client.details.lock().name.clone();
        let mut entries = self.entries.lock();
        let (next_id, list) = &mut *entries;
        list.push_front(SlowCommand {
            id: *next_id,
            at: now_ms / 1000,
            microseconds,
            arguments,
            address: client.address.clone(),
            name,
        });
        *next_id += 1;
        list.truncate(max);
    }

    /// Returns the latest `count` commands, newest first.
    pub fn newest(&self, count: usize) -> Vec<SlowCommand> {
        self.entries.lock().1.iter().take(count).cloned().collect()
    }

    /// Returns the number of entries.
    pub fn len(&self) -> usize {
        self.entries.lock().1.len()
    }

    /// Returns whether there are no entries.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Deletes all entries.
    pub fn clear(&self) {
        self.entries.lock().1.clear();
    }
}

/// Returns the first arguments of a command, each cut to its first bytes, with a note of what is left out.
pub fn shorten<'a>(arguments: impl ExactSizeIterator<Item = &'a [u8]>) -> Vec<Vec<u8>> {
    PackedArguments::of(arguments).unpack()
}

/// [Shortened](shorten) arguments in one allocation, for a command that waits. Each follows a byte with its length.
pub(crate) struct PackedArguments(Box<[u8]>);

impl PackedArguments {
    pub fn of<'a>(arguments: impl ExactSizeIterator<Item = &'a [u8]>) -> Self {
        let count = arguments.len();
        let kept = match count > ARGUMENTS_MAX {
            true => ARGUMENTS_MAX - 1,
            false => count,
        };
        let mut bytes = SmallVec::<u8, 256>::new();
        let mut put = |start: &[u8], note: &str| {
            bytes.push(u8::try_from(start.len() + note.len()).expect("it is shortened"));
            bytes.extend_from_slice_copy(start);
            bytes.extend_from_slice_copy(note.as_bytes());
        };
        for argument in arguments.take(kept) {
            match argument.split_at(argument.len().min(ARGUMENT_BYTES_MAX)) {
                (whole, []) => put(whole, ""),
                (start, rest) => put(start, &format!("... ({} more bytes)", rest.len())),
            }
        }
        if count > kept {
            put(&[], &format!("... ({} more arguments)", count - kept));
        }
        PackedArguments(bytes[..].into())
    }

    pub fn unpack(&self) -> Vec<Vec<u8>> {
        let mut rest = &*self.0;
        let next = || {
            let length = usize::from(*rest.split_off_first()?);
            Some(rest.split_off(..length)?.to_vec())
        };
        std::iter::from_fn(next).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packed_arguments_are_the_shortened_ones() {
        let long = vec![b'x'; 1 << 20];
        let arguments = [&b"BLPOP"[..], b"", &long].repeat(14).into_iter();
        assert_eq!(
            PackedArguments::of(arguments.clone()).unpack(),
            shorten(arguments)
        );
    }

    #[test]
    fn long_commands_are_shortened() {
        let long = [b'x'; ARGUMENT_BYTES_MAX + 72];
        let many: Vec<&[u8]> = std::iter::repeat_n(&long[..], 42).collect();
        let short = shorten(many.into_iter());
        assert_eq!(short.len(), ARGUMENTS_MAX);
        assert!(short[0].ends_with(b"x... (72 more bytes)"));
        assert_eq!(short[31], b"... (11 more arguments)");
        let exact: Vec<&[u8]> = vec![b"a"; ARGUMENTS_MAX];
        assert_eq!(shorten(exact.into_iter()), vec![b"a"; ARGUMENTS_MAX]);
    }
}
