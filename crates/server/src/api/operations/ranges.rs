//! Pages of the items under a partition key.

use coterie_protocol::OwnedRequest;

use super::command::{Value, push_number, push_option, run};
use super::{Item, cursor};
use crate::api::{ApiError, Caller};

/// A selection of items. `from` is the lowest range key and `to` the highest, in either direction.
#[derive(Clone, Copy, Default)]
pub struct Range<'a> {
    pub partition_key: &'a [u8],
    pub prefix: Option<&'a [u8]>,
    pub from: Option<&'a [u8]>,
    pub to: Option<&'a [u8]>,
    pub reverse: bool,
}

impl Range<'_> {
    pub(super) fn push(self, command: &mut OwnedRequest) {
        command.push(self.partition_key);
        push_option(command, "PREFIX", self.prefix);
        push_option(command, "FROM", self.from);
        push_option(command, "TO", self.to);
        if self.reverse {
            command.push(b"REV");
        }
    }
}

pub struct Page {
    pub items: Vec<Item>,
    /// `None` on the last page.
    pub cursor: Option<String>,
}

/// Returns the first page of a range, or the one after a cursor. The limit may change between pages.
///
/// A cursor works on every node and never expires, but only with the same database, partition key, prefix, bounds and direction.
pub async fn range(
    caller: &Caller,
    range: Range<'_>,
    limit: Option<u32>,
    cursor: Option<&[u8]>,
) -> Result<Page, ApiError> {
    let mut command = OwnedRequest::new(&["ITEM.RANGE"]);
    range.push(&mut command);
    let scope = cursor::Scope::of(caller.database(), command.request());
    let after = cursor.map(|it| scope.decode(it)).transpose()?;
    push_option(&mut command, "AFTER", after.as_deref());
    push_number(&mut command, "LIMIT", limit.map(u64::from));
    let [last, items] = run(caller, command).await?.tuple()?;
    let last = last.optional().map(Value::bytes).transpose()?;
    let items = items.array()?.into_iter().map(Item::read);
    Ok(Page {
        items: items.collect::<Result<_, _>>()?,
        cursor: last.map(|last| scope.encode(&last)),
    })
}
