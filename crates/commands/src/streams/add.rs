//! `XADD`: adding entries.

use coterie_base::events::EventClasses;
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_protocol::Request;
use coterie_store::effect::Effect;
use coterie_store::{Kind, StreamId, StreamView, encode_fields};

use super::change::Change;
use super::id::GivenId;
use super::idempotence::count_duplicate;
use super::removal::Removal;
use super::reply::write_id;
use super::stream;
use super::trim::Options;
use super::whole::Whole;

/// Maximum total size of an entry's fields and values in bytes.
const ENTRY_BYTES_MAX: usize = 1 << 30;
/// Number of low bits in a sequence number that identify the writing node, where writes are merged.
const INCARNATION_BITS: u32 = 16;

/// `XADD`: adds an entry and returns its id. Can also trim the stream.
pub fn xadd(call: &mut Call<'_, '_>) -> CommandResult {
    let options = Options::parse(call.request, true)?;
    if options.sender.is_some() && options.id.is_some() {
        return Err(CommandError::line(
            "ERR syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs",
        ));
    }
    add(call, &options)
}

/// The `XADD` of a Redis source, which has put the generated id beside `IDMP`. Such an entry is added in any case.
pub fn xadd_of_source(call: &mut Call<'_, '_>) -> CommandResult {
    add(call, &Options::parse(call.request, true)?)
}

fn add<'c>(call: &mut Call<'c, '_>, options: &Options<'c>) -> CommandResult {
    let request = call.request;
    let fields = request.skip(options.id_at + 1);
    check(options, fields)?;
    let now_ms = call.transaction.now_ms();
    let merges = call.transaction.is_eventually_consistent();
    let incarnation = merges.then(|| call.transaction.incarnation().0);
    let key = request.arg(1);
    let loader = call.loader();
    let stream = stream(call.transaction, call.database, key)?;
    if stream.is_none() && options.must_exist {
        call.reply.null();
        return Ok(());
    }
    let receipt = options.sender.map(|sender| sender.receipt(fields));
    if let (Some(receipt), Some(stream), None) = (&receipt, stream, options.id)
        && let Some(id) = receipt.find(stream, now_ms)
    {
        write_id(call.reply, id);
        return count_duplicate(call.node, stream).make(call, key);
    }
    let last_id = stream.map_or(StreamId::MIN, StreamView::last_id);
    let id = id_of(options.id, last_id, now_ms, incarnation)?;
    let value = encode(fields)?;
    let added = Some((id, &value[..]));
    let whole = Whole {
        stream,
        added,
        loader,
    };
    let choose = |trim| {
        Removal::choose(
            &whole,
            &trim,
            &call.node.config.load(),
            merges,
            call.offload_policy,
        )
    };
    let removal = options.trim.map(choose).transpose()?;
    let removal = removal.filter(|removal| removal.count() > 0);
    if removal.is_some() || receipt.is_some() {
        let mut change = Change::new(call.node);
        if removal.is_some() {
            change.mark(&whole.mark());
        }
        change.add(id, value.clone());
        removal
            .iter()
            .for_each(|removal| removal.make(&whole, &mut change));
        receipt
            .iter()
            .for_each(|receipt| receipt.store(stream, id, now_ms, &mut change));
        change.make(call, key)?;
    } else {
        // The room reserved for the arguments is enough for this effect.
        let set = Effect::ElementSet {
            kind: Kind::Stream,
            key,
            element: &id.to_bytes(),
            value: &value,
        };
        call.transaction.apply(call.database, &set);
    }
    write_id(call.reply, id);
    call.notify(EventClasses::STREAM, "xadd", key);
    if removal.is_some() {
        call.notify(EventClasses::STREAM, "xtrim", key);
    }
    Ok(())
}

/// Checks what does not depend on the stream.
fn check(options: &Options<'_>, fields: Request<'_>) -> CommandResult {
    match options.id {
        _ if fields.len() < 2 || !fields.len().is_multiple_of(2) => {
            Err(CommandError::Arity("xadd".into()))
        }
        Some(GivenId::Whole(StreamId::MIN)) => Err(CommandError::line(
            "ERR The ID specified in XADD must be greater than 0-0",
        )),
        _ => Ok(()),
    }
}

/// Encodes the fields and values of an entry.
fn encode(fields: Request<'_>) -> Result<Vec<u8>, CommandError> {
    let bytes: usize = fields.iter().map(<[u8]>::len).sum();
    if bytes > ENTRY_BYTES_MAX {
        return Err(CommandError::line(
            "ERR Elements are too large to be stored",
        ));
    }
    let mut value = Vec::with_capacity(bytes + fields.len() * size_of::<u32>());
    encode_fields(fields.iter(), &mut value);
    Ok(value)
}

/// Returns the id of a new entry, which must be higher than every earlier one.
fn id_of(
    given: Option<GivenId>,
    last: StreamId,
    now_ms: u64,
    incarnation: Option<u16>,
) -> Result<StreamId, CommandError> {
    if last == StreamId::MAX {
        return Err(CommandError::line(
            "ERR The stream has exhausted the last possible ID, unable to add more items",
        ));
    }
    let id = match given {
        None => made_id(last, now_ms, incarnation),
        Some(GivenId::Whole(id)) => Some(id),
        Some(GivenId::Milliseconds(ms)) if ms == last.ms => last
            .sequence
            .checked_add(1)
            .map(|sequence| StreamId { ms, sequence }),
        Some(GivenId::Milliseconds(ms)) => Some(StreamId::new(ms, 0)),
    };
    id.filter(|id| *id > last).ok_or(CommandError::line(
        "ERR The ID specified in XADD is equal or smaller than the target stream top item",
    ))
}

/// Generates the id for `*`. Where writes are merged, its lowest bits identify the writing node: entries that two nodes
/// add at the same time get different ids, and neither replaces the other.
fn made_id(last: StreamId, now_ms: u64, incarnation: Option<u16>) -> Option<StreamId> {
    let Some(incarnation) = incarnation else {
        let is_new = now_ms > last.ms;
        return if is_new {
            Some(StreamId::new(now_ms, 0))
        } else {
            last.next()
        };
    };
    let of = |ms: u64, number: u64| {
        let sequence = number << INCARNATION_BITS | u64::from(incarnation);
        StreamId { ms, sequence }
    };
    let number = (last.sequence >> INCARNATION_BITS) + 1;
    match () {
        () if now_ms > last.ms => Some(of(now_ms, 0)),
        () if number >> (u64::BITS - INCARNATION_BITS) == 0 => Some(of(last.ms, number)),
        () => last.ms.checked_add(1).map(|ms| of(ms, 0)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn made_ids_rise_and_tell_who_made_them() {
        let id = StreamId::new;
        assert_eq!(made_id(id(5, 3), 7, None), Some(id(7, 0)));
        assert_eq!(made_id(id(5, 3), 4, None), Some(id(5, 4)));
        assert_eq!(made_id(id(5, u64::MAX), 4, None), Some(id(6, 0)));
        let mut last = id(5, u64::MAX - 1);
        for (now_ms, incarnation) in [(4, 1), (4, 9), (4, 2), (6, 3), (7, 3), (7, 2)] {
            let made = made_id(last, now_ms, Some(incarnation)).expect("an id");
            assert!(made > last, "{last:?} {made:?}");
            assert_eq!(made.sequence & 0xffff, u64::from(incarnation));
            last = made;
        }
        assert_eq!(last.ms, 7);
    }
}
