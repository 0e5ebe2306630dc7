//! `coterie-ctl watch` into a pipe whose reader dies.

use std::io::Read;
use std::process::Stdio;

use coterie_harness::Cluster;
use serde_json::Value;

use super::{run_all, server};

#[test]
fn the_cursor_file_stays_behind_what_a_pipe_has_not_delivered() {
    let (server, folder) = (server(&[]), tempfile::tempdir().unwrap());
    let watch = |line: &str| {
        let mut ctl = Cluster::ctl_command();
        ctl.current_dir(folder.path())
            .args(["watch", "--json", "--once"])
            .args(line.split(' '));
        ctl.args(["--address", &format!("127.0.0.1:{}", server.port())]);
        ctl
    };
    let lines = |line: &str| {
        let printed = String::from_utf8(watch(line).output().unwrap().stdout).unwrap();
        Vec::from_iter(
            printed
                .lines()
                .map(|it| serde_json::from_str::<Value>(it).unwrap()),
        )
    };
    assert!(lines("--cursor-file cursor").is_empty());
    run_all(&mut server.connect(), "SET a 1; SET b 2; SET c 3");

    let mut ctl = watch("--cursor-file cursor")
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    ctl.stdout.take().unwrap().read_exact(&mut [0; 10]).unwrap();
    ctl.wait().unwrap();
    let events = lines("--cursor-file cursor");
    assert_eq!(events.len(), 3);
    assert!(lines("--cursor-file cursor").is_empty());

    let resume = |event: &Value| lines(&format!("--from {}", event["cursor"].as_str().unwrap()));
    assert_eq!([resume(&events[0]).len(), resume(&events[2]).len()], [3, 0]);
}
