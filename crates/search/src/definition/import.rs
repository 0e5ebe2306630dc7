//! Recovers a definition from the `FT.INFO` reply of Redis or Valkey.

use super::Definition;
use super::field::FLAGS;
use super::vector::Algorithm;
use crate::args::upper;
use crate::error::{Result, invalid, shown};

/// A RESP2 reply, with numbers as text and nil as an empty text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InfoValue {
    /// A string or a number.
    Text(Vec<u8>),
    /// An array. A map has its names and values in turn.
    List(Vec<InfoValue>),
}

impl InfoValue {
    /// Returns the number that a map has under a name.
    pub fn count(&self, name: &str) -> Option<u64> {
        str::from_utf8(self.get_text(name)?).ok()?.parse().ok()
    }

    fn items(&self) -> &[InfoValue] {
        match self {
            InfoValue::Text(_) => &[],
            InfoValue::List(items) => items,
        }
    }

    fn text(&self) -> Option<&[u8]> {
        match self {
            InfoValue::Text(text) => Some(text),
            InfoValue::List(_) => None,
        }
    }

    fn is(&self, name: &str) -> bool {
        self.text()
            .is_some_and(|text| text.eq_ignore_ascii_case(name.as_bytes()))
    }

    fn get(&self, name: &str) -> Option<&InfoValue> {
        let mut pairs = self.items().as_chunks().0.iter();
        pairs.find_map(|[key, value]| key.is(name).then_some(value))
    }

    fn get_text(&self, name: &str) -> Option<&[u8]> {
        self.get(name)?.text().filter(|text| !text.is_empty())
    }

    fn required(&self, name: &str) -> Result<Vec<u8>> {
        self.get_text(name)
            .map(Vec::from)
            .ok_or_else(|| invalid!("ERR the reply of FT.INFO has no {name}"))
    }

    fn texts(&self) -> impl Iterator<Item = Vec<u8>> {
        self.items()
            .iter()
            .filter_map(InfoValue::text)
            .map(Vec::from)
    }
}

impl Definition {
    /// Recovers a definition from the reply of Redis' or Valkey's `FT.INFO`.
    pub fn from_info(info: &InfoValue) -> Result<Definition> {
        let rule = info.get("index_definition").unwrap_or(info);
        let mut args = vec![
            info.required("index_name")?,
            "ON".into(),
            rule.required("key_type")?,
        ];
        for (name, option) in [
            ("filter", "FILTER"),
            ("default_language", "LANGUAGE"),
            ("language_field", "LANGUAGE_FIELD"),
            ("default_score", "SCORE"),
            ("score_field", "SCORE_FIELD"),
            ("payload_field", "PAYLOAD_FIELD"),
        ] {
            args.extend(
                rule.get_text(name)
                    .into_iter()
                    .flat_map(|value| [option.into(), value.to_vec()]),
            );
        }
        for (list, option) in [
            (rule.get("prefixes"), "PREFIX"),
            (
                info.get("stopwords_list").or(info.get("stop_words")),
                "STOPWORDS",
            ),
        ] {
            if let Some(list) = list {
                args.extend([option.into(), list.texts().count().to_string().into()]);
                args.extend(list.texts());
            }
        }
        args.extend(
            info.get("index_options")
                .into_iter()
                .flat_map(InfoValue::texts),
        );
        args.push("SCHEMA".into());
        for field in info.get("attributes").map_or(&[][..], InfoValue::items) {
            push_field(field, &mut args)?;
        }
        Definition::parse(&args.iter().map(Vec::as_slice).collect::<Vec<_>>())
    }
}

fn push_field(field: &InfoValue, args: &mut Vec<Vec<u8>>) -> Result<()> {
    let kind = field.required("type")?;
    args.extend([
        field.required("identifier")?,
        "AS".into(),
        field.required("attribute")?,
        kind.clone(),
    ]);
    if upper(&kind) == "VECTOR" {
        push_vector(field, args)?;
    }
    for option in ["WEIGHT", "SEPARATOR", "PHONETIC"] {
        args.extend(
            field
                .get_text(option)
                .into_iter()
                .flat_map(|value| [option.into(), value.to_vec()]),
        );
    }
    // The identifier and the name come first, and may look like flags.
    let options = field.items().get(4..).unwrap_or_default();
    for (_, flag) in FLAGS {
        let valkeys = |item: &InfoValue| {
            item.text()
                .is_some_and(|text| upper(text).replace('_', "") == flag)
        };
        // Redis lists the flags that are set, and Valkey follows each with 0 or 1.
        let found = options.iter().position(valkeys);
        if found.is_some_and(|at| !options.get(at + 1).is_some_and(|value| value.is("0"))) {
            args.push(flag.into());
        }
    }
    Ok(())
}

fn push_vector(field: &InfoValue, args: &mut Vec<Vec<u8>>) -> Result<()> {
    // Valkey nests the options in `index`, and those of the algorithm once more.
    let index = field.get("index").unwrap_or(field);
    let nested = index
        .get("algorithm")
        .filter(|algorithm| algorithm.text().is_none());
    if index.get("algorithm").is_none() {
        return Err(invalid!(
            "ERR the source tells the options of the vector field {} neither in FT.INFO nor in FT.DEBUG VECSIM_INFO. \
             Permit that command, or repeat FT.CREATE",
            shown(&field.required("attribute")?)
        ));
    }
    let name = nested.map_or_else(
        || index.required("algorithm"),
        |algorithm| algorithm.required("name"),
    )?;
    let mut options = vec![
        "TYPE".into(),
        index.required("data_type")?,
        "DIM".into(),
        index
            .required("dim")
            .or_else(|_| index.required("dimensions"))?,
        "DISTANCE_METRIC".into(),
        index.required("distance_metric")?,
    ];
    // Redis reports a compression that its machine lacks by a name that it does not accept.
    let compressed = index
        .get("compression")
        .is_some_and(|name| !name.is("NO_COMPRESSION") && !name.is("GlobalSQ8"));
    for option in Algorithm::parse(&name)?.options() {
        if compressed || !["COMPRESSION", "TRAINING_THRESHOLD", "REDUCE"].contains(option) {
            let value = nested.unwrap_or(index).get_text(option);
            options.extend(
                value
                    .into_iter()
                    .flat_map(|value| [Vec::from(*option), value.to_vec()]),
            );
        }
    }
    args.extend([name, options.len().to_string().into()]);
    args.extend(options);
    Ok(())
}
