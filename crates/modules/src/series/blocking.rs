//! Lets `TS.READ` wait. It shares the queues of the readers of streams, who are asked after every change of their key whether they
//! would get a reply, and who take nothing from each other.

use std::cell::Cell;

use coterie_executor::{Call, CommandResult, Wait};
use coterie_protocol::Request;
use coterie_series::Series;
use coterie_series::commands::{self, Tail, Unanswered};
use coterie_store::{ColdPage, Entry, Kind};
use coterie_types::chunks::Chunk;
use coterie_types::command::{Error, Outcome, Resources};

use crate::host::run;

const DENIED: &str = "TSDB: blocking TS.READ (with BLOCK) is not allowed inside MULTI, EVAL, or a deny-blocking context";

pub(super) fn read(call: &mut Call<'_, '_>) -> CommandResult {
    let unanswered = Cell::new(None);
    run(call, |it| commands::read(it).map(|it| unanswered.set(it)))?;
    let Some(Unanswered { timeout, request }) = unanswered.into_inner() else {
        return Ok(());
    };
    let wait = Wait::new(Kind::Stream, timeout, 1..2);
    call.wait(wait.repeating(request).denied_with_error(DENIED))
}

pub fn is_read(request: Request<'_>) -> bool {
    (request.get(0)).is_some_and(|it| it.eq_ignore_ascii_case(b"ts.read"))
}

/// Returns whether a blocked `TS.READ` would be answered, given the loaded entry of its key.
pub fn has_reply(request: Request<'_>, entry: Option<&Entry>) -> bool {
    let check = || -> Outcome<bool> {
        let series = entry.map(|it| it.module()?.downcast::<Series>());
        let series = series.map(|it| it.ok_or(Error::WrongType)).transpose()?;
        Tail::parse(request)?.has_reply(series, &InMemory)
    };
    // An error is a reply too. If a chunk is on disk, the request loads it, and the next check can tell.
    check().unwrap_or(true)
}

/// Offers only the chunks that are in memory.
struct InMemory;

impl Resources for InMemory {
    fn load(&self, chunks: &mut dyn Iterator<Item = &Chunk>) -> Outcome {
        match chunks.filter_map(ColdPage::of).all(ColdPage::is_loaded) {
            true => Ok(()),
            false => Err(Error::Interrupted),
        }
    }

    fn allow_work(&self, _: usize) -> Outcome {
        Ok(())
    }

    fn allow_memory(&self, _: usize) -> Outcome {
        Ok(())
    }
}
