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

/// The outcomes follow the source of RedisJSON 8.10, and are not recorded.
#[test]
fn the_filters_of_redis_8_10() {
    let document = r#"[{"n":1,"t":[],"s":"Élan","o":{},"f":false},
        {"n":2,"t":[7,8.0],"s":"bar","o":{"a":1,"b":[2]},"l":[{"v":1},{"v":5}]},
        {"n":3,"t":[2,4,4,4,5,5,7,9],"s":3,"x":-2.5}]"#;
    let cases = [
        ("!(@.n==2)", "1 3"),
        ("!@.n==2 && @.x", "3"),
        ("!!@.f || !@.o", "1 3"),
        ("@.n in [1,5,3.0]", "1 3"),
        ("@.s in ['bar', \"x\"]", "2"),
        ("7 in @.t", "2 3"),
        ("@.n in $[1].l[*].v", "1"),
        ("@.l[*].v in [5]", "2"),
        ("@.n in 1", ""),
        ("@.x nin [-2.5]", "1 2"),
        ("@.t subsetof [8,7,6]", "1 2"),
        ("@.s subsetof [3]", ""),
        ("@.t anyof [8,0]", "2"),
        ("@.t noneof [9]", "1 2"),
        ("@.s size 4 || @.o sizeof 2.5", "1 2"),
        ("@.t empty true", "1"),
        ("@.s empty false", "1 2"),
        ("@.t==[7,8.0]", "2"),
        ("@.t==[7,8]", ""),
        ("@.o=={'b':[2], 'a':0, 'a':1} || @.o=={}", "1 2"),
        ("@.n + 1 * 2==4", "2"),
        ("(@.n + 1) * 2==4", "1"),
        ("((@.n - 1) / 2==0.5 || 10-4-3==@.n)", "2 3"),
        ("@.n % 2==1", "1 3"),
        ("@.n / 0 || @.n % 0 || @.t + 1", ""),
        ("-@.x==2.5 && +@.n==3", "3"),
        ("@.n * 9223372036854775807>1e19", "2 3"),
        ("length(@.t)==0", "1"),
        ("@.s.length()==4", "1"),
        ("length(@.l[*])", ""),
        ("count(@.l[*])==2 || count(@.x)==1", "2 3"),
        ("value(@..v)==1 || value(@.f)", "1"),
        ("match(@.s,'a|bar') || match(@.s,'lan')", "2"),
        ("search(@.s,'lan')", "1"),
        ("!search(@.s,'a')", "3"),
        ("abs(@.x)==2.5 && floor(@.x)==-3 && ceiling(@.x)==-2", "3"),
        ("concat(@.s,'-',@.s)=='bar-bar'", "2"),
        ("sum(@.t)==15 && sum(@.l[*].v)==6", "2"),
        (
            "min(@.t)==2 && max(@.t)==9 && avg(@.t)==5 && stddev(@.t)==2",
            "3",
        ),
        ("sum(@.t)==0", ""),
        ("first(@.t)==7 && last(@.t)==8 && @.t.index(-2.9)==7", "2"),
        ("index(@.t,-3)", "3"),
        ("@.o.keys()", "2"),
        ("@['o']~ subsetof ['a']", "1"),
        ("keys(@.l[*]).length()==2 && @.o.keys()=='b'", "2"),
        ("@.t.append(1).append(@.n).sum()==18", "2"),
        ("append(@.n,@.l[*]).last().last().keys().first()=='v'", "2"),
        ("append(@.t,@.l[*].v).last().append(3).sum()==9", "2"),
        ("append(@.t,@.x)", "3"),
        // Redis 8.8 accepts these, so they keep its meaning.
        ("false", "1 2 3"),
        ("@.o~ || @.n+1 || @size", ""),
    ];
    for (condition, matches) in cases {
        let found = select(document, &format!("$[?({condition})].n"));
        assert_eq!(found.unwrap(), matches, "{condition}");
    }
    assert_eq!(select("[1,2,3]", "$[?@ in [3,1]]").unwrap(), "1 3");
    for condition in [
        "!!@",
        "@ in @",
        "(@)==1",
        "1==(@)",
        "-@",
        "1==abs(@)",
        "@==[]",
        "@[?{}]",
    ] {
        assert!(
            Path::parse(&format!("$[?{condition}]")).is_ok(),
            "{condition}"
        );
    }
}

#[test]
fn long_and_deep_expressions_are_bounded() {
    let sum = format!("$[?@{}==100001]", " + 1".repeat(100_000));
    assert_eq!(select("[1,2]", &sum).unwrap(), "1");
    let negated = format!("$[?{}@==1]", "!".repeat(100_001));
    assert_eq!(select("[1,2]", &negated).unwrap(), "2");
    for opening in ["abs(", "1+(", "[", "{'a':", "@.index(", "!("] {
        let path = format!("$[?1=={}", opening.repeat(1000)).replace("1==!", "!");
        assert_eq!(
            Path::parse(&path).unwrap_err(),
            PathError::TooDeep,
            "{opening}"
        );
    }
    let deepest = format!(
        "$[?{}@{}]",
        "0+1*abs(".repeat(LEVELS_MAX - 1),
        ")".repeat(LEVELS_MAX - 1)
    );
    assert_eq!(select("[1]", &deepest), Ok("1".into()));
    let text = format!("[\"{}\"]", "a".repeat(1 << 16));
    let growing = format!("$[?@{}]", ".concat(@)".repeat(1000));
    assert_eq!(select(&text, &growing), Err(Exhausted));
    // The operands of one candidate are freed before the next.
    let texts = format!("[{}]", [&text[1..text.len() - 1]; 40].join(","));
    assert_eq!(select(&texts, "$[?concat(@,@)=='']"), Ok(String::new()));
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
        "$.a.length()",
        "$[?later(@)]",
        "$[?length(@,1)]",
        "$[?concat()]",
        "$[?@.a in]",
        "$[?@.a inside [1]]",
        "$[?@==[1,]]",
        "$[?(@==1) + 1]",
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
        "[?(!@.a in [1,{'a':0}])]",
        "[?(-length(@) * 2<@.*.append($..*).last().index(0))]",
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
