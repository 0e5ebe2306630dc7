//! Deeply nested input is answered or refused, and overflows no stack. Frames are largest in `tests/run unoptimized`.

use coterie_harness::{Connection, Server, encode_command};

/// These are just below the limits of the various parsers, and the last is beyond all.
const DEPTHS: [usize; 7] = [63, 99, 127, 199, 399, 999, 5000];

/// Repeats each part between `<` and `>`.
fn nested(template: &str, depth: usize) -> String {
    let parts = template
        .split(['<', '>'])
        .zip([1, depth].into_iter().cycle());
    parts.map(|(part, times)| part.repeat(times)).collect()
}

/// Returns the reply as bytes, since the harness' own parser would overflow its stack.
fn reply_at(client: &mut Connection, command: &[&str], depth: usize) -> Vec<u8> {
    let words = Vec::from_iter(command.iter().map(|word| nested(word, depth)));
    let requests = [encode_command(&words), encode_command(&["PING"])];
    client.send(&requests.concat()).unwrap();
    let is_whole = |bytes: &[u8]| bytes.ends_with(b"+PONG\r\n");
    let (bytes, _) = client.read_bytes_until(is_whole);
    assert!(is_whole(&bytes), "no reply to {command:?} at depth {depth}");
    bytes
}

fn check(client: &mut Connection, command: &[&str]) {
    let shallow = reply_at(client, command, 10);
    assert_ne!(shallow[0], b'-', "{command:?}: {}", shallow.escape_ascii());
    for depth in DEPTHS {
        reply_at(client, command, depth);
    }
}

#[test]
fn scripts() {
    for server in [Server::subject(), Server::follower()] {
        let mut client = server.connect();
        for script in [
            "local t = {} for i = 1, #'<x>' do t = {t} end return t",
            "local t = {} for i = 1, #'<x>' do t = {map = {a = t}} end return t",
            "local t = {} for i = 1, #'<x>' do t = {a = t} end return #cjson.encode(t)",
            "return #cjson.decode('<[><]>')",
            r#"return #cjson.decode('<{"a":>1<}>')"#,
            r"return #cmsgpack.unpack('<\145>a')",
            "return string.find('<a>', '<a?>')",
            "local function f(n) return n == 0 or pcall(f, n - 1) end return f(#'<x>')",
            "return <(>1<)>",
        ] {
            check(&mut client, &["EVAL", script, "1", "key"]);
        }
    }
}

#[test]
fn documents_paths_and_queries() {
    let server = Server::subject();
    let mut client = server.connect();
    for line in [
        r#"JSON.SET document $ <{"a":>1<}>"#,
        r#"JSON.MERGE document $ <{"a":>2<}>"#,
        "JSON.GET document $<.a>",
        "JSON.GET document $[?<(>@.a<)>]",
        "JSON.GET document $<[?@><]>",
        "FT.CREATE index SCHEMA text TEXT",
        "HSET hash text y",
        "FT.SEARCH index <(x|>y<)> DIALECT 2",
        "FT.SEARCH index <-(x|>y<)>",
        "FT.AGGREGATE index * APPLY <abs(>1<)> AS x",
        "FT.AGGREGATE index * APPLY <1+>1 AS x",
        r#"VADD vectors VALUES 1 1 element SETATTR {"b":<[><]>,"a":1}"#,
        "VSIM vectors ELE element FILTER <(>.a<)>",
        "ARSET array 0 a",
        "ARGREP array - + RE <(>a<)>",
    ] {
        check(&mut client, &Vec::from_iter(line.split(' ')));
    }
}
