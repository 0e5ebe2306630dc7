//! The commands of vector sets. As in Redis, none publishes a keyspace event of its own.

mod arguments;
mod members;
mod read;
mod similar;
mod write;

use coterie_protocol::text::DoubleFormat;
use coterie_types::command::{Call, Outcome};

use crate::element::{Attributes, Element};
use crate::set::VectorSet;
pub use members::{vrandmember, vrange};
pub use read::{vcard, vdim, vemb, vgetattr, vinfo, vismember, vlinks};
pub use similar::vsim;
pub use write::{vadd, vrem, vsetattr};

/// The nanoseconds that it takes to parse or reply with one item.
const ITEM_WORK: usize = 100;

/// Returns the set that the first argument names.
fn set_of<'a>(call: &Call<'a, '_>) -> Outcome<Option<&'a VectorSet>> {
    call.get(call.request.arg(1))
}

/// Returns it with the element that the second argument names.
fn element_of<'a>(call: &Call<'a, '_>) -> Outcome<Option<(&'a VectorSet, &'a Element)>> {
    Ok(set_of(call)?.and_then(|set| Some((set, set.elements.entry(call.request.arg(2))?))))
}

fn reply_text(call: &mut Call<'_, '_>, text: &[u8]) -> Outcome {
    call.host.allow_work(ITEM_WORK + text.len())?;
    call.reply.bulk(text);
    Ok(())
}

fn reply_attributes(call: &mut Call<'_, '_>, attributes: &Attributes) -> Outcome {
    match attributes {
        Some(text) => reply_text(call, text)?,
        None => call.reply.null(),
    }
    Ok(())
}

fn reply_number(call: &mut Call<'_, '_>, number: impl Into<f64>) {
    call.reply.double_in(DoubleFormat::Shortest, number.into());
}

/// Returns the similarity, which is 1 for equal directions and 0 for opposite ones.
fn score(distance: f32) -> f64 {
    1.0 - f64::from(distance) / 2.0
}
