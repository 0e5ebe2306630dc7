//! `FT.CREATE`, `FT.ALTER`, `FT.INFO` and `FT.TAGVALS`.

use coterie_base::working_memory::Consumer;
use coterie_protocol::RespVersion;
use serde_json::{Value as Json, json};

use super::store::{Store, define, reply, slices, split};
use crate::{Command, Definition, InfoValue, Query, Scope, Status};

const FULL: &str = "idx ON JSON PREFIX 2 a: b: FILTER `@n > 1` LANGUAGE german LANGUAGE_FIELD $.l SCORE 0.5 SCORE_FIELD $.s \
    NOFREQS STOPWORDS 1 Der SCHEMA $.t AS t TEXT WEIGHT 2.5 NOSTEM SORTABLE UNF $.n AS n NUMERIC SORTABLE NOINDEX \
    $.a AS sortable TAG $.b AS b TAG INDEXMISSING SEPARATOR ; CASESENSITIVE INDEXEMPTY WITHSUFFIXTRIE $.g GEO \
    $.v AS v VECTOR HNSW 12 TYPE FLOAT16 DIM 3 DISTANCE_METRIC COSINE M 8 EF_CONSTRUCTION 50 EF_RUNTIME 20 INDEXMISSING";

fn info_value(reply: &Json) -> InfoValue {
    match reply {
        Json::Array(items) => InfoValue::List(items.iter().map(info_value).collect()),
        Json::String(text) => InfoValue::Text(text.clone().into()),
        other => InfoValue::Text(other.to_string().into()),
    }
}

fn info(store: &Store, version: RespVersion) -> Json {
    reply(version, |writer| {
        store.index.write_info(&Status::default(), writer)
    })
}

#[test]
fn a_definition_survives_its_arguments_and_its_info() {
    let definition = define(FULL).unwrap();
    assert_eq!(
        Definition::parse(&slices(&definition.to_args())).unwrap(),
        definition
    );
    let info = info(&Store::new(definition.clone()), RespVersion::Resp2);
    assert_eq!(
        Definition::from_info(&info_value(&info)).unwrap(),
        definition
    );
}

#[test]
fn valkeys_info_is_understood() {
    let algorithm = json!([
        "name",
        "HNSW",
        "m",
        4,
        "ef_construction",
        20,
        "ef_runtime",
        5
    ]);
    let vector = json!([
        "capacity",
        10,
        "dimensions",
        2,
        "distance_metric",
        "L2",
        "data_type",
        "FLOAT32",
        "algorithm",
        algorithm
    ]);
    let info = json!([
        "index_name",
        "i",
        "index_definition",
        ["key_type", "HASH", "prefixes", ["p"], "default_score", "1"],
        "attributes",
        [
            [
                "identifier",
                "a",
                "attribute",
                "a",
                "type",
                "TAG",
                "SEPARATOR",
                "|",
                "CASESENSITIVE",
                "0",
                "size",
                "1"
            ],
            [
                "identifier",
                "t",
                "attribute",
                "t",
                "type",
                "TEXT",
                "WITH_SUFFIX_TRIE",
                "0",
                "NO_STEM",
                "1"
            ],
            [
                "identifier",
                "v",
                "attribute",
                "w",
                "type",
                "VECTOR",
                "index",
                vector
            ],
        ]
    ]);
    let expected = "i PREFIX 1 p SCHEMA a TAG SEPARATOR | t TEXT NOSTEM v AS w VECTOR HNSW 12 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 M 4 EF_CONSTRUCTION 20 EF_RUNTIME 5";
    assert_eq!(Definition::from_info(&info_value(&info)), define(expected));
}

#[test]
fn bad_definitions_are_refused() {
    let many = String::from_iter((0..1025).map(|field| format!(" f{field} TAG")));
    for (line, error) in [
        ("ON HASH", "No schema found"),
        ("SCHEMA", "Fields arguments are missing"),
        ("SCHEMA a", "Field `a` does not have a type"),
        ("SCHEMA a BLOB", "Invalid field type for field `a`"),
        ("SCHEMA a TAG a TEXT", "Duplicate field in schema - a"),
        (
            "PREFIX 99999999999 a",
            "Bad arguments for PREFIX: Expected an argument, but none provided",
        ),
        ("ON JSON SCHEMA $[ TAG", "Invalid JSONPath '$['"),
        ("SCHEMA a GEOSHAPE", "ERR GEOSHAPE is not supported"),
        (
            "SCHEMA a VECTOR FLAT 2 DIM 2",
            "Missing mandatory parameter: cannot create FLAT index without specifying TYPE argument",
        ),
        (
            &format!("SCHEMA{many}"),
            "The number of fields exceeds maximum of 1024",
        ),
    ] {
        assert_eq!(
            define(&format!("idx {line}")).unwrap_err().to_string(),
            error
        );
    }
}

#[test]
fn alter_adds_fields() {
    let (definition, args) = (
        define("idx SCHEMA a TAG").unwrap(),
        split("SCHEMA ADD a TEXT b NUMERIC"),
    );
    assert!(definition.alter(&slices(&args), false).is_err());
    assert_eq!(
        definition.alter(&slices(&args), true),
        define("idx SCHEMA a TAG b NUMERIC")
    );
}

#[test]
fn a_filter_selects_documents() {
    let mut store = Store::with(
        "FILTER `@age >= 18 && @__key != 'c'` SCHEMA t TAG",
        &["a age 18 t x", "b age 9 t y", "c age 30", "d t z"],
    );
    assert_eq!(store.keys("*"), "a");
    assert_eq!(
        store
            .index
            .tag_values(
                b"t",
                &Scope::all(0),
                &mut store.pool.reservation(Consumer::Query)
            )
            .unwrap(),
        [b"x"]
    );
    let definition = store.index.definition();
    assert!(definition.filtered().any(|it| it.name == b"age"));
    store.set("a age 17 t x");
    assert_eq!(store.keys("*"), "");
}

#[test]
fn a_bad_document_is_removed_counted_and_named() {
    let store = Store::with("SCHEMA n NUMERIC SORTABLE", &["a n 1", "b n 2", "a n many"]);
    let info = info(&store, RespVersion::Resp3);
    assert_eq!(
        (&info["num_docs"], &info["hash_indexing_failures"]),
        (&json!(1), &json!(1))
    );
    assert_eq!(info["Index Errors"]["last indexing error key"], "a");
    assert_eq!(
        info["Index Errors"]["last indexing error"],
        "Invalid numeric value: 'many' (field `n`)"
    );
    assert_eq!(
        info["attributes"],
        json!([{"identifier": "n", "attribute": "n", "type": "NUMERIC", "flags": ["SORTABLE", "UNF"]}])
    );
}

#[test]
fn an_earlier_index_answers_the_queries_that_name_no_added_field() {
    let store = Store::with("SCHEMA t TEXT g TAG", &["a t red g x u red n 1"]);
    let earlier = store.index.definition();
    let added = split(
        "SCHEMA ADD u TEXT h TAG INDEXMISSING n NUMERIC v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2",
    );
    let altered = earlier.alter(&slices(&added), false).unwrap().into();
    let total = |line: &str| {
        let args = split(&format!("{line} PARAMS 2 q <1> DIALECT 2"));
        let query = Query::parse(
            Command::Search,
            &slices(&args),
            &altered,
            &Default::default(),
        );
        let matches = store.index.find(&query.unwrap(), &Scope::all(0));
        matches.ok().map(|it| it.total)
    };
    for line in ["red", "@t:re*", "@g:{x} RETURN 2 u n", "* SORTBY u"] {
        assert_eq!(total(line), Some(1), "{line}");
    }
    for line in [
        "@u:red",
        "`red -@h:{xy*}`",
        "ismissing(@h)",
        "@n>0",
        "* SORTBY n",
        "red INFIELDS 1 u",
        "`*=>[KNN 1 @v $q]`",
    ] {
        assert_eq!(total(line), None, "{line}");
    }
}

#[test]
fn a_definition_extends_only_one_that_indexes_the_same() {
    let earlier = define("i FILTER @f>0 SCHEMA t TEXT").unwrap();
    for (options, extends) in [
        ("FILTER @f>0 SCHEMA t TEXT f NUMERIC", true),
        ("FILTER @f>0 SCHEMA t TEXT other AS f NUMERIC", false),
        ("FILTER @f>0 SCHEMA t TEXT SORTABLE", false),
        ("SCHEMA t TEXT f NUMERIC", false),
    ] {
        assert_eq!(
            define(&format!("i {options}")).unwrap().extends(&earlier),
            extends,
            "{options}"
        );
    }
}
