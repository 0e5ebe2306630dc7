//! No command that reads or writes data escapes the sweep.

use std::collections::BTreeSet;

use coterie_harness::{Reply, Server, glob_match};
use coterie_sweep::{Variables, fixtures};

/// Patterns for the commands that have no example, and why.
const EXEMPT: &[(&str, &str)] = &[
    (
        "coterie.*",
        "Nodes, backups and watchers use them, and have their own tests of memory.",
    ),
    (
        "function|* item.function|* ft.create ft.alter ft.drop* ft.alias* ft._* ft.syn* ft.dict*",
        "They manage definitions, which all nodes agree on.",
    ),
    (
        "lolwut spublish ssubscribe sunsubscribe",
        "They use no keys.",
    ),
    (
        "flushall",
        "It would remove the cache, and works like FLUSHDB.",
    ),
    (
        "migrate",
        "It needs a second server, and works like DUMP and DEL.",
    ),
    ("siblings.*", "They need an eventually consistent database."),
];

/// Returns the names of those commands and subcommands in a reply to `COMMAND` that read, write or have keys.
fn data_commands(table: &Reply) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for command in table.items().iter().map(Reply::items) {
        let (flags, keys, subcommands) = (command[2].items(), command[8].items(), &command[9]);
        let uses_data = |flag: &Reply| matches!(&*flag.text(), "readonly" | "write");
        if subcommands.items().is_empty() && (flags.iter().any(uses_data) || !keys.is_empty()) {
            names.insert(command[0].text().to_lowercase());
        }
        names.extend(data_commands(subcommands));
    }
    names
}

#[test]
fn every_data_command_has_an_example() {
    let mut missing = data_commands(&Server::subject().connect().run("COMMAND"));
    for example in fixtures("").iter().flat_map(|it| &it.examples) {
        for command in Variables::new(1, false).commands(example.request) {
            for words in 1..=command.len().min(2) {
                missing
                    .remove(&String::from_utf8_lossy(&command[..words].join(&b'|')).to_lowercase());
            }
        }
    }
    for (patterns, reason) in EXEMPT {
        for pattern in patterns.split(' ') {
            let before = missing.len();
            missing.retain(|name| !glob_match(pattern.as_bytes(), name.as_bytes()));
            assert!(
                missing.len() < before,
                "{pattern} no longer needs the exemption \"{reason}\""
            );
        }
    }
    assert!(
        missing.is_empty(),
        "add examples to tools/sweep/examples.txt: {missing:?}"
    );
}
