//! Public test suites, which are kept outside the project. Run them with `--ignored`.

use std::path::PathBuf;

use coterie_json::{Document, Path};
use serde_json::Value;

fn folder(variable: &str) -> PathBuf {
    std::env::var_os(variable)
        .unwrap_or_else(|| panic!("{variable} must name a folder"))
        .into()
}

#[test]
#[ignore = "needs the folder test_parsing of nst/JSONTestSuite in COTERIE_TEST_JSON_SUITE"]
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
];

/// Parts of the names of cases in which it selects other values.
const DIFFERENT: &[&str] = &[
    "absent from index selector",
    "empty node list",
    "min exact index",
    "negative out of bound",
    "between root and",
];

/// Returns whether a case differs in a way that `docs/reference/compatibility.md` lists.
fn is_known_difference(case: &Value) -> bool {
    let (name, selector) = (
        case["name"].as_str().unwrap(),
        case["selector"].as_str().unwrap(),
    );
    let is_named = |parts: &[&str]| parts.iter().any(|part| name.contains(part));
    match Path::parse(selector) {
        Ok(_) if case["invalid_selector"] == true => is_named(LENIENT),
        Ok(_) => is_named(DIFFERENT),
        Err(_) => {
            let selector = selector.replace("!=", "");
            let is_missing = |part| selector.contains(part);
            ["!", "count(", "length(", "match(", "search(", "value("]
                .into_iter()
                .any(is_missing)
                || is_named(&[
                    "negative step",
                    "zero step",
                    "small step",
                    "step, min exact",
                ])
        }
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
#[ignore = "needs jsonpath-standard/jsonpath-compliance-test-suite in COTERIE_TEST_JSONPATH_SUITE"]
fn jsonpath_compliance_suite() {
    let suite = std::fs::read(folder("COTERIE_TEST_JSONPATH_SUITE").join("cts.json")).unwrap();
    let suite: Value = serde_json::from_slice(&suite).unwrap();
    let cases = suite["tests"].as_array().unwrap();
    let differing = Vec::from_iter(cases.iter().filter(|case| !conforms(case)));
    let unknown = Vec::from_iter(
        differing
            .iter()
            .filter(|case| !is_known_difference(case))
            .map(|case| &case["name"]),
    );
    assert!(unknown.is_empty(), "{unknown:?}");
    assert!(cases.len() - differing.len() >= 445);
}
