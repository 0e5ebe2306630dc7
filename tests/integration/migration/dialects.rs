//! Commands that Redis replicates verbatim have the effect that its version and settings gave them.

use coterie_harness::{Connection, wait_until};

use super::source::Source;
use super::{encode, file, has, import, run, server};

const SETTING: &str = "json-auto-create-deep-paths";
/// Each of these has an effect only with the setting, or the same in any case.
const TELLING: [&str; 7] = [
    "JSON.SET j $.a.b 1",
    "JSON.SET j $.a.c.d 2",
    "JSON.MERGE j $.m.n {}",
    "JSON.ARRAPPEND j $.l 1",
    "JSON.ARRINSERT j $.l 0 0",
    "JSON.NUMINCRBY j $.m.*.x 3",
    r#"JSON.STRAPPEND j s "x""#,
];
const TOLD: &str = r#"{"a":{"b":1,"c":{"d":2}},"m":{"n":{"x":3}},"l":[0,1],"s":"x"}"#;
/// All but the first have an effect either way.
const AMBIGUOUS: [&str; 3] = [
    r#"JSON.SET k $ [{"n":1},{}]"#,
    "JSON.NUMINCRBY k $.*.n 1",
    "JSON.MSET k $[0].a.b 1 other $ 1",
];
const WITHOUT: &str = r#"[{"n":2},{}]"#;
const WITH: &str = r#"[{"n":2,"a":{"b":1}},{"n":1}]"#;

fn snapshot(version: &str) -> Vec<u8> {
    let field = [
        &b"\xfa\x09redis-ver"[..],
        &[version.len() as u8][..],
        version.as_bytes(),
    ];
    file("REDIS0011", &field)
}

/// Makes a server the replica of a master whose modules have a version, and which may tell its setting.
fn follow(client: &mut Connection, version: u32, setting: Option<&str>) -> Source {
    let source = Source::start(&file("REDIS0011", &[]));
    let modules = format!("[ name ReJSON ver :{version} ] [ name bf ver :{version} ]");
    source.answer("0 HELLO 2", &format!("[ modules [ {modules} ] ]"));
    if let Some(value) = setting {
        tell(&source, value);
    }
    source.attach(client);
    source
}

fn tell(source: &Source, value: &str) {
    source.answer(
        &format!("0 CONFIG GET {SETTING}"),
        &format!("[ {SETTING} {value} ]"),
    );
}

#[test]
fn the_setting_lets_clients_create_parents() {
    let (_server, mut client) = server();
    assert!(client.run(TELLING[0]).is_error("ERR new objects"));
    client.expect_ok(&format!("CONFIG SET {SETTING} yes"));
    for line in TELLING.iter().chain(&AMBIGUOUS) {
        let reply = client.call(&Vec::from_iter(line.split(' ').map(str::as_bytes)));
        assert!(!reply.is_error(""), "{line}: {reply}");
    }
    assert_eq!(
        run(&mut client, &["JSON.MGET j k ."]),
        format!("{TOLD} {WITH}")
    );
}

#[test]
fn a_file_gets_the_parents_that_its_writer_must_have_created() {
    let (server, mut client) = server();
    for head in [Vec::new(), snapshot("8.8.0"), snapshot("8.12.2")] {
        import(&server, &[head, encode(&TELLING)].concat(), "").unwrap();
        assert_eq!(run(&mut client, &["JSON.GET j"]), TOLD);
        client.expect_ok("FLUSHALL");
    }
    for head in [Vec::new(), snapshot("8.12.2")] {
        let error = import(&server, &[head, encode(&AMBIGUOUS)].concat(), "").unwrap_err();
        for words in ["JSON.NUMINCRBY", "JSON.MSET", SETTING] {
            has(&error, words);
        }
    }
    import(
        &server,
        &[snapshot("8.8.0"), encode(&AMBIGUOUS)].concat(),
        "",
    )
    .unwrap();
    assert_eq!(run(&mut client, &["JSON.GET k"]), WITHOUT);
}

#[test]
fn a_replica_heeds_the_setting_of_its_master_and_not_its_own() {
    for (version, theirs, ours, expected) in [
        (80_800, None, "yes", WITHOUT),
        (81_200, Some("no"), "yes", WITHOUT),
        (81_200, Some("yes"), "no", WITH),
    ] {
        let (_server, mut client) = server();
        client.expect_ok(&format!("CONFIG SET {SETTING} {ours}"));
        let source = follow(&mut client, version, theirs);
        source.send(&encode(&[&["MULTI"][..], &AMBIGUOUS, &["EXEC"]].concat()));
        assert_eq!(
            run(&mut client, &["JSON.MGET k other ."]),
            format!("{expected} 1")
        );
    }
}

#[test]
fn a_replica_does_not_guess_a_setting_that_is_hidden_or_has_changed() {
    for is_hidden in [true, false] {
        let (_server, mut client) = server();
        let source = follow(&mut client, 81_200, (!is_hidden).then_some("no"));
        source.send(&encode(&TELLING));
        assert_eq!(run(&mut client, &["JSON.GET j"]), TOLD);
        if !is_hidden {
            tell(&source, "yes");
        }
        source.write(&encode(&AMBIGUOUS));
        wait_until(
            "the replica stops, or loads the empty snapshot again",
            || match is_hidden {
                true => run(&mut client, &["INFO replication"]).contains(SETTING),
                false => client.run("EXISTS j").text() == "0",
            },
        );
    }
}

#[test]
fn sketches_count_as_the_version_of_their_source_has() {
    let overflow = ["CMS.INITBYDIM full 9 2", "CMS.INCRBY full a 4294967290 a 9"];
    let newer = [
        "CMS.INITBYDIM usual 9 2",
        "CMS.INCRBY usual a 5 a -2 a -4",
        "CMS.INITBYPROB small 0.1 0.1 CELL_SIZE 1",
        "CMS.INCRBY small a 200 a 100",
        "TOPK.RESERVE top 2",
        "TOPK._ADD_SEEDED top 77 a a",
        "TOPK._INCRBY_SEEDED top 78 a 5",
    ];
    let newer = [&overflow[..], &newer].concat();
    let reads = [
        "CMS.QUERY full a",
        "CMS.QUERY usual a",
        "CMS.QUERY small a",
        "TOPK.LIST top WITHCOUNT",
    ];
    for (name, version, commands, expected) in [
        ("8.8.0", 80_800, &overflow[..], &["4294967295"][..]),
        (
            "8.12.2",
            81_200,
            &newer[..],
            &["4294967290", "3", "200", "a 7"][..],
        ),
    ] {
        let (server, mut client) = server();
        let check = || {
            for (read, count) in reads.into_iter().zip(expected) {
                assert_eq!(run(&mut server.connect(), &[read]), *count, "{read}");
            }
        };
        import(&server, &[snapshot(name), encode(commands)].concat(), "").unwrap();
        check();
        client.expect_ok("FLUSHALL");
        follow(&mut client, version, None).send(&encode(commands));
        check();
    }
}
