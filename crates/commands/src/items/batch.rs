//! `ITEM.BATCH`: operations on items of several keys, of which all or none take effect.

use coterie_executor::spec::Positions;
use coterie_executor::table::SplitBatch;
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_protocol::{OwnedRequest, Request};
use hashbrown::HashSet;

use super::Words;
use super::operation::{Action, Expiry, Operation};
use super::write::Plan;
use crate::strings::digest_of;

const OPERATIONS_MAX: usize = 1000;

pub(super) fn keys(request: Request<'_>) -> Positions {
    Positions::counted(request, 1)
}

fn parse(request: Request<'_>, now_ms: u64) -> Result<Vec<Operation<'_>>, CommandError> {
    let keys = keys(request).range;
    if !(1..=OPERATIONS_MAX).contains(&keys.len()) {
        return Err(CommandError::err(format_args!(
            "A batch takes 1 to {OPERATIONS_MAX} keys, and then one operation for each"
        )));
    }
    let mut words = Words {
        request,
        at: keys.end,
    };
    let (mut operations, mut items) = (Vec::with_capacity(keys.len()), HashSet::new());
    for key in keys.map(|at| request.arg(at)) {
        let (range_key, action) = if words.accept("PUT") {
            (words.value()?, Action::Put(words.value()?))
        } else if words.accept("DEL") {
            (words.value()?, Action::Delete)
        } else if words.accept("CHECK") {
            (words.value()?, Action::Check)
        } else {
            return Err(CommandError::Syntax);
        };
        let operation = Operation::parse((key, range_key), action, &mut words, now_ms)?;
        if !items.insert((key, range_key)) {
            return Err(CommandError::err(
                operation.subject() + " is in the batch twice",
            ));
        }
        operations.push(operation);
    }
    words.expect_end().map(|()| operations)
}

/// Returns the order in which to apply the operations. Deletions come last, since a key that is empty for a moment
/// loses its expiry.
fn order_of(operations: &[Operation<'_>], now_ms: u64) -> Vec<usize> {
    let mut order = Vec::from_iter(0..operations.len());
    order.sort_by_key(|&at| operations[at].new_value(now_ms).is_none());
    order
}

/// `ITEM.BATCH`: returns the ETag for each `PUT`, and for the other operations whether the item existed.
pub fn batch(call: &mut Call<'_, '_>) -> CommandResult {
    let operations = parse(call.request, call.transaction.now_ms())?;
    let (mut plans, mut old_bytes) = (Vec::with_capacity(operations.len()), 0);
    call.reply.array(operations.len());
    for operation in &operations {
        let plan = Plan::of(call, operation)?;
        // Old values are digested for conditions, and copied for a rollback.
        old_bytes += plan.old_bytes;
        call.offload_policy.allow_bytes(old_bytes)?;
        match operation.action {
            Action::Put(value) => call.reply.bulk(&digest_of(value, call.offload_policy)?),
            Action::Delete | Action::Check => call.reply.integer(plan.existed.into()),
        }
        plans.push(plan);
    }
    call.reserve(&Vec::from_iter(plans.iter().filter_map(|it| it.effect)), 0)?;
    for at in order_of(&operations, call.transaction.now_ms()) {
        plans[at].apply(call);
    }
    Ok(())
}

/// Splits a batch for a distributed transaction: into a check of each operation, and each without its conditions.
pub(crate) fn split(request: Request<'_>, now_ms: u64) -> Result<SplitBatch, CommandError> {
    let (mut checks, mut changes) = (Vec::new(), Vec::new());
    let operations = parse(request, now_ms)?;
    for operation in &operations {
        let single = |verb: &[u8]| {
            OwnedRequest::new(&[
                request.name(),
                b"1",
                operation.key,
                verb,
                operation.range_key,
            ])
        };
        let mut check = single(b"CHECK");
        operation.conditions.append_to(&mut check);
        checks.push(check);
        let mut change = match operation.action {
            Action::Put(_) => single(b"PUT"),
            Action::Delete => single(b"DEL"),
            Action::Check => single(b"CHECK"),
        };
        if let Action::Put(value) = operation.action {
            change.push(value);
        }
        match operation.expiry {
            Some(Expiry::At(_, words)) => words.iter().for_each(|word| change.push(word)),
            Some(Expiry::Keep) => change.push(b"KEEPTTL"),
            None => {}
        }
        changes.push(change);
    }
    Ok(SplitBatch {
        checks,
        changes,
        order: order_of(&operations, now_ms),
    })
}
