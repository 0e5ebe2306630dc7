//! The commands that name their keys. Those that select series by label are in [`query`](crate::query).

mod create;
mod join;
mod read;
mod rules;
mod tail;
mod write;

use coterie_types::command::{Call, Error, Outcome};

use crate::Series;
use crate::batch::MISSING;

pub use create::{alter, create};
pub use join::{nrange, nrevrange};
pub use read::{get, info, range, revrange};
pub(crate) use rules::prepare_rename;
pub use rules::{createrule, deleterule};
pub use tail::{Tail, Unanswered, read};
pub use write::{add, decrby, del, incrby, madd};

const WRONG_TYPE: Error =
    Error::line("ERR WRONGTYPE Operation against a key holding the wrong kind of value");

/// Each command has its own error for a key of another type.
fn find<'a>(call: &Call<'a, '_>, key: &[u8], wrong_type: Error) -> Outcome<Option<&'a Series>> {
    call.get(key).map_err(|it| {
        if it == Error::WrongType {
            wrong_type
        } else {
            it
        }
    })
}

fn existing<'a>(call: &Call<'a, '_>, key: &[u8]) -> Outcome<&'a Series> {
    find(call, key, WRONG_TYPE)?.ok_or(MISSING)
}
