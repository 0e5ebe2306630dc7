//! Indexes come from sources whose replies have the shapes of Redis' and Valkey's search modules.

use std::path::Path;

use coterie_harness::Connection;

use super::source::Source;
use super::{ctl, encode, file, has, import, module_id, run, server};

/// Returns a file with the hash `doc:1`, and auxiliary data of a module.
fn snapshot(module: &str) -> Vec<u8> {
    snapshot_with(module, b"")
}

fn snapshot_with(module: &str, fields: &[u8]) -> Vec<u8> {
    let hash = b"\x04\x05doc:1\x02\x01t\x08Red|blue\x01u\x03new";
    file(
        "REDIS0011",
        &[
            b"\xf7",
            &module_id(module, 0),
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
    let output = copy().unwrap();
    has(&output, "Created 2 indexes and 0 aliases.\n");
    has(
        &output,
        "The index second gets the defaults for PUNCTUATION, which",
    );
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
fn a_replica_of_redis_names_a_temporary_index() {
    let indexes = b"\x02\x02\x05\x07shapes\0\x02\x40\x53\x05\x04idx\0\x02\x42\x53";
    let (source, (server, mut client)) =
        (redis_with(&snapshot_with("ft_index0", indexes)), server());
    source.attach(&mut client);
    let is_named = |index| {
        server.log_tail().contains(&format!(
            "{index} of 127.0.0.1:{} is TEMPORARY",
            source.port
        ))
    };
    coterie_harness::wait_until("the warning", || is_named("idx"));
    assert!(!is_named("shapes"));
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

#[test]
fn an_append_only_file_may_change_synonyms_dictionaries_and_suggestions() {
    let commands = encode(&[
        "_FT.SYNUPDATE encoded warm red",
        "_FT._CREATEIFNX idx SCHEMA t TEXT",
        "_FT.SYNUPDATE idx warm red crimson",
        "_FT.DICTADD brands acme apex",
        "_FT.DICTDEL brands apex",
        "FT.SUGADD titles Red 1",
        "_FT.SUGADD titles Rose 1",
        "_FT.SUGDEL titles Red",
    ]);
    let (server, mut client) = server();
    import(&server, &[snapshot("ft_index0"), commands].concat(), "").unwrap();
    assert_eq!(run(&mut client, &["FT.SEARCH idx crimson LIMIT 0 0"]), "1");
    assert_eq!(run(&mut client, &["FT.DICTDUMP brands"]), "acme");
    assert_eq!(run(&mut client, &["FT.SUGGET titles r"]), "Rose");
}

/// Starts a Redis whose index has a vector field, of which `FT.INFO` lists these options.
fn redis_with_vectors(options: &str) -> Source {
    let source = Source::start(&snapshot("ft_index0"));
    let info = format!(
        "[ index_name idx index_definition [ key_type HASH prefixes [ vec: ] ]
         attributes [ [ identifier e attribute v type VECTOR {options} ] ] num_docs :0 ]"
    );
    source.answer("0 INFO server", "redis_version:7.2.0");
    source.answer("0 FT._LIST", "[ idx ]");
    source.answer("0 FT.INFO idx", &info);
    source
}

fn copy_indexes(source: &Source, target: &coterie_harness::Server) -> Result<String, String> {
    ctl(
        Path::new("."),
        target,
        &format!("import --indexes-from 127.0.0.1:{}", source.port),
    )
}

const LISTED: &str =
    "algorithm HNSW data_type FLOAT64 dim :3 distance_metric IP M :24 ef_construction :90";
const GRAPH: &str =
    "[ ALGORITHM HNSW TYPE FLOAT64 DIMENSION :3 METRIC IP INDEX_SIZE :0 M :24 EF_CONSTRUCTION :90
                       EF_RUNTIME :77 MAX_LEVEL :-1 EPSILON 0.25 ]";

#[test]
fn vector_options_that_ft_info_omits_come_from_vecsim_info() {
    let tiered = format!(
        "[ ALGORITHM TIERED TYPE FLOAT64 FRONTEND_INDEX [ ALGORITHM FLAT ] BACKEND_INDEX {GRAPH} ]"
    );
    // RediSearch 2.6, 2.8.4, and Redis 8.
    for (listed, command, details) in [
        ("", "FT", GRAPH),
        ("", "FT", &tiered),
        (LISTED, "_FT", &tiered),
    ] {
        let (source, (target, mut imported), (_replica, mut replicated)) =
            (redis_with_vectors(listed), server(), server());
        source.answer(&format!("0 {command}.DEBUG VECSIM_INFO idx v"), details);
        let output = copy_indexes(&source, &target).unwrap();
        assert!(!output.contains("defaults"), "{output}");
        source.attach(&mut replicated);
        for client in [&mut imported, &mut replicated] {
            let info = run(client, &["FT.INFO idx"]).to_lowercase();
            for option in [
                "hnsw",
                "float64",
                "dim 3",
                "m 24",
                "ef_construction 90",
                "ef_runtime 77",
                "epsilon 0.25",
            ] {
                has(&info, option);
            }
        }
    }
}

#[test]
fn vector_options_that_a_source_keeps_to_itself_are_named() {
    let (source, (target, _)) = (redis_with_vectors(LISTED), server());
    source.answer("0 _FT.DEBUG VECSIM_INFO idx v", "-NOPERM");
    let loss = "The index idx gets the defaults for EF_RUNTIME and EPSILON of the field v";
    has(&copy_indexes(&source, &target).unwrap(), loss);
    let (replica, mut client) = server();
    source.attach(&mut client);
    coterie_harness::wait_until("the warning", || replica.log_tail().contains(loss));

    let source = redis_with_vectors(&format!("{LISTED} ef_runtime :77"));
    has(
        &copy_indexes(&source, &target).unwrap(),
        "defaults for EPSILON of",
    );
    let source = redis_with_vectors("algorithm FLAT data_type FLOAT32 dim :3 distance_metric L2");
    assert!(!copy_indexes(&source, &target).unwrap().contains("defaults"));
    let error = copy_indexes(&redis_with_vectors(""), &target).unwrap_err();
    has(
        &error,
        "vector field v neither in FT.INFO nor in FT.DEBUG VECSIM_INFO",
    );
}
