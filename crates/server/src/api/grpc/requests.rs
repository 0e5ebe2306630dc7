//! Turns the parts of request messages into the arguments of operations.

use coterie_grpc as pb;
use coterie_grpc::condition::Kind;
use coterie_protocol::quorum::Quorum;

use crate::api::operations::{Action, Condition, Etag, KeyWrite, Range, Target};
use crate::api::{ApiError, Caller};

/// Returns the caller with the database and the consistency levels of a request.
pub fn configured(caller: &Caller, options: Option<&pb::Options>) -> Result<Caller, ApiError> {
    let mut caller = caller.clone();
    if let Some(options) = options {
        caller.select(options.db)?;
        caller.set_levels(
            level("read", &options.read)?,
            level("write", &options.write)?,
        )?;
    }
    Ok(caller)
}

fn level(name: &str, text: &str) -> Result<Option<Quorum>, ApiError> {
    let level = (!text.is_empty())
        .then(|| text.parse::<Quorum>())
        .transpose();
    level.map_err(|error| ApiError::invalid(format!("The option `{name}` is invalid: {error}.")))
}

pub fn condition(condition: Option<&pb::Condition>) -> Result<Condition, ApiError> {
    let etag = |text: &str| {
        Etag::parse(text.as_bytes())
            .ok_or_else(|| ApiError::invalid("An ETag has 16 hexadecimal digits."))
    };
    let Some(condition) = condition else {
        return Ok(Condition::Always);
    };
    match &condition.kind {
        Some(Kind::Exists(true)) => Ok(Condition::Present),
        Some(Kind::Exists(false)) => Ok(Condition::Absent),
        Some(Kind::IfMatch(text)) => etag(text).map(Condition::Matches),
        Some(Kind::IfNoneMatch(text)) => etag(text).map(Condition::Differs),
        Some(Kind::IfVersion(version)) => Ok(Condition::Version(*version)),
        // The condition of a newer client must not become an unconditional write.
        _ => Err(ApiError::invalid(
            "The condition is empty, or of a kind that this server does not know.",
        )),
    }
}

/// Returns the item that a write with a range key is about.
pub fn target<'a>(
    partition_key: &'a [u8],
    range_key: &'a [u8],
    write: KeyWrite<'_>,
) -> Result<Target<'a>, ApiError> {
    if write.context.is_some() {
        return Err(ApiError::invalid(
            "Items have no siblings, so they take no context.",
        ));
    }
    Ok(Target {
        partition_key,
        range_key,
        condition: write.condition,
    })
}

pub fn operation(write: &pb::Write) -> Result<(Target<'_>, Action<'_>), ApiError> {
    let condition = condition(write.condition.as_ref())?;
    let action = match (write.value.as_deref(), write.ttl_ms, write.delete) {
        (Some(value), ttl_ms, false) => Action::Put { value, ttl_ms },
        (None, None, true) => Action::Delete,
        (None, None, false) if condition != Condition::Always => Action::Check,
        _ => {
            return Err(ApiError::invalid(
                "A write needs either `value` with an optional `ttl_ms`, or `delete`, or only a condition.",
            ));
        }
    };
    let target = Target {
        partition_key: &write.key,
        range_key: &write.range_key,
        condition,
    };
    Ok((target, action))
}

pub fn range<'a>(partition_key: &'a [u8], selection: &'a pb::Selection) -> Range<'a> {
    Range {
        partition_key,
        prefix: selection.prefix.as_deref(),
        from: selection.min.as_deref(),
        to: selection.max.as_deref(),
        reverse: selection.reverse,
    }
}
