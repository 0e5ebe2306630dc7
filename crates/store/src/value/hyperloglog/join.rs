//! Joins sketches into the smallest one that covers both. A join semilattice, so that replicas may join in any order.

use std::cmp::Ordering;

use super::{Encoding, Registers, Sketch, encoding, registers_of};

/// Joins two strings by taking the larger value of each register. If only one of them has all these values already, it
/// is returned unchanged; if both have, the one that `larger` prefers. Any sketch wins over a string that is not one.
pub fn join(a: &[u8], b: &[u8]) -> Vec<u8> {
    if a == b {
        return a.to_vec();
    }
    let (registers, others) = match (registers_of(a), registers_of(b)) {
        (Ok(a), Ok(b)) => (a, b),
        (Ok(_), Err(_)) => return a.to_vec(),
        (Err(_), Ok(_)) => return b.to_vec(),
        (Err(_), Err(_)) => return a.max(b).to_vec(),
    };
    let covers = |one: &Registers, other: &Registers| one.iter().zip(other).all(|(x, y)| x >= y);
    match (covers(&registers, &others), covers(&others, &registers)) {
        (true, true) => {
            let packed = Sketch::from_registers(&registers);
            larger(a, b, packed.bytes()).to_vec()
        }
        (true, false) => a.to_vec(),
        (false, true) => b.to_vec(),
        (false, false) => {
            let mut both = registers;
            both.iter_mut()
                .zip(others.iter())
                .for_each(|(one, other)| *one = (*one).max(*other));
            Sketch::from_registers(&both).bytes().to_vec()
        }
    }
}

/// Returns the larger of two strings with the same registers. `packed`, the encoding that a join produces for these
/// registers, ranks lowest. The result then depends only on the strings that have exactly these registers, not on those
/// that were joined to reach them.
fn larger<'s>(a: &'s [u8], b: &'s [u8], packed: &[u8]) -> &'s [u8] {
    let rank = |string: &[u8]| (string != packed, encoding(string) == Some(Encoding::Dense));
    let order = rank(a).cmp(&rank(b)).then_with(|| a.cmp(b));
    if order == Ordering::Less { b } else { a }
}
