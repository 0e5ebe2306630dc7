//! Calls the command of a data type, and gives it keys, time and settings.

use std::cell::RefCell;

use coterie_engine::Transaction;
use coterie_engine::links::{Links, Needed};
use coterie_executor::admission::resources::check_allocation;
use coterie_executor::call::interruption::{Progress, refusal};
use coterie_executor::cold::pages::{INCOMPLETE, Loader};
use coterie_executor::node::Node;
use coterie_executor::working_memory::WorkingSet;
use coterie_executor::{Call, CommandError, CommandResult, OffloadPolicy};
use coterie_protocol::DatabaseId;
use coterie_types::Value;
use coterie_types::chunks::Chunk;
use coterie_types::command::{self, Error, Extent, Host, Outcome, Resources, Writes};

use crate::writes;

thread_local! {
    static WRITES: RefCell<Writes> = RefCell::default();
}

/// Executes a command whose only key is its first argument.
pub fn run(
    call: &mut Call<'_, '_>,
    handler: impl Fn(&mut command::Call<'_, '_>) -> Outcome,
) -> CommandResult {
    // This counts the hit or miss and the use of the key, which `find` does not.
    call.transaction.get(call.database, call.request.arg(1));
    execute(call, &handler)
}

/// Executes a command whose keys are where its description says.
#[cfg(any(feature = "sketches", feature = "time-series"))]
pub(crate) fn run_on_keys(call: &mut Call<'_, '_>, handler: command::Handler) -> CommandResult {
    let spec = coterie_executor::table::find(call.request)?.spec;
    for key in spec.keys.of(call.request) {
        call.transaction.get(call.database, key);
    }
    execute(call, &handler)
}

/// Returns the writes to linked keys that must follow the renaming of a key, with [`writes::change`].
pub fn prepare_rename(
    call: &mut Call<'_, '_>,
    from: &[u8],
    to: &[u8],
) -> Result<Writes, CommandError> {
    let mut writes = Writes::default();
    let value = call
        .transaction
        .find(call.database, from)
        .and_then(|it| it.module());
    // In an eventually consistent database, values can't be edited (K6).
    if let Some(value) = value
        .filter(|_| !call.transaction.is_eventually_consistent())
        .cloned()
    {
        evaluate(call, &|it| value.prepare_rename(it, from, to), &mut writes)?;
    }
    Ok(writes)
}

fn execute(
    call: &mut Call<'_, '_>,
    handler: &dyn Fn(&mut command::Call<'_, '_>) -> Outcome,
) -> CommandResult {
    WRITES.with_borrow_mut(|writes| {
        let done = evaluate(call, handler, writes).and_then(|()| writes::make(call, writes));
        writes.clear();
        done
    })
}

/// Calls a handler until it has had all the linked keys that it asks for.
#[inline]
fn evaluate(
    call: &mut Call<'_, '_>,
    handler: &dyn Fn(&mut command::Call<'_, '_>) -> Outcome,
    writes: &mut Writes,
) -> CommandResult {
    let (mut links, start) = (Links::new(), call.reply.mark());
    loop {
        let server = Server {
            node: call.node,
            transaction: call.transaction,
            database: call.database,
            offload_policy: call.offload_policy,
            links: &links,
            loader: call.loader(),
            progress: Progress::default(),
            missing: RefCell::default(),
            memory: WorkingSet::new(call.node).into(),
        };
        writes.clear();
        let outcome = handler(&mut command::Call {
            request: call.request,
            host: &server,
            reply: call.reply,
            writes,
        });
        server.progress.uninterrupted()?;
        let mut missing = server.missing.into_inner();
        if missing.is_empty() {
            return outcome.map_err(|it| refusal(it, call.request));
        }
        call.reply.truncate_to(start);
        call.link(&missing)?;
        links.append(&mut missing);
    }
}

struct Server<'c, 'x> {
    node: &'c Node,
    transaction: &'c Transaction<'x>,
    database: DatabaseId,
    offload_policy: &'c OffloadPolicy,
    links: &'c Links,
    /// The linked keys that the handler has asked for beyond those.
    missing: RefCell<Links>,
    loader: Loader<'c>,
    progress: Progress<CommandError>,
    memory: RefCell<WorkingSet<'c>>,
}

impl Host for Server<'_, '_> {
    fn get(&self, key: &[u8]) -> Outcome<Option<&dyn Value>> {
        let entry = self.transaction.find_again(self.database, key);
        if entry.is_some_and(|it| it.is_partial()) {
            self.progress.check(Err(INCOMPLETE))?;
        }
        entry
            .map(|it| Ok(&**it.module().ok_or(Error::WrongType)?))
            .transpose()
    }

    fn get_linked(&self, key: &[u8], extent: Extent) -> Outcome<Option<&dyn Value>> {
        let needed = match extent {
            Extent::Head if self.transaction.is_tentative() => Needed::Head,
            _ => Needed::Whole,
        };
        if self.links.get(key) >= Some(&needed) {
            return self.get(key);
        }
        // The handler goes on as if the key were missing, and so finds its other links too. That outcome is discarded, except
        // in an eventually consistent database: there, values can only be read, each by itself (K6).
        if !self.transaction.is_eventually_consistent() {
            let mut missing = self.missing.borrow_mut();
            let most = missing.entry(key.into()).or_insert(needed);
            *most = needed.max(*most);
        }
        Ok(None)
    }

    fn now_ms(&self) -> u64 {
        self.transaction.now_ms()
    }

    fn random(&self) -> u64 {
        coterie_base::test_hooks::random_range(0..u64::MAX)
    }

    fn setting(&self, name: &str) -> Option<String> {
        Some(self.node.config.load().get(name.as_bytes()).pop()?.1)
    }
}

impl Resources for Server<'_, '_> {
    fn load(&self, chunks: &mut dyn Iterator<Item = &Chunk>) -> Outcome {
        let mut bytes = 0;
        self.progress.check(
            self.loader
                .load_chunks(chunks.inspect(|it| bytes += it.length())),
        )?;
        self.allow_work(bytes)
    }

    fn allow_work(&self, nanoseconds: usize) -> Outcome {
        let work = self.progress.add_work(nanoseconds);
        // A worker goes through about a byte in a nanosecond.
        self.progress.check(self.offload_policy.allow_bytes(work))
    }

    fn allow_memory(&self, bytes: usize) -> Outcome {
        self.progress
            .check(check_allocation(self.node, self.transaction, bytes))
    }

    fn reserve(&self, bytes: usize) -> Outcome {
        self.progress.check(self.memory.borrow_mut().grow(bytes))
    }
}
