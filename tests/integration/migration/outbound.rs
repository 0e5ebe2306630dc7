//! Indexes go to replicas, and exports can leave out documents.

use coterie_executor::metadata::indexes::{Catalog, StoredIndex};
use coterie_feeds::redis_replication::outbound::indexes::{portable, warnings};
use coterie_harness::{Connection, wait_until};
use coterie_protocol::DatabaseId;

use super::{ctl, has, run, server};

#[test]
fn a_replica_gets_the_indexes_after_its_snapshot_and_then_their_changes() {
    let ((master, mut writer), (_replica, mut reader)) = (server(), server());
    let create = "FT.CREATE idx SCHEMA a TAG";
    run(
        &mut writer,
        &[create, "FT.ALIASADD other idx", "HSET k a x b y"],
    );
    reader.expect_ok(&format!("REPLICAOF 127.0.0.1 {}", master.port()));
    let search = "FT.SEARCH other @b:{y} NOCONTENT";
    let steps: [(&[&str], &[&str], &str); 6] = [
        (
            &["JSON.SET j $ 1"],
            &["FT.SEARCH other @a:{x} NOCONTENT"],
            "1 k",
        ),
        (&["FT.ALTER idx SCHEMA ADD b TAG"], &[search], "1 k"),
        (
            &["SELECT 2", create, "SET s 1"],
            &["SELECT 2", "FT._LIST"],
            "idx",
        ),
        (&["FLUSHDB"], &["FT._LIST"], ""),
        (&["SELECT 0"], &["SELECT 0", search], "1 k"),
        (
            &[
                "FT.ALIASDEL other",
                "FT.CREATE other SCHEMA b TAG",
                "FT.DROPINDEX idx",
            ],
            &["FT._LIST"],
            "other",
        ),
    ];
    for (writes, reads, expected) in steps {
        run(&mut writer, writes);
        wait_until("the replica has all", || {
            run(&mut writer, &["COTERIE.WAITREPLICAS 1 1000"]) == "1"
        });
        assert_eq!(run(&mut reader, reads), expected, "{writes:?}");
    }
    assert_eq!(writer.info("sync_full"), 1);
    let [ours, theirs] = [&mut writer, &mut reader].map(|it| run(it, &["INFO replication"]));
    assert!(
        !ours.contains("missing_modules") && !theirs.contains("FT."),
        "{ours}{theirs}"
    );
}

#[test]
fn an_index_on_items_is_left_out_with_its_alias() {
    let (mut catalog, name) = (Catalog::default(), |it: &str| {
        (DatabaseId(0), Vec::from(it))
    });
    for source in ["ITEM", "HASH"] {
        let arguments = [source, "ON", source, "SCHEMA", "a", "TAG"].map(Vec::from);
        catalog
            .indexes
            .insert(name(source), StoredIndex::new(arguments.into()));
    }
    catalog.aliases.insert(name("alias"), "ITEM".into());
    let kept = portable(&catalog);
    assert_eq!(Vec::from_iter(kept.commands().map(|it| it.1[1])), [b"HASH"]);
    has(
        &warnings(&kept, &catalog).concat(),
        "ITEM of database 0 is left out",
    );
}

#[test]
fn an_export_skips_documents_with_their_expiry_and_nothing_else() {
    let ((from, mut client), (to, _)) = (server(), server());
    let each = |client: &mut Connection, lines: &[&str]| {
        for key in 0..60 {
            client.expect_ok(&format!("SELECT {}", key % 3));
            for line in lines {
                run(client, &[&line.replace('#', &key.to_string())]);
            }
        }
    };
    each(
        &mut client,
        &["JSON.SET j# $ [#]", "EXPIRE j# 9000", "SET s# #"],
    );
    client.add_numbers("RPUSH", "long", 200_000);
    client.expect_ok("FT.CREATE idx SCHEMA n NUMERIC SORTABLE");
    let folder = tempfile::tempdir().unwrap();
    let output = ctl(folder.path(), &from, "export dump.rdb --skip").unwrap();
    has(&output, "Wrote 61 keys");
    has(&output, "Skipped 60 keys");
    // Valkey refuses the `UNF` that such a field implies.
    let commands = std::fs::read(folder.path().join("dump.rdb.indexes")).unwrap();
    assert!(commands.ends_with(b"SORTABLE\r\n"));
    ctl(folder.path(), &to, "import dump.rdb").unwrap();
    each(&mut client, &["DEL j#"]);
    ctl(
        folder.path(),
        &to,
        &format!("compare 127.0.0.1:{} --all", from.port()),
    )
    .unwrap();
}

#[test]
fn redis_gets_no_option_that_would_delete_or_skip_documents() {
    let ((server, mut client), folder) = (server(), tempfile::tempdir().unwrap());
    run(&mut client, &["HSET a a x"]);
    client.expect_ok("FT._CREATEIFNX idx PREFIX 1 a SKIPINITIALSCAN TEMPORARY 9000 SCHEMA a TAG");
    ctl(folder.path(), &server, "export back.rdb").unwrap();
    let commands = std::fs::read_to_string(folder.path().join("back.rdb.indexes")).unwrap();
    has(&commands, "HASH\r\n$6\r\nPREFIX");
    assert!(
        !commands.contains("TEMPORARY") && !commands.contains("SKIP"),
        "{commands}"
    );
}
