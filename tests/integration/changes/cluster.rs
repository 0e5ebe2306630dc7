//! A watch resumes at any node of a cluster, whatever has happened since its cursor.

use std::fs::{self, File};

use coterie_harness::{Cluster, Link, Setup, built, command, wait_until};
use coterie_protocol::watch::Field;

use super::{FLAGS, Watcher, run_all, summary};

fn start() -> Cluster {
    start_as("single")
}

fn start_as(layout: &str) -> Cluster {
    let setup = Setup::new(3, Link::Loopback).flag("layout", layout);
    Cluster::start(
        FLAGS
            .iter()
            .fold(setup, |all, (name, value)| all.flag(name, value)),
    )
}

/// Commits a transaction over all four partitions.
fn count(cluster: &Cluster, node: usize) {
    let client = &mut cluster.client(node);
    wait_until("all partitions have leaders", || {
        !client.run("MGET a b c d").is_error("")
    });
    run_all(client, "MULTI; INCR a; INCR b; INCR c; INCR d; EXEC");
}

#[test]
fn no_change_is_lost_or_repeated() {
    let mut cluster = start();
    let (mut watcher, mut late) = (Watcher::new(""), Watcher::new(""));
    watcher.catch_up(&mut cluster.client(1));
    late.catch_up(&mut cluster.client(0));
    let mut survives = |what: &str, node: usize, change: &dyn Fn(&mut Cluster)| {
        count(&cluster, 1);
        change(&mut cluster);
        count(&cluster, node);
        let events = watcher.assert_mirrors(&mut cluster.client(node), "*");
        assert_eq!(
            summary(&events).matches("set").count(),
            8,
            "{what}: {}",
            summary(&events)
        );
        assert_eq!(events.len(), 8, "{what}: {}", summary(&events));
    };
    let set_layout = |cluster: &mut Cluster, layout: &str| {
        run_all(
            &mut cluster.client(1),
            &format!("COTERIE.LAYOUT SET {layout}"),
        );
        cluster.wait_for_layout(layout);
    };
    survives("a failover", 2, &|cluster| cluster.kill(0));
    survives("a restart", 0, &|cluster| {
        cluster.restart(0);
        cluster.wait_until_replicas_agree(3);
    });
    survives("sharding", 1, &|cluster| set_layout(cluster, "sharded"));
    survives("a move", 3, &|cluster| {
        cluster.add();
        cluster.wait_until_formed();
    });
    survives("grouping", 2, &|cluster| set_layout(cluster, "single"));

    let events = late.assert_mirrors(&mut cluster.client(3), "*");
    for key in [b"a", b"b", b"c", b"d"] {
        let own = events.iter().filter(|it| it.bytes(Field::Key) == key);
        let values = Vec::from_iter(own.map(|it| it.bytes(Field::Value))).join(&b' ');
        assert_eq!(String::from_utf8_lossy(&values), "1 2 3 4 5 6 7 8 9 10");
    }
}

#[test]
fn a_cursor_outlasts_a_move_of_all_data_directories() {
    for layout in ["single", "sharded"] {
        let mut cluster = start_as(layout);
        let mut watcher = Watcher::new("");
        count(&cluster, 0);
        watcher.catch_up(&mut cluster.client(1));
        count(&cluster, 1);
        cluster.wait_until_replicas_agree(3);
        (0..3).for_each(|node| cluster.kill(node));
        (0..3).for_each(|node| cluster.snapshot_disk(node)());
        (0..3).for_each(|node| cluster.restart(node));
        cluster.wait_until_replicas_agree(3);
        count(&cluster, 2);
        let events = watcher.assert_mirrors(&mut cluster.client(2), "*");
        let summary = summary(&events);
        let counts = (summary.matches("set").count(), events.len());
        assert_eq!(counts, (8, 8), "{layout}: {summary}");
    }
}

#[test]
fn siblings_and_ctl() {
    let cluster = start();
    a_watch_converges_with_siblings(&cluster);
    ctl_resumes_at_another_node(cluster);
}

fn ctl_resumes_at_another_node(mut cluster: Cluster) {
    let directory = tempfile::tempdir().unwrap();
    let [cursor, output] = ["cursor", "output"].map(|name| directory.path().join(name));
    let words = [
        "watch",
        "a",
        "--retry-for",
        "90",
        "--timeout",
        "30",
        "--cursor-file",
        cursor.to_str().unwrap(),
    ];
    let once = [&words[..], &["--once", "--json"]].concat();
    let mut idle = command(built("coterie-ctl"));
    idle.args(["watch", "a", "--timeout", "3000", "--cursor-file"])
        .arg(&cursor);
    idle.args(["--address", &cluster.address(1).to_string()]);
    let mut idle = idle.spawn().unwrap();
    wait_until("it has a cursor before any change", || cursor.exists());
    idle.kill().unwrap();
    idle.wait().unwrap();
    count(&cluster, 1);
    assert!(
        cluster
            .operate(2, &once)
            .starts_with(r#"{"type":"set","key":"a","value":"1","#)
    );

    let mut ctl = command(built("coterie-ctl"));
    ctl.args(words)
        .args(["--address", &cluster.address(0).to_string()]);
    let mut ctl = ctl.stdout(File::create(&output).unwrap()).spawn().unwrap();
    let printed = || fs::read_to_string(&output).unwrap();
    count(&cluster, 1);
    wait_until("a change is printed", || printed().contains('2'));
    cluster.kill(0);
    count(&cluster, 1);
    wait_until("the next one is printed", || printed().contains('3'));
    ctl.kill().unwrap();
    ctl.wait().unwrap();
    assert_eq!(
        printed(),
        "set key=\"a\" value=\"2\"\nset key=\"a\" value=\"3\"\n"
    );
}

fn a_watch_converges_with_siblings(cluster: &Cluster) {
    let (writer, mut watcher) = (&mut cluster.client(1), Watcher::new(""));
    run_all(writer, "SELECT 1");
    watcher.catch_up(writer);
    run_all(
        writer,
        "COTERIE.CONSISTENCY WRITE all; HSET h a 1; SET gone 1",
    );
    cluster.set_policy("1", "consistency available conflicts siblings");
    cluster.wait_for_eventual_mode(true);
    for (node, lines) in [
        (
            0,
            r#"HINCRBY h b 2; DEL gone; RPUSH l a b; SIBLINGS.SET s "" x; SIBLINGS.SET s "" y"#,
        ),
        (
            2,
            "HDEL h a; LPOP l; EXPIRE l 9000; SET s z; XADD x 1-1 a b",
        ),
    ] {
        run_all(writer, lines);
        let reader = &mut cluster.client(node);
        run_all(reader, "SELECT 1");
        watcher.assert_mirrors(reader, "*");
        Watcher::new("").assert_mirrors(reader, "*");
    }
}
