//! Positions of the keys among a command's arguments, and how the command uses them.

use bitflags::bitflags;
use coterie_protocol::Request;

/// Positions of a command's keys among its arguments (argument 0 is the command's name).
#[derive(Clone, Copy)]
pub enum Keys {
    /// No keys.
    None,
    /// From `first` to `last`, at intervals of `step`.
    Range {
        /// Index of the first key.
        first: usize,
        /// Index of the last key; negative counts from the end, -1 being the last argument.
        last: isize,
        /// Distance between two keys.
        step: usize,
    },
    /// Found by this function, because they depend on a number or a word among the arguments.
    Found(fn(Request<'_>) -> Positions),
}

/// Positions of a request's keys: a single one, if there is one, and a range.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Positions {
    /// Key that comes before the range.
    pub first: Option<usize>,
    /// Range of the other keys.
    pub range: std::ops::Range<usize>,
    /// Distance between two keys of the range; 0 counts as 1.
    pub step: usize,
}

impl Positions {
    /// Returns the keys that follow their number, which is the argument at `index`. There are none if that number is
    /// invalid.
    pub fn counted(request: Request<'_>, index: usize) -> Self {
        let counted = request
            .get(index)
            .and_then(coterie_protocol::text::parse_u64);
        let first = index + 1;
        let left = request.len().saturating_sub(first) as u64;
        let count = counted.filter(|count| *count <= left).unwrap_or(0);
        Positions {
            range: first..first + count as usize,
            ..Positions::default()
        }
    }

    /// Returns the first argument, and the last option value that names a destination. Options are read from `index`
    /// on. For each word, `values` returns the number of its values, and whether the first of them is a destination.
    pub fn first_and_stored(
        request: Request<'_>,
        mut index: usize,
        values: impl Fn(&[u8]) -> (usize, bool),
    ) -> Self {
        let mut stored = 0..0;
        while index + 1 < request.len() {
            let (count, stores) = values(request.arg(index));
            if stores {
                stored = index + 1..index + 2;
            }
            index += 1 + count;
        }
        Positions {
            first: Some(1),
            range: stored,
            ..Positions::default()
        }
    }

    /// Adds a single key before the others.
    pub fn after(self, first: usize) -> Self {
        Positions {
            first: Some(first),
            ..self
        }
    }

    /// Returns the number of keys.
    pub fn len(&self) -> usize {
        usize::from(self.first.is_some()) + self.range.len().div_ceil(self.step.max(1))
    }

    /// Returns whether there are no keys.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl Iterator for Positions {
    type Item = usize;

    #[inline]
    fn next(&mut self) -> Option<usize> {
        if let Some(first) = self.first.take() {
            return Some(first);
        }
        let next = self.range.start;
        if next >= self.range.end {
            return None;
        }
        self.range.start += self.step.max(1);
        Some(next)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.len(), Some(self.len()))
    }
}

impl ExactSizeIterator for Positions {}

impl Keys {
    /// The first argument is the only key.
    pub const FIRST: Keys = Keys::Range {
        first: 1,
        last: 1,
        step: 1,
    };
    /// All arguments are keys.
    pub const ALL: Keys = Keys::Range {
        first: 1,
        last: -1,
        step: 1,
    };

    /// Returns the range that these specifications cover together. They must be ranges at fixed places, without gaps.
    pub(super) const fn spanning(specs: &[KeySpec]) -> Keys {
        let (spec, others) = specs.split_first().expect("a key specification");
        let (
            Begin::Index(first),
            Find::Range {
                last,
                step,
                limit: 0,
            },
        ) = (spec.begin, spec.find)
        else {
            panic!("these keys need `key_specs` and `positions`");
        };
        let last = if last < 0 {
            last
        } else {
            first as isize + last
        };
        if others.is_empty() {
            return Keys::Range { first, last, step };
        }
        match Keys::spanning(others) {
            Keys::Range {
                first: next,
                last: end,
                step: 1,
            } if step == 1 && next as isize == last + 1 => Keys::Range {
                first,
                last: end,
                step,
            },
            _ => panic!("these keys need `key_specs` and `positions`"),
        }
    }

    /// Returns the position of the key, if there is exactly one whatever the arguments.
    #[inline]
    pub fn single(self) -> Option<usize> {
        match self {
            Keys::Range { first, last, .. } if last == first as isize => Some(first),
            _ => None,
        }
    }

    /// Returns the distance between two keys.
    pub fn step(self) -> usize {
        match self {
            Keys::Range { step, .. } => step.max(1),
            Keys::None | Keys::Found(_) => 1,
        }
    }

    /// Returns the keys of a request.
    #[inline]
    pub fn of<'a>(self, request: Request<'a>) -> impl ExactSizeIterator<Item = &'a [u8]> + use<'a> {
        self.positions(request).map(move |index| request.arg(index))
    }

    /// Returns the positions of a request's keys.
    #[inline]
    pub fn positions(self, request: Request<'_>) -> Positions {
        let count = request.len();
        match self {
            Keys::None => Positions::default(),
            Keys::Range { first, last, step } => {
                let end = if last < 0 {
                    count as isize + last + 1
                } else {
                    last + 1
                };
                Positions {
                    first: None,
                    range: first
                        ..end.clamp(first as isize, (count as isize).max(first as isize)) as usize,
                    step,
                }
            }
            Keys::Found(find) => find(request),
        }
    }
}

bitflags! {
    /// How a command uses the keys of a key specification
    /// (<https://redis.io/docs/latest/develop/reference/key-specs/>).
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub struct KeyFlags: u32 {
        /// Reads the value.
        const RO = 1 << 0;
        /// Reads and writes the value.
        const RW = 1 << 1;
        /// Overwrites the value.
        const OW = 1 << 2;
        /// Removes the key.
        const RM = 1 << 3;
        /// Returns or copies the value.
        const ACCESS = 1 << 4;
        /// Writes something that depends on the value.
        const UPDATE = 1 << 5;
        /// Adds to the value without reading or removing any of it.
        const INSERT = 1 << 6;
        /// Removes some of the value's content.
        const DELETE = 1 << 7;
        /// The argument is not a key, but is routed like one.
        const NOT_KEY = 1 << 8;
        /// The specification may not find all keys.
        const INCOMPLETE = 1 << 9;
        /// The flags depend on the arguments.
        const VARIABLE_FLAGS = 1 << 10;
        /// Uses only the existence, type, expiry or statistics of the key, so a cold value stays on disk. Not shown to clients.
        const METADATA = 1 << 11;
        /// The handler loads a cold value itself, which saves a hot key one lookup. Not shown to clients.
        const LOADED_BY_HANDLER = 1 << 12;
        /// Returns stream entries unless it has `JUSTID`, although Redis gives it no `ACCESS`. Not shown to clients.
        const CLAIMS = 1 << 13;
    }
}

impl KeyFlags {
    /// Returns or copies the value, and leaves it as it is.
    pub const READS: KeyFlags = KeyFlags::RO.union(KeyFlags::ACCESS);
    /// Changes the value, and returns none of it.
    pub const UPDATES: KeyFlags = KeyFlags::RW.union(KeyFlags::UPDATE);
    /// Changes the value, and returns some of it.
    pub const EXCHANGES: KeyFlags = KeyFlags::UPDATES.union(KeyFlags::ACCESS);
    /// Only adds to the value.
    pub const INSERTS: KeyFlags = KeyFlags::RW.union(KeyFlags::INSERT);
    /// Removes some of the value, and returns none of it.
    pub const DELETES: KeyFlags = KeyFlags::RW.union(KeyFlags::DELETE);
    /// Removes some of the value, and returns or copies it.
    pub const TAKES: KeyFlags = KeyFlags::DELETES.union(KeyFlags::ACCESS);
    /// Overwrites the value without reading it.
    pub const REPLACES: KeyFlags = KeyFlags::OW.union(KeyFlags::UPDATE);
}

/// Position from which the keys of a specification are found.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Begin {
    /// At this argument.
    Index(usize),
    /// After this word, which is searched for from this argument on (negative: backwards, from the end).
    Keyword(&'static str, isize),
    /// Unspecified: only the server can find the keys.
    Unknown,
}

/// Arguments that are keys, relative to where they begin.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Find {
    /// A range.
    Range {
        /// Relative index of the last key; negative counts from the end.
        last: isize,
        /// Distance of two keys.
        step: usize,
        /// For a negative `last`: the divisor of the remaining arguments, of which only the first part are keys (0 and
        /// 1: all).
        limit: usize,
    },
    /// As many as the argument at `index` says, from `first` on. Both are relative.
    Count {
        /// Relative index of the number.
        index: usize,
        /// Relative index of the first key.
        first: usize,
        /// Distance between two keys.
        step: usize,
    },
    /// Unspecified: only the server can find the keys.
    Unknown,
}

/// One key specification (<https://redis.io/docs/latest/develop/reference/key-specs/>).
#[derive(Clone, Copy, Debug)]
pub struct KeySpec {
    /// How the command uses the keys.
    pub flags: KeyFlags,
    /// Function that returns how a particular request uses the keys, if that depends on its arguments. `None` if
    /// `flags` applies to every request.
    pub flags_of: Option<fn(Request<'_>) -> KeyFlags>,
    /// Position where the search for keys begins.
    pub begin: Begin,
    /// Arguments that are keys.
    pub find: Find,
    /// Note for clients; may be empty.
    pub notes: &'static str,
}

impl KeySpec {
    /// Specifies the first argument as the only key.
    pub const fn first(flags: KeyFlags) -> KeySpec {
        KeySpec::at(flags, 1)
    }

    /// Specifies the argument at `index` as the only key.
    pub const fn at(flags: KeyFlags, index: usize) -> KeySpec {
        KeySpec::range(flags, index, 0, 1)
    }

    /// Specifies all arguments from `index` on as keys.
    pub const fn rest(flags: KeyFlags, index: usize) -> KeySpec {
        KeySpec::range(flags, index, -1, 1)
    }

    /// Specifies the keys from `index` to `last`, at intervals of `step`. `last` is relative to `index`; if it is
    /// negative, it counts from the end.
    pub const fn range(flags: KeyFlags, index: usize, last: isize, step: usize) -> KeySpec {
        let limit = 0;
        KeySpec {
            flags,
            flags_of: None,
            begin: Begin::Index(index),
            find: Find::Range { last, step, limit },
            notes: "",
        }
    }

    /// Specifies the keys that follow their number, which is the argument at `index`.
    pub const fn counted(flags: KeyFlags, index: usize) -> KeySpec {
        KeySpec {
            flags,
            flags_of: None,
            begin: Begin::Index(index),
            find: Find::Count {
                index: 0,
                first: 1,
                step: 1,
            },
            notes: "",
        }
    }

    /// Specifies the same keys after a word.
    pub const fn behind(self, word: &'static str, from: isize) -> KeySpec {
        KeySpec {
            begin: Begin::Keyword(word, from),
            ..self
        }
    }

    /// Specifies keys that only the server can find.
    pub const fn unknown(flags: KeyFlags) -> KeySpec {
        KeySpec {
            flags,
            flags_of: None,
            begin: Begin::Unknown,
            find: Find::Unknown,
            notes: "",
        }
    }

    /// Adds a function that returns how a particular request uses the keys.
    pub const fn depending(self, flags_of: fn(Request<'_>) -> KeyFlags) -> KeySpec {
        KeySpec {
            flags: self.flags.union(KeyFlags::VARIABLE_FLAGS),
            flags_of: Some(flags_of),
            ..self
        }
    }

    /// Adds a note for clients.
    pub const fn noted(self, notes: &'static str) -> KeySpec {
        KeySpec { notes, ..self }
    }
}
