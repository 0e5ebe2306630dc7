//! `/batch`: atomic writes to several items.

use std::num::NonZeroU32;

use bytes::Bytes;
use hyper::body::Incoming;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::call::Call;
use super::input::{self, Bounded};
use super::{conditions, items, output};
use crate::api::operations::{self, Action, Condition, Outcome, Target};
use crate::api::{ApiError, Response};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Batch<'b> {
    #[serde(borrow)]
    operations: Bounded<&'b RawValue>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Fields {
    op: Kind,
    partition_key: Option<String>,
    partition_key_base64: Option<String>,
    range_key: Option<String>,
    range_key_base64: Option<String>,
    message: Option<String>,
    message_text: Option<String>,
    message_base64: Option<String>,
    ttl: Option<NonZeroU32>,
    if_match: Option<String>,
    if_none_match: Option<String>,
    if_version: Option<String>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Kind {
    Put,
    Delete,
    Check,
}

pub struct Operation {
    kind: Kind,
    partition_key: Bytes,
    range_key: Bytes,
    message: Bytes,
    ttl_ms: Option<u64>,
    condition: Condition,
}

impl Operation {
    fn parse(json: &RawValue) -> Result<Operation, ApiError> {
        let it: Fields = input::object(json.get().as_bytes())?;
        let message = match (
            it.op,
            it.message,
            it.message_text,
            it.message_base64,
            it.ttl,
        ) {
            (Kind::Put, message, text, base64, _) => items::message(message, text, base64)?,
            (_, None, None, None, None) => Bytes::new(),
            _ => return Err(ApiError::invalid("Only a put has a message or a ttl.")),
        };
        let version = it.if_version.map(|it| it.parse::<u64>()).transpose();
        let condition = conditions::combine(
            it.if_match.as_deref().map(str::as_bytes),
            it.if_none_match.as_deref().map(str::as_bytes),
            version.map_err(|_| ApiError::invalid("The field 'if_version' is not a version."))?,
        )?;
        Ok(Operation {
            kind: it.op,
            partition_key: input::required(
                "partition_key",
                it.partition_key,
                it.partition_key_base64,
            )?,
            range_key: input::optional("range_key", it.range_key, it.range_key_base64)?
                .unwrap_or_default(),
            message,
            ttl_ms: it.ttl.map(input::milliseconds),
            condition,
        })
    }

    fn borrowed(&self) -> (Target<'_>, Action<'_>) {
        let target = Target {
            partition_key: &self.partition_key,
            range_key: &self.range_key,
            condition: self.condition,
        };
        let action = match self.kind {
            Kind::Put => Action::Put {
                value: &self.message,
                ttl_ms: self.ttl_ms,
            },
            Kind::Delete => Action::Delete,
            Kind::Check => Action::Check,
        };
        (target, action)
    }
}

pub fn parse(json: &[u8]) -> Result<Vec<Operation>, ApiError> {
    let batch: Batch<'_> = input::object(json)?;
    input::each("operations", batch.operations, Operation::parse)
}

pub async fn post(call: Call<'_>, body: &mut Incoming) -> Result<Response, ApiError> {
    call.refuse_condition()?;
    let parsed = call.json(body, parse).await?;
    let borrowed = Vec::from_iter(parsed.iter().map(Operation::borrowed));
    let outcomes = operations::batch(&call.caller, &borrowed).await?;
    Ok(output::success(0, |reply| {
        reply.objects("success", &outcomes, |out, outcome| match outcome {
            Outcome::Stored(etag) => out.text("etag", &etag.to_string()),
            Outcome::Existed(existed) => out.boolean("existed", *existed),
        });
    }))
}
