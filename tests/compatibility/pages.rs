//! Runs the `redis-cli` sessions of all pages, and the replay of an AOF that `docs/guides/migration.md` describes.

use std::fs;
use std::process::Command;

use coterie_harness::pages::{blocks, pages, text};
use coterie_harness::{Options, Program, Server};

use crate::http_api::fits;

#[test]
fn sessions_of_redis_cli() {
    let mut commands = 0;
    for page in pages() {
        let mut expected: Vec<(String, Vec<String>)> = Vec::new();
        for line in blocks(&text(&page), "redis-cli") {
            match line.strip_prefix("127.0.0.1:6379> ") {
                Some(command) => expected.push((command.to_owned(), Vec::new())),
                None => expected.last_mut().expect("a command first").1.push(line),
            }
        }
        if expected.is_empty() {
            continue;
        }
        let server = Server::subject();
        for (command, lines) in expected {
            let output = Command::new("sh")
                .arg("-c")
                .arg(format!("redis-cli --no-raw -p {} {command}", server.port()))
                .output()
                .expect("redis-cli is installed");
            let text = String::from_utf8_lossy(&output.stdout);
            let printed = Vec::from_iter(text.lines());
            let fit = |(line, shown): (&&str, &String)| fits(line, shown);
            assert!(
                printed.len() == lines.len() && printed.iter().zip(&lines).all(fit),
                "{command}\nprints\n{text}"
            );
            commands += 1;
        }
    }
    assert!(commands >= 8, "{commands} commands");
}

/// Rewrites a copy of Redis' data as commands, and sends them to Coterie.
const REPLAY: &str = r#"
cp -r /var/lib/redis old-data
redis-server /etc/redis/redis.conf --port 7777 --dir "$PWD/old-data" --daemonize yes
until redis-cli -p 7777 PING | grep PONG; do sleep 1; done
redis-cli -p 7777 CONFIG SET aof-use-rdb-preamble no
redis-cli -p 7777 CONFIG SET appendonly yes
redis-cli -p 7777 BGREWRITEAOF
while redis-cli -p 7777 INFO persistence | grep -E 'aof_rewrite_(in_progress|scheduled):1'; do sleep 1; done
redis-cli -p 7777 SHUTDOWN
cat old-data/appendonlydir/*.aof | redis-cli -p 6379 --pipe
"#;

/// Whatever the old server kept its data in, all of it comes over, once.
#[test]
fn data_of_redis_is_brought_over() {
    for appendonly in ["yes", "no"] {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let data = directory.path().join("data");
        fs::create_dir(&data).expect("the old data's directory");
        let options = Options::new(Program::Oracle).dir(&data);
        let options = options
            .flag("appendonly", appendonly)
            .flag("save", "60 1000");
        let mut old = Server::start(options);
        let mut client = old.connect();
        assert_eq!(client.run("RPUSH list a b c").integer(), Some(3));
        assert!(client.run("SET key value").is_ok());
        old.terminate();

        let conf = directory.path().join("redis.conf");
        let text = format!("bind 127.0.0.1\nappendonly {appendonly}\nsave 60 1000\n");
        fs::write(&conf, text).expect("the old settings");
        let new = Server::subject();
        let script = REPLAY
            .replace("/var/lib/redis", &data.display().to_string())
            .replace("/etc/redis/redis.conf", &conf.display().to_string())
            // In two steps: a port may contain the digits of the other.
            .replace("6379", "{new}")
            .replace("7777", &old.port().to_string())
            .replace("{new}", &new.port().to_string());
        let output = Command::new("sh")
            .args(["-euc", &script])
            .current_dir(directory.path())
            .output();
        let output = output.expect("a shell");
        assert!(output.status.success(), "{output:?}");
        let mut client = new.connect();
        assert_eq!(client.run("LLEN list").integer(), Some(3));
        assert_eq!(client.run("GET key").text(), "value");
        assert_eq!(client.run("DBSIZE").integer(), Some(2));
    }
}
