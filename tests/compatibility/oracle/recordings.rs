//! The recordings that the default suite relies on are what the live servers answer.

use coterie_harness::Protocol;
use coterie_harness::scripts::{Script, compare_all};

fn differences(script: &Script) -> Vec<String> {
    let Some(options) = script.reference_options() else {
        println!("{} needs COTERIE_TEST_REDIS_MODULES", script.name);
        return Vec::new();
    };
    let run = |protocol| script.differences_from_recording(options.clone(), protocol);
    Protocol::BOTH.map(run).concat()
}

/// With `COTERIE_TEST_RECORD`, outdated recordings are written anew first. A reply that varies between runs then fails.
#[test]
fn are_the_replies_of_the_live_servers() {
    let scripts = Script::all();
    if std::env::var_os("COTERIE_TEST_RECORD").is_some() {
        let outdated = scripts.iter().filter(|it| !differences(it).is_empty());
        outdated.for_each(Script::record);
    }
    compare_all(&scripts, differences);
}
