//! Generates values on both sides of every boundary of the RDB, listpack, intset and LZF encodings.

use coterie_harness::{Connection, Program, Reply};

use super::run_all;

/// Settings by which a server keeps all these values in listpacks.
const PACKED: &str = "CONFIG SET hash-max-listpack-value 3000000 zset-max-listpack-value 3000000";

/// Streams in unusual states. Those named `ambiguous…` have no encoding for all servers.
const STREAMS: &str = "
    XADD hollow 1-1 a 1
    XADD hollow 2-1 a 1
    XDEL hollow 2-1
    XTRIM hollow MINID 2
    XADD ids 1-18446744073709551615 a 1
    XADD ids 2-0 a 1 a 2
    XADD ids 18446744073709551615-18446744073709551615 b 1
    XGROUP CREATE ids group 0
    XREADGROUP GROUP group 17 STREAMS ids >
    XCLAIM ids group 17 0 2-0 RETRYCOUNT 9223372036854775807
    XGROUP CREATE unused group 5-5 MKSTREAM
    XADD ambiguous:16378 3-1 a 1
    XGROUP CREATE ambiguous:16378 group 0
    XREADGROUP GROUP group alice STREAMS ambiguous:16378 >
    XDEL ambiguous:16378 3-1
    PEXPIREAT ambiguous:16378 4000000000000
    ZADD scores -inf a inf b 5e-324 c 1.7976931348623157e308 d 0.1 e 9007199254740993 f 1e17 g -9223372036854775808 h 1e19 i
";

/// Returns letters without repetitions that LZF could use.
fn noise(length: usize) -> String {
    let states = std::iter::successors(Some(1_u64), |it| {
        Some(it.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1))
    });
    states
        .take(length)
        .map(|it| char::from(b'A' + (it >> 59) as u8))
        .collect()
}

fn integers(bits: u32) -> Vec<String> {
    let limit = 1_i128 << bits;
    [limit - 1, -limit, limit, -limit - 1]
        .map(|it| it.to_string())
        .into()
}

fn send(client: &mut Connection, words: &[&str]) {
    let reply = client.call(words);
    assert!(!reply.is_error(""), "{:?}: {reply}", &words[..2]);
}

/// Writes a key of each type with these texts as its elements.
fn write_collections(client: &mut Connection, name: &str, texts: &[String]) {
    let texts = Vec::from_iter(texts.iter().map(String::as_str));
    let pairs = Vec::from_iter(texts.iter().flat_map(|text| [*text, *text]));
    let scored = Vec::from_iter(texts.iter().flat_map(|text| ["1", *text]));
    for (command, rest) in [
        ("RPUSH", &texts),
        ("SADD", &texts),
        ("HSET", &pairs),
        ("ZADD", &scored),
    ] {
        send(
            client,
            &[&[command, &format!("{command}:{name}")], &rest[..]].concat(),
        );
    }
    let kind = if name == "16378" { "ambiguous" } else { "XADD" };
    for id in ["1-1", "2-1"] {
        send(
            client,
            &[&["XADD", &format!("{kind}:{name}"), id], &pairs[..]].concat(),
        );
    }
}

/// Writes all values that can pass between Coterie and a program.
pub fn write(client: &mut Connection, program: Program) {
    run_all(client, PACKED);
    let lengths = [
        0..=1,
        20..=21,
        32..=33,
        63..=65,
        125..=126,
        264..=267,
        4095..=4096,
        8191..=8193,
        16_377..=16_379,
        16_383..=16_384,
    ];
    for length in lengths.into_iter().flatten() {
        let (name, text) = (length.to_string(), "x".repeat(length));
        send(
            client,
            &[
                "MSET",
                &name,
                &noise(length),
                &format!("twice:{name}"),
                &noise(length).repeat(2),
                &format!("same:{name}"),
                &text,
            ],
        );
        write_collections(client, &name, &["a".into(), text, "z".into()]);
    }
    for bits in [6, 7, 12, 14, 15, 23, 31, 32, 63] {
        let numbers = integers(bits);
        numbers
            .iter()
            .for_each(|it| send(client, &["SET", &format!("number:{it}"), it]));
        write_collections(client, &format!("within:{bits}"), &numbers[..2]);
        write_collections(client, &format!("beyond:{bits}"), &numbers);
        for number in [&numbers[0], &numbers[2]] {
            send(
                client,
                &["XADD", "deltas", &format!("{number}-{number}"), "f", "v"],
            );
        }
    }
    write_collections(
        client,
        "no numbers",
        &["-0", "+1", "01", "1 ", "-", "1.0"].map(String::from),
    );
    for count in [63, 64, 127, 128, 129, 512, 513] {
        write_collections(
            client,
            &format!("count:{count}"),
            &Vec::from_iter((0..count).map(|it| it.to_string())),
        );
    }
    (1..=101).for_each(|id| send(client, &["XADD", "two nodes", &id.to_string(), "f", "v"]));
    // The header of a listpack counts up to 65,534 elements.
    send(
        client,
        &[vec!["XADD", "uncounted", "1"], vec!["1"; 65_528]].concat(),
    );
    let long = "x".repeat(2_097_146);
    send(client, &["RPUSH", "long", &long, "z"]);
    send(client, &["XADD", "ambiguous:long", "1", "f", &long]);
    run_all(client, STREAMS);
    if program != Program::Oracle {
        for (key, value) in [("expiring", "v"), ("expiring:long", &long[..16_378])] {
            send(client, &["HSET", key, "a", value, "z", "1", "lasting", "2"]);
            send(
                client,
                &["HPEXPIREAT", key, "4000000000000", "FIELDS", "1", "a"],
            );
            send(
                client,
                &["HPEXPIREAT", key, "70368744177663", "FIELDS", "1", "z"],
            );
        }
    }
}

pub fn keys(client: &mut Connection) -> Vec<String> {
    client
        .run("KEYS *")
        .sorted()
        .items()
        .iter()
        .map(Reply::text)
        .collect()
}

/// Reads a key without `DUMP`. Lists and streams are read from their end, which takes the trailing length fields.
pub fn read(client: &mut Connection, key: &str) -> Vec<Reply> {
    let mut ask = |line: &str| {
        client.call(&Vec::from_iter(
            line.split(' ')
                .map(|word| if word == "?" { key } else { word }),
        ))
    };
    let mut value = match &*ask("TYPE ?").text() {
        "list" => vec![ask("LRANGE ? 0 -1"), ask("LPOS ? a RANK -1")],
        "set" => vec![ask("SMEMBERS ?").sorted()],
        "hash" => vec![ask("HGETALL ?").sorted()],
        "zset" => {
            let pair = |pair: &[Reply]| {
                [
                    pair[0].clone(),
                    Reply::Double(pair[1].text().parse().expect("a score")),
                ]
            };
            ask("ZRANGE ? 0 -1 REV WITHSCORES")
                .items()
                .chunks(2)
                .flat_map(pair)
                .collect()
        }
        "stream" => {
            let mut value = vec![ask("XREVRANGE ? + -"), ask("XPENDING ? group")];
            // From `last-generated-id` to `entries-added`. The reply has the first and the last entry, too.
            if !["uncounted", "ambiguous:long"].contains(&key) {
                value.extend_from_slice(&ask("XINFO STREAM ?").items()[6..12]);
            }
            value
        }
        _ => vec![ask("GET ?")],
    };
    if key.starts_with("expiring") {
        value.push(ask("HPEXPIRETIME ? FIELDS 3 a z lasting"));
    }
    value.push(ask("PEXPIRETIME ?"));
    value
}
