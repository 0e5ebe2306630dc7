//! The conditions of Valkey's `EXEC`. Their keys are at irregular places, which no key specification can describe.

use coterie_protocol::Request;

use crate::CommandError;

/// Internal command with one condition as its arguments, which returns whether that holds. Within a transaction that another
/// node sends, it stands for a condition of the whole.
pub const CONDITION_COMMAND: &str = "coterie.condition";

const INVALID: CommandError = CommandError::line("ERR invalid check condition syntax");

/// What a condition asks of its key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Test<'r> {
    Equals(&'r [u8]),
    /// A missing key differs from any string.
    Differs(&'r [u8]),
    Missing,
    Exists,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ExecCondition<'r> {
    pub key: &'r [u8],
    /// Index of the key among the arguments.
    pub place: usize,
    pub test: Test<'r>,
}

impl<'r> ExecCondition<'r> {
    /// Reads the condition that begins at an argument.
    pub fn at(request: Request<'r>, index: usize) -> Result<Self, CommandError> {
        let argument = |offset: usize| request.get(index + offset).ok_or(INVALID);
        let word = argument(0)?;
        let test = match word {
            _ if word.eq_ignore_ascii_case(b"ifeq") => Test::Equals(argument(2)?),
            _ if word.eq_ignore_ascii_case(b"ifne") => Test::Differs(argument(2)?),
            _ if word.eq_ignore_ascii_case(b"nx") => Test::Missing,
            _ if word.eq_ignore_ascii_case(b"xx") => Test::Exists,
            // Redis' answer to an `EXEC` with a stray word.
            _ if request.len() == 2 => return Err(CommandError::Arity("exec".into())),
            _ => return Err(INVALID),
        };
        Ok(ExecCondition {
            key: argument(1)?,
            place: index + 1,
            test,
        })
    }

    /// Reads all conditions of an `EXEC`.
    #[inline]
    pub fn all(request: Request<'r>) -> Result<Vec<Self>, CommandError> {
        let (mut all, mut index) = (Vec::new(), 1);
        while index < request.len() {
            let condition = ExecCondition::at(request, index)?;
            index = condition.place + 1 + usize::from(condition.compares());
            all.push(condition);
        }
        Ok(all)
    }

    /// Returns whether it needs the key's value.
    pub fn compares(&self) -> bool {
        matches!(self.test, Test::Equals(_) | Test::Differs(_))
    }

    /// Returns the [`CONDITION_COMMAND`] request for it.
    pub fn words(&self) -> Vec<&'r [u8]> {
        let (word, value) = match self.test {
            Test::Equals(value) => ("ifeq", Some(value)),
            Test::Differs(value) => ("ifne", Some(value)),
            Test::Missing => ("nx", None),
            Test::Exists => ("xx", None),
        };
        let words = [CONDITION_COMMAND.as_bytes(), word.as_bytes(), self.key];
        words.into_iter().chain(value).collect()
    }
}
