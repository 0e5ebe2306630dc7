//! Targets for JSON documents: as text with a path, and as they are stored. `rdb` covers CBOR, and `effects` covers edits.

use coterie_json::{Document, Node, Path};

use crate::{Target, paragraphs, written};

/// A line with a path, and then JSON text.
pub const JSON: Target = Target {
    name: "json",
    run: |input| select(input).is_some(),
    seeds: || paragraphs(include_str!("../seeds/json.txt")),
};

/// A document in its packed form.
pub const PACKED: Target = Target {
    name: "packed",
    run: |input| {
        Document::decode(input).is_ok_and(|it| {
            assert_eq!(checked_encoding(it.root()), input);
            true
        })
    },
    seeds: || {
        let encode = |seed: Vec<u8>| checked_encoding(select(&seed).unwrap().root());
        (JSON.seeds)().into_iter().map(encode).collect()
    },
};

/// Returns the encoding of a value, which must be valid, and the same as that of its text.
fn checked_encoding(node: Node<'_>) -> Vec<u8> {
    let encoding = written(|out| node.encode(out));
    let parsed = Document::parse(&node.to_json()).unwrap();
    assert_eq!(written(|out| parsed.root().encode(out)), encoding);
    Document::decode(&encoding).unwrap();
    encoding
}

fn select(input: &[u8]) -> Option<Document> {
    let (path, text) = input.split_at(input.iter().position(|byte| *byte == b'\n')?);
    let document = Document::parse(text).ok()?;
    checked_encoding(document.root());
    let path = Path::parse(str::from_utf8(path).ok()?).ok()?;
    let matches = path.select(document.root()).ok()?;
    assert!(matches.len() <= 1 || !path.is_singular());
    Some(document)
}
