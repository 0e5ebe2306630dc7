//! The working memory of queries, and the steps that nodes run before a merge.

use super::store::{Store, split};
use crate::Command::{Aggregate, Search};
use crate::Error;

/// Aggregations with small results.
const SMALL: &[&str] = &[
    "GROUPBY 1 @g REDUCE AVG 1 @n REDUCE MIN 1 @n REDUCE COUNT 0",
    "APPLY @n%7 AS d FILTER @d>1 GROUPBY 1 @g REDUCE TOLIST 1 @d REDUCE COUNT_DISTINCT 1 @d",
    "APPLY @n%7 AS d GROUPBY 1 @d REDUCE FIRST_VALUE 4 @n BY @g DESC REDUCE FIRST_VALUE 1 @n",
    "APPLY @n%7 AS d GROUPBY 0 REDUCE COLLECT 11 FIELDS 2 @d @g DISTINCT SORTBY 1 @g LIMIT 2 9",
    "FILTER @n<99 GROUPBY 1 @g REDUCE STDDEV 1 @n REDUCE QUANTILE 2 @n 0.3",
    "APPLY @n%7 AS d SORTBY 2 @d @g APPLY @n+1 AS m LIMIT 5 20",
    "FILTER @n>10 LIMIT 3 10",
    "SORTBY 2 @n DESC MAX 10",
];

fn store(count: usize) -> Store {
    let mut store = Store::with("SCHEMA g TAG SORTABLE n NUMERIC SORTABLE t TEXT", &[]);
    (0..count).for_each(|it| store.set(&format!("k{it} g {} n {it} t `all w{it}`", it % 4)));
    store
}

#[test]
fn pushdown_changes_no_answer() {
    let mut store = store(200);
    for steps in SMALL {
        let [without, with] = [false, true].map(|has_pushdown| {
            store.has_pushdown = has_pushdown;
            store.ask(Aggregate, &format!("* {steps}"))
        });
        assert!(with.is_array(), "{steps}: {with}");
        assert_eq!(with, without, "{steps}");
    }
}

#[test]
fn only_queries_that_hold_many_rows_need_memory() {
    let store = store(2000);
    store.pool.set_limit(0);
    for steps in SMALL {
        let answer = store.ask(Aggregate, &format!("* {steps}"));
        assert!(answer.is_array(), "{steps}: {answer}");
    }
    for (command, line) in [
        (Search, "all LIMIT 0 0"),
        (Search, "`@n:[0 inf]` LIMIT 0 0"),
        (Aggregate, "*"),
        (Aggregate, "* GROUPBY 1 @n LIMIT 0 1"),
        (Aggregate, "* GROUPBY 0 REDUCE COUNT_DISTINCT 1 @n"),
        (Aggregate, "* GROUPBY 0 REDUCE TOLIST 1 @n LIMIT 0 0"),
    ] {
        let outcome = store.run(command, &split(line));
        assert!(matches!(outcome, Err(Error::Memory(_))), "{line}");
    }
}
