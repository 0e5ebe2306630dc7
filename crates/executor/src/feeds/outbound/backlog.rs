//! The stream of commands as replicas read it, and the part of it that is kept.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use coterie_protocol::DatabaseId;
use coterie_protocol::text::parse_u64;
use coterie_rdb::export::Format;
use coterie_store::partition::tap::{Propagated, put_argument};

use super::{Module, Replica};

/// A part of the stream.
#[derive(Default)]
pub struct Chunk {
    bytes: Bytes,
    /// The same for servers without expiry of members, if that differs. It is as long, so all replicas count the same offsets.
    without_member_expiry: Option<Bytes>,
    /// Likewise for those that lack the expiry of fields too, if that differs from both.
    plain: Option<Bytes>,
    /// The replicas that get it, if not all. The others get as many bytes that change nothing.
    audience: Option<Box<Audience>>,
    /// The client id of a replica that likewise does not get it.
    excepted: Option<u64>,
    /// The [`Replica::is_coterie`] of those that get it, if that matters.
    is_coterie: Option<bool>,
}

/// The replicas that meet all given conditions.
pub struct Audience {
    /// The address that they listen at, which stays the same after a partial resynchronization.
    pub address: Option<(String, u16)>,
    pub format: Option<Format>,
}

impl Chunk {
    /// Restricts a chunk that begins with a `SELECT` to some replicas.
    pub fn only_for(self, audience: Audience) -> Chunk {
        let audience = Some(Box::new(audience));
        Chunk { audience, ..self }
    }

    /// Withholds a chunk that begins with a `SELECT` from one replica.
    pub fn except_for(self, replica: &Replica) -> Chunk {
        let excepted = Some(replica.client.id);
        Chunk { excepted, ..self }
    }

    /// Restricts a chunk that begins with a `SELECT` to Coterie, or to all other servers.
    pub fn where_coterie(self, is_coterie: bool) -> Chunk {
        let is_coterie = Some(is_coterie);
        Chunk { is_coterie, ..self }
    }

    /// Returns the bytes for a replica, and which expiry they leave out.
    fn bytes_for(&self, replica: &Replica) -> (Bytes, Option<Module>) {
        let excludes = |it: &Audience| {
            (it.address.as_ref()).is_some_and(|it| *it != replica.address())
                || it.format.is_some_and(|it| it != replica.format)
        };
        if self.audience.as_deref().is_some_and(excludes)
            || self.excepted == Some(replica.client.id)
            || self.is_coterie.is_some_and(|it| it != replica.is_coterie)
        {
            return (padding(self.bytes.len()), None);
        }
        match (&self.plain, &self.without_member_expiry) {
            (Some(bytes), _) if replica.format == Format::Redis7 => {
                (bytes.clone(), Some(Module::FIELD_EXPIRY))
            }
            (_, Some(bytes)) if !replica.has_member_expiry => {
                (bytes.clone(), Some(Module::MEMBER_EXPIRY))
            }
            _ => (self.bytes.clone(), None),
        }
    }
}

/// Returns `PING`s of a total length, which is at least that of a `SELECT` and a command.
fn padding(length: usize) -> Bytes {
    /// The length of a `PING` besides its message, if that has 10 to 99 bytes.
    const FRAMING: usize = "*2\r\n$4\r\nPING\r\n$10\r\n\r\n".len();
    let mut writer = Writer::default();
    while length - writer.len() > FRAMING + 99 {
        writer.command(&[b"PING"]);
    }
    let message = vec![b' '; length - writer.len() - FRAMING];
    writer.command(&[b"PING", &message]);
    writer.bytes.into()
}

/// Writes the stream.
#[derive(Default)]
pub struct Writer {
    bytes: Vec<u8>,
    /// Offsets in `bytes` of the commands that set the expiry of a field.
    field_expiries: Vec<usize>,
    /// Those of the names of the commands that set or remove the expiry of a member.
    member_expiries: Vec<usize>,
    /// The database that all replicas have selected.
    selected: Option<DatabaseId>,
    /// The modules whose values `bytes` create.
    pub modules: BTreeSet<Module>,
    /// Whether `bytes` flush or swap a database.
    pub has_flush: bool,
}

impl Writer {
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    fn begin_command(&mut self, count: usize) {
        self.bytes.push(b'*');
        (self.bytes).extend_from_slice(itoa::Buffer::new().format(count).as_bytes());
        self.bytes.extend_from_slice(b"\r\n");
    }

    pub fn command(&mut self, words: &[&[u8]]) {
        self.begin_command(words.len());
        (words.iter()).for_each(|word| put_argument(word, &mut self.bytes));
    }

    /// Has the next change select its database, for a replica that begins there.
    pub fn forget_database(&mut self) {
        self.selected = None;
    }

    pub fn select(&mut self, database: DatabaseId) {
        if self.selected.replace(database) != Some(database) {
            self.command(&[b"SELECT", database.0.to_string().as_bytes()]);
        }
    }

    /// Writes the transactions of an outlet. `None` if they are malformed.
    pub fn transactions(&mut self, mut encoded: &[u8]) -> Option<()> {
        let mut commands = Vec::new();
        while !encoded.is_empty() {
            commands.clear();
            encoded = Propagated::split(encoded, &mut commands)?;
            commands.first()?;
            self.transaction(&commands);
        }
        Some(())
    }

    pub fn transaction(&mut self, commands: &[Propagated<'_>]) {
        let Some(first) = commands.first() else {
            return;
        };
        self.select(first.database);
        if commands.len() > 1 {
            self.command(&[b"MULTI"]);
        }
        for command in commands {
            self.select(command.database);
            (self.field_expiries).extend(command.is_field_expiry.then_some(self.bytes.len()));
            self.note(command.arguments);
            self.begin_command(command.count as usize);
            let name = take_argument(&mut { command.arguments });
            if name == Some(Propagated::MEMBER_EXPIRY.as_bytes()) {
                self.member_expiries.push(self.bytes.len());
            }
            self.bytes.extend_from_slice(command.arguments);
        }
        if commands.len() > 1 {
            self.command(&[b"EXEC"]);
        }
    }

    fn note(&mut self, mut arguments: &[u8]) {
        let mut words = std::iter::from_fn(|| take_argument(&mut arguments));
        match words.next() {
            Some(b"FLUSHDB" | b"SWAPDB") => self.has_flush = true,
            Some(b"RESTORE") => {
                let payload = words.nth(2).unwrap_or_default();
                self.modules.extend(Module::of_payload(payload));
            }
            Some(b"TS.ADD") if words.nth(2).is_some_and(|it| it == b"NaN") => {
                self.modules.insert(Module::SERIES_WITH_NAN);
            }
            Some(b"TS.ALTER") => {
                let option = words.skip(1).skip_while(|it| it != b"IGNORE");
                if option.skip(1).take(2).any(|it| it != b"0" && it != b"0.0") {
                    self.modules.insert(Module::SERIES_WITH_IGNORE);
                }
            }
            _ => {}
        }
    }

    /// Takes what was written.
    pub fn take(&mut self) -> Chunk {
        self.modules.clear();
        self.has_flush = false;
        let mut bytes = std::mem::take(&mut self.bytes);
        bytes.shrink_to_fit();
        let without_member_expiry = overwrite(&bytes, &mut self.member_expiries, HARMLESS_NAME);
        let rest = without_member_expiry.as_deref().unwrap_or(&bytes[..]);
        let plain = overwrite(rest, &mut self.field_expiries, HARMLESS);
        Chunk {
            bytes: bytes.into(),
            without_member_expiry,
            plain,
            audience: None,
            excepted: None,
            is_coterie: None,
        }
    }
}

/// Returns a copy that has a text at some offsets, which it takes; `None` if there are none.
fn overwrite(bytes: &[u8], offsets: &mut Vec<usize>, text: &[u8]) -> Option<Bytes> {
    let mut copy = (!offsets.is_empty()).then(|| bytes.to_vec())?;
    for start in offsets.drain(..) {
        let head = copy.get_mut(start..start + text.len());
        head.into_iter().for_each(|it| it.copy_from_slice(text));
    }
    Some(copy.into())
}

/// Takes the first of some bulk strings.
pub fn take_argument<'a>(arguments: &mut &'a [u8]) -> Option<&'a [u8]> {
    let end = arguments.iter().position(|byte| *byte == b'\r')?;
    let length = usize::try_from(parse_u64(arguments.get(1..end)?)?).ok()?;
    let (argument, rest) = arguments.get(end + 2..)?.split_at_checked(length)?;
    *arguments = rest.get(2..)?;
    Some(argument)
}

/// Takes the place of the count and the name of [`Propagated::FIELD_EXPIRY`], whose five arguments become those of a command that
/// changes no data.
const HARMLESS: &[u8] = b"*7\r\n$5\r\nTOUCH\r\n$0\r\n\r\n";
const _: () = assert!(HARMLESS.len() == "*6\r\n$10\r\n\r\n".len() + Propagated::FIELD_EXPIRY.len());
/// The same for the name of [`Propagated::MEMBER_EXPIRY`].
const HARMLESS_NAME: &[u8] = b"$6\r\nEXISTS";
const _: () = assert!(HARMLESS_NAME.len() == "$6\r\n".len() + Propagated::MEMBER_EXPIRY.len());

#[derive(Default)]
pub(super) struct Backlog {
    /// Each with the offset before its first byte.
    chunks: VecDeque<(u64, Chunk)>,
    end: u64,
    /// The end of the last chunk that is withheld from one connection. A new connection may or may not be of that replica.
    resumable_from: u64,
}

impl Backlog {
    pub fn extent(&self) -> (u64, u64) {
        let first = self.chunks.front().map_or(self.end, |(start, _)| *start);
        (first, self.end)
    }

    pub fn can_resume(&self, offset: u64) -> bool {
        (self.extent().0.max(self.resumable_from)..=self.end).contains(&offset)
    }

    pub fn push(&mut self, chunk: Chunk) {
        let start = self.end;
        self.end += chunk.bytes.len() as u64;
        if chunk.excepted.is_some() {
            self.resumable_from = self.end;
        }
        self.chunks.push_back((start, chunk));
    }

    /// Drops the chunks before an offset that are not among the last `kept_bytes`.
    pub fn trim(&mut self, needed: u64, kept_bytes: u64) {
        let from = needed.min(self.end.saturating_sub(kept_bytes));
        while (self.chunks.front()).is_some_and(|(start, it)| start + it.bytes.len() as u64 <= from)
        {
            self.chunks.pop_front();
        }
    }

    /// Returns bytes from an offset on, and which expiry they leave out; `None` if there are none.
    pub fn read(&self, offset: u64, replica: &Replica) -> Option<(Bytes, Option<Module>)> {
        let index = self.chunks.partition_point(|(start, _)| *start <= offset);
        let (start, chunk) = self.chunks.get(index.checked_sub(1)?)?;
        let skipped = (offset < self.end).then(|| (offset - start) as usize)?;
        let (bytes, left_out) = chunk.bytes_for(replica);
        Some((bytes.slice(skipped..), left_out))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_alteration_that_ignores_samples_needs_a_later_module() {
        for (line, count) in [
            (
                "TS.ALTER IGNORE RETENTION 5 IGNORE 0 0.0 LABELS IGNORE 1",
                0,
            ),
            ("TS.ALTER s RETENTION 5 IGNORE 0 0.5", 1),
        ] {
            let (mut writer, mut arguments) = (Writer::default(), Vec::new());
            (line.split(' ')).for_each(|it| put_argument(it.as_bytes(), &mut arguments));
            writer.note(&arguments);
            assert_eq!(writer.modules.len(), count, "{line}");
        }
    }

    #[test]
    fn no_replica_resumes_before_the_end_of_a_withheld_chunk() {
        let mut backlog = Backlog::default();
        for (excepted, offsets) in [(None, 0..=2), (Some(7), 4..=4), (None, 4..=6)] {
            backlog.push(Chunk {
                bytes: "..".into(),
                excepted,
                ..Chunk::default()
            });
            assert!((0..9).filter(|it| backlog.can_resume(*it)).eq(offsets));
        }
    }
}
