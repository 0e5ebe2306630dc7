//! The query language, scores and replies of `FT.SEARCH`.

use coterie_protocol::RespVersion;
use serde_json::json;

use super::store::{Store, Stored, reply, split};
use crate::Command::{Aggregate, Search};
use crate::{Error, Scope};

fn products() -> Store {
    Store::with(
        "PREFIX 1 p SCHEMA title TEXT SORTABLE body TEXT INDEXEMPTY tags TAG INDEXMISSING price NUMERIC place GEO",
        &[
            "p1 title `Red running shoes` body `for the road` tags `Sport, out-door` price 80 place -0.441,51.458",
            "p2 title `Blue shoes` body `they run small` tags sport price 40.5 place `-0.1, 51.2`",
            "p3 title `Shoes, red` body `` price -5",
            "q4 title `Red shoes` price 1",
        ],
    )
}

#[test]
fn words_phrases_and_patterns() {
    products().check(&[
        ("`red shoes`", "p3 p1"),
        ("`RED -running`", "p3"),
        ("runs", "p1 p2"),
        ("run VERBATIM", "p2"),
        ("@title:run", "p1"),
        ("run INFIELDS 1 body", "p2"),
        ("`\"running shoes\"`", "p1"),
        ("`\"shoes running\"`", ""),
        ("`red shoes` SLOP 0", "p3"),
        ("`red shoes` SLOP 1 INORDER", "p1"),
        ("`(red shoes)=>{$slop: 5; $inorder: true}`", "p1"),
        ("`shoes ~small`", "p2 p3 p1"),
        ("`the`", ""),
        ("`blu* *oes *mal* w'r?n' %smell%`", "p2"),
        ("b*", ""),
        ("`@body:\"\"`", "p3"),
        ("`$word` PARAMS 2 word `red | blue`", ""),
        ("`$word*` PARAMS 2 word BLU", "p2"),
        ("shoes INKEYS 2 p2 q4", "p2"),
    ]);
}

#[test]
fn tags_numbers_and_places() {
    products().check(&[
        ("@tags:{SPORT}", "p1 p2"),
        ("`@tags:{ out\\-door | none }`", "p1"),
        (
            "`@tags:{\"out-door\"} @tags:{out*} @tags:{*door} @tags:{o*r}`",
            "p1",
        ),
        ("@tags:{$tag} PARAMS 2 tag `sport} | *`", ""),
        ("ismissing(@tags)", "p3"),
        ("`@price:[(40.5 +inf]`", "p1"),
        ("`@price:[-$low 40.5]` PARAMS 2 low 5", "p2 p3"),
        ("`@price>=40.5 @price!=80`", "p2"),
        ("@price:[-5]", "p3"),
        ("`@place:[-0.44 51.45 10 km]`", "p1"),
        (
            "* GEOFILTER place -0.44 51.45 100 km FILTER price (40.5 inf",
            "p1",
        ),
    ]);
}

#[test]
fn dialects_group_differently() {
    products().check(&[
        ("`@title:blue small`", "p2"),
        ("`@title:blue small` DIALECT 1", ""),
        ("`-red road`", ""),
        ("`-red road` DIALECT 1", "p2 p3"),
        ("`@price:[80 80] red | blue` SORTBY price", "p2 p1"),
        ("`@price:[80 80] red | blue` DIALECT 1", "p1"),
        (
            "`((-(@tags:{sport})) (@price:[-inf 0]))| (@price:[80 80])` DIALECT 1",
            "p1 p3",
        ),
        ("@none:red DIALECT 1", ""),
        ("(*) DIALECT 1", "Syntax error at offset 1 near *"),
    ]);
}

#[test]
fn errors_name_their_cause() {
    products().check(&[
        ("@none:red", "Unknown field at offset 0 near none"),
        (
            "@title:{red}",
            "Expected a TAG field at offset 0 near title",
        ),
        ("`@tags:(@price:[0 1])`", "Syntax error at offset 7 near @"),
        ("`red )`", "Syntax error at offset 4 near )"),
        ("$word", "No such parameter `word`"),
        (
            "@title:''",
            "Use `INDEXEMPTY` in field creation in order to index and query for empty strings",
        ),
        (
            "ismissing(@price)",
            "'ismissing' requires field 'price' to be defined with 'INDEXMISSING'",
        ),
        ("* LIMIT 0 1000001", "LIMIT exceeds maximum of 1000000"),
        ("* SORTBY none", "Property `none` not loaded nor in schema"),
        (
            "* EXPANDER x",
            "EXPANDER must be DEFAULT, SBSTEM, SYNONYM or PHONETIC",
        ),
        (
            &"(".repeat(100_000),
            "The depth of nesting exceeds maximum of 128",
        ),
        (
            &format!("`{}red{}`", "-(blue | ".repeat(63), ")".repeat(63)),
            "",
        ),
    ]);
}

#[test]
fn sorting_puts_missing_values_last() {
    products().check(&[
        ("* SORTBY price DESC", "p1 p2 p3"),
        ("* SORTBY title LIMIT 1 5", "p1 p3"),
        ("* SORTBY tags", "p1 p2 p3"),
        ("* SORTBY tags DESC LIMIT 0 2", "p2 p1"),
        ("* LIMIT 2 1", "p3"),
    ]);
}

/// The expected scores are those that redis-py's tests assert.
#[test]
fn scores_are_those_of_redis() {
    let alice = "Quick alice was beginning to get very tired of sitting by her quick sister on the bank, and of having nothing to do.";
    let store = Store::with(
        "SCHEMA t TEXT",
        &[
            "a t `The quick brown fox jumps over the lazy dog`",
            &format!("b t `{alice}`"),
        ],
    );
    let best = |scorer| {
        store.ask(
            Search,
            &format!("quick NOCONTENT WITHSCORES SCORER {scorer}"),
        )[2]
        .clone()
    };
    for (scorer, score) in [
        ("TFIDF", "1"),
        ("TFIDF.DOCNORM", "0.14285714285714285"),
        ("BM25", "0.2247190"),
        ("DISMAX", "2"),
        ("BM25STD", "0.229"),
    ] {
        assert!(
            best(scorer).as_str().unwrap().starts_with(score),
            "{scorer} gives {}",
            best(scorer)
        );
    }
}

#[test]
fn weights_raise_scores() {
    let store = Store::with(
        "SCORE_FIELD s SCHEMA t TEXT u TEXT WEIGHT 5",
        &["a t cat u dog", "b t dog u cat", "c t cat u dog s 0.1"],
    );
    store.check(&[
        ("cat", "b a c"),
        ("`@t:cat=>{$weight:100} | @u:cat`", "a c b"),
    ]);
}

#[test]
fn languages_stem_and_split() {
    let lines = [
        "a t `Die Kinder spielen` l german",
        "b t 我喜欢编程 l chinese",
        "c t ÉCOLE\\-X",
    ];
    Store::with("LANGUAGE_FIELD l STOPWORDS 1 die SCHEMA t TEXT", &lines).check(&[
        ("Kindern LANGUAGE german", "a"),
        ("Kindern", ""),
        ("die", ""),
        ("编程 LANGUAGE chinese", "b"),
        ("程编 LANGUAGE chinese", ""),
        ("école\\-x", "c"),
    ]);
}

#[test]
fn replies_in_both_protocols() {
    let store = products();
    let line = "blue WITHSCORES SCORER DISMAX WITHPAYLOADS WITHSORTKEYS SORTBY price RETURN 5 title AS t price none";
    assert_eq!(
        store.ask(Search, line),
        json!([
            1,
            "p2",
            "1",
            null,
            "#40.5",
            ["t", "Blue shoes", "price", "40.5"]
        ])
    );
    let results = store.results(Search, &split(line)).unwrap();
    let result = json!({
        "id": "p2", "score": 1.0, "payload": null, "sortkey": "#40.5",
        "extra_attributes": {"t": "Blue shoes", "price": "40.5"}, "values": [],
    });
    assert_eq!(
        reply(RespVersion::Resp3, |writer| results.write(writer)),
        json!({"attributes": [], "format": "STRING", "results": [result], "total_results": 1, "warning": []})
    );
    assert_eq!(store.ask(Search, "shoes LIMIT 0 0"), json!([3]));
    let explained = store
        .parse(Search, &split("`shoes @price:[0 10]`"))
        .unwrap()
        .explain();
    let union = "  UNION {\n    shoes\n    +shoe(expanded)\n    shoe(expanded)\n  }\n";
    assert_eq!(
        explained,
        format!("INTERSECT {{\n{union}  NUMERIC {{0.000000 <= @price <= 10.000000}}\n}}\n")
    );
}

#[test]
fn documents_have_many_values() {
    let store = Store::with(
        "ON JSON SCHEMA $.t AS t TEXT $..tag AS tag TAG $.n[*] AS n NUMERIC",
        &[
            r#"a {"t":["one two","three"],"tag":"x,y","n":[1,9],"o":{"tag":true}}"#,
            r#"b {"t":null,"tag":["x"],"n":[5]}"#,
        ],
    );
    store.check(&[
        ("`one three`", "a"),
        ("`\"two three\"`", ""),
        ("@tag:{x}", "b"),
        ("@tag:{true}", "a"),
        ("`@n:[8 9]`", "a"),
    ]);
    assert_eq!(
        store.ask(Search, "one RETURN 3 n $.o tag"),
        json!([1, "a", ["n", "1", "$.o", "{\"tag\":true}", "tag", "x,y"]])
    );
    assert_eq!(
        store.ask(Search, "one RETURN 1 n DIALECT 3"),
        json!([1, "a", ["n", "[1,9]"]])
    );
    assert_eq!(
        store.ask(Search, "@n:[5] DIALECT 3"),
        json!([1, "b", ["$", r#"[{"t":null,"tag":["x"],"n":[5]}]"#]])
    );
}

#[test]
fn a_changed_hit_is_checked_again() {
    let store = products();
    let query = store.parse(Search, &split("blue SORTBY price")).unwrap();
    let hit = &store.index.find(&query, &Scope::all(0)).unwrap().hits[0];
    let holds = |fields| query.still_matches(hit, Stored::hash(&split(fields)).content());
    assert!(holds("title `blue boots` price 40.5"));
    assert!(!holds("title `green boots` price 40.5"));
    assert!(!holds("title `blue boots` price 41"));
}

#[test]
fn long_queries_are_foreseen_and_stopped() {
    let mut store = Store::with("SCHEMA t TEXT", &[]);
    (0..5000).for_each(|number| store.set(&format!("k{number} t `common word{number}`")));
    let parse = |line| store.parse(Search, &split(line)).unwrap();
    let stopped = Scope {
        stop: &|| true,
        ..Scope::all(0)
    };
    for line in ["common", "*or*", "%%ward%%", "-word1"] {
        assert_eq!(
            store.index.find(&parse(line), &stopped).err(),
            Some(Error::Timeout),
            "{line}"
        );
        assert!(
            store.index.estimate(&parse(line)) > 20 * store.index.estimate(&parse("word7")),
            "{line}"
        );
    }
}

#[test]
fn all_documents_are_ranked_by_their_score_field() {
    let lines = ["a t x s 0.2", "b t `x x x` s 0.9", "c t x s 0.5"];
    Store::with("SCORE_FIELD s SCHEMA t TEXT", &lines).check(&[("*", "b c a")]);
}

#[test]
fn scores_are_normalized_by_the_best_of_all_leaders() {
    let lines = ["a t `x y y y` n 1", "b t `x x` n 2", "c t `x y` n 3"];
    let store = Store::with("SCHEMA t TEXT n NUMERIC", &lines);
    // Each of these compares the layouts.
    store.check(&[("x SCORER BM25STD.NORM", "b c a")]);
    let first = store.ask(
        Search,
        "x SCORER BM25STD.NORM WITHSCORES SORTBY n LIMIT 0 1",
    );
    assert!(first[2].as_str().is_some_and(|it| it.starts_with("0.")));
    let best = "x SCORER BM25STD.NORM ADDSCORES FILTER @__score==1 GROUPBY 0 REDUCE COUNT 0 AS n";
    assert_eq!(store.ask(Aggregate, best), json!([1, ["n", "1"]]));
}
