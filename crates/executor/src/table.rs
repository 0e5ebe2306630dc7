//! Table of all commands, which finds them by name.

use std::borrow::Cow;
use std::sync::OnceLock;

use coterie_protocol::{OwnedRequest, Request, RespVersion};
use coterie_store::Entry;
use hashbrown::HashTable;

use crate::node::Node;
use crate::spec::CommandSpec;
use crate::{CommandError, Deferred};

type Comparison =
    fn(&Node, Request<'_>, [Vec<u8>; 2], RespVersion) -> Result<Deferred, CommandError>;
type ReadFitter = fn(Request<'_>, &mut Vec<OwnedRequest>, &[&[u8]]) -> bool;
type BatchSplitter = fn(Request<'_>, u64) -> Result<SplitBatch, CommandError>;

/// `ITEM.BATCH` as two commands for each of its keys.
pub struct SplitBatch {
    pub checks: Vec<OwnedRequest>,
    pub changes: Vec<OwnedRequest>,
    /// The indexes of the changes, in the order in which they must be made.
    pub order: Vec<usize>,
}

/// What the executor is told of the commands, which are in a layer above it.
pub struct Registry {
    /// Command tables of all families.
    pub families: &'static [&'static [CommandSpec]],
    /// Returns whether a request that is blocked on a stream or a time series would get a reply, given a key, its entry and the time.
    pub stream_has_reply: fn(Request<'_>, &[u8], Option<&Entry>, u64) -> bool,
    /// Makes the reads of single streams keep to the limits of their request, given their replies. Returns whether those exceed them.
    pub fit_reads: ReadFitter,
    /// Returns the number of elements that a blocked request needs in its key.
    pub elements_awaited: fn(Request<'_>) -> usize,
    /// Answers `LCS`, given the RESP3 replies to a `GET` of each key.
    pub lcs: Comparison,
    /// Splits `ITEM.BATCH`, given the time, into a check for each key and an unconditional change for each.
    pub split_batch: BatchSplitter,
}

/// Upper bound of the length of command names, in bytes. Longer words are not looked up.
const NAME_BYTES_MAX: usize = 32;

/// An entry of the table.
pub struct Command {
    /// Description of the command.
    pub spec: &'static CommandSpec,
    /// Index in the table, subcommands included. Its counters have the same index.
    pub index: usize,
}

struct Table {
    registry: Registry,
    commands: Vec<Command>,
    by_name: HashTable<usize>,
    /// The usual names once more, each as one number: see [`packed`].
    by_packed: HashTable<(u64, usize)>,
}

static TABLE: OnceLock<Table> = OnceLock::new();

impl Registry {
    /// Builds the table, once for the process.
    pub fn install(self) {
        TABLE.get_or_init(|| Table::new(self));
    }

    /// Returns the one that was installed.
    pub fn installed() -> &'static Registry {
        &table().registry
    }
}

#[inline(always)]
fn table() -> &'static Table {
    // A node is built from `known_commands`, which registers them.
    TABLE.get().expect("commands are registered")
}

impl Table {
    fn new(registry: Registry) -> Self {
        let all = registry.families.iter().flat_map(|family| family.iter());
        let commands: Vec<Command> = all
            .flat_map(|spec| std::iter::once(spec).chain(spec.subcommands))
            .enumerate()
            .map(|(index, spec)| Command { spec, index })
            .collect();
        let mut by_name = HashTable::with_capacity(commands.len());
        for command in &commands {
            let hash = |&index: &usize| hash_of(commands[index].spec.name.as_bytes());
            by_name.insert_unique(hash(&command.index), command.index, hash);
        }
        let mut by_packed = HashTable::with_capacity(commands.len());
        for command in &commands {
            let name = command.spec.name.as_bytes();
            if let Some(word) = packed(name).filter(|_| name.iter().all(u8::is_ascii_lowercase)) {
                by_packed.insert_unique(mixed(word), (word, command.index), |it| mixed(it.0));
            }
        }
        Table {
            registry,
            commands,
            by_name,
            by_packed,
        }
    }
}

/// Hashes a name without regard to case. Names are short, so a lower-case copy would cost more than all of this.
#[inline]
fn hash_of(name: &[u8]) -> u64 {
    let folded = name
        .iter()
        .fold(0u64, |sum, byte| sum.rotate_left(5) ^ u64::from(byte & 31));
    mixed(folded)
}

#[inline]
fn mixed(number: u64) -> u64 {
    let mixed = number.wrapping_mul(0x9E37_79B9_7F4A_7C15);
    mixed ^ mixed >> 32
}

/// Packs a name of three to eight bytes into a number. That of a word of letters is shared only by its other cases.
#[inline]
fn packed(name: &[u8]) -> Option<u64> {
    let lower = |bytes: &[u8; 4]| u64::from(u32::from_le_bytes(*bytes) | 0x2020_2020);
    match (name, name.first_chunk().zip(name.last_chunk())) {
        (&[a, b, c], _) => Some(lower(&[a, b, c, 0]) & 0xff_ffff),
        // Where the two parts overlap, they agree.
        (_, Some((first, last))) if name.len() <= 8 => {
            Some(lower(first) | lower(last) << (8 * (name.len() - 4)))
        }
        _ => None,
    }
}

/// Returns every command, each container followed by its subcommands.
pub fn all() -> &'static [Command] {
    &table().commands
}

/// Finds a command by its name in any case. Subcommands are named `container|subcommand`.
#[inline]
pub fn by_name(name: &[u8]) -> Option<&'static Command> {
    by_short_name(name).or_else(|| by_any_name(name))
}

/// Finds a command whose name has three to eight letters, and nothing else. That is never a subcommand.
#[inline(always)]
fn by_short_name(name: &[u8]) -> Option<&'static Command> {
    let (table, word) = (table(), packed(name)?);
    let (_, index) = table.by_packed.find(mixed(word), |it| it.0 == word)?;
    Some(&table.commands[*index])
}

fn by_any_name(name: &[u8]) -> Option<&'static Command> {
    if name.len() > NAME_BYTES_MAX {
        return None;
    }
    let table = table();
    let found = table.by_name.find(hash_of(name), |&index| {
        let lower = table.commands[index].spec.name.as_bytes();
        lower.len() == name.len()
            && lower
                .iter()
                .zip(name)
                .all(|(lower, byte)| *lower == byte.to_ascii_lowercase())
    })?;
    Some(&table.commands[*found])
}

/// Finds the command of a request, and checks the number of its arguments.
#[inline]
pub fn find(request: Request<'_>) -> Result<&'static Command, CommandError> {
    let command = lookup(request)?;
    if command.spec.accepts(request.len()) {
        Ok(command)
    } else {
        Err(CommandError::Arity(Cow::Borrowed(command.spec.name)))
    }
}

/// Like [`find`], for a caller that needs no error.
#[inline(always)]
pub(crate) fn find_valid(request: Request<'_>) -> Option<&'static Command> {
    let usual = by_short_name(request.name()).filter(|it| it.spec.subcommands.is_empty());
    let command = usual.or_else(|| lookup_any(request).ok())?;
    command.spec.accepts(request.len()).then_some(command)
}

/// Finds the command or subcommand of a request, whatever the number of its arguments.
#[inline]
pub fn lookup(request: Request<'_>) -> Result<&'static Command, CommandError> {
    match by_short_name(request.name()) {
        Some(command) if command.spec.subcommands.is_empty() => Ok(command),
        _ => lookup_any(request),
    }
}

#[inline(never)]
fn lookup_any(request: Request<'_>) -> Result<&'static Command, CommandError> {
    let command = by_any_name(request.name()).filter(|command| !command.spec.is_subcommand());
    let Some(command) = command else {
        return Err(unknown(request));
    };
    if command.spec.subcommands.is_empty() {
        return Ok(command);
    }
    match request.get(1) {
        Some(word) => find_subcommand(command.spec, word),
        None => Ok(command),
    }
}

fn find_subcommand(container: &CommandSpec, word: &[u8]) -> Result<&'static Command, CommandError> {
    let name = [container.name.as_bytes(), b"|", word].concat();
    // Containers such as COMMAND, which can be called alone, accept no other words.
    by_name(&name).ok_or_else(|| {
        let after = format!("'. Try {} HELP.", container.name.to_ascii_uppercase());
        let word = &word[..word.len().min(QUOTED_BYTES_MAX)];
        CommandError::quoting("ERR unknown subcommand '", word, &after)
    })
}

/// Maximum number of bytes that an error quotes of a name, and of all arguments together.
const QUOTED_BYTES_MAX: usize = 128;

/// Returns the error of Redis for an unknown command, which quotes the first arguments.
#[cold]
pub(crate) fn unknown(request: Request<'_>) -> CommandError {
    let clip = |bytes: &[u8], max: usize| {
        let bytes = &bytes[..bytes.len().min(max)];
        bytes
            .split(|&byte| byte == 0)
            .next()
            .unwrap_or_default()
            .to_vec()
    };
    let mut arguments = Vec::new();
    for argument in request.iter().skip(1) {
        if arguments.len() >= QUOTED_BYTES_MAX {
            break;
        }
        let left = QUOTED_BYTES_MAX - arguments.len();
        arguments.extend([b"'", clip(argument, left).as_slice(), b"' "].concat());
    }
    let name = clip(request.name(), QUOTED_BYTES_MAX);
    let parts: [&[u8]; 4] = [
        b"ERR unknown command '",
        &name,
        match request.len() {
            1 => b"'",
            _ => b"', with args beginning with: ",
        },
        &arguments,
    ];
    CommandError::Bytes(parts.concat())
}
