//! Lists keys, and reads or writes several plain keys at once.

use bytes::Bytes;
use coterie_protocol::OwnedRequest;

use super::command::{Value, pipeline, push_number, run, transaction};
use super::keys::ask_expiry;
use super::{Stored, cursor};
use crate::api::{ApiError, Caller, ErrorKind};

/// Maximum number of steps of `SCAN` for one page. A rare prefix yields pages without keys.
const STEPS_MAX: usize = 100;

/// A key of any type.
pub struct Listed {
    pub key: Bytes,
    pub kind: String,
    pub expires_at_ms: Option<u64>,
}

pub struct NewKey {
    pub key: Bytes,
    pub value: Bytes,
    pub ttl_ms: Option<u64>,
}

/// Returns about `count` keys with a prefix, and the cursor of the next page. The guarantees are those of `SCAN`.
pub async fn list_keys(
    caller: &Caller,
    prefix: &[u8],
    count: u32,
    cursor: Option<&[u8]>,
) -> Result<(Vec<Listed>, Option<String>), ApiError> {
    let mut pattern = Vec::from_iter(prefix.iter().flat_map(|byte| [b'\\', *byte]));
    pattern.push(b'*');
    let scope = cursor::Scope::of(caller.database(), OwnedRequest::new(&[&pattern]).request());
    let mut position =
        Bytes::from(cursor.map_or_else(|| Ok(b"0".to_vec()), |it| scope.decode(it))?);
    let mut keys = Vec::new();
    for _ in 0..STEPS_MAX {
        let mut command = OwnedRequest::new(&[b"SCAN".as_slice(), &position, b"MATCH", &pattern]);
        push_number(&mut command, "COUNT", Some(count.into()));
        let [next, found] = run(caller, command).await?.tuple()?;
        position = next.bytes()?;
        keys.extend(found.array()?);
        if position == "0" || keys.len() >= count as usize {
            break;
        }
    }
    let keys = keys
        .into_iter()
        .map(Value::bytes)
        .collect::<Result<_, _>>()?;
    Ok((
        describe(caller, keys).await?,
        (position != "0").then(|| scope.encode(&position)),
    ))
}

/// Looks up types and expiries. It leaves out the keys that are gone by now, or that the user may not read.
async fn describe(caller: &Caller, keys: Vec<Bytes>) -> Result<Vec<Listed>, ApiError> {
    let ask = |key: &Bytes| {
        [
            OwnedRequest::new(&[b"TYPE".as_slice(), key]),
            ask_expiry(key),
        ]
    };
    let mut replies = pipeline(caller, keys.iter().flat_map(ask).collect())
        .await?
        .into_iter();
    let mut listed = Vec::new();
    for key in keys {
        let (Some(kind), Some(expiry)) = (replies.next(), replies.next()) else {
            break;
        };
        match kind.and_then(|kind| Ok((kind.parse::<String>()?, expiry?.time()?))) {
            Ok((kind, _)) if kind == "none" => {}
            Ok((kind, expires_at_ms)) => listed.push(Listed {
                key,
                kind,
                expires_at_ms,
            }),
            Err(error)
                if error.kind == ErrorKind::Forbidden
                    && error.message.contains("permissions to access") => {}
            Err(error) => return Err(error),
        }
    }
    Ok(listed)
}

/// Reads keys as `MGET` does, to which one of another type is missing. With their expiries, it takes a transaction.
pub async fn get_keys(
    caller: &Caller,
    keys: &[Bytes],
    has_expiry: bool,
) -> Result<Vec<Option<Stored>>, ApiError> {
    let mut command = OwnedRequest::new(&["MGET"]);
    keys.iter().for_each(|key| command.push(key));
    if !has_expiry {
        return run(caller, command)
            .await?
            .array()?
            .into_iter()
            .map(Stored::plain)
            .collect();
    }
    let commands = keys.iter().map(|key| ask_expiry(key)).chain([command]);
    let mut replies = transaction(caller, commands.collect()).await?.array()?;
    let values = replies.pop().map_or_else(|| Ok(Vec::new()), Value::array)?;
    let combine = |(value, expiry): (Value, Value)| {
        let expires_at_ms = expiry.time()?;
        Ok(Stored::plain(value)?.map(|it| Stored {
            expires_at_ms,
            ..it
        }))
    };
    values.into_iter().zip(replies).map(combine).collect()
}

/// Stores all keys, or none.
pub async fn put_keys(caller: &Caller, keys: &[NewKey]) -> Result<(), ApiError> {
    let set = |new: &NewKey| {
        let mut command = OwnedRequest::new(&[b"SET".as_slice(), &new.key, &new.value]);
        push_number(&mut command, "PX", new.ttl_ms);
        command
    };
    transaction(caller, keys.iter().map(set).collect())
        .await
        .map(drop)
}
