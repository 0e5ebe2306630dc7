//! Commands that take long run on other threads, with the same results. Judged by progress, not by time.

use coterie_harness::{Options, Program, Server, wait_until};

fn one_worker(options: Options) -> Options {
    options.flag("threads", "1")
}

#[test]
fn clients_of_the_same_worker_go_on_even_if_one_needs_the_key() {
    others_go_on(&[], "SORT list ALPHA STORE sorted");
}

#[test]
fn clients_of_the_same_worker_go_on_beside_a_long_script_or_transaction() {
    others_go_on(&["MULTI", "SORT list ALPHA STORE sorted"], "EXEC");
    others_go_on(
        &[],
        r#"EVAL "return redis.call('SORT', 'list', 'ALPHA', 'STORE', 'sorted')" 2 list sorted"#,
    );
}

fn others_go_on(before: &[&str], request: &str) {
    // On a slow machine, a long script exceeds the default limit.
    let options = Options::new(Program::Subject).flag("lua-time-limit", "600000");
    let server = Server::start(one_worker(options));
    let [mut long, mut same_key, mut other] = [(); 3].map(|()| server.connect());
    long.add_numbers("RPUSH", "list", 400_000);
    for request in before {
        long.run(request);
    }
    server.during(&mut long, request, |round| {
        assert_eq!(other.run("INCR other").integer(), Some(round));
        if round == 3 {
            same_key.send(b"LLEN list\r\n").unwrap();
        }
    });
    assert_eq!(same_key.read().integer(), Some(400_000));
}

#[test]
fn a_large_value_is_not_copied_and_survives_a_kill() {
    for durability in ["everysec", "always"] {
        let mut server = Server::start(Options::new(Program::Subject).durability(durability));
        let mut value: Vec<u8> = (0..50_000_003).map(|n| (n % 251) as u8).collect();
        let mut c = server.connect();
        let before = c.peak_bytes();
        assert!(
            c.call(&[&b"SET"[..], b"large", &value, b"EX", b"1000"])
                .is_ok()
        );
        // One copy waits for the flusher, unless the log is mapped.
        let grown = c.peak_bytes() - before;
        assert!(grown < value.len() * 5 / 2, "{grown}");
        value.push(b'!');
        assert_eq!(c.run("APPEND large !").integer(), Some(value.len() as i64));
        assert!(c.run("GET large").bytes() == Some(&value[..]));
        server.kill();
        server.restart();
        let mut c = server.connect();
        assert!(c.run("GET large").bytes() == Some(&value[..]));
        assert!(c.run("TTL large").integer() > Some(0));
    }
}

#[test]
fn a_long_reply_that_is_not_read_counts_for_its_client() {
    let server = Server::subject();
    let [mut slow, mut other] = [(); 2].map(|()| server.connect());
    assert_eq!(
        other.run("SETRANGE large 49999999 x").integer(),
        Some(50_000_000)
    );
    slow.send(b"GET large\r\n").unwrap();
    wait_until("CLIENT LIST shows the reply", || {
        let list = other.run("CLIENT LIST").text();
        let mut sizes = list
            .split(' ')
            .filter_map(|field| field.strip_prefix("tot-mem="));
        sizes.any(|bytes| bytes.parse::<u64>().unwrap() > 30_000_000)
    });
}
