//! Values of modules in their earlier encodings, and in unknown ones. The bytes are constructed, not recorded.

use coterie_harness::{Options, Program, Server};
use coterie_rdb::{put_number, sign};

use super::{ctl, file, first_start, has, import, module_id, run, server, signed};

/// Returns a module value. Its fields are integers, doubles with a point, or else strings.
fn value(name: &str, version: u64, fields: &str) -> Vec<u8> {
    let mut out = module_id(name, version);
    for field in fields.split_whitespace() {
        if let Ok(number) = field.parse::<i64>() {
            out.push(2);
            put_number(number.cast_unsigned(), &mut out);
        } else if let Ok(number) = field.parse::<f64>() {
            out.push(4);
            out.extend(number.to_le_bytes());
        } else {
            let text = field.trim_start_matches('\'');
            out.push(5);
            put_number(text.len() as u64, &mut out);
            out.extend(text.as_bytes());
        }
    }
    [out, vec![0]].concat()
}

fn record(key: &str, value: &[u8]) -> Vec<u8> {
    [&[7, key.len() as u8], key.as_bytes(), value].concat()
}

#[test]
fn documents_in_the_encodings_of_redisjson_1_and_2_0_are_read() {
    let tree = "32 3  128 list 64 5 1 16 '1 16 '0 8 -7 4 2.5  128 text 2 é  128 empty 32 0";
    let json = r#"{"list":[null,true,false,-7,2.5],"text":"é","empty":{}}"#;
    let records = [
        (0, tree.to_owned()),
        (2, format!("{json} 0")),
        (2, format!("{json} 1 index $.text")),
    ]
    .into_iter()
    .zip(["a", "b", "c"])
    .flat_map(|((version, fields), key)| record(key, &value("ReJSON-RL", version, &fields)));
    let (server, mut client) = server();
    import(&server, &file("REDIS0009", &[&Vec::from_iter(records)]), "").unwrap();
    for key in ["a", "b", "c"] {
        assert_eq!(run(&mut client, &[&format!("JSON.GET {key}")]), json);
    }
    let deep = "64 1 ".repeat(100_000) + "1";
    for fields in [
        "64 9 1",
        "32 1 2 a 1",
        "32 2 128 a 1 128 a 1",
        "1 1",
        "4 inf",
        &deep,
    ] {
        let payload = sign([vec![7], value("ReJSON-RL", 0, fields)].concat());
        assert!(
            client
                .call(&[&b"RESTORE"[..], b"bad", b"0", &payload])
                .is_error("ERR Bad data format")
        );
    }
}

#[test]
fn count_min_sketches_keep_their_cell_size_and_leave_in_the_oldest_encoding() {
    let (server, mut client) = server();
    let wrong = record("s", &value("CMSk-TYPE", 1, "1 1 7 3 aaa"));
    has(
        &import(&server, &file("REDIS0017", &[&wrong]), "").unwrap_err(),
        "\"s\"",
    );
    for size in [4, 1, 2, 8] {
        // One counter, all of whose bytes are "a".
        let counter = "a".repeat(size);
        let sketch = value("CMSk-TYPE", 1, &format!("1 1 7 {size} {counter}"));
        client.expect_ok("FLUSHALL");
        import(&server, &file("REDIS0017", &[&record("s", &sketch)]), "").unwrap();
        let count = u64::from_le_bytes(*b"aaaaaaaa") >> (64 - 8 * size);
        assert_eq!(run(&mut client, &["CMS.QUERY s item"]), count.to_string());
        let (shown, saved) = match size {
            4 => (String::new(), value("CMSk-TYPE", 0, "1 1 7 aaaa")),
            _ => (format!(" cell_size {size}"), sketch),
        };
        assert_eq!(
            run(&mut client, &["CMS.INFO s"]),
            format!("width 1 depth 1 count 7{shown}")
        );
        assert!(client.run("DUMP s").bytes().unwrap()[1..].starts_with(&saved));
    }
    let folder = tempfile::tempdir().unwrap();
    let export = |version| {
        ctl(
            folder.path(),
            &server,
            &format!("export out.rdb --for {version}"),
        )
    };
    has(
        &export("8.8").unwrap_err(),
        "the key 's' of type CMSk-TYPE needs Redis 8.12",
    );
    export("8.12").unwrap();

    client.expect_ok("CONFIG SET redis-version 8.12.0");
    let lowered = [
        "CMS.INITBYDIM usual 9 2",
        "CMS.INCRBY usual a 5 a -2",
        "CMS.INFO usual",
    ];
    assert_eq!(
        run(&mut client, &lowered),
        "width 9 depth 2 count 3 cell_size 4"
    );
}

#[test]
fn other_cell_sizes_wait_until_the_upgrade_is_finalized() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("HOLD-UPGRADE"), "").unwrap();
    let options = Options::new(Program::Subject).flag("partitions", "16");
    let held = Server::start(options.dir(folder.path()));
    let mut client = held.connect();
    let mut restore = |fields| {
        let payload = sign([vec![7], value("CMSk-TYPE", 1, fields)].concat());
        client.call(&[&b"RESTORE"[..], b"s", b"0", &payload])
    };
    has(&restore("1 1 7 2 aa").to_string(), "Finalize the upgrade");
    assert!(restore("1 1 7 4 aaaa").is_ok());
    let created = client.run("CMS.INITBYDIM new 1 1 CELL_SIZE 2");
    has(&created.to_string(), "Finalize the upgrade");
}

#[test]
fn series_without_chunks_keep_their_samples_and_the_loss_of_their_rules_is_named() {
    let rest = "1 room hall  1 hourly 10 3 10 1.5  2 10 1.5 12 2.5";
    for (version, options, encoding) in [(0, "", "uncompressed"), (1, "0", "compressed")] {
        let series = value(
            "TSDB-TYPE",
            version,
            &format!("s 5000 360 {options} {rest}"),
        );
        let (server, mut client) = server();
        let output = import(&server, &file("REDIS0009", &[&record("s", &series)]), "").unwrap();
        has(&output, "TS.CREATERULE");
        assert_eq!(run(&mut client, &["TS.RANGE s - +"]), "10 1.5 12 2.5");
        let info = run(&mut client, &["TS.INFO s"]);
        has(&info, "retentionTime 5000");
        has(&info, &format!("chunkSize 5760 chunkType {encoding}"));
        has(&info, "labels room hall");
    }
}

#[test]
fn rules_go_on_with_their_open_buckets_in_the_encodings_2_to_6() {
    for version in 2..=6 {
        let since = |first: u64, field: &'static str| if version >= first { field } else { "" };
        let (flag, policy) = (since(3, "0"), since(3, "2"));
        // The bucket from 10 to 20 has seen 4 and 2, and is going to get 9.
        let rules = [
            (
                "min",
                1,
                format!("4.0 2.0 {}", if version < 6 { "x" } else { "" }),
                "2",
            ),
            ("sum", 3, format!("6.0 {flag}"), "15"),
            ("avg", 4, format!("6.0 2.0 {}", since(4, "0")), "5"),
            ("count", 5, format!("2.0 {flag}"), "3"),
            ("first", 6, format!("4.0 {flag}"), "4"),
            ("last", 7, format!("2.0 {flag}"), "9"),
        ];
        let series = |key: &str, rest: &str| {
            record(
                key,
                &value(
                    "TSDB-TYPE",
                    version,
                    &format!("{key} 0 4096 0  0 0.0 0 {policy} {rest}"),
                ),
            )
        };
        let fields = rules
            .iter()
            .map(|(key, kind, state, _)| format!("{key} 10 {} {kind} 10 {state} ", since(6, "0")));
        // One compressed chunk, whose only sample is 2 at 11.
        let chunk = format!(
            "1  8 1 0 {two} 11 11 0 {two} 32 32 ________",
            two = 2f64.to_bits()
        );
        let mut records = series("s", &format!("0 0 6 {} {chunk}", String::from_iter(fields)));
        records.extend(rules.iter().flat_map(|rule| series(rule.0, "1 s 0 0 0")));
        let (server, mut client) = server();
        let output = import(&server, &file("REDIS0009", &[&records]), "").unwrap();
        assert!(!output.contains("TS.CREATERULE"), "{output}");
        assert_eq!(
            run(
                &mut client,
                &["TS.ADD s 15 9", "TS.ADD s 20 0", "TS.RANGE s - +"]
            ),
            "11 2 15 9 20 0"
        );
        for (key, _, _, result) in rules {
            assert_eq!(
                run(&mut client, &[&format!("TS.RANGE {key} - +")]),
                format!("10 {result}"),
                "{key} in {version}"
            );
        }
        // The duplicate policy is LAST where the encoding has one.
        assert_eq!(client.run("TS.ADD s 20 1").is_error(""), version < 3);
    }
}

#[test]
fn unknown_variants_of_known_types_are_named_and_can_be_skipped() {
    let large = "x".repeat(600 << 10);
    let values = [
        ("ReJSON-RL", 5, "later"),
        ("TSDB-TYPE", 10, &large),
        ("MBbloomCF", 2, "1 1 0"),
        // A Bloom filter with 32-bit hashes.
        ("MBbloom--", 4, "0 1 1 2 100 0.01 7 9.5 64 0 ________ 0"),
        ("vectorset", 1, "3"),
    ];
    let records = values.map(|(name, version, fields)| record(name, &value(name, version, fields)));
    let mut bytes = signed(file("REDIS0012", &[&records.concat(), b"\x00\x01k\x01v"]));
    let (server, mut client) = server();
    let errors = [
        import(&server, &bytes, "").unwrap_err(),
        first_start(&bytes, "no").err().unwrap(),
    ];
    let output = import(&server, &bytes, " --skip").unwrap();
    assert_eq!(run(&mut client, &["KEYS *"]), "k");
    let (started, _folder) = first_start(&bytes, "yes").unwrap();
    assert_eq!(run(&mut started.connect(), &["KEYS *"]), "k");
    for (name, version, fields) in values {
        for text in errors.iter().chain([&output]) {
            has(
                text,
                &format!(
                    "keys of type {name} (unknown variant, encoding {version}): 1, such as \"{name}\""
                ),
            );
        }
        let payload = sign([vec![7], value(name, version, fields)].concat());
        let reply = client
            .call(&[&b"RESTORE"[..], b"new", b"0", &payload])
            .to_string();
        has(&reply, &format!("this variant of {name} is not supported"));
    }
    // Damage within a module's value is not skipped.
    bytes[1000] = b'y';
    client.expect_ok("FLUSHALL");
    has(&import(&server, &bytes, " --skip").unwrap_err(), "checksum");
}
