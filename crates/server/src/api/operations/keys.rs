//! Plain keys, which are strings to Redis clients, and their siblings.

use bytes::Bytes;
use coterie_protocol::OwnedRequest;

use super::Condition;
use super::command::{Value, push_number, run};
use crate::api::{ApiError, Caller, ErrorKind};

const COMPARISONS: [&str; 2] = ["IFDEQ", "IFDNE"];

/// The content of a key.
pub struct Stored {
    /// The newest value.
    pub value: Bytes,
    /// All concurrent values, newest first. Empty unless the database keeps siblings.
    pub siblings: Vec<Bytes>,
    /// The causal context of those siblings.
    pub context: Option<String>,
}

/// The options of a write to a key.
#[derive(Clone, Copy, Default)]
pub struct KeyWrite<'a> {
    pub condition: Condition,
    pub ttl_ms: Option<u64>,
    /// The causal context of the siblings that the write replaces.
    pub context: Option<&'a [u8]>,
}

impl KeyWrite<'_> {
    fn validate(&self) -> Result<(), ApiError> {
        match (self.condition, self.context) {
            (Condition::Version(_), _) => Err(ApiError::invalid(
                "Only items have a version. Compare the ETag of a key instead.",
            )),
            (Condition::Always, _) | (_, None) => Ok(()),
            _ => Err(ApiError::invalid(
                "A write can have a context or a condition, but not both.",
            )),
        }
    }

    fn unmet(&self) -> ApiError {
        let state = match self.condition {
            Condition::Absent => "not exist".to_owned(),
            Condition::Matches(etag) => format!("have the ETag {etag}"),
            Condition::Differs(etag) => format!("have another ETag than {etag}"),
            _ => "exist".to_owned(),
        };
        let message = format!("CONDITION The key must {state}. Nothing was done.");
        ApiError::new(ErrorKind::Precondition, message)
    }
}

pub async fn get_key(caller: &Caller, key: &[u8]) -> Result<Option<Stored>, ApiError> {
    if caller.node().keeps_siblings(caller.database()) {
        let command = OwnedRequest::new(&[b"SIBLINGS.GET".as_slice(), key]);
        return with_siblings(run(caller, command).await?);
    }
    let reply = run(caller, OwnedRequest::new(&[b"GET".as_slice(), key])).await?;
    let value = reply.optional().map(Value::bytes).transpose()?;
    Ok(value.map(|value| Stored {
        value,
        siblings: Vec::new(),
        context: None,
    }))
}

fn with_siblings(reply: Value) -> Result<Option<Stored>, ApiError> {
    let [context, values] = reply.tuple()?;
    let values = values.array()?.into_iter().map(Value::bytes);
    let siblings = values.collect::<Result<Vec<_>, _>>()?;
    let (newest, context) = (siblings.first().cloned(), Some(context.parse()?));
    Ok(newest.map(|value| Stored {
        value,
        siblings,
        context,
    }))
}

/// Stores a value. Returns its causal context if the write had one.
pub async fn put_key(
    caller: &Caller,
    key: &[u8],
    value: &[u8],
    options: KeyWrite<'_>,
) -> Result<Option<String>, ApiError> {
    options.validate()?;
    let mut command = match options.context {
        Some(context) => OwnedRequest::new(&[b"SIBLINGS.SET".as_slice(), key, context, value]),
        None => OwnedRequest::new(&[b"SET".as_slice(), key, value]),
    };
    options.condition.push(&mut command, COMPARISONS);
    push_number(&mut command, "PX", options.ttl_ms);
    let reply = run(caller, command).await?.optional();
    let reply = reply.ok_or_else(|| options.unmet())?;
    options.context.map(|_| reply.parse()).transpose()
}

/// Deletes a key of any type, or the siblings of a context. Returns whether there was anything to delete.
pub async fn delete_key(
    caller: &Caller,
    key: &[u8],
    options: KeyWrite<'_>,
) -> Result<bool, ApiError> {
    options.validate()?;
    let named = |name: &str| OwnedRequest::new(&[name.as_bytes(), key]);
    let command = match (options.context, options.condition) {
        (Some(context), _) => OwnedRequest::new(&[b"SIBLINGS.DEL".as_slice(), key, context]),
        (None, Condition::Always | Condition::Present) => named("DEL"),
        (None, Condition::Absent) => named("EXISTS"),
        (None, comparison) => {
            let mut command = named("DELEX");
            comparison.push(&mut command, COMPARISONS);
            command
        }
    };
    let found = run(caller, command).await.map_err(wrong_type)?.any()?;
    let holds = match options.condition {
        Condition::Always => true,
        Condition::Absent => !found,
        _ => found,
    };
    holds.then_some(found).ok_or_else(|| options.unmet())
}

/// As in Redis, `DELEX` reports a wrong type without the code `WRONGTYPE`.
fn wrong_type(error: ApiError) -> ApiError {
    match error
        .message
        .starts_with("ERR Key should be of string type")
    {
        true => ApiError::new(ErrorKind::Conflict, error.message),
        false => error,
    }
}
