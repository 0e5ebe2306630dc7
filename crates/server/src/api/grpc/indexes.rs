//! Turns the messages about indexes into operations, and their results into messages.

use coterie_grpc::{self as pb, message};

use crate::api::ApiError;
use crate::api::operations::{self, Found, IndexField, NewIndex, Search};

pub fn definition(request: pb::CreateIndexRequest) -> NewIndex {
    let field = |field: pb::IndexField| IndexField {
        name: field.name,
        path: field.path,
        kind: field.r#type,
        options: field.options,
    };
    NewIndex {
        is_json: request.json,
        is_for_items: request.items,
        prefixes: request.prefixes,
        fields: request.fields.into_iter().map(field).collect(),
    }
}

pub fn search(request: pb::SearchRequest) -> Result<Search, ApiError> {
    let parameter = |it: pb::SearchParameter| match (it.value.is_empty(), it.vector.is_empty()) {
        (_, true) => Ok((it.name, it.value)),
        (true, false) => Ok((it.name, operations::vector(&it.vector))),
        (false, false) => Err(ApiError::invalid(
            "A parameter has `value` or `vector`, but not both.",
        )),
    };
    Ok(Search {
        query: request.query,
        parameters: (request.params.into_iter().map(parameter)).collect::<Result<_, _>>()?,
        fields: request.fields,
        sort: request.sort,
        is_descending: request.descending,
        offset: request.offset,
        limit: request.limit,
    })
}

pub fn found(found: Found) -> pb::SearchResponse {
    let documents = found.documents.into_iter().map(|document| {
        let field = |it: (_, _)| {
            message!(pb::DocumentField {
                name: it.0,
                value: it.1
            })
        };
        message!(pb::Document {
            key: document.key,
            score: document.score,
            fields: document.fields.into_iter().map(field).collect(),
        })
    });
    let warnings = found
        .warnings
        .iter()
        .map(|it| String::from_utf8_lossy(it).into_owned());
    message!(pb::SearchResponse {
        total: found.total,
        documents: documents.collect(),
        warnings: warnings.collect(),
    })
}
