//! Ranges against a `BTreeMap`, and the order index.

use std::collections::BTreeMap;

use coterie_harness::{Connection, Reply, Server, cold, wait_until};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::{fill, play};

type Model = BTreeMap<Vec<u8>, Vec<u8>>;

fn name(random: &mut StdRng, length_max: usize) -> Vec<u8> {
    let length = random.random_range(0..=length_max);
    Vec::from_iter((0..length).map(|_| b"\x0019\xff"[random.random_range(0..4usize)]))
}

/// Reads a random range to its end.
fn compare(client: &mut Connection, model: &Model, random: &mut StdRng) {
    let (prefix, from, to) = (name(random, 2), name(random, 1), name(random, 3));
    let limit = random.random_range(1..80usize);
    let digits = limit.to_string();
    let mut query: Vec<&[u8]> = vec![b"ITEM.RANGE", b"m", b"PREFIX", &prefix, b"FROM", &from];
    query.extend([&b"LIMIT"[..], digits.as_bytes()]);
    let mut expected = Vec::from_iter(
        model
            .range(from.clone()..)
            .filter(|it| it.0.starts_with(&prefix)),
    );
    if random.random_bool(0.5) {
        query.extend([&b"TO"[..], &to[..]]);
        expected.retain(|it| *it.0 <= to);
    }
    if random.random_bool(0.5) {
        query.push(b"REV");
        expected.reverse();
    }
    let (mut rest, mut words) = (&expected[..], query.clone());
    loop {
        let (reply, page) = (client.call(&words).items(), &rest[..limit.min(rest.len())]);
        let found = Vec::from_iter(reply[1].items().iter().map(|it| it.items()[..2].to_vec()));
        let wanted = page
            .iter()
            .map(|it| vec![Reply::Bulk(it.0.clone()), Reply::Bulk(it.1.clone())]);
        assert_eq!(found, Vec::from_iter(wanted), "{words:?}");
        rest = &rest[page.len()..];
        let next = page.last().filter(|_| !rest.is_empty()).map(|it| &it.0[..]);
        assert_eq!(reply[0].bytes(), next, "{words:?}");
        let Some(next) = next else { return };
        words = query.clone();
        words.extend([&b"AFTER"[..], next]);
    }
}

/// Grows a hash past the size for an index with commands of both families, and reads it through another client.
pub fn follow_a_model(writer: &mut Connection, reader: &mut Connection) {
    let (mut random, mut model) = (StdRng::seed_from_u64(1), Model::new());
    play(
        writer,
        "ITEM.FUNCTION SET undone \"delete_item(next_item().range_key) put_item('x', 1) error('no')\"",
    );
    for round in 0..16u8 {
        let mut words = vec![b"HSET".to_vec(), b"m".to_vec()];
        for _ in 0..120 {
            let field = name(&mut random, 10);
            model.insert(field.clone(), vec![round]);
            words.extend([field, vec![round]]);
        }
        writer.call(&words);
        for command in ["HDEL", "ITEM.DEL"] {
            let field = name(&mut random, 3);
            writer.call(&[command.as_bytes(), b"m", &field]);
            model.remove(&field);
        }
        play(writer, "ITEM.CALL undone m => -COMPUTE");
        (0..3).for_each(|_| compare(reader, &model, &mut random));
    }
    assert!(model.len() > 800);
    play(writer, "ITEM.PUT m brief v PX 1");
    wait_until("the item has expired", || {
        reader.run("ITEM.RANGE m PREFIX b").items()[1]
            .items()
            .is_empty()
    });
    assert_eq!(
        reader.run("ITEM.RANGE m LIMIT 10000").items()[1]
            .items()
            .len(),
        model.len()
    );
    play(writer, "DEL m");
}

#[test]
fn on_one_node() {
    let mut server = Server::subject();
    let (mut client, mut other) = (server.connect(), server.connect());
    follow_a_model(&mut client, &mut other);

    for (field, kibibytes) in [("a", 1100), ("b", 500), ("c", 500), ("d", 500)] {
        client.call(&["ITEM.PUT", "wide", field, &"x".repeat(kibibytes << 10)]);
    }
    assert_eq!(client.run("ITEM.RANGE wide").items()[0].text(), "a");
    assert_eq!(client.run("ITEM.RANGE wide AFTER a").items()[0].text(), "c");

    // The rest is about the order index, which spilling drops.
    if cold::is_requested() {
        return;
    }
    let last = r#"ITEM.RANGE large REV LIMIT 1 => [16999 [[16999 {"amount":1} # # nil]]]"#;
    fill(&mut client, "large", 17_000);
    let before = client.info("used_memory_dataset");
    play(
        &mut client,
        &format!("CONFIG SET maxmemory 1\n{last}\nCONFIG SET maxmemory 0"),
    );
    assert_eq!(client.info("used_memory_dataset"), before);
    server.during(&mut client, "ITEM.RANGE large", |_| {
        play(&mut other, "GET {large}other => nil")
    });
    assert_eq!((client.info("used_memory_dataset") - before) / 17_000, 8);
    // A second long command would never get past the breakpoint.
    other.expect_ok("DEBUG BREAKPOINT");
    play(
        &mut client,
        &format!("ITEM.PUT large 0 v\nITEM.DEL large 00007\n{last}"),
    );
    server.kill();
    server.restart();
    play(&mut server.connect(), last);
}
