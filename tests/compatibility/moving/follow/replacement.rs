//! A replica keeps its whole copy until the snapshot that replaces it has arrived, and is known to load.

use std::net::TcpStream;

use coterie_harness::{Connection, Server, wait_until};

use super::bad_input::MadeUp;
use super::{info, refused, run_all, wait_for};

const END: &[u8] = b"\xff\0\0\0\0\0\0\0\0";

/// Returns an RDB file with the key `new`, and further records.
fn file(records: &[u8]) -> Vec<u8> {
    [b"REDIS0010\xfe\x00\x00\x03new\x011", records, END].concat()
}

/// Gives a server the keys `a` and `b`, and then lets it follow a source that has yet to send its snapshot.
fn with_whole_copy(to: &mut Connection) -> (MadeUp, TcpStream) {
    let link = MadeUp::followed_by(to).stream("");
    wait_for(to, "master_link_status", "up");
    (MadeUp::followed_by(to), link)
}

#[track_caller]
fn assert_old(to: &mut Connection) {
    assert_eq!(to.run("DBSIZE").text(), "2");
    assert_eq!(to.run("GET b").text(), "2");
}

fn has_files(server: &Server) -> bool {
    let mut entries = std::fs::read_dir(server.dir()).unwrap().flatten();
    entries.any(|it| it.file_name().to_string_lossy().starts_with("replica-copy"))
}

#[test]
fn the_old_data_outlasts_a_source_that_dies_in_its_snapshot() {
    let mut target = Server::subject();
    let mut to = target.connect();
    let ((source, _first), file) = (with_whole_copy(&mut to), file(b""));
    let link = source.copy(file.len(), &file[..file.len() - END.len()]);
    wait_for(&mut to, "master_sync_keys", "1");
    assert_old(&mut to);
    drop(link);
    wait_for(&mut to, "master_last_error", "of the RDB snapshot");
    assert_old(&mut to);

    let _link = source.copy(file.len(), &file[..file.len() - END.len()]);
    wait_until("a file", || has_files(&target));
    target.kill();
    target.restart();
    let mut to = target.connect();
    run_all(&mut to, "REPLICAOF NO ONE FORCE");
    assert_old(&mut to);
    assert!(!has_files(&target));
}

#[test]
fn the_old_data_outlasts_a_snapshot_that_would_not_load() {
    let target = Server::subject();
    let mut to = target.connect();
    let _first = with_whole_copy(&mut to);
    run_all(&mut to, "CONFIG SET maxmemory 4mb");
    let mut checksum = file(b"");
    *checksum.last_mut().unwrap() = 1;
    let large = [&b"\x00\x01k\x80\x00\x80\x00\x00"[..], &vec![b'x'; 8 << 20]].concat();
    for (file, words) in [
        (checksum, "checksum"),
        (
            file(b"\x07\x03doc\x81\x6e\x5a\x28\x99\xf9\x6d\xac\x01\x00"),
            "bloomfltr",
        ),
        // A set has a member twice.
        (file(b"\x02\x05twice\x02\x01m\x01m"), "twice"),
        (file(b"\xfe\x3f\x00\x01k\x01v"), "raise 'databases'"),
        (file(b"\xf5\x0e#!lua name=a\n("), "function library"),
        (file(&large), "'maxmemory'"),
    ] {
        let _link = MadeUp::followed_by(&mut to).copy(file.len(), &file);
        wait_for(&mut to, "master_last_error", words);
        wait_for(&mut to, "master_link_stopped", "1");
        assert_old(&mut to);
        wait_until("no file is left", || !has_files(&target));
    }
}

#[test]
fn a_whole_snapshot_replaces_the_data_and_its_stream_follows() {
    let target = Server::subject();
    let mut to = target.connect();
    let ((source, _first), file) = (with_whole_copy(&mut to), file(b""));
    let _link = source.copy(file.len(), &[&file[..], b"INCR new\r\n"].concat());
    wait_until("the stream", || to.run("GET new").text() == "2");
    assert_eq!(to.run("DBSIZE").text(), "1");
    assert!(!has_files(&target));
}

#[test]
fn a_load_is_finished_after_a_crash_without_the_source() {
    let mut target = Server::subject();
    let mut to = target.connect();
    let (source, _first) = with_whole_copy(&mut to);
    // This snapshot is too small to be refused in advance, and its second key finds no memory.
    let file = file(b"\xfe\x01\x00\x04last\x012");
    run_all(&mut to, "CONFIG SET maxmemory 1");
    let _link = source.copy(file.len(), &file);
    wait_for(&mut to, "master_last_error", "OOM");
    assert_eq!(info(&mut to, "master_copy_whole"), "0");
    refused(&mut to, "REPLICAOF NO ONE FORCE", "TRYAGAIN");

    target.kill();
    target.restart();
    let mut to = target.connect();
    wait_for(&mut to, "master_copy_whole", "1");
    run_all(&mut to, "REPLICAOF NO ONE FORCE");
    assert_eq!(to.run("KEYS *").items().len(), 1);
    assert_eq!(to.run("GET new").text(), "1");
    run_all(&mut to, "SELECT 1");
    assert_eq!(to.run("GET last").text(), "2");
}
