//! Backups, restores and exports of values on disk.

use std::ops::Range;
use std::path::Path;
use std::process::Output;

use coterie_harness::{Cluster, Connection, Server};

use super::{assert_never_blocked, damage, noise, reads, spill, tiered};
use crate::backup::data::{digest, moment, run, write_all_types};
use crate::backup::tool::{Backup, assert_fails, number, server};

const VALUE_BYTES: usize = 3000;

fn cold_server() -> Server {
    Server::start(tiered().flag("partitions", "2"))
}

/// Adds strings, and elements of a list and a stream, all in one partition.
fn grow(client: &mut Connection, numbers: Range<usize>) {
    let (bytes, mut commands) = (noise(1, 2 * VALUE_BYTES), Vec::new());
    for number in numbers {
        for line in [
            format!("SET {{a}}{number}"),
            "RPUSH {a}list".to_owned(),
            format!("XADD {{a}}stream {number}-1 field"),
        ] {
            let words = line
                .split(' ')
                .map(str::as_bytes)
                .chain([&bytes[number..][..VALUE_BYTES]]);
            commands.push(Vec::from_iter(words.map(<[u8]>::to_vec)));
        }
    }
    assert!(client.pipeline(&commands).iter().all(|it| !it.is_error("")));
}

fn ctl(line: &str, file: &Path, server: &Server) -> Output {
    let mut command = Cluster::ctl_command();
    command.args(line.split(' ')).arg(file);
    command.args(["--address", &format!("127.0.0.1:{}", server.port())]);
    command.output().expect("coterie-ctl runs")
}

#[test]
fn a_partition_that_is_larger_than_the_memory_of_the_tool_has_each_moment() {
    let (mut original, backup) = (cold_server(), Backup::new());
    let (port, client) = (original.port(), &mut original.connect());
    write_all_types(client, 3);
    grow(client, 0..450);
    run(
        client,
        &[
            "XGROUP CREATE {a}stream g 0",
            "XREADGROUP GROUP g c COUNT 2 STREAMS {a}stream >",
            "EXPIRE {a}list 9000",
        ],
    );
    spill(client);
    let (spilled, read) = (client.info("disk_tier_spilled_values"), reads(client));
    backup.run("backup --memory 1", port);
    // A replay in memory has the same digests.
    backup.run("backup --verify", 0);
    spill(client);
    assert_eq!(
        client.info("disk_tier_spilled_values"),
        spilled,
        "values were promoted"
    );
    assert!(reads(client) >= read + 450);
    assert_never_blocked(client);

    run(
        client,
        &[
            "LSET {a}list 200 new",
            "XDEL {a}stream 200-1 449-1",
            "APPEND {a}7 more",
            "DEL {a}8",
        ],
    );
    assert_eq!(number(&backup.run("backup", port), "bases"), 0);
    grow(client, 450..500);
    let (between, at_between) = (moment(), digest(client));
    run(client, &["LTRIM {a}list 400 -1", "DEL {a}stream"]);
    original.kill();
    original.restart();
    let bridged = backup.run("backup", port);
    assert_eq!(["bases", "needs"].map(|it| number(&bridged, it)), [2, 1]);

    let target = cold_server();
    backup.run(
        &format!("restore --memory 1 --until {between}"),
        target.port(),
    );
    assert_eq!(digest(&mut target.connect()), at_between);
    assert_never_blocked(&mut target.connect());
    let line = format!(
        "backup --verify --memory 1 --temp-dir {}",
        backup.path("missing").display()
    );
    backup.refuses(&line, 0, "Choose another --temp-dir");
    let verify = backup.command("backup --verify --memory 1", 0);
    let mut limited = coterie_harness::command("sh");
    limited.args(["-c", r#"ulimit -f 0 && exec "$@""#, "sh"]);
    limited.arg(verify.get_program()).args(verify.get_args());
    let output = limited.output().expect("a shell");
    let has_warned = String::from_utf8_lossy(&output.stderr).contains("replayed in memory");
    assert!(output.status.success() && has_warned, "{output:?}");
    let files = std::fs::read_dir(backup.path("")).unwrap();
    assert_eq!(files.count(), 4, "more than three generations and the lock");
}

#[test]
fn cold_values_are_exported_and_a_damaged_one_is_named() {
    let (original, target, backup) = (cold_server(), server(), Backup::new());
    let (client, file) = (&mut original.connect(), backup.path("dump.rdb"));
    grow(client, 0..450);
    let needles = [2, 3].map(|seed| noise(seed, 500));
    assert!(
        client
            .call(&[&b"SET"[..], b"fragile\n", &needles[0]])
            .is_ok()
    );
    assert!(
        client
            .call(&[&b"LSET"[..], b"{a}list", b"200", &needles[1]])
            .is_ok()
    );
    run(
        client,
        &[
            "HSET hash a 1",
            "EXPIRE {a}stream 9000",
            "XGROUP CREATE {a}stream g 0",
        ],
    );
    spill(client);
    for (line, server) in [("export", &original), ("import", &target)] {
        let output = ctl(line, &file, server);
        assert!(output.status.success(), "{output:?}");
    }
    assert_eq!(digest(&mut target.connect()), digest(client));

    for (key, needle) in ["fragile\n", "{a}list"].into_iter().zip(needles) {
        spill(client);
        // Compression may have rewritten the ends of the bytes.
        damage(&original.dir(), &needle[200..232]);
        let name = format!("key {key:?}");
        backup.refuses("backup", original.port(), &name);
        assert_fails(&ctl("export", &file, &original), &name);
        assert_eq!(client.call(&["DEL", key]).integer(), Some(1));
    }
    assert_eq!(number(&backup.run("backup", original.port()), "keys"), 452);
    assert_never_blocked(client);
}
