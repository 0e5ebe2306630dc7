//! Unit tests, in which even small documents are trees, and what they share.

mod budget;
mod commands;
mod database;
mod edits;
mod paths;
mod text;

use proptest::prelude::*;

use crate::Document;

/// A document as plainly as possible. A scalar is its canonical text.
#[derive(Clone, Debug, PartialEq)]
enum Model {
    Scalar(String),
    String(String),
    Array(Vec<Model>),
    Object(Vec<(String, Model)>),
}

impl Model {
    fn text(&self) -> String {
        let quoted = |text: &str| serde_json::to_string(text).unwrap();
        match self {
            Model::Scalar(text) => text.clone(),
            Model::String(text) => quoted(text),
            Model::Array(elements) => format!(
                "[{}]",
                Vec::from_iter(elements.iter().map(Model::text)).join(",")
            ),
            Model::Object(members) => {
                let members = members
                    .iter()
                    .map(|(name, value)| format!("{}:{}", quoted(name), value.text()));
                format!("{{{}}}", Vec::from_iter(members).join(","))
            }
        }
    }

    fn document(&self) -> Document {
        Document::parse(self.text().as_bytes()).unwrap()
    }
}

fn text_of(document: &Document) -> String {
    String::from_utf8(document.root().to_json()).unwrap()
}

fn integers() -> BoxedStrategy<Model> {
    (any::<i64>(), 0..64u32)
        .prop_map(|(bits, shift)| Model::Scalar((bits >> shift).to_string()))
        .boxed()
}

fn floats() -> BoxedStrategy<Model> {
    let floats = prop_oneof![
        any::<f64>().prop_filter("finite", |it| it.is_finite()),
        (-999..999).prop_map(|it| f64::from(it) / 4.0),
        (-99_999..99_999).prop_map(|it| f64::from(it) / 100.0),
    ];
    floats
        .prop_map(|it| Model::Scalar(ryu::Buffer::new().format(it).into()))
        .boxed()
}

fn strings() -> BoxedStrategy<String> {
    let characters = || prop::sample::select(Vec::from_iter("aaabc \"'\\\n\u{1}é😀".chars()));
    let of_length =
        |lengths| prop::collection::vec(characters(), lengths).prop_map(String::from_iter);
    prop_oneof![8 => of_length(0..3), 1 => of_length(0..150)].boxed()
}

fn models() -> BoxedStrategy<Model> {
    let literals =
        prop::sample::select(&["null", "true", "false", "0", "1", "18446744073709551615"][..]);
    let leaves = prop_oneof![
        literals.prop_map(|it| Model::Scalar(it.into())),
        integers(),
        floats(),
        strings().prop_map(Model::String),
        prop::collection::vec(integers(), 0..40).prop_map(Model::Array),
        prop::collection::vec(floats(), 0..40).prop_map(Model::Array),
    ];
    let nested = leaves.prop_recursive(3, 60, 12, |inner| {
        let members =
            prop::collection::vec((strings(), inner.clone()), 0..24).prop_map(|mut members| {
                let mut seen = std::collections::BTreeSet::new();
                members.retain(|(name, _)| seen.insert(name.clone()));
                Model::Object(members)
            });
        prop_oneof![
            prop::collection::vec(inner, 0..12).prop_map(Model::Array),
            members
        ]
    });
    nested.boxed()
}

/// Changes to make to some bytes: each has a position, a byte, and whether it replaces, inserts or removes.
fn damage(bytes: BoxedStrategy<u8>) -> impl Strategy<Value = Vec<(usize, u8, u8)>> {
    prop::collection::vec((any::<usize>(), bytes, 0..3u8), 1..4)
}

fn damaged(mut bytes: Vec<u8>, damage: &[(usize, u8, u8)]) -> Vec<u8> {
    for &(at, byte, how) in damage {
        let at = at % (bytes.len() + 1);
        let end = (at + usize::from(how != 1)).min(bytes.len());
        bytes.splice(at..end, (how != 2).then_some(byte));
    }
    bytes
}
