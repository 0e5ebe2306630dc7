//! Module values that are copied in several parts.

use coterie_harness::{Cluster, Connection, Server, wait_until};
use coterie_rdb::file::{FileReader, Item};

use crate::backup::data::digest;
use crate::backup::tool::{Backup, options, server};
use crate::cluster::resync::fail_over_during;
use crate::disk_tier::{noise, spill};
use crate::regions::{self, assert_same, follow, side};

/// Runs commands that are separated by `|`, none of which may fail. Returns the last reply.
#[track_caller]
pub(super) fn run(client: &mut Connection, lines: &str) -> String {
    let replies = Vec::from_iter(lines.split('|').map(|it| client.run(it)));
    assert!(
        !replies.iter().any(|it| it.is_error("")),
        "{lines:.80}: {replies:?}"
    );
    replies[replies.len() - 1].text()
}

/// Adds samples from time 1 on, which can't be compressed.
pub(super) fn add_samples(client: &mut Connection, key: &str, count: usize) {
    let mut words = vec!["TS.MADD".to_owned()];
    for (bytes, time) in noise(1, 8 * count).as_chunks().0.iter().zip(1..) {
        words.extend([
            key.into(),
            format!("{time}"),
            i64::from_le_bytes(*bytes).to_string(),
        ]);
    }
    assert_eq!(
        client.call(&words).items()[count - 1].integer(),
        Some(count as i64)
    );
}

/// Creates a filter and a series of over 512 KiB each.
fn fill(client: &mut Connection) {
    run(
        client,
        "BF.RESERVE filter 1e-30 50000|TS.CREATE {s} ENCODING UNCOMPRESSED|TS.CREATE {s}sums",
    );
    let items = Vec::from_iter((0..8000).map(|it| format!("{it}"))).join(" ");
    run(client, &format!("BF.MADD filter {items}"));
    add_samples(client, "{s}", 45_000);
    run(
        client,
        "TS.CREATERULE {s} {s}sums AGGREGATION sum 10|PEXPIREAT filter 9000000000000",
    );
}

#[track_caller]
fn assert_readable(client: &mut Connection) {
    assert_eq!(run(client, "BF.EXISTS filter 7777"), "1");
    assert_eq!(run(client, "PEXPIRETIME filter"), "9000000000000");
    let count = client.run("TS.RANGE {s} - + AGGREGATION count 99999");
    assert_eq!(count.items()[0].items()[1].text(), "45000");
    assert!(client.run("TS.INFO {s}").to_string().contains("{s}sums"));
}

fn filled() -> Server {
    let server = Server::start(options().flag("disk-tier", "yes").flag("maxmemory", "1gb"));
    fill(&mut server.connect());
    server.connect().expect_ok("DEBUG SPILL {s}");
    server
}

fn ctl(verb: &str, folder: &Backup, port: u16) {
    let mut command = Cluster::ctl_command();
    command.arg(verb).arg(folder.path("dump.rdb"));
    let output = command
        .args(["--address", &format!("127.0.0.1:{port}")])
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn checkpoints_backups_files_and_full_syncs_keep_them() {
    let (mut original, backup, folder) = (filled(), Backup::new(), Backup::new());
    run(&mut original.connect(), "SAVE|BF.ADD filter later");
    let before = digest(&mut original.connect());
    original.kill();
    original.restart();
    backup.run("backup", original.port());
    assert_eq!(digest(&mut backup.restored("restore").connect()), before);

    let imported = server();
    ctl("export", &folder, original.port());
    ctl("import", &folder, imported.port());
    assert_readable(&mut imported.connect());

    let (replica, writer) = (server(), &mut original.connect());
    let reader = &mut replica.connect();
    reader.expect_ok(&format!("REPLICAOF 127.0.0.1 {}", original.port()));
    for line in ["PING", "BF.ADD filter verbatim"] {
        run(writer, line);
        wait_until("the replica has all", || {
            run(writer, "COTERIE.WAITREPLICAS 1 1000") == "1"
        });
        assert_readable(reader);
    }
    assert_eq!(run(reader, "BF.EXISTS filter verbatim"), "1");
    assert!(writer.info("master_repl_offset") < 10_000);
}

#[test]
fn a_value_is_unreadable_until_its_last_part() {
    let (original, mut target, folder) = (filled(), server(), Backup::new());
    ctl("export", &folder, original.port());
    coterie_commands::module_values::register_types();
    let file = std::fs::read(folder.path("dump.rdb")).unwrap();
    let items = FileReader::default().read_all(&file).unwrap().1;
    let parts = Vec::from_iter(items.iter().filter_map(|it| match it {
        Item::Key(key) if *key.name == *b"filter" => Some(key.payload()),
        _ => None,
    }));
    let append = |client: &mut Connection, index: usize| {
        client.call(&[
            b"COTERIE.BACKUP",
            &b"APPEND"[..],
            b"filter",
            index.to_string().as_bytes(),
            &parts[index],
        ])
    };
    assert!(
        target
            .connect()
            .call(&[
                &b"RESTORE"[..],
                b"filter",
                b"9000000000000",
                &parts[0],
                b"ABSTTL"
            ])
            .is_ok()
    );
    assert!(append(&mut target.connect(), 2).is_error("ERR the payload does not continue"));
    for index in 1..parts.len() {
        let client = &mut target.connect();
        for line in [
            "BF.EXISTS filter 1",
            "BF.ADD filter 1",
            "DUMP filter",
            "COPY filter other",
        ] {
            assert!(
                client.run(line).is_error("ERR The value is incomplete"),
                "{line}"
            );
        }
        client.expect_ok("SAVE");
        assert!(append(client, index).is_ok() && append(client, index).is_ok());
        target.kill();
        target.restart();
    }
    let [ours, theirs] =
        [&target, &original].map(|it| it.connect().run("DEBUG DIGEST-VALUE filter"));
    assert_eq!(ours, theirs);
}

#[test]
fn replicas_and_standbys_get_them_and_keep_them_where_replicas_merge() {
    let setup = || {
        regions::setup(3)
            .flag("disk-tier", "yes")
            .flag("maxmemory", "1gb")
    };
    let mut cluster = Cluster::start(setup());
    fill(&mut cluster.client(0));
    cluster.wait_until_replicas_agree(3);
    let diverged = fail_over_during(&mut cluster, "DEL filter {s}");
    for node in cluster.running() {
        cluster.client(node).expect_ok("DEBUG SPILL {s}");
    }
    cluster.restart(diverged);
    cluster.wait_until_replicas_agree(3);
    cluster.kill(diverged);
    cluster.restart_empty(diverged);
    cluster.wait_until_settled(3);
    cluster.wait_until_replicas_agree(3);
    let standby = side(1);
    follow(&standby, &cluster);
    assert_same(&cluster, &standby);
    assert_readable(&mut standby.client(0));
    drop(standby);

    // The digest covers the rule too, which `TS.INFO` omits where it has no effect.
    let before = digest(&mut cluster.client(0));
    cluster.set_policy("0", "consistency available");
    cluster.wait_for_eventual_mode(true);
    for node in cluster.running() {
        spill(&mut cluster.client(node));
        assert_eq!(digest(&mut cluster.client(node)), before);
    }
    let (backup, target) = (Backup::new(), Cluster::start(setup()));
    backup.run("backup", cluster.address(0).port());
    backup.run("restore", target.address(0).port());
    target.wait_for_eventual_mode(true);
    wait_until("the replica has all", || {
        digest(&mut target.client(1)) == before
    });
    assert_eq!(run(&mut target.client(1), "BF.EXISTS filter 7777"), "1");
}
