//! Items: the fields of a hash, in the order of their names, with conditional writes and compute functions.

mod batch;
mod compute;
mod functions;
mod operation;
mod read;
mod selection;
mod table;
mod write;

pub(crate) use batch::split as split_batch;
pub use table::COMMANDS;

use coterie_executor::CommandError;
use coterie_protocol::Request;
use coterie_store::Entry;

/// The arguments that are left to parse.
struct Words<'a> {
    request: Request<'a>,
    at: usize,
}

impl<'a> Words<'a> {
    fn peek(&self) -> Option<&'a [u8]> {
        self.request.get(self.at)
    }

    /// Takes the next argument.
    fn value(&mut self) -> Result<&'a [u8], CommandError> {
        let word = self.peek().ok_or(CommandError::Syntax)?;
        self.at += 1;
        Ok(word)
    }

    /// Takes the next argument if it is this keyword.
    fn accept(&mut self, keyword: &str) -> bool {
        let is_next = (self.peek()).is_some_and(|it| it.eq_ignore_ascii_case(keyword.as_bytes()));
        self.at += usize::from(is_next);
        is_next
    }

    fn expect_end(&self) -> Result<(), CommandError> {
        self.peek().map_or(Ok(()), |_| Err(CommandError::Syntax))
    }
}

/// Sets an option, which must not be given twice.
fn set_once<T>(option: &mut Option<T>, value: T) -> Result<(), CommandError> {
    (option.replace(value)).map_or(Ok(()), |_| Err(CommandError::Syntax))
}

/// Returns the version of a key; 0 if it does not exist. Replies have it as text, since a double would round it.
fn version_of(entry: Option<&Entry>) -> u64 {
    entry.map_or(0, |entry| entry.version().to_bits())
}

/// Formats the start of a client's bytes for an error.
fn quoted(name: &[u8]) -> String {
    format!("'{}'", name[..name.len().min(128)].escape_ascii())
}
