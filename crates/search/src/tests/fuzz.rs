//! Feeds each parser with shuffled pieces of valid input. Whatever one accepts must also run.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::store::{Store, Stored, slices, split};
use crate::{Addition, Command, Definition, InfoValue, Partial, Scope};

fn store() -> Store {
    Store::with(
        "SCHEMA t TEXT INDEXEMPTY PHONETIC dm:en g TAG INDEXMISSING SORTABLE n NUMERIC SORTABLE p GEO v VECTOR HNSW 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2",
        &[
            "a t `red shoes` g x,y n 1 p 1,2 v <1>",
            "b t `` n -inf v <2>",
            "c g x",
        ],
    )
}

/// Returns sequences of the arguments in a line, in which `;` ends each piece.
fn pieces(line: &str, most: usize) -> impl Strategy<Value = Vec<Vec<u8>>> + use<> {
    vec(select(Vec::from_iter(line.split(';').map(split))), 0..most)
        .prop_map(|pieces| pieces.concat())
}

/// Returns texts of the tokens in a line, with a few random bytes.
fn tokens(line: &str) -> impl Strategy<Value = Vec<u8>> + use<> {
    vec(
        prop_oneof![20 => select(split(line)), 1 => vec(any::<u8>(), 1)],
        0..9,
    )
    .prop_map(|tokens| tokens.concat())
}

/// A query must fail or succeed in both layouts, and a reply must be well formed.
fn check(store: &Store, command: Command, mut args: Vec<Vec<u8>>) -> Result<(), TestCaseError> {
    args.extend(split("PARAMS 4 q <1> s red"));
    if let Ok(query) = store.parse(command, &args) {
        prop_assert!(query.explain().ends_with('\n'));
        store.index.estimate(&query);
    }
    prop_assert_eq!(
        store.run(command, &args).is_ok(),
        store.run_sharded(command, &args).is_ok()
    );
    Ok(())
}

const QUERY: &str = r#"red ` ` ( ) { } [ ] | - ~ * % " ' w' \ $s $ @ : @t: @g:{ @n:[ @n>= 1 `1 2]` x} é 编 => =>{ $weight:2 $slop:0 ;
    ismissing(@g) `=>[KNN 2 @v $q]` `@v:[VECTOR_RANGE 1 $q]` `@p:[1 2 3 km]` "red" =>{$inorder:true} $phonetic:0"#;
const EXPRESSION: &str = r#"@n @g 1 1e308 -1 . 'a' '%' '%Y%z%+' " ( ) , + - / % ^ ! && == < $s inf null substr('ab', timefmt( parsetime( ,'%s')
    split( format( case( exists( month( contains( geodistance( ,1)"#;
const OPTIONS: &str = "LIMIT 1 1; LIMIT; 0; 18446744073709551615; SORTBY n; SORTBY t DESC; SORTBY 2 @n DESC; SORTBY 0; MAX 1; RETURN 1 t; \
    RETURN 2 t AS; WITHSORTKEYS; WITHSCORES; WITHPAYLOADS; NOCONTENT; LOAD *; LOAD 1 @t; LOAD 3 n AS g; ADDSCORES; GROUPBY 1 @g; GROUPBY 0; \
    REDUCE TOLIST 1 @g AS g; REDUCE COLLECT 2 FIELDS *; REDUCE QUANTILE 2 @n 1; APPLY 1 AS n; FILTER exists(@g); SLOP 0; INORDER; \
    SCORER TFIDF; SCORER BM25STD.NORM; INKEYS 0; INFIELDS 1 n; DIALECT 3; KNN 2 K 0; RANGE 2 RADIUS 1; COMBINE RRF 2 WINDOW 0; \
    COMBINE LINEAR 0; YIELD_SCORE_AS y; FILTER 1 red; HIGHLIGHT; SUMMARIZE; FIELDS 1 t; TAGS a b; FRAGS 0; LEN; SEPARATOR";
const SCHEMA: &str = "a TEXT; b AS c TAG; $.d NUMERIC; e GEO; v VECTOR HNSW 8 TYPE INT8 DIM 2 DISTANCE_METRIC IP M 2; SORTABLE; UNF; \
    NOINDEX; INDEXEMPTY; CASESENSITIVE; SEPARATOR ,; WEIGHT 0; PHONETIC dm:fr; AS; TAG; 2";

fn info_value() -> impl Strategy<Value = InfoValue> {
    let words = "index_name key_type HASH attributes identifier attribute type VECTOR TAG index algorithm name prefixes 0";
    select(split(words))
        .prop_map(InfoValue::Text)
        .prop_recursive(3, 40, 10, |inner| {
            vec(inner, 0..10).prop_map(InfoValue::List)
        })
}

proptest! {
    #[test]
    fn fuzz_queries(texts in vec(tokens(QUERY), 20), dialect in 1..3u8, chinese: bool) {
        let store = store();
        let options = split(&format!("DIALECT {dialect} LANGUAGE {}", if chinese { "chinese" } else { "english" }));
        for text in texts {
            check(&store, Command::Search, [vec![text], options.clone()].concat())?;
        }
    }

    #[test]
    fn fuzz_expressions(texts in vec(tokens(EXPRESSION), 20)) {
        let store = store();
        for text in texts {
            check(&store, Command::Aggregate, vec!["red".into(), "APPLY".into(), text])?;
        }
    }

    #[test]
    fn fuzz_options(lists in vec(pieces(OPTIONS, 5), 10), query in select(&["*", "`~red ~shoes`", "`*=>[KNN 2 @v $q AS d]`"][..])) {
        let store = store();
        for options in lists {
            check(&store, Command::Search, [split(query), options.clone()].concat())?;
            check(&store, Command::Aggregate, [split(query), options.clone()].concat())?;
            check(&store, Command::Hybrid, [split("SEARCH red VSIM @v $q"), options].concat())?;
        }
    }

    #[test]
    fn fuzz_definitions(
        options in pieces("ON JSON; PREFIX 1 a; FILTER @c; STOPWORDS 0; NOHL; LANGUAGE chinese; SCORE_FIELD a", 3),
        fields in pieces(SCHEMA, 5),
        value in vec(any::<u8>(), 0..6),
    ) {
        if let Ok(definition) = Definition::parse(&slices(&[split("idx"), options, split("SCHEMA"), fields].concat())) {
            prop_assert_eq!(&Definition::parse(&slices(&definition.to_args()))?, &definition);
            let mut store = Store::new(definition);
            store.put(b"a", Stored::Hash(split("a b $.d e v").into_iter().map(|name| (name, value.clone())).collect()), None);
            prop_assert_eq!(&store.ask(Command::Search, "*")[0], store.index.len());
        }
    }

    #[test]
    fn fuzz_additions(args in pieces("1; 0.5; REPLACE; PARTIAL; IF @n>1; IF (; LANGUAGE german; PAYLOAD; FIELDS; t red; n", 7)) {
        let (store, args) = (store(), slices(&args));
        if let Ok(addition) = Addition::parse(&args, store.index.definition()) {
            prop_assert!(!addition.fields.is_empty());
            addition.may_change(b"a", Stored::hash(&["n", "2"]).content())?;
        }
    }

    #[test]
    fn fuzz_info(field in info_value()) {
        let mut info = Vec::from_iter(split("index_name i key_type HASH attributes").into_iter().map(InfoValue::Text));
        info.push(InfoValue::List(vec![field]));
        if let Ok(definition) = Definition::from_info(&InfoValue::List(info)) {
            prop_assert_eq!(definition.name(), b"i");
        }
    }

    #[test]
    fn fuzz_partial_results(changes in vec(any::<(prop::sample::Index, u8)>(), 0..3)) {
        let store = store();
        let query = store.parse(Command::Search, &split("* SORTBY n WITHSCORES"))?;
        let mut bytes = store.encoded(&query, &Scope::all(0))?;
        changes.iter().for_each(|(at, byte)| *at.get_mut(&mut bytes) = *byte);
        match Partial::decode(&bytes, &store.pool).and_then(|partial| query.finish(vec![partial], &store.pool, &|| false)) {
            Ok(results) => results.write(&mut coterie_protocol::ReplyWriter::new(&mut Vec::new(), coterie_protocol::RespVersion::Resp3)),
            Err(_) => prop_assert!(!changes.is_empty()),
        }
    }
}
