//! The arguments for the expiry of fields and members, as command tables describe them.

use coterie_executor::spec::{Argument, integer, one_of, unix_time, word};

pub const CONDITION: Argument = one_of(
    "condition",
    &[
        word("nx", "NX"),
        word("xx", "XX"),
        word("gt", "GT"),
        word("lt", "LT"),
    ],
)
.optional();

pub const SECONDS: Argument = integer("seconds");
pub const MILLISECONDS: Argument = integer("milliseconds");
pub const UNIX_SECONDS: Argument = unix_time("unix-time-seconds");
pub const UNIX_MILLISECONDS: Argument = unix_time("unix-time-milliseconds");

pub const EX: Argument = SECONDS.after("EX");
pub const PX: Argument = MILLISECONDS.after("PX");
pub const EXAT: Argument = UNIX_SECONDS.after("EXAT");
pub const PXAT: Argument = UNIX_MILLISECONDS.after("PXAT");
/// The options for the expiry of an element that is written.
pub const EXPIRATION: Argument = one_of(
    "expiration",
    &[EX, PX, EXAT, PXAT, word("keepttl", "KEEPTTL")],
)
.optional();
