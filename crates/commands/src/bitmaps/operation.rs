//! `BITOP`: bitwise operations between strings.

use coterie_base::events::EventClasses;
use coterie_executor::working_memory::WorkingSet;
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_store::Entry;
use coterie_store::effect::Effect;

use crate::rewrite::rewrite;
use crate::value::string_of;

/// Number of bytes that splices must save, besides half of the result, to be logged in its place.
const SAVING_MIN: usize = 1024;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Operation {
    And,
    Or,
    Xor,
    Not,
    /// Bits of the first string that no other has.
    Diff,
    /// Bits of the others that the first string lacks.
    Diff1,
    /// Bits of the first string that another has too.
    AndOr,
    /// Bits that exactly one string has.
    One,
}

impl Operation {
    fn parse(word: &[u8]) -> Result<Operation, CommandError> {
        let operations: [(&[u8], Operation); 8] = [
            (b"AND", Operation::And),
            (b"OR", Operation::Or),
            (b"XOR", Operation::Xor),
            (b"NOT", Operation::Not),
            (b"DIFF", Operation::Diff),
            (b"DIFF1", Operation::Diff1),
            (b"ANDOR", Operation::AndOr),
            (b"ONE", Operation::One),
        ];
        operations
            .into_iter()
            .find(|(name, _)| word.eq_ignore_ascii_case(name))
            .map(|(_, operation)| operation)
            .ok_or(CommandError::Syntax)
    }

    /// Whether the first string is set against the union of the others.
    fn singles_first_out(self) -> bool {
        matches!(self, Operation::Diff | Operation::Diff1 | Operation::AndOr)
    }

    /// Combines the result so far with another string. The shorter of the two is padded with zeros.
    fn combine(self, result: &mut Vec<u8>, value: &[u8]) {
        if result.len() < value.len() {
            result.resize(value.len(), 0);
        }
        let (overlap, rest) = result.split_at_mut(value.len());
        let pairs = overlap.iter_mut().zip(value);
        match self {
            Operation::And | Operation::AndOr => {
                pairs.for_each(|(byte, other)| *byte &= other);
                rest.fill(0);
            }
            Operation::Or => pairs.for_each(|(byte, other)| *byte |= other),
            Operation::Xor | Operation::One => pairs.for_each(|(byte, other)| *byte ^= other),
            Operation::Not => pairs.for_each(|(byte, other)| *byte = !other),
            Operation::Diff => pairs.for_each(|(byte, other)| *byte &= !other),
            Operation::Diff1 => {
                pairs.for_each(|(byte, other)| *byte = other & !*byte);
                rest.fill(0);
            }
        }
    }
}

/// Returns the result of an operation on the source keys.
fn combine_all(
    call: &mut Call<'_, '_>,
    operation: Operation,
    memory: &mut WorkingSet<'_>,
) -> Result<Vec<u8>, CommandError> {
    let mut result = Vec::new();
    // The union of all strings but the first; for `ONE`, the bits that several strings have.
    let mut others = Vec::new();
    let buffers = 1 + usize::from(operation.singles_first_out() || operation == Operation::One);
    for (index, source) in call.request.iter().skip(3).enumerate() {
        let entry = string_of(call.transaction.get(call.database, source))?;
        let value = entry.map_or(&[][..], Entry::value);
        memory.grow(buffers * value.len().saturating_sub(result.len().max(others.len())))?;
        if index == 0 && operation != Operation::Not {
            result.extend_from_slice(value);
        } else if operation.singles_first_out() {
            Operation::Or.combine(&mut others, value);
        } else {
            if operation == Operation::One {
                others.resize(result.len(), 0);
                let bytes = others.iter_mut().zip(result.iter().zip(value));
                bytes.for_each(|(several, (odd, new))| *several |= odd & new);
            }
            operation.combine(&mut result, value);
        }
    }
    if operation == Operation::One {
        Operation::Diff.combine(&mut result, &others);
    } else if operation.singles_first_out() {
        operation.combine(&mut result, &others);
    }
    Ok(result)
}

fn store(call: &mut Call<'_, '_>, key: &[u8], result: &[u8]) -> CommandResult {
    let access = call.transaction.find(call.database, key).map(Entry::access);
    rewrite(call, key, result, None, SAVING_MIN + result.len() / 2)?;
    // Splices don't count as a use, and a lookup would count as a hit.
    if let Some(access) = access.map(|it| call.transaction.moment().access.touched(it)) {
        call.transaction.set_access(call.database, key, access);
    }
    Ok(())
}

/// `BITOP`: combines strings bit by bit and stores the result.
pub fn bitop(call: &mut Call<'_, '_>) -> CommandResult {
    let operation = Operation::parse(call.request.arg(1))?;
    if operation == Operation::Not && call.request.len() != 4 {
        return Err(CommandError::line(
            "ERR BITOP NOT must be called with a single source key.",
        ));
    }
    if operation.singles_first_out() && call.request.len() < 5 {
        let name = call.request.arg(1).to_ascii_uppercase();
        return Err(CommandError::quoting(
            "ERR BITOP ",
            &name,
            " must be called with at least two source keys.",
        ));
    }
    call.transaction.count_lookups();
    let memory = &mut WorkingSet::new(call.node);
    let result = combine_all(call, operation, memory)?;
    let key = call.request.arg(2);
    if !result.is_empty() {
        let old = call.transaction.overwritten_kind(call.database, key);
        store(call, key, &result)?;
        call.transaction.notify_overwritten(call.database, key, old);
        call.notify(EventClasses::STRING, "set", key);
    } else if call.transaction.peek_quietly(call.database, key).is_some() {
        call.transaction
            .apply(call.database, &Effect::Delete { key });
        call.notify(EventClasses::GENERIC, "del", key);
    }
    call.reply.integer(result.len() as i64);
    Ok(())
}
