//! Checks what a transaction depends on: its watched keys, and the conditions of its `EXEC`.

use coterie_engine::Transaction;
use coterie_executor::local::transaction::ClientTransaction;
use coterie_executor::reply::write_error;
use coterie_executor::session::multi::discarded;
use coterie_executor::spec::exec_conditions::{ExecCondition, Test};
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_protocol::{DatabaseId, ReplyWriter};

use crate::value::string_of;

/// A key, and the fingerprint that it must have; `None` if that is unknown.
pub type State<'k> = (DatabaseId, &'k [u8], Option<u64>);

/// The conditions that are checked before the first command of a transaction.
#[derive(Clone, Copy)]
pub struct Preconditions<'a, 'k> {
    pub watched: &'a [State<'k>],
    /// They concern the database in which the transaction begins.
    pub conditions: &'a [ExecCondition<'k>],
}

impl<'k> Preconditions<'_, 'k> {
    pub fn keys(self) -> impl Iterator<Item = &'k [u8]> {
        let watched = self.watched.iter().map(|(_, key, _)| *key);
        watched.chain(self.conditions.iter().map(|it| it.key))
    }

    /// Returns whether all hold. Otherwise, writes the reply to `EXEC`.
    ///
    /// # Errors
    /// A value has to be read from disk first, or can't be.
    pub fn check(
        self,
        transaction: &mut ClientTransaction<'_>,
        out: &mut Vec<u8>,
    ) -> Result<bool, CommandError> {
        let origin = &transaction.session().origin;
        let (database, resp) = (origin.database, origin.resp);
        let data = transaction.data();
        let is_same =
            |(database, key, seen): &State<'k>| *seen == Some(data.fingerprint(*database, key));
        let mut verdict = Ok(self.watched.iter().all(is_same));
        for condition in self.conditions {
            if !matches!(verdict, Ok(true)) {
                break;
            }
            if condition.compares() {
                transaction.load(condition.key)?;
            }
            verdict = holds(transaction.data(), database, condition);
        }
        match verdict {
            Ok(true) => return Ok(true),
            Ok(false) => ReplyWriter::new(out, resp).null_array(),
            Err(error) => write_error(transaction.node(), resp, &discarded(&error.to_line()), out),
        }
        Ok(false)
    }
}

/// Returns whether a condition holds, whose value is in memory. This counts as no use of the key.
fn holds(
    data: &mut Transaction<'_>,
    database: DatabaseId,
    condition: &ExecCondition<'_>,
) -> Result<bool, CommandError> {
    let entry = data.peek_quietly(database, condition.key);
    Ok(match condition.test {
        Test::Equals(value) => string_of(entry)?.is_some_and(|it| it.value() == value),
        Test::Differs(value) => string_of(entry)?.is_none_or(|it| it.value() != value),
        Test::Missing => entry.is_none(),
        Test::Exists => entry.is_some(),
    })
}

/// Checks one condition of a distributed transaction where its key is.
pub fn condition(call: &mut Call<'_, '_>) -> CommandResult {
    let (condition, database) = (ExecCondition::at(call.request, 1)?, call.database);
    if condition.compares() {
        call.load_values(database, &[condition.key])?;
    }
    let is_true = holds(call.transaction, database, &condition)?;
    call.reply.integer(i64::from(is_true));
    Ok(())
}
