//! Checkpoints and logs that bypass the page cache.

use std::fs;

use coterie_harness::{Connection, Options, Program, Server, wait_until};

const EXT4: u32 = 0xEF53;
const KEYS: usize = 50;

fn require_ext4() {
    let kind = rustix::fs::statfs(std::env::temp_dir()).unwrap().f_type as u32;
    assert_eq!(
        kind, EXT4,
        "TMPDIR must be on ext4, as with tests/run faults"
    );
}

fn value(number: usize) -> String {
    format!("{number:09} ").repeat(10_001)
}

fn set(client: &mut Connection, number: usize) {
    let key = (number % KEYS).to_string();
    assert!(client.call(&["SET", &key, &value(number)]).is_ok());
}

fn assert_survives_a_kill(server: &mut Server, count: usize) {
    server.kill();
    server.restart();
    let mut client = server.connect();
    for number in count.saturating_sub(KEYS)..count {
        assert!(client.run(&format!("GET {}", number % KEYS)).text() == value(number));
    }
}

#[test]
fn a_kill_loses_nothing_while_segments_are_copied() {
    require_ext4();
    let size = if cfg!(debug_assertions) {
        "1mb"
    } else {
        "16mb"
    };
    let options = Options::new(Program::Subject).durability("everysec");
    let mut server = Server::start(options.flag("log-segment-size", size));
    let mut count = 0;
    for sightings in [1, 3, 10] {
        let mut client = server.connect();
        for _ in 0..sightings {
            wait_until("a segment is copied", || {
                (count..count + 13).for_each(|number| set(&mut client, number));
                count += 13;
                let mut files = fs::read_dir(server.dir()).unwrap().flatten();
                files.any(|file| file.file_name().as_encoded_bytes().starts_with(b"hot-"))
            });
        }
        assert_survives_a_kill(&mut server, count);
    }
}

#[test]
fn always_and_checkpoints_follow_the_setting_and_load_either_way() {
    require_ext4();
    for setting in ["yes", "no"] {
        let trace = tempfile::NamedTempFile::new().unwrap();
        let output = format!("-o{}", trace.path().display());
        let strace = ["strace", "-Df", "--trace=fcntl", &output];
        let options = Options::new(Program::Subject).durability("always");
        let mut server = Server::start(options.launcher(&strace));
        let mut client = server.connect();
        assert!(
            client
                .call(&["CONFIG", "SET", "direct-io", setting])
                .is_ok()
        );
        (0..KEYS).for_each(|number| set(&mut client, number));
        let direct_files = || {
            fs::read_to_string(&trace)
                .unwrap()
                .matches("|O_DIRECT")
                .count()
        };
        let of_the_log = direct_files();
        assert!(client.run("SAVE").is_ok());
        assert_eq!(
            [of_the_log > 0, direct_files() > of_the_log],
            [setting == "yes"; 2]
        );
        assert_survives_a_kill(&mut server, KEYS);
    }
}
