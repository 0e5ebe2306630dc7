//! Executes the actions of a step with the ordinary handlers in a scratch partition, keeps their effects, and rolls back.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;

use coterie_base::working_memory::{Consumer, Reservation, SMALL_BYTES};
use coterie_engine::Transaction;
use coterie_engine::links::{Linking, Links, StagedLinks};
use coterie_protocol::{DatabaseId, OwnedRequest, ReplyWriter, Request};
use coterie_store::effect::Effects;
use coterie_store::linearizable::intents::{Changes, Event, KeySet, Staged};
use coterie_store::{Entry, Kind};

use super::message::{ABORTED, Action, Blocked, Extent, Invocation, MALFORMED, Output, TOO_MUCH};
use crate::call::size::check_growth;
use crate::clients::reply_memory::ReplyMemory;
use crate::distributed::read_ahead::pin_actions;
use crate::local::handler::prepare_data;
use crate::local::transaction::{CHANGED_BYTES_MAX, OTHER_DATABASE};
use crate::reply::limit::{self, Budget};
use crate::reply::write_failure;
use crate::working_memory::reserve;
use crate::{Call, CommandError, CommandResult, Flags, Handler, Patience, table};

/// A key gets a working copy once steps have replayed more bytes than it has, and at least this many.
const REPLAYED_BYTES_MIN: usize = 4096;
/// Size of the largest value that is duplicated for that.
const DUPLICATED_BYTES_MAX: usize = 64 << 20;
/// Size of the largest value that a script's node fetches. Each of its commands builds the value anew.
pub(super) const FETCHED_BYTES_MAX: usize = 1024;
/// Memory of an element of a copy besides its encoding, in bytes.
const ELEMENT_BYTES: usize = 64;

/// Returns the keys of the transaction's partition that actions use.
pub(super) fn keys_of(
    transaction: &Transaction<'_>,
    actions: &[Action],
) -> Result<KeySet, CommandError> {
    let mut keys = KeySet::default();
    for action in actions {
        if let Action::RunLinked(.., links) = action {
            keys.named
                .extend(links.keys().filter(|key| transaction.covers(key)).cloned());
        }
        match action {
            Action::Run(invocation, _) | Action::RunLinked(invocation, ..) => {
                let request = OwnedRequest::new(&invocation.words);
                let spec = table::find(request.request())?.spec;
                let own = spec
                    .keys
                    .of(request.request())
                    .filter(|key| transaction.covers(key));
                keys.named.extend(own.map(Vec::from));
                keys.is_all |= spec.locks.covers_everything(request.request());
            }
            Action::Measure(_, key)
            | Action::Members(_, key)
            | Action::Export(key, _)
            | Action::Fetch(_, key) => keys.named.extend([key.clone()]),
            Action::Adopt(changes, _) => keys.named.extend(changes.keys().cloned()),
        }
    }
    let are_here = keys.named.iter().all(|key| transaction.covers(key));
    are_here.then_some(keys).ok_or(MALFORMED)
}

/// The results of a step.
pub(super) struct Tentative {
    /// What it adds to the staged changes.
    pub changes: Changes,
    pub events: Vec<Event>,
    pub outputs: Vec<Output>,
    replies: Budget,
    /// The reservation for its outputs.
    memory: Reservation,
    /// The keys for which working copies stand in.
    attached: Vec<(DatabaseId, Vec<u8>)>,
}

impl Tentative {
    pub fn execute(
        call: &mut Call<'_, '_>,
        earlier: Changes,
        actions: Vec<Action>,
    ) -> Result<Self, CommandError> {
        let replies = Budget::new(limit::of_server(&call.node.config.load()));
        let mut step = Tentative {
            changes: Changes::new(),
            attached: Vec::new(),
            events: Vec::new(),
            outputs: Vec::new(),
            replies,
            memory: call
                .node
                .engine
                .working_memory()
                .reservation(Consumer::Command),
        };
        call.transaction.begin_tentatively();
        let done = step
            .resume(call, earlier)
            .and_then(|()| step.perform_all(call, actions));
        for (database, key) in std::mem::take(&mut step.attached) {
            step.staged(database, &key).working_copy.0 = call.transaction.detach(database, &key);
        }
        // Time stands still during a step, so these keys had expired before its commands.
        step.events.splice(..0, call.transaction.end_tentatively());
        done.map(|()| step)
    }

    fn staged(&mut self, database: DatabaseId, key: &[u8]) -> &mut Staged {
        self.changes
            .entry(key.to_vec())
            .or_default()
            .entry(database)
            .or_default()
    }

    /// Brings keys to the state in which earlier steps have left them.
    fn resume(&mut self, call: &mut Call<'_, '_>, earlier: Changes) -> CommandResult {
        for (key, databases) in earlier {
            for (database, mut staged) in databases {
                check_database(call.transaction, database)?;
                load_for_replay(call, database, &key, &staged)?;
                let is_current = staged.working_copy.0.is_some();
                if attach(call, database, &key, &mut staged)? {
                    self.attached.push((database, key.clone()));
                }
                if !is_current {
                    replay_key(call, database, &key, &staged)?;
                }
                call.transaction
                    .note_result(database, &key, self.staged(database, &key));
            }
        }
        Ok(())
    }

    fn perform_all(&mut self, call: &mut Call<'_, '_>, actions: Vec<Action>) -> CommandResult {
        let mut rest = actions.into_iter();
        while !rest.as_slice().is_empty() {
            let pinned = pin_actions(call, rest.as_slice())?;
            for action in rest.by_ref().take(pinned) {
                self.perform(call, action)?;
            }
        }
        Ok(())
    }

    fn perform(&mut self, call: &mut Call<'_, '_>, action: Action) -> CommandResult {
        let mut output = Output::default();
        match action {
            Action::Run(invocation, copies) => {
                output = self.run(call, &invocation, copies, Links::new())?
            }
            Action::RunLinked(invocation, copies, links) => {
                output = self.run(call, &invocation, copies, links)?
            }
            Action::Measure(database, key) => {
                let kind = call.transaction.find(database, &key).map(Entry::kind);
                if let Some(Kind::Set | Kind::SortedSet) = kind {
                    call.load_values(database, &[&key])?;
                }
                if let Some(entry) = call.transaction.find(database, &key) {
                    output.bytes = entry.allocated_bytes().max(entry.value_bytes()) as u64;
                    output.cardinality = entry.cardinality();
                }
            }
            Action::Members(database, key) => {
                call.load_values(database, &[&key])?;
                if let Some(entry) = call.transaction.find(database, &key) {
                    call.offload_policy.allow_bytes(entry.allocated_bytes())?;
                    self.memory.try_grow(2 * entry.allocated_bytes())?;
                    output.members = entry.members().map(|it| it.to_vec()).collect();
                }
            }
            Action::Export(key, extent) => {
                output.changes = export(call, &key, &extent, &mut self.memory)?
            }
            Action::Fetch(database, key) => {
                output.changes = fetch(call.transaction, database, key)?
            }
            Action::Adopt(changes, events) => {
                self.adopt(call, changes)?;
                self.events.extend(events);
            }
        }
        if call.transaction.changed_bytes() > CHANGED_BYTES_MAX {
            return Err(TOO_MUCH);
        }
        check_growth(call.node, call.transaction, 0)?;
        self.memory
            .try_overdraw(self.memory.bytes() + output.reply.len())?;
        self.outputs.push(output);
        Ok(())
    }

    fn adopt(&mut self, call: &mut Call<'_, '_>, mut changes: Changes) -> CommandResult {
        for (key, databases) in &mut changes {
            let has_working_copy = self.attached.iter().any(|it| it.1 == *key);
            // A large new value is built only by the commit, or by a later step that uses it.
            let is_deferred =
                |it: &Staged| it.replaces && it.effects.len() > SMALL_BYTES && !has_working_copy;
            let deferred: BTreeMap<_, _>;
            (deferred, *databases) = std::mem::take(databases)
                .into_iter()
                .partition(|it| is_deferred(&it.1));
            for (database, staged) in deferred {
                check_database(call.transaction, database)?;
                staged.decode(database, key).map_err(|_| MALFORMED)?;
                self.staged(database, key).append(staged);
            }
        }
        let mark = call.transaction.mark();
        replay(call, &changes)?;
        call.transaction.stage_since(&mark, &mut self.changes);
        Ok(())
    }

    fn run(
        &mut self,
        call: &mut Call<'_, '_>,
        invocation: &Invocation,
        copies: Changes,
        links: Links,
    ) -> Result<Output, CommandError> {
        // The clock of a copy's own leader may be behind, so that the changes would not fit the key there.
        let expiries = copies
            .values()
            .flat_map(|it| it.values())
            .filter_map(|it| it.expire_at);
        if expiries
            .min()
            .is_some_and(|at| at < call.transaction.now_ms())
        {
            return Err(CommandError::line(ABORTED));
        }
        let copied = copies.values().flat_map(|it| it.values());
        let bytes = copied.map(|it| it.effects.len() + it.steps() * ELEMENT_BYTES);
        let _copies = reserve(call.node, bytes.sum())?;
        replay(call, &copies)?;
        let (request, mark) = (
            OwnedRequest::new(&invocation.words),
            call.transaction.mark(),
        );
        let staged = StagedLinks {
            provided: links.clone(),
            missing: Links::new(),
        };
        call.transaction
            .set_linking(Linking::Staged(Box::new(staged)));
        let mut output = invoke(call, invocation, request.request(), self.replies.room())?;
        match call.transaction.set_linking(Linking::Refused) {
            Linking::Staged(it) if !it.missing.is_empty() => output.ask_for(&it.missing),
            _ => self.replies.charge(&mut output.reply, 0),
        }

        let transaction = &*call.transaction;
        transaction.stage_since(&mark, &mut self.changes);
        let keys = table::find(request.request())?
            .spec
            .keys
            .of(request.request());
        let foreign = keys
            .chain(links.keys().map(Vec::as_slice))
            .filter(|key| !transaction.covers(key));
        output.changes = foreign
            .filter_map(|key| self.changes.remove_entry(key))
            .collect();
        for event in transaction.events_since(&mark) {
            match transaction.covers(&event.key) {
                true => self.events.push(event),
                false => output.events.push(event),
            }
        }
        Ok(output)
    }
}

/// Lets a key's working copy stand in for it, or a new one if that is cheaper than more replays. Returns whether it does.
fn attach(
    call: &mut Call<'_, '_>,
    database: DatabaseId,
    key: &[u8],
    staged: &mut Staged,
) -> Result<bool, CommandError> {
    let mut copy = staged.working_copy.0.take();
    if copy.is_none() {
        let original = call
            .transaction
            .find(database, key)
            .filter(|_| !staged.replaces);
        // Garbage collection would not know of the address in a stub's copy.
        if original.is_some_and(Entry::is_stub) {
            return Ok(false);
        }
        let bytes = original.map_or(0, Entry::allocated_bytes);
        if bytes > DUPLICATED_BYTES_MAX || staged.replayed_bytes < bytes.max(REPLAYED_BYTES_MIN) {
            return Ok(false);
        }
        call.offload_policy.allow_bytes(bytes)?;
        copy = original.map(Entry::duplicate);
    }
    match call.transaction.attach(database, key, copy) {
        true => Ok(true),
        false => Err(CommandError::line(ABORTED)),
    }
}

fn replay(call: &mut Call<'_, '_>, changes: &Changes) -> CommandResult {
    for (key, databases) in changes {
        for (&database, staged) in databases {
            check_database(call.transaction, database)?;
            load_for_replay(call, database, key, staged)?;
            replay_key(call, database, key, staged)?;
        }
    }
    Ok(())
}

/// Loads the value that staged changes apply to.
pub(super) fn load_for_replay(
    call: &mut Call<'_, '_>,
    database: DatabaseId,
    key: &[u8],
    staged: &Staged,
) -> CommandResult {
    match staged.replaces || staged.effects.is_empty() || !call.transaction.may_have_stubs() {
        true => Ok(()),
        false => {
            call.load_values(database, &[key])?;
            let effects = Effects::new(database, &staged.effects)
                .map_while(Result::ok)
                .map(|it| it.1);
            call.load_pages_for(
                database,
                &Vec::from_iter(effects.filter(|it| it.key() == Some(key))),
            )
        }
    }
}

fn replay_key(
    call: &mut Call<'_, '_>,
    database: DatabaseId,
    key: &[u8],
    staged: &Staged,
) -> CommandResult {
    call.offload_policy
        .allow_bytes(call.transaction.changed_bytes() + staged.effects.len())?;
    call.offload_policy.allow_elements(staged.steps())?;
    // The lookup removes expired fields, for whose rollback a change would copy the whole hash.
    call.transaction.is_there(database, key);
    call.transaction
        .replay(database, key, staged)
        .map_err(|_| MALFORMED)
}

fn check_database(transaction: &Transaction<'_>, database: DatabaseId) -> CommandResult {
    if u32::from(database.0) >= transaction.databases() {
        return Err(CommandError::DatabaseOutOfRange);
    }
    transaction
        .has_database(database)
        .then_some(())
        .ok_or(OTHER_DATABASE)
}

/// Returns a copy of a key that is missing, or so small and simple that commands can use it on another node (X14).
fn fetch(
    transaction: &mut Transaction<'_>,
    database: DatabaseId,
    key: Vec<u8>,
) -> Result<Changes, CommandError> {
    check_database(transaction, database)?;
    let is_simple = |entry: &Entry| {
        !entry.is_stub()
            && entry.allocated_bytes() <= FETCHED_BYTES_MAX
            && entry.module_tag().is_none()
            && entry.kind() != Kind::Stream
            // Another node's clock would decide on its fields.
            && entry.next_lapse().is_none()
    };
    if transaction.is_sealed() || !transaction.find(database, &key).is_none_or(is_simple) {
        return Ok(Changes::new());
    }
    // Eviction has to see the use, but hits and misses count only where its commands run.
    transaction.begin_command(transaction.moment().touch, 0);
    transaction.get(database, &key);
    let mut copy = BTreeMap::<_, Staged>::new();
    if let Some(entry) = transaction.find(database, &key) {
        let (mut encoder, staged) = (
            transaction.value_encoder(&key),
            copy.entry(database).or_default(),
        );
        encoder.push_entry(entry)?;
        (staged.effects, staged.expire_at) =
            (encoder.finish()?.parts().concat(), entry.expire_at());
    }
    Ok([(key, copy)].into())
}

/// Loads the values of a key that its copies are made of.
fn load_for_export(call: &mut Call<'_, '_>, key: &[u8], extent: &Extent) -> CommandResult {
    let is_used = |(database, entry): &(DatabaseId, &Entry)| match extent {
        _ if !entry.is_cold() => false,
        Extent::Whole(source)
        | Extent::Subset {
            database: source, ..
        } if source == database => true,
        _ => {
            entry.module_tag().is_some()
                || matches!(entry.kind(), Kind::Set | Kind::List | Kind::Stream)
        }
    };
    let used = Vec::from_iter(
        call.transaction
            .find_everywhere(key)
            .filter(is_used)
            .map(|it| it.0),
    );
    (used.into_iter()).try_for_each(|database| call.load_values(database, &[key]))
}

fn export(
    call: &mut Call<'_, '_>,
    key: &[u8],
    extent: &Extent,
    memory: &mut Reservation,
) -> Result<Changes, CommandError> {
    load_for_export(call, key, extent)?;
    let mut copies = Changes::new();
    for (database, entry) in call.transaction.find_everywhere(key) {
        let mut copy = Staged {
            expire_at: entry.expire_at(),
            ..Staged::default()
        };
        if let Some(value) = entry.module().filter(|it| it.chunks().is_none()) {
            // Its head may be the whole value.
            call.offload_policy.allow_bytes(value.allocated_bytes())?;
        }
        match extent {
            Extent::Whole(source) if *source == database => {
                call.offload_policy.allow_bytes(entry.allocated_bytes())?;
                call.loader().load_whole(entry)?;
                let mut encoder = call.transaction.value_encoder(key);
                encoder.push_entry(entry)?;
                copy.effects = encoder.finish()?.parts().concat();
                // The copy, and its encoding for the coordinator.
                memory.try_grow(2 * copy.effects.len())?;
            }
            Extent::Subset {
                database: source,
                members,
                cardinality,
            } if *source == database => {
                call.offload_policy.allow_elements(*cardinality)?;
                entry.encode_subset(members, *cardinality, &mut copy.effects);
            }
            Extent::Outline(member) => entry.encode_outline(member, &mut copy.effects),
            _ => entry.encode_outline(&[], &mut copy.effects),
        }
        copies
            .entry(key.to_vec())
            .or_default()
            .insert(database, copy);
    }
    Ok(copies)
}

/// Calls the handler of a data command. Its error is its reply, unless the whole message has to be delayed or refused.
pub(super) fn invoke(
    call: &mut Call<'_, '_>,
    invocation: &Invocation,
    request: Request<'_>,
    limit: usize,
) -> Result<Output, CommandError> {
    let (command, database, resp) = (
        table::find(request)?,
        invocation.database,
        invocation.resp(),
    );
    let (spec, node, transaction) = (command.spec, call.node, &mut *call.transaction);
    let (Handler::Data(handler), false) = (
        spec.handler,
        spec.locks.is_all() || spec.flags.contains(Flags::TWO_PHASE),
    ) else {
        return Err(MALFORMED);
    };
    check_database(transaction, database)?;
    let touch = transaction.moment().touch;
    transaction.begin_command(touch, 0);
    let prepared = prepare_data(
        node,
        transaction,
        call.offload_policy,
        database,
        (spec, request),
    );
    let mut output = Output::default();
    let mut memory = ReplyMemory::new(node.engine.working_memory());
    let reply = &mut ReplyWriter::with_limit(&mut output.reply, resp, limit).within(&mut memory);
    let mut inner = Call {
        request,
        transaction,
        reply,
        database,
        patience: Patience::Allowed,
        offload_policy: call.offload_policy,
        node,
    };
    let handled = match prepared.and_then(|()| handler(&mut inner)) {
        Err(error) if limit::is_stop(&error) => Ok(true),
        handled => handled.map(|()| inner.reply.has_overflowed()),
    };
    if handled.is_err() {
        output.reply.clear();
    }
    match handled {
        Ok(false) => {}
        Ok(true) if let Some(refusal) = memory.take_refusal() => return Err(refusal.into()),
        // A script could go on, and commit its changes.
        Ok(true) if spec.flags.contains(Flags::WRITE) => return Err(limit::stop()),
        Ok(true) => limit::replace(&mut output.reply, 0),
        Err(
            error @ (CommandError::TakesLong | CommandError::NoRoom(..) | CommandError::Stopped(_)),
        ) => return Err(error),
        Err(error) if error.lacks_resources() => return Err(error),
        // The caller asks for the linked keys.
        Err(CommandError::NotLocked) if transaction.is_tentative() => {}
        Err(CommandError::Blocked(wait)) => {
            wait.deny(&mut ReplyWriter::new(&mut output.reply, resp));
            output.blocked = Some(Blocked::of(&wait, request));
        }
        Err(error) => write_failure(node, command, resp, &error, &mut output.reply),
    }
    if transaction.counts_lookups() {
        let (hits, misses) = transaction.lookups();
        node.statistics.keyspace_hits.fetch_add(hits, Relaxed);
        node.statistics.keyspace_misses.fetch_add(misses, Relaxed);
    }
    // The message itself counts no lookups.
    transaction.begin_command(touch, 0);
    Ok(output)
}
