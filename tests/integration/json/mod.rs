//! The JSON commands. `conformance` takes documents through all that stores, copies or moves a value.

mod clusters;
mod limits;
mod memory;
mod single;

use coterie_harness::{Connection, Protocol, split_line};

/// Plays the recorded commands, and compares the replies with those of Redis.
fn assert_replies_as_recorded(client: &mut Connection) {
    let own = match client.protocol() {
        Protocol::Resp2 => "  2 ",
        Protocol::Resp3 => "  3 ",
    };
    let (mut command, mut compared, mut differences) = ("", 0, Vec::new());
    for line in include_str!("replies.txt").lines() {
        if !line.starts_with(' ') {
            command = line;
        } else if let Some(expected) = line.strip_prefix("  = ").or(line.strip_prefix(own)) {
            let (_, found) = client.try_call_raw(&split_line(command).unwrap()).unwrap();
            let found = String::from_utf8_lossy(&found).replace("\r\n", " ");
            if found.trim_end() != expected {
                differences.push(format!(
                    "{command}\n  expected: {expected}\n  found:    {found}"
                ));
            }
            compared += 1;
        }
    }
    assert!(
        compared > 300 && differences.is_empty(),
        "{}",
        differences.join("\n")
    );
}

/// Checks the replies to some commands, each as plain text.
#[track_caller]
fn expect(client: &mut Connection, steps: &[(&str, &str)]) {
    for (command, reply) in steps {
        assert_eq!(client.run(command).text(), *reply, "{command}");
    }
}

/// Returns an array of this many objects.
fn rows(count: usize) -> String {
    let rows = (0..count).map(|it| format!(r#"{{"id":{it},"tags":["a","b"]}}"#));
    format!("[{}]", Vec::from_iter(rows).join(","))
}
