//! Carries errors between the server and the command of a data type, which knows only its own.

use std::cell::Cell;

use coterie_protocol::Request;
use coterie_store::value::module::command::{Error, Outcome};

use crate::{CommandError, table};

/// The work that a command has announced, and the reason for which the server has interrupted it.
pub struct Progress<R> {
    work_ns: Cell<usize>,
    interruption: Cell<Option<R>>,
}

impl<R> Default for Progress<R> {
    fn default() -> Self {
        Progress {
            work_ns: Cell::new(0),
            interruption: Cell::new(None),
        }
    }
}

impl<R> Progress<R> {
    /// Returns the sum so far.
    #[inline]
    pub fn add_work(&self, nanoseconds: usize) -> usize {
        self.work_ns.update(|it| it.saturating_add(nanoseconds));
        self.work_ns.get()
    }

    /// Interrupts the command if the result is an error.
    #[inline]
    pub fn check(&self, result: Result<(), impl Into<R>>) -> Outcome {
        result.map_err(|reason| {
            self.interruption.set(Some(reason.into()));
            Error::Interrupted
        })
    }

    /// Fails if the command was interrupted, whatever that has returned.
    #[inline]
    pub fn uninterrupted(&self) -> Result<(), R> {
        self.interruption.take().map_or(Ok(()), Err)
    }
}

/// Returns the reply for a command's own error.
#[cold]
pub fn refusal(error: Error, request: Request<'_>) -> CommandError {
    match (error, table::find(request)) {
        (Error::Arity, Ok(command)) => CommandError::Arity(command.spec.name.into()),
        (error, _) => CommandError::Line(error.to_string().into()),
    }
}
