//! Paths, and the limits of their work.

use proptest::prelude::*;

use super::models;
use crate::{Document, Exhausted, LEVELS_MAX, Path, PathError};

fn select(document: &str, path: &str) -> Result<String, Exhausted> {
    let document = Document::parse(document.as_bytes()).unwrap();
    let matches = Path::parse(path).unwrap().select(document.root())?;
    Ok(Vec::from_iter(matches.iter().map(|it| format!("{it:?}"))).join(" "))
}

#[test]
fn selectors_and_filters() {
    let document = r#"{"a":[0,1,2,3,4],"o":{"a":"Élan","b c":2.0,"it's":true},"min":3,
        "l":[{"n":1,"s":"foo"},{"n":2,"s":"bar","p":"^b"},{"n":null}]}"#;
    let cases = [
        ("$.a[1]", "1"),
        ("a[-1]", "4"),
        (".o.a", r#""Élan""#),
        (r#"["o"]['b c']"#, "2.0"),
        (r"$.o['it\'s','nothing','b c']", "true 2.0"),
        ("$.a[5]", ""),
        ("$.a[3,0,3]", "3 0 3"),
        ("$.a[1:3]", "1 2"),
        ("$.a[-2:]", "3 4"),
        ("$.a[::2]", "0 2 4"),
        ("$.a[3:1]", ""),
        ("$.o.*", r#""Élan" 2.0 true"#),
        ("$..a", r#"[0,1,2,3,4] "Élan""#),
        ("$..[0].n", "1"),
        ("$.a[?(@>=$.min)]", "3 4"),
        ("$.a[?@==0 || @>1 && @<3]", "0 2"),
        ("$.a[?((@==0 || @>1) && @<3 && @!=0)]", "2"),
        ("$.o[?(@==2)]", "2.0"),
        ("$.l[?(@.p)].n", "2"),
        ("$.l[?(@.s!='foo')].n", "2 null"),
        ("$.a[?(@==$.l[*].n)]", "1 2"),
        ("$.l[?(@.n==null)]", r#"{"n":null}"#),
        ("$.l[?(@.s<'c')].n", "2"),
        ("$.l[?(@.s=~@.p)].n", "2"),
        (r#"$.o[?(@=~"(?i)^é\\w+\\b")]"#, r#""Élan""#),
        ("$.l[?(@.s=~'(')]", ""),
        ("$.l[?(@==$.l[1])].n", "2"),
    ];
    for (path, matches) in cases {
        assert_eq!(select(document, path).unwrap(), matches, "{path}");
    }
}

#[test]
fn broken_paths_are_refused() {
    for path in [
        "",
        "$.",
        "$..",
        "$[",
        "$[a]",
        "$['a",
        "$[1,]",
        "$[::0]",
        "$.\na",
        "$[?(@[0,'0']==1)]",
        "$[?(@.a==)]",
        "$[?(@.a]",
        "$.a]",
    ] {
        assert!(
            matches!(Path::parse(path), Err(PathError::Syntax { .. })),
            "{path}"
        );
    }
    assert_eq!(
        Path::parse(&format!("$[?{}", "(".repeat(100_000))).unwrap_err(),
        PathError::TooDeep
    );
    assert_eq!(
        Path::parse(&format!("${}", "[?@".repeat(100_000))).unwrap_err(),
        PathError::TooDeep
    );
    assert_eq!(
        Path::parse(&".a".repeat(1 << 20)).unwrap_err(),
        PathError::TooLong
    );
}

#[test]
fn paths_that_explode_fail() {
    let deep = "[".repeat(LEVELS_MAX) + &"]".repeat(LEVELS_MAX);
    assert_eq!(
        select(&deep, "$..*").unwrap().split(' ').count(),
        LEVELS_MAX - 1
    );
    let restarting = format!("{}[?$", "[0]".repeat(100)).repeat(100);
    for path in [
        "..*".repeat(8),
        "[0,0]".repeat(60),
        "..[?$..[?$..[?$..*]]]".into(),
        restarting + &"]".repeat(100),
    ] {
        assert_eq!(select(&deep, &format!("${path}")), Err(Exhausted), "{path}");
    }
    assert_eq!(
        select(r#"["a"]"#, r"$[?@=~'(\\w{100}){100}']"),
        Err(Exhausted)
    );
}

pub fn paths() -> BoxedStrategy<String> {
    let segments = [
        ".a",
        ".b",
        "['']",
        "[0]",
        "[-1]",
        "[1,0,1]",
        "[1:]",
        "[::2]",
        ".*",
        ".*",
        "..*",
        "..a",
        "..[0]",
        "[?(@>0)]",
        "[?(@.a)]",
        "[?(@=~'a')]",
        "[?(@==$[0])]",
    ];
    let segments = prop::collection::vec(prop::sample::select(segments.to_vec()), 0..3);
    (prop::sample::select(&["$", "$", ""][..]), segments)
        .prop_map(|(root, it)| root.to_owned() + &it.concat())
        .boxed()
}

proptest! {
    #[test]
    fn fuzz_paths(model in models(), path in paths(), noise in r#"[$@.*\[\]()?:,'"\\<=~&| a1é-]{0,4}"#, at in 0..20usize) {
        let at = at.min(path.len());
        let (document, text) = (model.document(), format!("{}{noise}{}", &path[..at], &path[at..]));
        if let Ok(path) = Path::parse(&text) {
            for found in path.locate(document.root(), &crate::Budget::full()).unwrap_or_default().iter().take(20) {
                let normalized = Path::parse(str::from_utf8(&found.location().normalized()).unwrap()).unwrap();
                let again = normalized.select(document.root()).unwrap();
                prop_assert_eq!(Vec::from_iter(again.iter().map(|it| it.to_json())), [found.node.to_json()]);
            }
        }
    }
}
