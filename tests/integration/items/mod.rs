//! Items and compute functions, on one node and in clusters.

mod cluster;
mod compute;
mod ranges;
mod writes;

use coterie_harness::{Connection, Reply};

/// Formats nested replies on one line. ETags and versions become `#`.
fn show(reply: &Reply) -> String {
    match reply {
        Reply::Array(items) => format!("[{}]", Vec::from_iter(items.iter().map(show)).join(" ")),
        Reply::Null => "nil".into(),
        Reply::Bulk(text) if text.len() >= 16 && text.iter().all(u8::is_ascii_hexdigit) => {
            "#".into()
        }
        other => other.text(),
    }
}

/// Compares a reply with a text. An error only has to begin with it.
#[track_caller]
fn check(reply: &Reply, expected: &str, context: &str) {
    let shown = show(reply);
    let matches = shown == expected || expected.starts_with('-') && shown.starts_with(expected);
    assert!(matches, "{context}\n  got {shown}");
}

/// Runs lines of the form `command => reply`. Without a reply, the command only must not fail.
#[track_caller]
fn play(client: &mut Connection, lines: &str) {
    for line in lines.trim().lines() {
        if let Some((command, expected)) = line.split_once(" => ") {
            check(&client.run(command), expected, line);
        } else {
            let reply = client.run(line);
            assert!(!reply.is_error(""), "{line}: {reply}");
        }
    }
}

/// Stores items with the range keys from `00000` on, each with an amount of 1.
fn fill(client: &mut Connection, key: &str, count: usize) {
    let mut words = vec!["HSET".to_owned(), key.to_owned()];
    words.extend((0..count).flat_map(|n| [format!("{n:05}"), r#"{"amount":1}"#.into()]));
    assert_eq!(client.call(&words).integer(), Some(count as i64));
}
