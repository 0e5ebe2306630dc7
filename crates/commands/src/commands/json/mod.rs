//! The JSON commands. The crate `coterie-json` decides what they reply and change, and this file gives it the keys.

mod table;

use coterie_json::commands::{self, Change, Documents, Error, Handler, Write};
use coterie_json::{Budget, Document, JsonType};
use coterie_protocol::DatabaseId;

use super::module_values::{change, value_of};
use crate::engine::Transaction;
use crate::executor::{
    Call, CommandError, CommandResult, Control, Haste, reply_limit, table as command_table,
};
use crate::store::effect::Effect;
use crate::store::events::EventClasses;
use crate::store::module::{self, Value};
pub use table::COMMANDS;

struct Keys<'t, 'x> {
    transaction: &'t Transaction<'x>,
    database: DatabaseId,
}

impl Documents for Keys<'_, '_> {
    fn get(&self, key: &[u8]) -> Result<Option<&Document>, Error> {
        value_of(self.transaction.find(self.database, key)).map_err(|_| Error::WrongType)
    }
}

/// Executes a command that has one key, as its first argument.
fn run(call: &mut Call<'_, '_>, handler: Handler) -> CommandResult {
    run_on(call, 1..2, handler)
}

/// Executes a command whose keys are these arguments.
fn run_on(
    call: &mut Call<'_, '_>,
    keys: impl Iterator<Item = usize>,
    handler: Handler,
) -> CommandResult {
    let request = call.request;
    for key in keys {
        // This counts the hit or miss and the use of the key, which `find` does not.
        call.transaction.get(call.database, request.arg(key));
    }
    let is_shared = matches!(call.haste, Haste::Shared);
    let outcome = handler(&mut commands::Call {
        request,
        documents: &Keys {
            transaction: call.transaction,
            database: call.database,
        },
        reply: call.reply,
        budget: &if is_shared {
            Budget::short()
        } else {
            Budget::full().with_text_limit(reply_limit::of_server(&call.node.config.load()))
        },
    });
    match outcome {
        Ok(writes) if writes.is_empty() => Ok(()),
        Ok(writes) => write(call, &writes),
        Err(Error::Exhausted(_)) if is_shared => Err(CommandError::TakesLong),
        Err(Error::Arity) => Err(CommandError::Arity(
            command_table::find(request)?.spec.name.into(),
        )),
        Err(error) => Err(CommandError::Line(error.to_string().into())),
    }
}

/// Makes all writes or none. A deletion is the only write of its command.
fn write(call: &mut Call<'_, '_>, writes: &[Write<'_>]) -> CommandResult {
    let mut changes = Vec::with_capacity(writes.len());
    for &Write {
        key, ref change, ..
    } in writes
    {
        match change {
            Change::Put(value) => changes.push((key, [module::Change::Put(value)])),
            Change::Edit(edit) => changes.push((key, [module::Change::Edit(edit)])),
            Change::Delete => call
                .transaction
                .apply(call.database, &Effect::Delete { key }),
        }
    }
    if call.transaction.is_replicated() {
        // Where replicas merge, the whole document is logged.
        let entries = changes
            .iter()
            .map(|it| call.transaction.find(call.database, it.0));
        let documents = entries.filter_map(|entry| value_of::<Document>(entry).ok()?);
        call.haste
            .allow_bytes(documents.map(Value::encoded_bytes_max).sum())?;
    }
    if !changes.is_empty() {
        change(
            call,
            JsonType::TAG,
            &Vec::from_iter(changes.iter().map(|(key, it)| (*key, &it[..]))),
        )?;
    }
    for write in writes {
        call.notify(EventClasses::MODULE, write.event, write.key);
    }
    Ok(())
}

fn mget(call: &mut Call<'_, '_>) -> CommandResult {
    run_on(call, 1..call.request.len() - 1, commands::mget)
}

fn mset(call: &mut Call<'_, '_>) -> CommandResult {
    run_on(call, (1..call.request.len()).step_by(3), commands::mset)
}

fn debug_help(call: &mut Control<'_, '_>) -> CommandResult {
    call.reply.array(2);
    call.reply
        .bulk(b"MEMORY <key> [path] - reports memory usage");
    call.reply.bulk(b"HELP                - this message");
    Ok(())
}
