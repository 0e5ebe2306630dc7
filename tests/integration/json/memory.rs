//! An edit that repeats a value, or copies much of its document, gets `OOM` before it takes the memory.

use coterie_harness::{Connection, Reply, Server};

use crate::backup::tool::small_server;

const ROWS: usize = 5000;

/// Starts a server with a document of rows, whose notes have this length.
fn server_with_rows(note_bytes: usize, settings: &str) -> (Server, Connection) {
    let server = small_server();
    let mut client = server.connect();
    let row = format!(r#"{{"id":0,"note":{},"tags":[]}}"#, string(note_bytes));
    let rows = format!("[{}]", vec![row; ROWS].join(","));
    assert!(client.call(&["JSON.SET", "k", "$", &rows]).is_ok());
    client.expect_ok(&format!("CONFIG SET {settings}"));
    (server, client)
}

fn string(bytes: usize) -> String {
    format!(r#""{}""#, "x".repeat(bytes))
}

/// Returns the commands that each write so many bytes to every row.
fn repeating_edits(bytes: usize) -> [String; 7] {
    let (value, half) = (string(bytes), string(bytes / 2));
    [
        format!("JSON.SET k $[*].note '{value}'"),
        format!("JSON.MSET k $[*].note '{value}' k $[0].id 1"),
        format!("JSON.MERGE k $[*].note '{value}'"),
        format!(r#"JSON.MERGE k $[*] '{{"new":{{"note":{value}}}}}'"#),
        format!("JSON.ARRAPPEND k $[*].tags '{half}' '{half}'"),
        format!("JSON.ARRINSERT k $[*].tags 0 '{value}'"),
        format!("JSON.STRAPPEND k $[*].note '{value}'"),
    ]
}

fn in_transaction(client: &mut Connection, lines: &[&str]) -> Reply {
    client.expect_ok("MULTI");
    for line in lines {
        assert_eq!(client.run(line).text(), "QUEUED");
    }
    client.run("EXEC")
}

fn in_script(client: &mut Connection, times: usize, line: &str) -> Reply {
    client.run(&format!(
        "EVAL 'for _ = 1, {times} do redis.call(unpack(ARGV)) end' 0 {line}"
    ))
}

#[track_caller]
fn assert_oom(reply: &Reply, line: &str) {
    assert!(reply.is_error("OOM"), "{line:.40}: {:.200}", reply.text());
}

#[test]
fn a_repeated_value_that_does_not_fit_is_refused_before_it_is_built() {
    for settings in ["maxmemory 32mb", "max-working-memory 64mb"] {
        let (_server, mut client) = server_with_rows(10, settings);
        let (document, peak) = (client.run("JSON.GET k").text(), client.peak_bytes());
        for line in repeating_edits(12_000) {
            assert_oom(&client.run(&line), &line);
            assert_oom(&in_script(&mut client, 1, &line), &line);
            // A lack of working memory fails the whole transaction.
            match in_transaction(&mut client, &[&line]) {
                Reply::Array(replies) => assert_oom(&replies[0], &line),
                reply => assert_oom(&reply, &line),
            }
        }
        assert!(client.peak_bytes() < peak + (30 << 20), "{settings}");
        assert!(client.run("JSON.GET k").text() == document);
        for line in repeating_edits(100) {
            assert!(!client.run(&line).is_error(""), "{line}");
        }
    }
}

#[test]
fn the_paths_of_a_command_and_the_commands_of_a_transaction_share_the_room() {
    let (_server, mut client) = server_with_rows(10, "maxmemory 32mb");
    let [note, id] = ["note", "id"].map(|it| format!("k $[*].{it} '{}'", string(3000)));
    assert_oom(&client.run(&format!("JSON.MSET {note} {id}")), "JSON.MSET");
    let sets = [note, id].map(|it| format!("JSON.SET {it}"));
    let replies = in_transaction(&mut client, &[&sets[0], &sets[1]]);
    assert!(replies.items()[0].is_ok(), "{replies}");
    assert_oom(&replies.items()[1], &sets[1]);
}

#[test]
fn an_edit_needs_no_room_for_what_it_replaces() {
    let (_server, mut client) = server_with_rows(3000, "maxmemory 32mb");
    let value = string(3000);
    assert_oom(&client.run(&format!("JSON.SET k $[*].id '{value}'")), "id");
    client.expect_ok(&format!("JSON.SET k $[*].note '{value}'"));
    client.expect_ok(&format!(
        r#"JSON.MERGE k $[*] '{{"note":null,"text":{value}}}'"#
    ));
}

#[test]
fn the_versions_that_a_rollback_needs_count_as_working_memory() {
    let (_server, mut client) = server_with_rows(1000, "max-working-memory 32mb");
    let line = "JSON.NUMINCRBY k $[*].id 1";
    assert_oom(&in_transaction(&mut client, &[line; 12]), line);
    assert_oom(&in_script(&mut client, 12, line), line);
    assert_eq!(client.run("JSON.GET k [0].id").text(), "0");
    let pipeline = vec![Vec::from_iter(line.split(' ').map(str::to_owned)); 12];
    assert!(!client.pipeline(&pipeline).iter().any(|it| it.is_error("")));
}

#[test]
fn the_copy_in_which_mset_applies_its_paths_is_reserved_first() {
    const ROWS: usize = 20_000;
    let server = small_server();
    let client = &mut server.connect();
    // One large request would raise the peak.
    client.expect_ok("JSON.SET k $ []");
    let rows = format!(r#" '{{"id":0,"note":{}}}'"#, string(3000)).repeat(100);
    for _ in 0..ROWS / 100 {
        client.run(&format!("JSON.ARRAPPEND k .{rows}"));
    }
    client.expect_ok("CONFIG SET max-working-memory 16mb");
    let peak = client.peak_bytes();
    let each = String::from_iter((0..ROWS).map(|row| format!(" k $[{row}].id 1")));
    let lines = [" k $[*].id 1 k $[0].id 2", &each].map(|it| format!("JSON.MSET{it}"));
    for line in &lines {
        assert_oom(&client.run(line), line);
    }
    assert!(client.peak_bytes() < peak + (35 << 20));
    // The copy is freed before the document is edited.
    client.expect_ok("CONFIG SET max-working-memory 100mb");
    client.expect_ok(&lines[0]);
}

#[test]
fn many_insertions_into_one_array_take_memory_for_their_bytes() {
    let server = small_server();
    let client = &mut server.connect();
    client.expect_ok("JSON.SET k $ [[]]");
    let peak = client.peak_bytes();
    let (path, nulls) = (format!("$[{}0]", "0,".repeat(99)), " null".repeat(30_000));
    let lengths = client.run(&format!("JSON.ARRINSERT k {path} 0{nulls}"));
    assert_eq!(lengths.items().len(), 100);
    assert!(client.peak_bytes() < peak + (80 << 20));
}
