//! A node with little to do: the bytes that it writes, and the counts of its waiting clients.

use coterie_harness::{Options, Program, Server, wait_until};

/// It can fail only on a file system with large folios.
#[cfg(target_os = "linux")]
#[test]
fn a_sync_of_one_small_write_writes_a_few_pages() {
    let mut options = Options::new(Program::Subject).durability("everysec");
    options.is_cold = false;
    let server = Server::start(options.flag("partitions", "4"));
    let mut client = server.connect();
    let written = || {
        let text = std::fs::read_to_string(format!("/proc/{}/io", server.pid())).unwrap();
        let mut words = text
            .split_whitespace()
            .skip_while(|it| *it != "write_bytes:");
        words.nth(1).unwrap().parse::<u64>().unwrap()
    };
    // The node also prepares a segment at first.
    wait_until("ten syncs write little", || {
        let before = written();
        for _ in 0..10 {
            client.expect_ok("SET key value");
            assert_eq!(client.run("WAITAOF 1 0 0").items()[0].integer(), Some(1));
        }
        written() - before < 40 * rustix::param::page_size() as u64
    });
}

#[test]
fn waitaof_syncs_a_pop_that_was_blocked() {
    let mut options = Options::new(Program::Subject).durability("os");
    options.is_cold = false;
    let server = Server::start(options);
    let [mut worker, mut producer] = [(); 2].map(|()| server.connect());
    worker.send(b"BLPOP jobs 0\r\n").unwrap();
    wait_until("it is blocked", || producer.info("blocked_clients") == 1);
    let syncs = producer.info("log_syncs");
    producer.run("RPUSH jobs first");
    assert_eq!(worker.read().items()[1].text(), "first");
    assert_eq!(worker.run("WAITAOF 1 0 0").items()[0].integer(), Some(1));
    assert!(producer.info("log_syncs") > syncs);
}

#[test]
fn info_counts_clients_as_they_change_their_state_and_leave() {
    let server = Server::subject();
    let mut observer = server.connect();
    let mut counts =
        || ["blocked_clients", "pubsub_clients", "watching_clients"].map(|it| observer.info(it));
    let [mut blocked, mut subscriber, mut watcher] = [(); 3].map(|()| server.connect());
    blocked.send(b"WATCH key\r\nBLPOP list 0\r\n").unwrap();
    subscriber.run("SUBSCRIBE channel");
    watcher.expect_ok("WATCH key");
    wait_until("all are counted", || counts() == [1, 1, 2]);
    watcher.expect_ok("UNWATCH");
    watcher.run("CLIENT KILL TYPE pubsub");
    assert_eq!(counts(), [1, 0, 1]);
    drop(blocked);
    wait_until("none is counted", || counts() == [0; 3]);

    let _crowd = Vec::from_iter((0..130).map(|_| server.connect()));
    wait_until("the crowd is there", || {
        observer.info("connected_clients") > 130
    });
    watcher.expect_ok("MULTI");
    watcher.call(&["SET", "key", &"x".repeat(8 << 20)]);
    wait_until("the buffers of a crowd are sampled", || {
        observer.info("mem_clients_normal") > 8 << 20
    });
}
