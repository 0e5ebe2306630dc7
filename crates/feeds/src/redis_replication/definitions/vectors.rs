//! Finds the options of vector fields that a source's `FT.INFO` omits.
//!
//! RediSearch up to 2.8.4 lists none of them, Redis before 8.10 no `EF_RUNTIME`, and no version `EPSILON`. `VECSIM_INFO` has
//! them all, but Redis 8 answers it only with `enable-debug-command`.

use coterie_protocol::remote::{self, Reply};

use super::{Described, Source, field, shown, text};

/// The names of options in `VECSIM_INFO`, and in `FT.INFO` where it has them.
const OPTIONS: [(&str, &str); 9] = [
    ("ALGORITHM", "algorithm"),
    ("TYPE", "data_type"),
    ("DIMENSION", "dim"),
    ("METRIC", "distance_metric"),
    ("M", "M"),
    ("EF_CONSTRUCTION", "ef_construction"),
    ("EF_RUNTIME", "ef_runtime"),
    ("SEARCH_WINDOW_SIZE", "search_window_size"),
    ("EPSILON", "epsilon"),
];

/// Adds what the source tells to the description of an index. Returns, for each field, the options that stay unknown.
pub(super) async fn complete<S: Source>(
    source: &mut S,
    index: &mut Described,
) -> Result<Vec<String>, S::Error> {
    let mut lost = Vec::new();
    let Some(Reply::Array(attributes)) = field(&mut index.info, "attributes") else {
        return Ok(lost);
    };
    for attribute in attributes {
        // Valkey nests the options in `index`, and lists all that it has.
        let is_vector = text_of(attribute, "type").is_some_and(|it| it == b"VECTOR");
        let is_due = is_vector && remote::field(attribute, "index").is_none();
        let Some(name) = text_of(attribute, "attribute").filter(|_| is_due) else {
            continue;
        };
        if (text_of(attribute, "algorithm").is_none() || !unknown(attribute).is_empty())
            && let Some(details) = ask(source, &index.name, &name).await?
        {
            add(&details, attribute);
        }
        let options =
            Vec::from_iter(unknown(attribute).into_iter().map(str::to_uppercase)).join(" and ");
        lost.extend(
            (!options.is_empty()).then(|| format!("{options} of the field {}", shown(&name))),
        );
    }
    Ok(lost)
}

fn text_of(map: &Reply, name: &str) -> Option<Vec<u8>> {
    remote::field(map, name).cloned().and_then(text)
}

/// Returns the options that decide the recall of a field, and that its description lacks.
fn unknown(attribute: &Reply) -> Vec<&'static str> {
    let mut options = match text_of(attribute, "algorithm").as_deref() {
        Some(b"HNSW") => vec!["ef_runtime", "epsilon"],
        Some(b"SVS-VAMANA") => vec!["search_window_size", "epsilon"],
        _ => Vec::new(),
    };
    options.retain(|it| remote::field(attribute, it).is_none());
    options
}

async fn ask<S: Source>(
    source: &mut S,
    index: &[u8],
    field: &[u8],
) -> Result<Option<Reply>, S::Error> {
    // The name has an underscore if the module is built for clusters, as in Redis 8.
    for command in [&b"FT.DEBUG"[..], b"_FT.DEBUG"] {
        let reply = source
            .call(&[command, b"VECSIM_INFO", index, field])
            .await?;
        if remote::field(&reply, "ALGORITHM").is_some() {
            // A graph may stand behind a buffer for new vectors.
            return Ok(Some(
                remote::field(&reply, "BACKEND_INDEX")
                    .cloned()
                    .unwrap_or(reply),
            ));
        }
    }
    Ok(None)
}

fn add(details: &Reply, attribute: &mut Reply) {
    for (detail, name) in OPTIONS {
        if remote::field(attribute, name).is_none()
            && let (Some(value), Reply::Array(options)) =
                (remote::field(details, detail), &mut *attribute)
        {
            // The identifier and the name come first. Flags come last, and are no pairs.
            options.splice(4..4, [Reply::BulkString(name.into()), value.clone()]);
        }
    }
}
