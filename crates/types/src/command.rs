//! The interface between the commands of a data type and the server.
//!
//! A command changes nothing itself. It reads keys, writes its reply and lists [`Writes`], which the server then makes all or
//! none. After an error, both are discarded, and the command may be called again.

use std::borrow::Cow;
use std::ops::Range;

pub use coterie_base::events::EventClasses;
use coterie_protocol::{ReplyWriter, Request};

use crate::chunks::Chunk;
use crate::{Change, Tag, Value};

/// The function of a command. The caller has checked the arity that `COMMAND` reports.
pub type Handler = fn(&mut Call<'_, '_>) -> Outcome;

pub type Outcome<T = ()> = Result<T, Error>;

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    /// An error reply, from its code on.
    #[error("{0}")]
    Line(Cow<'static, str>),
    #[error("WRONGTYPE Operation against a key holding the wrong kind of value")]
    WrongType,
    /// The server adds the command's name.
    #[error("ERR wrong number of arguments")]
    Arity,
    /// The [`Host`] has ended the call, and knows why. A command must return this at once, and never reply with it.
    #[error("ERR interrupted")]
    Interrupted,
}

impl Error {
    pub const fn line(line: &'static str) -> Error {
        Error::Line(Cow::Borrowed(line))
    }
}

/// How much of a linked key's value a command needs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Extent {
    /// Its slices and chunks may be missing. Edits must fit the value both with and without them.
    Head,
    Whole,
}

/// The server, during one call.
pub trait Host: Resources {
    /// Returns the value of a key among the arguments, as it was before the call; [`Error::WrongType`] if that is no module value.
    fn get(&self, key: &[u8]) -> Outcome<Option<&dyn Value>>;

    /// Does the same for a *linked key*, whose name is stored in a value. Only then may the command write it.
    fn get_linked(&self, key: &[u8], extent: Extent) -> Outcome<Option<&dyn Value>>;

    /// Returns the Unix time of the call, in milliseconds.
    fn now_ms(&self) -> u64;

    fn random(&self) -> u64;

    /// Returns a setting as `CONFIG GET` shows it. This is too slow for every write.
    fn setting(&self, name: &str) -> Option<String>;
}

/// The part of the server that a command needs to read a value that it has.
pub trait Resources {
    /// Makes the bytes of chunks readable for the rest of the call.
    fn load(&self, chunks: &mut dyn Iterator<Item = &Chunk>) -> Outcome;

    /// Announces work of about this many nanoseconds. Once the sum reaches a millisecond, the call moves to a thread of its own.
    fn allow_work(&self, nanoseconds: usize) -> Outcome;

    /// Fails if there is no room for this much more data. For sizes that the length of the request doesn't bound.
    fn allow_memory(&self, bytes: usize) -> Outcome;

    /// Reserves more working memory, until the call ends.
    fn reserve(&self, bytes: usize) -> Outcome {
        self.allow_memory(bytes)
    }
}

pub struct Call<'a, 'r> {
    /// The arguments, of which the first is the command's name.
    pub request: Request<'a>,
    pub host: &'a dyn Host,
    pub reply: &'a mut ReplyWriter<'r>,
    pub writes: &'a mut Writes,
}

impl<'a> Call<'a, '_> {
    /// See [`Host::get`].
    #[inline]
    pub fn get<T: Value>(&self, key: &[u8]) -> Outcome<Option<&'a T>> {
        typed(self.host.get(key)?)
    }
}

#[inline]
fn typed<T: Value>(value: Option<&dyn Value>) -> Outcome<Option<&T>> {
    value
        .map(|it| it.downcast().ok_or(Error::WrongType))
        .transpose()
}

/// An action of a command on one key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Write<'w> {
    Change(Tag, Change<'w>),
    Delete,
    Notify(EventClasses, &'static str),
}

enum Listed {
    Put(Tag, Range<usize>),
    Edit(Tag, Range<usize>),
    Delete,
    Notify(EventClasses, &'static str),
}

/// The writes of a command in their order. The buffers are reused from call to call.
#[derive(Default)]
pub struct Writes {
    bytes: Vec<u8>,
    /// Each with the place of its key.
    listed: Vec<(Range<usize>, Listed)>,
    /// Whether Redis replicas can get the request itself in place of the edits of its only key.
    pub is_verbatim: bool,
}

impl Writes {
    /// Gives a key this value. It keeps its expiry.
    pub fn put(&mut self, key: &[u8], value: &dyn Value) {
        let place = self.append(|out| value.encode(out));
        self.list(key, Listed::Put(value.data_type().tag(), place));
    }

    /// Edits the value of a key by what `encode` appends, unless that is nothing.
    #[inline]
    pub fn edit(&mut self, tag: Tag, key: &[u8], encode: impl FnOnce(&mut Vec<u8>)) {
        let place = self.append(encode);
        if !place.is_empty() {
            self.list(key, Listed::Edit(tag, place));
        }
    }

    /// Deletes a key, which no later write may name.
    pub fn delete(&mut self, key: &[u8]) {
        self.list(key, Listed::Delete);
    }

    /// Publishes a keyspace event.
    #[inline]
    pub fn notify(&mut self, class: EventClasses, name: &'static str, key: &[u8]) {
        self.list(key, Listed::Notify(class, name));
    }

    #[inline]
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], Write<'_>)> {
        let bytes = |place: &Range<usize>| &self.bytes[place.clone()];
        self.listed.iter().map(move |(key, listed)| {
            let write = match listed {
                Listed::Put(tag, place) => Write::Change(*tag, Change::Put(bytes(place))),
                Listed::Edit(tag, place) => Write::Change(*tag, Change::Edit(bytes(place))),
                Listed::Delete => Write::Delete,
                Listed::Notify(class, name) => Write::Notify(*class, name),
            };
            (bytes(key), write)
        })
    }

    /// Prepares for the next call, and frees what a large one has needed.
    #[inline]
    pub fn clear(&mut self) {
        self.bytes.clear();
        self.bytes.shrink_to(64 << 10);
        self.listed.clear();
        self.listed.shrink_to(1024);
        self.is_verbatim = false;
    }

    #[inline]
    fn append(&mut self, encode: impl FnOnce(&mut Vec<u8>)) -> Range<usize> {
        let start = self.bytes.len();
        encode(&mut self.bytes);
        start..self.bytes.len()
    }

    #[inline]
    fn list(&mut self, key: &[u8], listed: Listed) {
        let key = self.append(|out| out.extend_from_slice(key));
        self.listed.push((key, listed));
    }
}
