//! One node follows Redis 7.0, Redis 8.8 and Valkey 9.

use coterie_harness::{Authority, Options, Program, Server, free_port, wait_until};

use super::data::{AFTER, BEFORE, Load, assert_same, extend_behind_a_lag};
use super::{both, follow, info, refused, run_all, settle, source, switch, wait_for};

fn moves_over_under_load(options: Options) {
    let has_fields = options.program != Program::Oracle;
    let (source, target) = (Server::start(options), Server::subject());
    let (mut from, mut to) = both(&source, &target);
    run_all(&mut from, BEFORE);
    if has_fields {
        run_all(&mut from, "HEXPIRE hash 3600 FIELDS 1 g");
    }
    let load = Load::on(&source);
    load.go_on();
    follow(&mut to, source.port());
    run_all(&mut from, AFTER);
    extend_behind_a_lag(&mut from, &mut to, has_fields);

    for cuts in 1..=2 {
        assert_eq!(from.run("CLIENT KILL TYPE replica").integer(), Some(1));
        load.go_on();
        wait_for(&mut from, "sync_partial_ok", &cuts.to_string());
    }
    let acknowledged = load.stop();
    // The switch has to fetch what the cut keeps from it.
    run_all(&mut from, "CLIENT KILL TYPE replica\nSET last write");
    switch(&mut to);
    assert_eq!(info(&mut from, "sync_full"), "1");
    assert_eq!(to.run("GET count").text(), acknowledged);
    assert_same(&mut [&mut from], &mut to);
    if has_fields {
        let line = "HPEXPIRETIME hash FIELDS 2 f g";
        assert_eq!(to.run(line), from.run(line));
    }
    assert_eq!(to.run("FCALL one 0").integer(), Some(1));
    assert_eq!(to.run("FCALL two 0").integer(), Some(2));
    assert_eq!(info(&mut to, "role"), "master");
    run_all(&mut to, "SET own write PX 1");
    wait_until("time to pass again", || to.run("GET own").bytes().is_none());
}

#[test]
fn from_redis_7_by_a_copy_of_known_size() {
    moves_over_under_load(source(Program::Oracle).flag("repl-diskless-sync", "no"));
}

#[test]
fn from_redis_8() {
    moves_over_under_load(source(Program::Redis8));
}

#[test]
fn from_valkey() {
    moves_over_under_load(source(Program::Valkey));
}

#[test]
fn a_follower_takes_no_writes_and_goes_on_after_a_restart() {
    let (mut source, mut target) = (Server::start(source(Program::Oracle)), Server::subject());
    let (mut from, mut to) = both(&source, &target);
    let (mut waiting, mut queued) = (target.connect(), target.connect());
    waiting.send(b"BLPOP jobs 0\r\n").unwrap();
    run_all(&mut queued, "MULTI\nSET a b");
    wait_until("a client that waits", || {
        to.run("INFO clients").text().contains("blocked_clients:1")
    });
    follow(&mut to, source.port());
    run_all(&mut from, "RPUSH jobs one\nSET timed v EX 1000");
    settle(&mut from, &mut to);
    assert!(waiting.read().is_error("READONLY"));
    refused(&mut queued, "EXEC", "READONLY");
    for line in [
        "DEL jobs",
        "FLUSHALL",
        "BLPOP jobs 0",
        "EVAL \"return redis.call('lpop','jobs')\" 0",
    ] {
        refused(&mut to, line, "READONLY");
    }
    assert_eq!(
        to.run("EVAL \"return redis.call('llen','jobs')\" 0")
            .integer(),
        Some(1)
    );
    let role: Vec<_> = to.run("ROLE").items().iter().map(|it| it.text()).collect();
    let port = source.port().to_string();
    assert_eq!(role[..4], ["slave", "127.0.0.1", &port, "connected"]);
    assert_eq!(
        to.run("CONFIG GET slaveof").items()[1].text(),
        format!("127.0.0.1 {port}")
    );
    assert!(
        to.run(&format!("SLAVEOF 127.0.0.1 {port}"))
            .text()
            .contains("Already")
    );
    let first = to.run("PTTL timed").integer();
    wait_until("the source's time to pass here", || {
        to.run("PTTL timed").integer() < first
    });

    // The source's keys are not evicted. The link waits for room.
    run_all(
        &mut to,
        "CONFIG SET maxmemory-policy allkeys-lru maxmemory 1",
    );
    run_all(&mut from, "INCR count");
    wait_for(&mut to, "master_last_error", "OOM");
    assert_eq!(from.run("WAIT 1 50").integer(), Some(0));
    // A switch that is refused leaves no wish behind.
    refused(&mut to, "REPLICAOF NO ONE", "not applied yet");
    run_all(&mut to, "CONFIG SET maxmemory 0");
    settle(&mut from, &mut to);
    run_all(&mut from, "SET still followed");
    settle(&mut from, &mut to);
    assert_same(&mut [&mut from], &mut to);
    assert_eq!(info(&mut from, "sync_full"), "1");

    target.kill();
    run_all(&mut from, "DEL timed\nINCR count");
    target.restart();
    let mut to = target.connect();
    refused(&mut to, "SET a b", "READONLY");
    wait_for(&mut to, "master_link_status", "up");
    assert_same(&mut [&mut from], &mut to);

    source.kill();
    wait_for(&mut to, "master_link_status", "down");
    // A source that does not answer may have more.
    refused(&mut to, "REPLICAOF NO ONE", "is down");
    run_all(&mut to, "REPLICAOF NO ONE FORCE");
    // A setting that was left behind does not delete what has been written since.
    target.kill();
    target.restart_with(|it| {
        it.flags
            .push(("replicaof".into(), format!("127.0.0.1 {port}")))
    });
    assert_eq!(target.connect().run("INCR count").integer(), Some(3));
    assert!(target.log_tail().contains("'replicaof' is ignored"));
}

#[test]
fn with_tls_and_a_user_that_may_only_replicate() {
    let (authority, port) = (Authority::new("ours"), free_port().to_string());
    let (theirs, own) = (authority.issue("source"), authority.issue("target"));
    let with = |options: Options, (name, value): (&str, &str)| options.flag(name, value);
    let options = source(Program::Oracle).flag("tls-port", &port);
    let source = Server::start(theirs.flags().into_iter().fold(options, with));
    let mut from = source.connect();
    run_all(
        &mut from,
        "ACL SETUSER copier on >hunter2 +psync +replconf\nSET a 1",
    );
    let options = Options::new(Program::Subject)
        .flag("replicaof", &format!("localhost {port}"))
        .flag("tls-replication", "yes")
        .flag("masteruser", "copier")
        .flag("masterauth", "hunter1");
    let target = Server::start(own.flags().into_iter().fold(options, with));
    let mut to = target.connect();
    wait_for(&mut to, "master_last_error", "WRONGPASS");
    refused(&mut to, "GET a", "LOADING");

    let stranger = Authority::new("other");
    let trust = |file: &str| format!("CONFIG SET tls-ca-cert-file {file}");
    run_all(&mut to, &trust(&stranger.issue("any").authority));
    wait_for(&mut to, "master_last_error", "certificate");
    run_all(
        &mut to,
        &format!("{} masterauth hunter2", trust(&own.authority)),
    );
    wait_for(&mut to, "master_link_status", "up");
    refused(&mut to, "REPLICAOF NO ONE", "+info");
    // The offset does not need `TIME`.
    run_all(&mut from, "ACL SETUSER copier +info\nINCR a");
    switch(&mut to);
    assert_eq!(to.run("GET a").text(), "2");
    assert!(!target.log_tail().contains("hunter"));
}

#[test]
fn a_circle_through_a_redis_is_refused_from_either_end() {
    let (redis, node) = (Server::start(source(Program::Oracle)), Server::subject());
    let (mut from, mut to) = both(&redis, &node);
    run_all(&mut to, "SET a 1");
    follow(&mut from, node.port());
    let line = format!("REPLICAOF 127.0.0.1 {}", redis.port());
    // If the Redis is slow to answer, the key is the reason for the refusal.
    wait_until("the circle to be named", || {
        let reply = to.run(&line);
        assert!(reply.is_error("ERR"), "{reply:?}");
        reply.text().contains("a replica of it")
    });

    // A replica that is promoted has an id of its own, so the way back is open.
    run_all(&mut from, "REPLICAOF NO ONE");
    run_all(&mut to, "FLUSHALL");
    follow(&mut to, redis.port());
    run_all(&mut from, &format!("REPLICAOF 127.0.0.1 {}", node.port()));
    wait_for(&mut to, "master_link_stopped", "1");
    assert!(info(&mut to, "master_last_error").contains("a replica of it"));
    assert_eq!(to.run("GET a").text(), "1");
}

#[test]
fn a_source_that_has_lost_its_own_master_allows_no_switch() {
    let [mut master, replica] = [(); 2].map(|()| Server::start(source(Program::Oracle)));
    let target = Server::subject();
    let (mut from, mut to) = both(&replica, &target);
    follow(&mut from, master.port());
    follow(&mut to, replica.port());
    master.kill();
    wait_for(&mut from, "master_link_status", "down");
    let words = format!("its master 127.0.0.1:{} is down", master.port());
    // On a slow machine, lag may be the reason for the refusal.
    wait_until("the master to be named", || {
        let reply = to.run("REPLICAOF NO ONE");
        assert!(
            reply.is_error("ERR") && reply.text().contains("FORCE"),
            "{reply:?}"
        );
        reply.text().contains(&words)
    });
    run_all(&mut from, "REPLICAOF NO ONE\nSET last write");
    switch(&mut to);
    assert_eq!(to.run("GET last").text(), "write");
}

#[test]
fn a_command_on_more_cold_data_than_fits_in_memory_starts_a_full_sync() {
    let options = Options::new(Program::Subject)
        .flag("disk-tier", "yes")
        .flag("maxmemory", "32mb");
    let (source, target) = (
        Server::start(source(Program::Redis8)),
        Server::start(options),
    );
    let (mut from, mut to) = both(&source, &target);
    let element = "x".repeat(100_000);
    for _ in 0..900 {
        from.call(&["RPUSH", "list", &element]);
    }
    follow(&mut to, source.port());
    to.expect_ok("DEBUG SPILL");
    run_all(&mut from, "RPUSH list last\nLPOP list 900\nSET later write");
    wait_for(&mut from, "sync_full", "2");
    wait_until("the full sync", || to.run("LLEN list").integer() == Some(1));
    settle(&mut from, &mut to);
    assert_same(&mut [&mut from], &mut to);
}
