//! Public test suites, which are kept outside the project. `tests/run json-suites` downloads and runs them.

use std::collections::BTreeMap;
use std::path::PathBuf;

use coterie_json::{Document, Path};
use serde_json::Value;

fn folder(variable: &str) -> PathBuf {
    std::env::var_os(variable)
        .unwrap_or_else(|| panic!("{variable} must name a folder"))
        .into()
}

#[test]
#[ignore = "needs a download: tests/run json-suites"]
fn json_test_suite() {
    let mut count = 0;
    for file in std::fs::read_dir(folder("COTERIE_TEST_JSON_SUITE")).unwrap() {
        let file = file.unwrap();
        let name = file.file_name();
        if let [kind @ (b'y' | b'n'), b'_', ..] = *name.as_encoded_bytes() {
            let result = Document::parse(&std::fs::read(file.path()).unwrap());
            assert_eq!(result.is_ok(), kind == b'y', "{name:?}");
            count += 1;
        }
    }
    println!("{count} files are accepted or refused as they should be");
    assert!(count >= 281);
}

/// Parts of the names of cases in which the dialect of Redis accepts what RFC 9535 forbids.
const LENIENT: &[&str] = &[
    "non-singular query",
    "must be compared",
    "embedded U+00",
    "name shorthand, number",
    "exact",
    "flowing",
    ", -0",
    "whitespace",
    "invalid plus",
    "invalid minus space",
    "invalid double minus",
    "non-query arg",
    "result cannot be compared",
];

/// Parts of the names of cases in which it selects other values.
const DIFFERENT: &[&str] = &[
    "absent from index selector",
    "empty node list",
    "min exact index",
    "negative out of bound",
    "between root and",
    "special nothing",
    "dot matcher on",
];

/// Returns the kind of a case's difference, if `docs/reference/compatibility.md` lists it.
fn known_difference(case: &Value) -> Option<&'static str> {
    let (name, selector) = (
        case["name"].as_str().unwrap(),
        case["selector"].as_str().unwrap(),
    );
    let is_named = |parts: &[&str]| parts.iter().any(|part| name.contains(part));
    let steps = [
        "negative step",
        "zero step",
        "small step",
        "step, min exact",
    ];
    match Path::parse(selector) {
        Ok(_) if case["invalid_selector"] == true => is_named(LENIENT).then_some("accepted"),
        Ok(_) => is_named(DIFFERENT).then_some("other matches"),
        Err(_) => is_named(&steps).then_some("steps"),
    }
}

/// Returns whether a case has the outcome that RFC 9535 prescribes.
fn conforms(case: &Value) -> bool {
    let Ok(path) = Path::parse(case["selector"].as_str().unwrap()) else {
        return case["invalid_selector"] == true;
    };
    let document = Document::parse(case["document"].to_string().as_bytes()).unwrap();
    let matches = path.select(document.root()).unwrap();
    let found = Value::from_iter(
        matches
            .iter()
            .map(|it| serde_json::from_slice::<Value>(&it.to_json()).unwrap()),
    );
    case["result"] == found
        || case["results"]
            .as_array()
            .is_some_and(|it| it.contains(&found))
}

#[test]
#[ignore = "needs a download: tests/run json-suites"]
fn jsonpath_compliance_suite() {
    let suite = std::fs::read(folder("COTERIE_TEST_JSONPATH_SUITE").join("cts.json")).unwrap();
    let suite: Value = serde_json::from_slice(&suite).unwrap();
    let cases = suite["tests"].as_array().unwrap();
    let mut counts = BTreeMap::new();
    for case in cases {
        let kind = conforms(case)
            .then_some("conforming")
            .or_else(|| known_difference(case));
        *counts
            .entry(kind.unwrap_or_else(|| panic!("{case}")))
            .or_insert(0) += 1;
    }
    println!("{} cases: {counts:?}", cases.len());
    assert!(counts["conforming"] > 500);
}
