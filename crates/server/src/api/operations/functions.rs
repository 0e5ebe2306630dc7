//! Compute functions: their registry, and calls over a range of items.

use bytes::Bytes;
use coterie_protocol::OwnedRequest;

use super::Range;
use super::command::{Value, push_number, run};
use crate::api::{ApiError, Caller};

/// A call of a function.
pub struct Compute<'a> {
    pub function: &'a str,
    pub range: Range<'a>,
    pub limit: Option<u32>,
    pub arguments: &'a [Bytes],
    pub may_write: bool,
}

/// Calls a function. Returns its result as JSON.
pub async fn compute(caller: &Caller, call: Compute<'_>) -> Result<Bytes, ApiError> {
    let name = match call.may_write {
        true => "ITEM.CALL",
        false => "ITEM.CALL_RO",
    };
    let mut command = OwnedRequest::new(&[name, call.function]);
    call.range.push(&mut command);
    push_number(&mut command, "LIMIT", call.limit.map(u64::from));
    if !call.arguments.is_empty() {
        command.push(b"ARGS");
        call.arguments.iter().for_each(|it| command.push(it));
    }
    run(caller, command).await?.bytes()
}

/// Creates or replaces a function on all nodes.
pub async fn register_function(caller: &Caller, name: &str, script: &str) -> Result<(), ApiError> {
    let command = OwnedRequest::new(&["ITEM.FUNCTION", "SET", name, script]);
    run(caller, command).await.map(drop)
}

pub async fn delete_function(caller: &Caller, name: &str) -> Result<(), ApiError> {
    let command = OwnedRequest::new(&["ITEM.FUNCTION", "DEL", name]);
    run(caller, command).await.map(drop)
}

/// Returns the script of a function.
pub async fn function(caller: &Caller, name: &str) -> Result<Option<Bytes>, ApiError> {
    let reply = run(caller, OwnedRequest::new(&["ITEM.FUNCTION", "GET", name])).await?;
    reply.optional().map(Value::bytes).transpose()
}

/// Returns the names of all functions, in order.
pub async fn functions(caller: &Caller) -> Result<Vec<String>, ApiError> {
    let reply = run(caller, OwnedRequest::new(&["ITEM.FUNCTION", "LIST"])).await?;
    reply.array()?.into_iter().map(Value::parse).collect()
}
