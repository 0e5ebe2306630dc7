//! Indexes come from sources whose replies have the shapes of Redis' and Valkey's search modules.

use std::path::Path;

use coterie_harness::Connection;

use super::source::Source;
use super::{ctl, encode, file, has, import, run, server};

/// Returns a file with the hash `doc:1`, and auxiliary data of a module.
fn snapshot(module: &str) -> Vec<u8> {
    snapshot_with(module, b"")
}

fn snapshot_with(module: &str, fields: &[u8]) -> Vec<u8> {
    let letters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let id = (module.chars()).fold(0, |id, it| id << 6 | letters.find(it).unwrap() as u64) << 10;
    let hash = b"\x04\x05doc:1\x02\x01t\x08Red|blue\x01u\x03new";
    file(
        "REDIS0011",
        &[
            b"\xf7\x81",
            &id.to_be_bytes(),
            b"\x02\x01",
            fields,
            b"\x00",
            hash,
        ],
    )
}

/// Starts a Redis with the index `idx`, its alias `current`, and an unsupported index.
fn redis() -> Source {
    redis_with(&snapshot("ft_index0"))
}

fn redis_with(snapshot: &[u8]) -> Source {
    let source = Source::start(snapshot);
    source.answer("0 INFO server", "redis_version:8.10.0");
    source.answer("0 SELECT 1", "OK");
    source.answer("0 FT._LIST", "[ shapes idx ]");
    source.answer("0 FT.ALIASLIST idx", "[ current ]");
    source.answer("0 FT.ALIASLIST shapes", "[ ]");
    for (name, kind) in [
        ("idx", "TAG SEPARATOR | SORTABLE"),
        ("shapes", "GEOSHAPE coord_system FLAT"),
    ] {
        let info = format!(
            "[ index_name {name} index_options [ ] index_definition [ key_type HASH prefixes [ doc: ] default_score 1 ]
             attributes [ [ identifier t attribute t type {kind} ] ] num_docs :1 ]"
        );
        source.answer(&format!("0 FT.INFO {name}"), &info);
    }
    source
}

fn valkey_info(name: &str, tag: &str) -> String {
    format!(
        r#"[ index_name {name} index_definition [ key_type HASH prefixes [ "" ] default_score 1 score_field "" ] attributes [
         [ identifier {tag} attribute t user_indexed_memory :8 type TAG SEPARATOR | CASESENSITIVE 0 size 1 ]
         [ identifier x attribute x user_indexed_memory :0 type TEXT WITH_SUFFIX_TRIE 0 NO_STEM 1 WEIGHT 1 ]
         [ identifier v attribute v user_indexed_memory :0 type VECTOR index [ capacity :10240 dimensions :3
           distance_metric COSINE size 0 data_type FLOAT32 algorithm [ name FLAT block_size :1024 ] ] ]
         ] num_docs :1 state ready punctuation ,. stop_words [ a the ] with_offsets 1 min_stem_size :4 language english ]"#
    )
}

/// Starts a Valkey with the index `idx`, and `second` in database 1.
fn valkey() -> Source {
    let source = Source::start(&snapshot("Vk-Search"));
    source.answer("0 INFO server", "valkey_version:9.1.0");
    source.answer("0 SELECT 1", "OK");
    for (database, name) in ["idx", "second"].iter().enumerate() {
        source.answer(&format!("{database} FT._LIST"), &format!("[ {name} ]"));
        source.answer(
            &format!("{database} FT.INFO {name}"),
            &valkey_info(name, "t"),
        );
    }
    source
}

#[track_caller]
fn finds(client: &mut Connection, index: &str, tag: &str) {
    let query = format!("FT.SEARCH {index} @t:{{{tag}}} NOCONTENT");
    assert_eq!(run(client, &["SELECT 0", &query]), "1 doc:1");
}

#[test]
fn a_replica_of_redis_gets_aliases_and_goes_on_without_an_unsupported_index() {
    let (source, (_server, mut client)) = (redis(), server());
    source.attach(&mut client);
    finds(&mut client, "current", "red");
    has(
        &run(&mut client, &["INFO replication"]),
        "master_last_error:the index shapes of",
    );
    source.send(&encode(&[
        "_FT._ALTERIFNX shapes SCHEMA ADD n NUMERIC",
        "INCR after",
    ]));
    assert_eq!(run(&mut client, &["GET after"]), "1");
}

#[test]
fn a_replica_of_valkey_reads_the_definitions_again_when_it_cannot_apply_a_change() {
    let (source, (_server, mut client)) = (valkey(), server());
    source.attach(&mut client);
    finds(&mut client, "idx", "red");
    let update = encode(&["FT.INTERNAL_UPDATE id entry header"]);
    source.answer("1 FT._LIST", "-NOPERM");
    source.send(&update);
    assert_eq!(run(&mut client, &["SELECT 1", "FT._LIST"]), "second");

    source.answer("1 FT._LIST", "[ ]");
    source.answer("0 FT.INFO idx", &valkey_info("idx", "u"));
    source.send(&update);
    assert_eq!(run(&mut client, &["FT._LIST"]), "");
    finds(&mut client, "idx", "new");

    source.answer("0 FT._LIST", "[ idx third ]");
    source.answer("0 FT.INFO third", &valkey_info("third", "t"));
    source.send(&encode(&[
        "FT.CREATE third MINSTEMSIZE 4 SCHEMA t TAG SEPARATOR |",
    ]));
    finds(&mut client, "third", "blue");
}

#[test]
fn an_import_checks_the_indexes_of_a_source_before_it_writes() {
    let (source, (server, mut client)) = (redis(), server());
    let (bytes, option) = (
        snapshot("ft_index0"),
        format!(" --indexes-from 127.0.0.1:{}", source.port),
    );
    has(&import(&server, &bytes, &option).unwrap_err(), "GEOSHAPE");
    assert_eq!(run(&mut client, &["DBSIZE"]), "0");
    let output = import(&server, &bytes, &format!("{option} --skip")).unwrap();
    has(&output, "Created 1 indexes and 1 aliases");
    assert!(!output.contains("ft_index0"), "{output}");
    finds(&mut client, "current", "red");
}

#[test]
fn an_import_warns_of_encoded_definitions_which_can_be_copied_afterwards() {
    let (source, (server, mut client)) = (valkey(), server());
    has(
        &import(&server, &snapshot("Vk-Search"), "").unwrap(),
        "--indexes-from",
    );
    let line = format!("import --indexes-from 127.0.0.1:{}", source.port);
    let copy = || ctl(Path::new("."), &server, &line);
    run(
        &mut client,
        &["FT.CREATE own SCHEMA t TAG", "FT.ALIASADD idx own"],
    );
    assert_eq!(copy().unwrap(), "Created 2 indexes and 0 aliases.\n");
    assert_eq!(
        run(&mut client, &["FT.ALIASADD live idx", "FT._LIST"]),
        "idx own"
    );
    copy().unwrap();
    finds(&mut client, "live", "red");
    finds(&mut client, "idx", "red");
    source.answer("0 FT.INFO idx", "-NOPERM");
    has(&copy().unwrap_err(), "refuses FT.INFO idx (NOPERM)");
}

#[test]
fn the_indexes_among_the_commands_of_an_append_only_file_are_imported() {
    let commands = encode(&[
        "FT._ALTERIFNX encoded SCHEMA ADD n NUMERIC",
        "FT.INTERNAL_UPDATE id entry header",
        "FT._CREATEIFNX idx SCHEMA u AS t TAG",
        "FT._ALIASADDIFNX current idx",
    ]);
    let (server, mut client) = server();
    let output = import(&server, &[snapshot("ft_index0"), commands].concat(), "");
    has(&output.unwrap(), "Vk-Search, ft_index0");
    finds(&mut client, "current", "new");
}

#[track_caller]
fn assert_protected(client: &mut Connection, is_protected: bool) {
    let reply = client.run("FT.DROPINDEX idx DD").to_string();
    assert_eq!(reply.contains("SKIPINITIALSCAN"), is_protected, "{reply}");
    assert_eq!(client.run("DBSIZE").integer(), Some(is_protected.into()));
}

#[test]
fn a_replica_of_redis_finds_skipinitialscan_in_the_snapshot() {
    // Two indexes with their flags, 0x1053 or 0x53, and a double between them.
    let before = b"\x02\x02\x05\x07shapes\0\x02\x50\x53\x04\0\0\0\0\0\0\xf0\x3f\x05\x04idx\0\x02";
    for (flags, skips) in [(b"\x50\x53", true), (b"\x40\x53", false)] {
        let source = redis_with(&snapshot_with("ft_index0", &[&before[..], flags].concat()));
        let (_server, mut client) = server();
        source.attach(&mut client);
        client.expect_ok("REPLICAOF NO ONE FORCE");
        assert_protected(&mut client, skips);
    }
}

#[test]
fn an_import_protects_an_index_that_lacks_keys_at_its_source() {
    for (last_page, skips) in [
        ("[ 0 [ doc:2 ] ]", true),
        ("[ 0 [ other ] ]", false),
        ("-NOPERM", true),
    ] {
        let (source, (server, mut client)) = (redis(), server());
        source.answer("0 SCAN 0 COUNT 1000 TYPE hash", "[ 7 [ doc:1 ] ]");
        source.answer("0 SCAN 7 COUNT 1000 TYPE hash", last_page);
        let options = format!(" --skip --indexes-from 127.0.0.1:{}", source.port);
        import(&server, &snapshot("ft_index0"), &options).unwrap();
        assert_protected(&mut client, skips);
    }
}

/// Starts a Redis whose index has synonyms and a phonetic field, and whose snapshot has the dictionary `brands`.
fn redis_with_lexicon() -> (Source, Vec<u8>) {
    let words = b"\x02\x01\x05\x07brands\0\x02\x01\x05\x05acme\0\x04\0\0\0\0\0\0\xf0\x3f";
    let snapshot = snapshot_with("scdtype00", words);
    let source = Source::start(&snapshot);
    let info = "[ index_name idx index_definition [ key_type HASH prefixes [ doc: ] ] attributes [
        [ identifier t attribute t type TEXT WEIGHT 1 NOSTEM ] [ identifier u attribute u-1 type TEXT WEIGHT 1 SORTABLE ] ] num_docs :1 ]";
    for (command, reply) in [
        ("INFO server", "redis_version:8.10.0"),
        ("FT._LIST", "[ idx ]"),
        ("FT.INFO idx", info),
        ("FT.SYNDUMP idx", "[ red [ warm ] crimson [ warm ] ]"),
        ("FT.EXPLAIN idx @t:kash", "@t:kash"),
        (r"FT.EXPLAIN idx @u\-1:kash", "@u-1:<KX(expanded)"),
        ("FT.DICTDUMP brands", "[ acme ]"),
        ("FT.DICTDUMP none", "[ ]"),
    ] {
        source.answer(&format!("0 {command}"), reply);
    }
    (source, snapshot)
}

#[track_caller]
fn has_lexicon(client: &mut Connection) {
    for (query, count) in [("crimson", "1"), ("knew", "1"), ("blew", "0")] {
        assert_eq!(
            run(client, &[&format!("FT.SEARCH idx {query} LIMIT 0 0")]),
            count,
            "{query}"
        );
    }
    assert_eq!(run(client, &["FT.DICTDUMP brands"]), "acme");
}

#[test]
fn a_replica_of_redis_gets_synonyms_dictionaries_and_phonetic_fields() {
    let ((source, _), (_server, mut client)) = (redis_with_lexicon(), server());
    source.attach(&mut client);
    has_lexicon(&mut client);
    source.send(&encode(&[
        "_FT.SYNUPDATE idx warm scarlet",
        "FT.DICTADD brands apex",
        "FT.SUGADD titles Red 1",
    ]));
    assert_eq!(run(&mut client, &["FT.SEARCH idx scarlet LIMIT 0 0"]), "1");
    assert_eq!(run(&mut client, &["FT.DICTDUMP brands"]), "acme apex");
    assert_eq!(run(&mut client, &["FT.SUGGET titles r"]), "Red");
}

#[test]
fn an_import_gets_them_too_and_warns_of_dictionaries_that_are_not_named() {
    let ((source, snapshot), (target, mut client)) = (redis_with_lexicon(), server());
    let from = format!(" --indexes-from 127.0.0.1:{}", source.port);
    let error = import(&target, &snapshot, &format!("{from} --dictionary none")).unwrap_err();
    has(&error, "no dictionary none");
    let output = import(&target, &snapshot, &format!("{from} --dictionary brands")).unwrap();
    assert!(!output.contains("scdtype00"), "{output}");
    has_lexicon(&mut client);
    has(
        &import(&server().0, &snapshot, &from).unwrap(),
        "--dictionary",
    );
    source.answer("0 FT.EXPLAIN idx @t:kash", "-NOPERM");
    has(
        &import(&server().0, &snapshot, &from).unwrap_err(),
        "FT.EXPLAIN idx",
    );
}
