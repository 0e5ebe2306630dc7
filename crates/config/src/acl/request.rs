//! The parts of a request that rules depend on: the number of its command, its keys and its channels.

use std::ops::Range;

/// Kind of access to a key, either needed or allowed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Access {
    /// The value is read.
    pub reads: bool,
    /// The value is changed.
    pub writes: bool,
}

impl Access {
    /// Both reading and writing.
    pub const FULL: Access = Access {
        reads: true,
        writes: true,
    };

    pub(super) fn covers(self, needed: Access) -> bool {
        (self.reads || !needed.reads) && (self.writes || !needed.writes)
    }
}

/// A request to check. The module of the commands implements it. Places are indices of arguments.
pub trait AccessRequest {
    /// Number of the command in [`KnownCommands`](super::KnownCommands).
    fn command(&self) -> usize;

    /// Whether everyone may execute the command, even without being logged in.
    fn is_always_allowed(&self) -> bool;

    /// The argument that rules such as `+select|0` refer to.
    fn first_argument(&self) -> Option<&[u8]>;

    /// The argument at a place.
    fn argument(&self, place: usize) -> &[u8];

    /// Places of the keys, each with the access that the command needs.
    fn keys(&self) -> Vec<(usize, Access)>;

    /// Whether the command also reads keys whose names come from data (`SORT … BY`).
    fn reads_any_key(&self) -> bool;

    /// Places of the channels, and whether they are patterns.
    fn channels(&self) -> (Range<usize>, bool);

    /// Numbers of the databases that it uses, each after the place of the argument that names it, or else 0. If that is
    /// unknown, only selectors without a limit on databases allow it.
    fn databases(&self) -> Option<Vec<(usize, u32)>>;
}
