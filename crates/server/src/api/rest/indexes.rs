//! `/indexes/{name}`, and searches in it.

use std::collections::BTreeMap;

use bytes::Bytes;
use hyper::body::Incoming;
use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;

use super::call::Call;
use super::input::{self, Bounded};
use super::output;
use crate::api::json::Encoding;
use crate::api::operations::{self, IndexField, NewIndex, Search};
use crate::api::{ApiError, Response, response};

/// Largest size of the body of a search. Its numbers and names take several times their text in memory.
const SEARCH_BYTES_MAX: usize = 4 << 20;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Definition<'b> {
    #[serde(default)]
    json: bool,
    #[serde(default)]
    items: bool,
    #[serde(default)]
    prefixes: Bounded<String>,
    #[serde(borrow)]
    fields: Bounded<&'b RawValue>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Field {
    name: String,
    path: Option<String>,
    r#type: String,
    #[serde(default)]
    options: Bounded<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Query {
    query: String,
    #[serde(default)]
    params: BTreeMap<String, Parameter>,
    #[serde(default)]
    fields: Bounded<String>,
    sort: Option<String>,
    #[serde(default)]
    descending: bool,
    #[serde(default)]
    offset: u32,
    limit: Option<u32>,
}

#[derive(Deserialize)]
#[serde(
    untagged,
    expecting = "a parameter is a string, a number or an array of numbers"
)]
enum Parameter {
    Text(String),
    Number(serde_json::Number),
    Vector(Vec<f32>),
}

pub fn parse_definition(json: &[u8]) -> Result<NewIndex, ApiError> {
    let definition: Definition<'_> = input::object(json)?;
    let field = |json: &RawValue| {
        let field: Field = input::object(json.get().as_bytes())?;
        Ok(IndexField {
            name: field.name,
            path: field.path,
            kind: field.r#type,
            options: field.options.0,
        })
    };
    Ok(NewIndex {
        is_json: definition.json,
        is_for_items: definition.items,
        prefixes: definition.prefixes.0.into_iter().map(Bytes::from).collect(),
        fields: input::each("fields", definition.fields, field)?,
    })
}

pub fn parse_search(json: &[u8]) -> Result<Search, ApiError> {
    if json.len() > SEARCH_BYTES_MAX {
        return Err(ApiError::invalid(
            "The body of a search is limited to 4 MiB.",
        ));
    }
    let query: Query = input::object(json)?;
    let value = |parameter| match parameter {
        Parameter::Text(text) => text.into(),
        Parameter::Number(number) => number.to_string().into(),
        Parameter::Vector(numbers) => operations::vector(&numbers),
    };
    Ok(Search {
        query: query.query,
        parameters: (query.params.into_iter().map(|it| (it.0, value(it.1)))).collect(),
        fields: query.fields.0,
        sort: query.sort,
        is_descending: query.descending,
        offset: query.offset,
        limit: query.limit,
    })
}

pub async fn put(call: Call<'_>, body: &mut Incoming) -> Result<Response, ApiError> {
    call.refuse_condition()?;
    let index = call.json(body, parse_definition).await?;
    operations::create_index(&call.caller, &call.route.name, index).await?;
    Ok(response::json_value(&json!({"created": true})))
}

pub async fn get(call: Call<'_>) -> Result<Response, ApiError> {
    let status = operations::index_status(&call.caller, &call.route.name).await?;
    Ok(output::reply(0, |reply| {
        reply.number("documents", status.documents);
        reply.boolean("building", status.is_building);
        reply.number("failures", status.failures);
    }))
}

pub async fn delete(call: Call<'_>) -> Result<Response, ApiError> {
    call.refuse_condition()?;
    operations::delete_index(&call.caller, &call.route.name).await?;
    Ok(response::json_value(&json!({"deleted": true})))
}

pub async fn search(call: Call<'_>, body: &mut Incoming) -> Result<Response, ApiError> {
    let search = call.json(body, parse_search).await?;
    let found = operations::search(&call.caller, &call.route.name, search).await?;
    Ok(output::reply(0, |reply| {
        reply.number("total", found.total);
        reply.objects("documents", &found.documents, |object, document| {
            object.bytes("key", &document.key);
            let score = json!(document.score).to_string().into();
            object.value("score", Encoding::Verbatim, &score);
            object.objects("fields", &document.fields, |field, (name, value)| {
                field.bytes("name", name);
                field.bytes("value", value);
            });
        });
        if !found.warnings.is_empty() {
            reply.array("warnings", &found.warnings);
        }
    }))
}
