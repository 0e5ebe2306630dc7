//! The recordings that the default suite relies on are what the live servers answer.

use coterie_harness::Protocol;
use coterie_harness::scripts::{Script, compare_all};

fn differences(script: &Script) -> Vec<String> {
    let run = |protocol| script.differences_from_recording(script.reference_options(), protocol);
    Protocol::BOTH.map(run).concat()
}

/// With `COTERIE_TEST_RECORD`, outdated recordings are written anew first. A reply that varies between runs then fails.
fn check(is_wanted: fn(&Script) -> bool) {
    let scripts = Vec::from_iter(Script::all().into_iter().filter(is_wanted));
    if std::env::var_os("COTERIE_TEST_RECORD").is_some() {
        let outdated = scripts.iter().filter(|it| !differences(it).is_empty());
        outdated.for_each(Script::record);
    }
    compare_all(&scripts, differences);
}

#[test]
fn are_the_replies_of_the_live_servers() {
    check(|script| !script.needs_modules());
}

#[test]
#[ignore = "needs the modules of Redis: tests/run modules"]
fn are_the_replies_of_the_live_modules() {
    check(Script::needs_modules);
}
