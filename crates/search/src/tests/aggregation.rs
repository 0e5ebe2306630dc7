//! The steps, functions and cursors of `FT.AGGREGATE`.

use coterie_protocol::RespVersion;
use serde_json::{Value as Json, json};

use super::store::{Store, reply, split};
use crate::Command::Aggregate;

fn fruits() -> Store {
    Store::with(
        "SCHEMA name TEXT color TAG SORTABLE n NUMERIC SORTABLE",
        &[
            "a name Apple color Red n 10 uses `pie, juice`",
            "b name Cherry color red n 3 uses pie",
            "c name Lemon color yellow n 8",
            "d name Fig",
        ],
    )
}

#[test]
fn reducers() {
    let store = fruits();
    for (reducer, expected) in [
        ("COUNT 0", json!("4")),
        ("COUNT_DISTINCT 1 @color", json!("2")),
        ("SUM 1 @n", json!("21")),
        ("MIN 1 @n", json!("3")),
        ("MAX 1 n", json!("10")),
        ("AVG 1 @n", json!("7")),
        ("STDDEV 1 @n", json!("3.60555127546")),
        ("QUANTILE 2 @n 0.5", json!("8")),
        ("TOLIST 1 @color", json!(["red", "yellow"])),
        ("FIRST_VALUE 4 @name BY @n ASC", json!("Cherry")),
        (
            "COLLECT 10 FIELDS 1 @name SORTBY 2 @n DESC LIMIT 1 1",
            json!([["name", "Lemon"]]),
        ),
    ] {
        assert_eq!(
            store.ask(Aggregate, &format!("* GROUPBY 0 REDUCE {reducer} AS x")),
            json!([1, ["x", expected]]),
            "{reducer}"
        );
    }
    let sample = &store.ask(Aggregate, "* GROUPBY 0 REDUCE RANDOM_SAMPLE 2 @name 2")[1];
    assert_eq!(sample[0], "__generated_aliasrandom_samplename,2");
    assert!(sample[1].as_array().unwrap().len() == 2 && sample[1][0] != sample[1][1]);
}

#[test]
fn steps_follow_each_other() {
    let store = fruits();
    let line =
        "* GROUPBY 1 @color REDUCE COUNT 0 AS count APPLY @count*2 AS twice SORTBY 2 @color DESC";
    let row = |color: Json, count, twice| json!(["color", color, "count", count, "twice", twice]);
    assert_eq!(
        store.ask(Aggregate, line),
        json!([
            3,
            row(json!("yellow"), "1", "2"),
            row(json!("red"), "2", "4"),
            row(Json::Null, "1", "2")
        ])
    );
    let line = "* LOAD 1 uses FILTER exists(@uses) APPLY split(@uses) AS use GROUPBY 1 @use REDUCE SUM 1 @n AS n";
    assert_eq!(
        store.ask(Aggregate, line),
        json!([2, ["use", "pie", "n", "13"], ["use", "juice", "n", "10"]])
    );
    assert_eq!(
        store.ask(Aggregate, "* LIMIT 1 1 SORTBY 1 @name"),
        json!([4, ["name", "Cherry"]])
    );
    assert_eq!(
        store.ask(Aggregate, "* LOAD 3 @__key AS k SORTBY 1 @n MAX 1"),
        json!([4, ["k", "b", "n", "3"]])
    );
    assert_eq!(
        store.ask(Aggregate, "fig LOAD * APPLY upper(@name) AS up"),
        json!([1, ["name", "Fig", "up", "FIG"]])
    );
    assert_eq!(
        store.ask(Aggregate, "* FILTER @name"),
        "Property `name` not loaded nor in pipeline"
    );
}

#[test]
fn leaders_send_groups_instead_of_rows() {
    let mut store = fruits();
    (0..300).for_each(|number| store.set(&format!("k{number} color red n {number}")));
    let line = "@color:{red} GROUPBY 1 @color REDUCE AVG 1 @n AS mean REDUCE COUNT 0 AS count";
    assert_eq!(
        store.ask(Aggregate, line),
        json!([1, ["color", "red", "mean", "148.552980132", "count", "302"]])
    );
    let query = store.parse(Aggregate, &split(line)).unwrap();
    let scope = crate::Scope {
        alone: false,
        ..crate::Scope::all(0)
    };
    assert!(store.encoded(&query, &scope).unwrap().len() < 100);
}

#[test]
fn expressions() {
    let store = fruits();
    for (expression, expected) in [
        ("1 + 2 * 3 ^ 2 - 8 / 2 / 2", "17"),
        ("-@n % 4", "-2"),
        ("1 < 2 && !(@color != 'red') || 0", "1"),
        ("1 / 3 * 1e-7", "3.33333333333e-08"),
        ("637387878524969984 * 10", "6373878785249699840"),
        ("case(@n > 5, 'many', 'x' + 1)", "many"),
        ("format('%s is 100%% %s', @n, $p)", "10 is 100% @n"),
        (
            "timefmt(month(parsetime('2024-02-29 13:05', '%Y-%m-%d %H:%M')))",
            "2024-02-01T00:00:00Z",
        ),
        ("dayofyear(1709211900) + dayofweek(1709211900)", "63"),
        (
            "geodistance('13.361389,38.115556', 15.087269, 37.502669)",
            "166274.26",
        ),
        ("strlen(to_str(to_number('12.50')))", "4"),
    ] {
        let answer = store.ask(
            Aggregate,
            &format!("apple APPLY `{expression}` AS x PARAMS 2 p @n"),
        );
        assert_eq!(
            answer[1].as_array().and_then(|row| row.last()),
            Some(&json!(expected)),
            "{expression}: {answer}"
        );
    }
    let nested = format!(
        "apple APPLY {}1{} AS x",
        "abs(".repeat(127),
        ")".repeat(127)
    );
    assert_eq!(store.ask(Aggregate, &nested), json!([1, ["x", "1"]]));
    let doubling = format!(
        "apple APPLY 'a' AS x {}",
        "APPLY format('%s%s',@x,@x) AS x ".repeat(40)
    );
    assert_eq!(
        store.ask(Aggregate, &doubling),
        "The length of a formatted text exceeds maximum of 1048576"
    );
}

#[test]
fn a_cursor_returns_pages() {
    let (store, args) = (
        fruits(),
        split("* WITHCURSOR COUNT 3 MAXIDLE 500.0 LOAD 1 @__key"),
    );
    let options = store.parse(Aggregate, &args).unwrap().cursor().unwrap();
    assert_eq!((options.count, options.max_idle), (3, Some(500)));
    let mut results = store.results(Aggregate, &args).unwrap();
    let mut page = |remains| {
        reply(RespVersion::Resp2, |writer| {
            assert_eq!(results.write_page(3, 7, writer), remains)
        })
    };
    assert_eq!(
        page(true),
        json!([[4, ["__key", "a"], ["__key", "b"], ["__key", "c"]], 7])
    );
    assert_eq!(page(false), json!([[4, ["__key", "d"]], 0]));
}

#[test]
fn a_row_with_an_empty_list_joins_the_group_without_a_key() {
    let store = Store::with("SCHEMA g TAG SORTABLE", &["a g x", "b g ,"]);
    assert_eq!(
        store.ask(
            Aggregate,
            "* APPLY split(@g) AS l GROUPBY 1 @l REDUCE COUNT 0 AS n"
        ),
        json!([2, ["l", "x", "n", "1"], ["l", null, "n", "1"]])
    );
}
