//! Migration from and to servers that no package provides: later ones, and those with old modules or search modules.

mod definitions;
mod dialects;
mod expiring_members;
mod formats;
mod large_values;
mod later_files;
mod module_encodings;
mod outbound;
mod published_port;
mod redis_8_12;
mod setting;
mod source;
mod transactions;
mod valkey_json;

use std::path::Path;

use coterie_harness::{Cluster, Connection, Options, Program, Reply, Server};
use coterie_protocol::remote;

fn server() -> (Server, Connection) {
    let server = Server::start(Options::new(Program::Subject).flag("partitions", "16"));
    let client = server.connect();
    (server, client)
}

/// Returns the texts of a reply and of all its parts, separated by spaces.
fn flat(reply: &Reply) -> String {
    match reply {
        Reply::Array(_) => Vec::from_iter(reply.items().iter().map(flat)).join(" "),
        other => other.text(),
    }
}

/// Runs commands, none of which may fail. Returns the last reply.
#[track_caller]
fn run(client: &mut Connection, lines: &[&str]) -> String {
    let replies = Vec::from_iter(lines.iter().map(|line| client.run(line)));
    assert!(!replies.iter().any(|it| it.is_error("")), "{replies:?}");
    flat(&replies[lines.len() - 1])
}

fn encode(lines: &[&str]) -> Vec<u8> {
    let mut out = Vec::new();
    for line in lines {
        remote::encode(&Vec::from_iter(line.split(' ')), &mut out);
    }
    out
}

/// Returns an RDB file without a checksum.
fn file(header: &str, records: &[&[u8]]) -> Vec<u8> {
    [header.as_bytes(), &records.concat(), b"\xff", &[0; 8]].concat()
}

/// Gives such a file its checksum.
fn signed(mut file: Vec<u8>) -> Vec<u8> {
    // CRC-64/REDIS, bit by bit.
    let step = |crc: u64, _| crc >> 1 ^ ((crc & 1) * 0x95ac_9329_ac4b_c9b5);
    file.truncate(file.len() - 8);
    let crc = (file.iter()).fold(0, |crc, byte| (0..8).fold(crc ^ u64::from(*byte), step));
    [&file[..], &crc.to_le_bytes()].concat()
}

/// Returns the ID of a module's type in a version of its encoding, as an RDB file has it.
fn module_id(name: &str, version: u64) -> Vec<u8> {
    let letters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let id = (name.chars()).fold(0, |id, it| id << 6 | letters.find(it).unwrap() as u64);
    [&[0x81][..], &(id << 10 | version).to_be_bytes()].concat()
}

/// Starts a server that imports a `dump.rdb` with these contents. Its folder has to outlive it.
fn first_start(bytes: &[u8], skip: &str) -> Result<(Server, tempfile::TempDir), String> {
    let folder = tempfile::tempdir().expect("a folder");
    std::fs::write(folder.path().join("dump.rdb"), bytes).expect("a file");
    let options = Options::new(Program::Subject)
        .flag("partitions", "16")
        .flag("import-skip", skip);
    Ok((Server::try_start(options.dir(folder.path()))?, folder))
}

/// Runs `coterie-ctl` in a folder. Returns all its output, as an error if it fails.
fn ctl(folder: &Path, server: &Server, line: &str) -> Result<String, String> {
    let mut command = Cluster::ctl_command();
    command.current_dir(folder).args(line.split(' '));
    command.args(["--address", &format!("127.0.0.1:{}", server.port())]);
    let output = command.output().expect("coterie-ctl");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    if output.status.success() {
        Ok(text)
    } else {
        Err(text)
    }
}

/// Imports a file with these contents. Each option follows a space.
fn import(server: &Server, bytes: &[u8], options: &str) -> Result<String, String> {
    let folder = tempfile::tempdir().expect("a folder");
    std::fs::write(folder.path().join("file"), bytes).expect("a file");
    ctl(folder.path(), server, &format!("import file{options}"))
}

#[track_caller]
fn has(text: &str, words: &str) {
    assert!(text.contains(words), "{text}");
}
