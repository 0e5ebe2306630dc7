//! The settings and ACL rules that Redis 8.8 and Valkey 9.1 list or write are accepted.

use std::fs;

use coterie_harness::process::Process;
use coterie_harness::{Connection, Options, Program, Server};

const NEWER: [Program; 2] = [Program::Redis8, Program::Valkey];

/// Settings of which some keywords are refused, and a part of the reason.
const REFUSED: [(&str, &str); 3] = [
    ("import-mode", "REPLICAOF"),
    ("log-format", "immutable"),
    ("tls-auth-clients-user", "CN, off"),
];

fn texts(client: &mut Connection, line: &str) -> Vec<String> {
    client
        .run(line)
        .items()
        .iter()
        .map(|it| it.text())
        .collect()
}

fn settings(client: &mut Connection) -> Vec<[String; 2]> {
    let all = texts(client, "CONFIG GET *").as_chunks().0.to_vec();
    assert!(all.len() > 200, "{all:?}");
    all
}

/// Starts the subject with a configuration file and a file `users`.
fn start_with(conf: &str, users: &str) -> Process {
    let words = "conf --port {port} --dir . --log-segment-size 1mb";
    Process::start(words, &[("conf", conf), ("users", users)], "")
}

#[test]
fn all_listed_settings_start_it() {
    for program in NEWER {
        let listed = settings(&mut Server::start(Options::new(program)).connect());
        let lines = listed
            .iter()
            .map(|[name, value]| format!("{name} {value:?}\n"));
        let process = start_with(&String::from_iter(lines), "");
        let ours = texts(&mut process.connect().expect("it answers"), "CONFIG GET *");
        for [name, _] in &listed {
            assert!(ours.contains(name), "{program:?}: {name}");
        }
    }
}

/// Returns the keywords of a setting, which the server lists when it refuses another value.
fn keywords(client: &mut Connection, name: &str, value: &str) -> Vec<String> {
    if value.is_empty()
        || !value
            .bytes()
            .all(|it| it.is_ascii_lowercase() || it == b'-')
    {
        return Vec::new();
    }
    let error = client.call(&["CONFIG", "SET", name, "?"]).text();
    let error = error.replace("'yes' or 'no'", "following: yes, no");
    let words = error
        .split("following: ")
        .skip(1)
        .flat_map(|it| it.split(", "));
    words.map(str::to_owned).collect()
}

#[test]
fn all_keywords_are_accepted_or_refused_with_a_reason() {
    let subject = Server::subject();
    let mut ours = subject.connect();
    for program in NEWER {
        let server = Server::start(Options::new(program));
        let (mut theirs, mut tried) = (server.connect(), 0);
        for [name, value] in settings(&mut theirs) {
            // It is read at the start only, and needs certificates.
            if name == "tls-cluster" {
                continue;
            }
            for word in keywords(&mut theirs, &name, &value) {
                let reply = ours.call(&["CONFIG", "SET", &name, &word]);
                let explains = |(it, why): &(&str, &str)| *it == name && reply.text().contains(why);
                assert!(
                    reply.is_ok() || REFUSED.iter().any(explains),
                    "{name} {word}: {reply}"
                );
                tried += 1;
            }
        }
        assert!(tried > 100, "{program:?}: {tried}");
    }
}

/// Adds a user whose rules name every command and category of the server. Returns all users as the subject lists them.
fn add_users(client: &mut Connection) -> Vec<String> {
    client.expect_ok("ACL SETUSER app on >word %R~a* &c* (+set ~b*)");
    for name in texts(client, "ACL CAT") {
        client.expect_ok(&format!("ACL SETUSER app -@{name}"));
    }
    for name in texts(client, "COMMAND LIST") {
        client.expect_ok(&format!("ACL SETUSER app +{name}"));
    }
    let users = texts(client, "ACL LIST");
    users.iter().map(|it| it.replace(" alldbs", "")).collect()
}

#[test]
fn written_files_start_it_with_the_same_users() {
    for (program, has_aclfile) in NEWER.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let directory = tempfile::tempdir().expect("a directory");
        let [conf, users] = ["conf", "users"].map(|name| directory.path().join(name));
        fs::write(&conf, if has_aclfile { "aclfile users\n" } else { "" }).expect("a file");
        fs::write(&users, "").expect("a file");
        // The file has to be the first argument.
        let script = r#"program=$1; shift; exec "$program" "$0" "$@""#;
        let launcher = ["sh", "-c", script, conf.to_str().expect("a path")];
        let server = Server::start(
            Options::new(program)
                .dir(directory.path())
                .launcher(&launcher),
        );
        let mut theirs = server.connect();
        let expected = add_users(&mut theirs);
        theirs.expect_ok("CONFIG SET masterauth word slowlog-max-len 7 cluster-ping-interval 5");
        theirs.expect_ok("CONFIG REWRITE");
        assert_eq!(theirs.run("ACL SAVE").is_ok(), has_aclfile);

        let [conf, users] = [conf, users].map(|path| fs::read_to_string(path).expect("the file"));
        let process = start_with(&conf, &users);
        let mut ours = process.connect().expect("it answers");
        assert_eq!(texts(&mut ours, "ACL LIST"), expected, "{program:?}");
        let values = texts(&mut ours, "CONFIG GET masterauth slowlog-max-len");
        assert_eq!(values, ["masterauth", "word", "slowlog-max-len", "7"]);
    }
}
