//! Single items and atomic batches. An item without a range key has the empty one.

use bytes::Bytes;
use coterie_protocol::OwnedRequest;

use super::command::{Value, push_number, run};
use super::{Condition, Etag};
use crate::api::{ApiError, Caller};

pub struct Item {
    pub range_key: Bytes,
    pub value: Bytes,
    pub etag: Etag,
    /// The version of the whole partition key.
    pub version: u64,
    pub expires_at_ms: Option<u64>,
}

impl Item {
    pub(super) fn read(reply: Value) -> Result<Item, ApiError> {
        let [range_key, value, details @ ..] = reply.tuple::<5>()?;
        Item::new(range_key.bytes()?, value.bytes()?, details)
    }

    fn new(range_key: Bytes, value: Bytes, details: [Value; 3]) -> Result<Item, ApiError> {
        let [etag, version, expiry] = details;
        Ok(Item {
            range_key,
            value,
            etag: etag.etag()?,
            version: version.parse()?,
            expires_at_ms: expiry.optional().map(Value::parse).transpose()?,
        })
    }
}

/// The item that a write is about, and the state that it must have.
#[derive(Clone, Copy)]
pub struct Target<'a> {
    pub partition_key: &'a [u8],
    pub range_key: &'a [u8],
    pub condition: Condition,
}

impl Target<'_> {
    /// Appends the arguments that follow the key in a single command, and the action's name in a batch.
    fn push(self, command: &mut OwnedRequest, action: Action<'_>) {
        command.push(self.range_key);
        if let Action::Put { value, ttl_ms } = action {
            command.push(value);
            push_number(command, "PX", ttl_ms);
        }
        self.condition.push(command, ["IFMATCH", "IFNONEMATCH"]);
    }
}

#[derive(Clone, Copy)]
pub enum Action<'a> {
    Put {
        value: &'a [u8],
        ttl_ms: Option<u64>,
    },
    Delete,
    /// Only tests the condition.
    Check,
}

/// The result of an action in a batch.
pub enum Outcome {
    Stored(Etag),
    /// Whether the item of a deletion or a check existed.
    Existed(bool),
}

pub async fn get_item(
    caller: &Caller,
    partition_key: &[u8],
    range_key: &[u8],
) -> Result<Option<Item>, ApiError> {
    let command = OwnedRequest::new(&[b"ITEM.GET".as_slice(), partition_key, range_key]);
    let reply = run(caller, command).await?;
    reply.optional().map(Item::read).transpose()
}

pub async fn put_item(
    caller: &Caller,
    target: Target<'_>,
    value: Bytes,
    ttl_ms: Option<u64>,
) -> Result<Item, ApiError> {
    let mut command = OwnedRequest::new(&[b"ITEM.PUT".as_slice(), target.partition_key]);
    target.push(
        &mut command,
        Action::Put {
            value: &value,
            ttl_ms,
        },
    );
    let details = run(caller, command).await?.tuple()?;
    Item::new(Bytes::copy_from_slice(target.range_key), value, details)
}

/// Deletes an item. Returns whether it existed.
pub async fn delete_item(caller: &Caller, target: Target<'_>) -> Result<bool, ApiError> {
    let mut command = OwnedRequest::new(&[b"ITEM.DEL".as_slice(), target.partition_key]);
    target.push(&mut command, Action::Delete);
    run(caller, command).await?.any()
}

/// Applies all operations, or none if a condition fails.
pub async fn batch(
    caller: &Caller,
    operations: &[(Target<'_>, Action<'_>)],
) -> Result<Vec<Outcome>, ApiError> {
    if operations.is_empty() {
        return Err(ApiError::invalid("A batch needs at least one operation."));
    }
    let mut command = OwnedRequest::new(&["ITEM.BATCH", &operations.len().to_string()]);
    for (target, _) in operations {
        command.push(target.partition_key);
    }
    for (target, action) in operations {
        let name = match action {
            Action::Put { .. } => "PUT",
            Action::Delete => "DEL",
            Action::Check => "CHECK",
        };
        command.push(name.as_bytes());
        target.push(&mut command, *action);
    }
    let replies = run(caller, command).await?.array()?;
    std::iter::zip(operations, replies)
        .map(|((_, action), reply)| match action {
            Action::Put { .. } => reply.etag().map(Outcome::Stored),
            Action::Delete | Action::Check => reply.any().map(Outcome::Existed),
        })
        .collect()
}
