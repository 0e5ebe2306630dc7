//! Updates, removals and compaction.

use super::store::{Store, Stored, partition, split};
use crate::Command::Search;
use crate::Scope;

#[test]
fn only_a_change_of_an_indexed_field_moves_a_document() {
    let mut store = Store::with("SCHEMA t TAG", &["a t x", "b t x"]);
    store.put(b"a", Stored::hash(&["t", "x", "other", "1"]), Some(50));
    let order = |store: &Store| {
        store
            .run(Search, &split("* NOCONTENT"))
            .unwrap()
            .to_string()
    };
    assert_eq!(order(&store), r#"[2,"a","b"]"#);
    assert_eq!(store.index.stamp(b"a").unwrap().version, 3);
    store.now = 50;
    assert_eq!(order(&store), r#"[1,"b"]"#);
    assert_eq!(store.index.count(&Scope::all(50)), 1);
    store.set("a t y");
    assert_eq!(order(&store), r#"[2,"b","a"]"#);
}

#[test]
fn documents_are_counted_without_visiting_each() {
    let mut store = Store::with("SCHEMA t TAG", &[]);
    for write in 0..3000 {
        let (key, tag) = (format!("k{}", write % 1000), (write / 2000).to_string());
        let expires_at = (write % 97 == 0).then_some(50 + write % 2);
        store.put(key.as_bytes(), Stored::hash(&["t", &tag]), expires_at);
        if write % 7 == 0 {
            store.remove(key.as_bytes());
        }
    }
    let visits = std::cell::Cell::new(0);
    let is_answered = |partition| {
        visits.set(visits.get() + 1);
        partition != 1
    };
    let scope = Scope {
        partitions: Some(&is_answered),
        ..Scope::all(50)
    };
    let stamps = store.index.keys().map(|it| it.1);
    let live = stamps.filter(|it| it.partition != 1 && it.expires_at != Some(50));
    assert_eq!(store.index.count(&scope), live.count());
    assert!(visits.get() < 50, "{visits:?}");
}

#[test]
fn memory_stays_bounded_under_churn_and_returns_afterwards() {
    let mut store = Store::with("SCHEMA t TEXT id TAG n NUMERIC", &[]);
    let empty = store.index.memory();
    let mut first = 0;
    for write in 0..40_000 {
        // Every tenth key is written only once, so old blocks keep a few live entries.
        let key = if write >= 3000 && write % 10 == 0 {
            1
        } else {
            write % 3000
        };
        store.set(&format!(
            "k{key} t `common common walking{} words{write}s` id {write} n {write}",
            write % 7
        ));
        if write == 2999 {
            first = store.index.memory();
        }
    }
    assert!(
        store.index.memory() < first * 3 / 2,
        "{} after {first}",
        store.index.memory()
    );
    while store.index.maintain() {}
    assert_eq!(
        store.ask(Search, "`\"common common\" -@n:[3000 inf]` LIMIT 0 0")[0],
        300
    );
    store.index.remove_partitions(|it| it == 0);
    assert!(store.index.keys().all(|(key, _)| partition(key) != 0));
    assert_eq!(store.ask(Search, "common LIMIT 0 0")[0], store.index.len());
    store.index.remove_partitions(|it| it > 0);
    assert_eq!((store.index.memory(), store.index.garbage()), (empty, 0));
}
