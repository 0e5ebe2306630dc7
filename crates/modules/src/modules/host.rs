//! Calls the command of a data type, and gives it keys, time and settings.

use std::cell::{Cell, RefCell};

use coterie_protocol::DatabaseId;
use coterie_types::Value;
use coterie_types::chunks::Chunk;
use coterie_types::command::{self, Error, Extent, Handler, Host, Outcome, Writes};

use super::writes;
use crate::engine::Transaction;
use crate::executor::{Call, CommandError, CommandResult, Haste, table};
use crate::node::Node;

thread_local! {
    static WRITES: RefCell<Writes> = RefCell::default();
}

/// Executes a command whose only key is its first argument.
pub fn run(call: &mut Call<'_, '_>, handler: Handler) -> CommandResult {
    // This counts the hit or miss and the use of the key, which `find` does not.
    call.transaction.get(call.database, call.request.arg(1));
    execute(call, &handler)
}

/// Executes a command whose keys are where its description says.
pub fn run_on_keys(call: &mut Call<'_, '_>, handler: Handler) -> CommandResult {
    for key in table::find(call.request)?.spec.keys.of(call.request) {
        call.transaction.get(call.database, key);
    }
    execute(call, &handler)
}

fn execute(
    call: &mut Call<'_, '_>,
    handler: &dyn Fn(&mut command::Call<'_, '_>) -> Outcome,
) -> CommandResult {
    WRITES.with_borrow_mut(|writes| {
        let server = Server {
            node: call.node,
            transaction: call.transaction,
            database: call.database,
            haste: call.haste,
            work: Cell::new(0),
            interruption: Cell::new(None),
        };
        writes.clear();
        let outcome = handler(&mut command::Call {
            request: call.request,
            host: &server,
            reply: call.reply,
            writes,
        });
        let done = match (server.interruption.take(), outcome) {
            (Some(reason), _) => Err(reason),
            (None, Ok(())) => writes::make(call, writes),
            (None, Err(Error::Arity)) => Err(CommandError::Arity(
                table::find(call.request)?.spec.name.into(),
            )),
            (None, Err(error)) => Err(CommandError::Line(error.to_string().into())),
        };
        writes.clear();
        done
    })
}

struct Server<'c, 'x> {
    node: &'c Node,
    transaction: &'c Transaction<'x>,
    database: DatabaseId,
    haste: &'c Haste,
    /// In nanoseconds.
    work: Cell<usize>,
    interruption: Cell<Option<CommandError>>,
}

impl Server<'_, '_> {
    fn check(&self, result: CommandResult) -> Outcome {
        result.map_err(|reason| {
            self.interruption.set(Some(reason));
            Error::Interrupted
        })
    }
}

impl Host for Server<'_, '_> {
    fn get(&self, key: &[u8]) -> Outcome<Option<&dyn Value>> {
        let entry = self.transaction.find(self.database, key);
        entry
            .map(|it| Ok(&**it.module().ok_or(Error::WrongType)?))
            .transpose()
    }

    fn get_linked(&self, key: &[u8], _: Extent) -> Outcome<Option<&dyn Value>> {
        if !self.transaction.covers(key) {
            self.check(Err(CommandError::NotLocked))?;
        }
        self.get(key)
    }

    fn load(&self, chunks: &mut dyn Iterator<Item = &Chunk>) -> Outcome {
        self.allow_work(chunks.map(Chunk::length).sum())
    }

    fn now_ms(&self) -> u64 {
        self.transaction.now_ms()
    }

    fn random(&self) -> u64 {
        crate::seams::random_range(0..u64::MAX)
    }

    fn setting(&self, name: &str) -> Option<String> {
        Some(self.node.config.load().get(name.as_bytes()).pop()?.1)
    }

    fn allow_work(&self, nanoseconds: usize) -> Outcome {
        self.work.update(|it| it.saturating_add(nanoseconds));
        // A worker goes through about a byte in a nanosecond.
        self.check(self.haste.allow_bytes(self.work.get()))
    }

    fn allow_memory(&self, bytes: usize) -> Outcome {
        self.check(crate::executor::admission::resources::check_allocation(
            self.node, bytes,
        ))
    }
}
