//! `FT.SPELLCHECK` gives the same corrections on one node and on several.

use std::collections::BTreeSet;

use coterie_base::working_memory::Consumer;
use coterie_protocol::RespVersion;
use proptest::prelude::*;
use serde_json::{Value as Json, json};

use super::store::{PARTITIONS, Store, reply, slices, split};
use crate::{Error, Scope, Settings, SpellCheck};

fn store() -> Store {
    Store::with(
        "SCHEMA t TEXT u TEXT g TAG",
        &[
            "a t `hello world`",
            "b t hello g held",
            "c u `help “world”`",
            "d t other",
        ],
    )
}

fn reports(store: &Store, check: &SpellCheck, is_sharded: bool) -> Result<Vec<Vec<u8>>, Error> {
    let memory = &mut store.pool.reservation(Consumer::Query);
    let mut report = |partitions: Option<&dyn Fn(u16) -> bool>| {
        let scope = Scope {
            partitions,
            ..Scope::all(0)
        };
        store.index.check_spelling(check, &scope, memory)
    };
    match is_sharded {
        true => (0..PARTITIONS)
            .map(|led| report(Some(&|it| it == led)))
            .collect(),
        false => Ok(vec![report(None)?]),
    }
}

fn parse(store: &Store, args: &[Vec<u8>]) -> Result<SpellCheck, Error> {
    SpellCheck::parse(
        &slices(args),
        store.index.definition(),
        &Settings::default(),
    )
}

/// Returns the reply or the error's text. The dictionary `extra` exists.
#[track_caller]
fn check_as(version: RespVersion, args: &[Vec<u8>]) -> Json {
    let (store, extra) = (store(), BTreeSet::from_iter(split("Helm help wrld")));
    let [whole, sharded] = [false, true].map(|is_sharded| {
        let check = parse(&store, args)?;
        let dictionary = |name: &[u8]| (name == b"extra").then_some(&extra);
        let reports = reports(&store, &check, is_sharded)?;
        let corrections = check.finish(&reports, &dictionary, (&store.pool, &|| false))?;
        Ok::<_, Error>(reply(version, |it| corrections.write(it)))
    });
    assert_eq!(whole, sharded);
    whole.unwrap_or_else(|error| json!(error.to_string()))
}

#[track_caller]
fn check(line: &str) -> Json {
    let reply = check_as(RespVersion::Resp3, &split(line));
    reply.get("results").cloned().unwrap_or(reply)
}

#[test]
fn near_words_are_ranked_by_their_share_of_the_documents() {
    assert_eq!(check("held"), json!({"held": [{"help": 0.25}]}));
    assert_eq!(
        check("held DISTANCE 2"),
        json!({"held": [{"hello": 0.5}, {"help": 0.25}]})
    );
    assert_eq!(
        check("@t:held DISTANCE 2"),
        json!({"held": [{"hello": 0.5}]})
    );
    assert_eq!(
        check_as(RespVersion::Resp2, &split("`zzz Hallo hallo`")),
        json!([["TERM", "zzz", []], ["TERM", "hallo", [["0.5", "hello"]]]])
    );
}

#[test]
fn only_whole_words_that_no_document_has_are_checked() {
    assert_eq!(
        check("`help the xy hel* %wrld% @g:{hold} “world”`"),
        json!({})
    );
    assert_eq!(
        check("“wrld” DISTANCE 3"),
        json!({"wrld": [{"world": 0.5}, {"help": 0.25}]})
    );
}

#[test]
fn dictionaries_add_and_remove_words() {
    let included = json!({"held": [{"help": 0.25}, {"helm": 0.0}]});
    assert_eq!(check("held TERMS INCLUDE extra"), included);
    assert_eq!(
        check("`held wrld` TERMS EXCLUDE extra"),
        json!({"held": []})
    );
    assert_eq!(
        check("held TERMS INCLUDE none"),
        "Dict does not exist: none"
    );
}

#[test]
fn input_past_a_limit_is_refused() {
    assert_eq!(check("held DISTANCE 5"), "DISTANCE must be between 1 and 4");
    let words = Vec::from_iter((0..1025).map(|it| format!("word{it}"))).join(" ");
    assert_eq!(
        check(&format!("`{words}`")),
        "The number of words exceeds maximum of 1024"
    );
}

proptest! {
    #[test]
    fn fuzz_options_of_spelling(words in prop::collection::vec(prop::sample::select(split(
        "held -wrld|é @u:hell DISTANCE 0 2 TERMS INCLUDE EXCLUDE extra DIALECT"
    )), 0..6)) {
        let reply = check_as(RespVersion::Resp2, &words);
        prop_assert!(reply.is_array() || reply.is_string());
    }

    #[test]
    fn fuzz_reports_of_spelling(changes in prop::collection::vec(any::<(prop::sample::Index, u8)>(), 0..3)) {
        let store = store();
        let check = parse(&store, &split("`held hello` DISTANCE 2"))?;
        let mut reports = reports(&store, &check, false)?;
        changes.iter().for_each(|(at, byte)| *at.get_mut(&mut reports[0]) = *byte);
        let outcome = check.finish(&reports, &|_| None, (&store.pool, &|| false));
        prop_assert!(outcome.is_ok() || !changes.is_empty());
    }
}
