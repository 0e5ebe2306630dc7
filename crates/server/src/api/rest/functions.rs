//! `/functions`, and calls of them by the parameter `fn`.

use bytes::Bytes;
use hyper::body::Incoming;
use serde::Deserialize;
use serde_json::json;

use super::call::Call;
use super::input::{self, Bounded};
use super::output;
use crate::api::json::Encoding;
use crate::api::operations::{self, Compute};
use crate::api::{ApiError, ErrorKind, Response, response};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Function {
    name: String,
    script: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Arguments {
    #[serde(default)]
    args: Bounded<String>,
}

pub fn parse_arguments(json: &[u8]) -> Result<Vec<Bytes>, ApiError> {
    if json.is_empty() {
        return Ok(Vec::new());
    }
    let Arguments { args } = input::object(json)?;
    Ok(args.0.into_iter().map(Bytes::from).collect())
}

/// Calls a function that may only read.
pub async fn read(call: Call<'_>) -> Result<Response, ApiError> {
    let arguments: Vec<Bytes> = (call.query.pairs())
        .filter(|(name, _)| **name == *b"arg")
        .map(|(_, value)| value.unwrap_or_default().into_owned().into())
        .collect();
    compute(&call, &name(&call)?, &arguments, false).await
}

/// Calls a function that may write.
pub async fn write(call: Call<'_>, body: &mut Incoming) -> Result<Response, ApiError> {
    call.refuse_condition()?;
    let function = name(&call)?;
    let arguments = call.json(body, parse_arguments).await?;
    compute(&call, &function, &arguments, true).await
}

fn name(call: &Call<'_>) -> Result<String, ApiError> {
    let missing = "The parameter 'fn' is missing. To store an item, use PUT, or POST to /items.";
    call.query
        .parse("fn")?
        .ok_or_else(|| ApiError::invalid(missing))
}

async fn compute(
    call: &Call<'_>,
    function: &str,
    arguments: &[Bytes],
    may_write: bool,
) -> Result<Response, ApiError> {
    let selection = call.selection()?;
    let compute = Compute {
        function,
        range: selection.range(),
        limit: selection.limit,
        arguments,
        may_write,
    };
    let result = operations::compute(&call.caller, compute).await?;
    Ok(output::success(result.len(), |reply| {
        reply.object("success", |success| {
            success.value("result", Encoding::Verbatim, &result)
        });
    }))
}

pub async fn list(call: Call<'_>) -> Result<Response, ApiError> {
    Ok(listing(&operations::functions(&call.caller).await?))
}

pub async fn get(call: Call<'_>) -> Result<Response, ApiError> {
    let name = String::from_utf8_lossy(&call.route.name);
    let Some(script) = operations::function(&call.caller, &name).await? else {
        return Err(ApiError::new(
            ErrorKind::NotFound,
            "The function does not exist.",
        ));
    };
    Ok(output::reply(script.len(), |reply| {
        reply.text("name", &name);
        reply.bytes("script", &script);
    }))
}

pub async fn post(call: Call<'_>, body: &mut Incoming) -> Result<Response, ApiError> {
    call.refuse_condition()?;
    let Function { name, script } = call.json(body, |json| input::object(json)).await?;
    let mut names = others(&call, &name).await?;
    operations::register_function(&call.caller, &name, &script).await?;
    names.insert(names.partition_point(|other| *other < name), name);
    Ok(listing(&names))
}

pub async fn delete(call: Call<'_>) -> Result<Response, ApiError> {
    call.refuse_condition()?;
    let name = String::from_utf8_lossy(&call.route.name);
    let names = others(&call, &name).await?;
    operations::delete_function(&call.caller, &name).await?;
    Ok(listing(&names))
}

/// Lists all functions but one. This precedes a change, since an error after it would claim that nothing was done.
async fn others(call: &Call<'_>, name: &str) -> Result<Vec<String>, ApiError> {
    let mut names = operations::functions(&call.caller).await?;
    names.retain(|other| other != name);
    Ok(names)
}

fn listing(names: &[String]) -> Response {
    response::json_value(&json!({ "functions": names }))
}
