//! Plain keys, which are strings to Redis clients, and their siblings.

use bytes::Bytes;
use coterie_protocol::OwnedRequest;

use super::Condition;
use super::command::{Value, push_number, run, transaction};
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
    /// `None` also if nobody has asked for it.
    pub expires_at_ms: Option<u64>,
}

impl Stored {
    /// Reads a reply of `GET`.
    pub(super) fn plain(reply: Value) -> Result<Option<Stored>, ApiError> {
        let value = reply.optional().map(Value::bytes).transpose()?;
        Ok(value.map(|value| Stored {
            value,
            siblings: Vec::new(),
            context: None,
            expires_at_ms: None,
        }))
    }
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

type Reader = fn(Value) -> Result<Option<Stored>, ApiError>;

/// Returns the command that reads a key, and the reader of its reply.
fn read_command(caller: &Caller, key: &[u8]) -> (OwnedRequest, Reader) {
    match caller.node().keeps_siblings(caller.database()) {
        true => (
            OwnedRequest::new(&[b"SIBLINGS.GET".as_slice(), key]),
            with_siblings,
        ),
        false => (OwnedRequest::new(&[b"GET".as_slice(), key]), Stored::plain),
    }
}

pub async fn get_key(caller: &Caller, key: &[u8]) -> Result<Option<Stored>, ApiError> {
    let (command, read) = read_command(caller, key);
    read(run(caller, command).await?)
}

/// The same with its expiry, which takes a transaction.
pub async fn get_key_with_expiry(caller: &Caller, key: &[u8]) -> Result<Option<Stored>, ApiError> {
    let (command, read) = read_command(caller, key);
    let [reply, expiry] = transaction(caller, vec![command, ask_expiry(key)])
        .await?
        .tuple()?;
    let expires_at_ms = expiry.time()?;
    Ok(read(reply)?.map(|it| Stored {
        expires_at_ms,
        ..it
    }))
}

pub(super) fn ask_expiry(key: &[u8]) -> OwnedRequest {
    OwnedRequest::new(&[b"PEXPIRETIME".as_slice(), key])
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
        expires_at_ms: None,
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
