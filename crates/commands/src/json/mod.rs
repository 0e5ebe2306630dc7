//! The JSON commands. The crate `coterie-json` decides what they reply and change, and this file gives it the keys.

mod source;
mod table;

use std::cell::Cell;

use coterie_base::events::EventClasses;
use coterie_base::working_memory::{Consumer, Overdraft};
use coterie_engine::Transaction;
use coterie_executor::admission::resources::check_allocation;
use coterie_executor::node::Node;
use coterie_executor::reply::limit;
use coterie_executor::{
    Call, CommandError, CommandResult, Control, OffloadPolicy, table as command_table,
    working_memory,
};
use coterie_json::commands::{self, Change, Documents, Error, Growth, Handler, Write};
use coterie_json::{Budget, Document, Exhausted, JsonType};
use coterie_modules::writes;
use coterie_protocol::DatabaseId;
use coterie_store::value::module;
pub use table::COMMANDS;

/// A written value is in memory as the edit, in the log's record, and in the document.
const WRITTEN_COPIES: usize = 3;

struct Keys<'t, 'x> {
    node: &'t Node,
    transaction: &'t Transaction<'x>,
    database: DatabaseId,
    growth: Cell<Growth>,
    refusal: Cell<Option<CommandError>>,
}

impl Keys<'_, '_> {
    fn check(&self, Growth { written, removed }: Growth) -> CommandResult {
        // A command that another server has committed can't be refused.
        if !Overdraft::is_allowed() {
            check_allocation(self.node, self.transaction, written.saturating_sub(removed))?;
            working_memory::reserve(self.node, WRITTEN_COPIES * written)?;
        }
        Ok(())
    }
}

impl Documents for Keys<'_, '_> {
    fn get(&self, key: &[u8]) -> Result<Option<&Document>, Error> {
        let entry = self.transaction.find(self.database, key);
        let document = entry.map(|it| it.module()?.downcast());
        document.map(|it| it.ok_or(Error::WrongType)).transpose()
    }

    fn allow(&self, mut growth: Growth) -> Result<(), Exhausted> {
        growth += self.growth.get();
        self.growth.set(growth);
        self.check(growth).map_err(|refusal| {
            self.refusal.set(Some(refusal));
            Exhausted
        })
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
    execute(call, keys, handler, false)
}

/// Executes a write that may create missing members. Only such commands pay for reading the setting.
fn run_creating(call: &mut Call<'_, '_>, handler: Handler) -> CommandResult {
    let creates_paths = call.node.config.load().json_auto_create_deep_paths;
    execute(call, 1..2, handler, creates_paths)
}

fn execute(
    call: &mut Call<'_, '_>,
    keys: impl Iterator<Item = usize>,
    handler: Handler,
    creates_paths: bool,
) -> CommandResult {
    let request = call.request;
    for key in keys {
        // This counts the hit or miss and the use of the key, which `find` does not.
        call.transaction.get(call.database, request.arg(key));
    }
    let is_shared = matches!(call.offload_policy, OffloadPolicy::Shared);
    let budget = match is_shared {
        true => Budget::short(),
        false => Budget::full()
            .with_text_limit(limit::of_server(&call.node.config.load()))
            .with_memory(
                call.node
                    .engine
                    .working_memory()
                    .reservation(Consumer::Query),
            ),
    };
    let documents = Keys {
        node: call.node,
        transaction: call.transaction,
        database: call.database,
        growth: Cell::default(),
        refusal: Cell::default(),
    };
    let outcome = handler(&mut commands::Call {
        request,
        documents: &documents,
        reply: call.reply,
        budget: &budget,
        creates_paths,
    });
    budget.release_copies();
    if let Some(refusal) = documents
        .refusal
        .take()
        .or(budget.refusal().map(Into::into))
    {
        return Err(refusal);
    }
    match outcome {
        Ok(writes) if writes.is_empty() => Ok(()),
        Ok(writes) => write(call, &writes, budget.copied_bytes()),
        Err(Error::Exhausted(_)) if is_shared => Err(CommandError::TakesLong),
        Err(Error::Arity) => Err(CommandError::Arity(
            command_table::find(request)?.spec.name.into(),
        )),
        Err(error) => Err(CommandError::Line(error.to_string().into())),
    }
}

fn write(call: &mut Call<'_, '_>, all: &[Write<'_>], copied_bytes: usize) -> CommandResult {
    let written = all.iter().map(|it| match &it.change {
        Change::Put(bytes) | Change::Edit(bytes) => bytes.len(),
        Change::Delete => 0,
    });
    let requested = call.request.iter().map(<[u8]>::len).sum();
    let repeated = written.sum::<usize>().saturating_sub(requested);
    call.transaction.expect_copies(copied_bytes + repeated);
    let change = |change| writes::Write::Change(JsonType::TAG, change);
    let changes = all.iter().map(|it| match &it.change {
        Change::Put(value) => (it.key, change(module::Change::Put(value))),
        Change::Edit(edit) => (it.key, change(module::Change::Edit(edit))),
        Change::Delete => (it.key, writes::Write::Delete),
    });
    writes::change(call, changes)?;
    for write in all {
        call.notify(EventClasses::MODULE, write.event, write.key);
    }
    Ok(())
}

fn mget(call: &mut Call<'_, '_>) -> CommandResult {
    run_on(call, 1..call.request.len() - 1, commands::mget)
}

fn mset(call: &mut Call<'_, '_>) -> CommandResult {
    let keys = (1..call.request.len()).step_by(3);
    let creates_paths = call.node.config.load().json_auto_create_deep_paths;
    execute(call, keys, commands::mset, creates_paths)
}

fn debug_help(call: &mut Control<'_, '_>) -> CommandResult {
    call.reply.array(2);
    call.reply
        .bulk(b"MEMORY <key> [path] - reports memory usage");
    call.reply.bulk(b"HELP                - this message");
    Ok(())
}
