//! Counts the messages between nodes and the hand-offs between threads, for each kind of request of a single client.

use std::time::Duration;

use coterie_harness::{Authority, Cluster, Connection, Link, Setup, encode_command, wait_until};

/// Number of repetitions that are counted together. They have to fit between two timers.
const WINDOW: u64 = 4;

/// Lines are sent together, and `|` waits for their replies. Each kind has its number of messages at the leader, and through the
/// follower. None has a hand-off.
const KINDS: &[(&str, [u64; 2])] = &[
    ("SET k v", [2, 5]),
    ("GET k", [0, 2]),
    ("SET a 1; SET b 2; INCR c", [2, 5]),
    ("SET k v; GET k", [2, 5]),
    ("GET k; SET k v", [2, 7]),
    (
        "EVAL redis.call('INCR',KEYS[1])return(redis.call('LPUSH',KEYS[2],1)) 2 c queue",
        [2, 5],
    ),
    ("MULTI; SADD queues q; LPUSH queue 1; EXEC", [2, 5]),
    ("WATCH k | MULTI; SET k v; EXEC", [2, 7]),
    ("LPUSH jobs 1 | BRPOP jobs 0", [4, 10]),
    ("RPOP empty", [0, 2]),
];

/// A third node would add its batches by the clock.
fn setup() -> Setup {
    let setup = Setup::new(2, Link::Loopback).flag("layout", "single");
    setup.flag("threads", "1").flag("partitions", "4")
}

fn send(client: &mut Connection, requests: &str) {
    for pipeline in requests.split(" | ") {
        let lines = Vec::from_iter(pipeline.split("; ").map(|it| Vec::from_iter(it.split(' '))));
        let replies = client.pipeline(&lines);
        assert!(!replies.iter().any(|it| it.is_error("")), "{replies:?}");
    }
}

pub(super) fn messages(client: &mut Connection) -> u64 {
    let text = client.run("DEBUG COSTS").text();
    let count = text
        .lines()
        .find_map(|it| it.strip_prefix("total_net_repl_input_messages:"));
    count.unwrap().parse().unwrap()
}

/// Returns how often the threads of a node have run, apart from the one that has run most often.
fn hand_offs(before: &[(String, u64)], after: &[(String, u64)]) -> u64 {
    // If a thread has ended, this is too high, and the window does not count.
    let runs = before
        .iter()
        .zip(after)
        .map(|(one, other)| one.1.abs_diff(other.1));
    runs.clone().sum::<u64>() - runs.max().unwrap()
}

/// Checks the messages and hand-offs of some work. Heartbeats and a busy machine only add to the counts, so one window that keeps
/// to them is proof.
fn check_work(cluster: &Cluster, (name, limit): (&str, u64), mut work: impl FnMut()) {
    let mut observers = [0, 1].map(|it| cluster.client(it));
    let threads = || [0, 1].map(|it| cluster.thread_wakeups(it));
    let mut window = || (0..WINDOW).for_each(|_| work());
    let mut received = || observers.iter_mut().map(messages).sum::<u64>();
    wait_until(&format!("{name} takes {limit} messages"), || {
        // A write at the leader takes two messages, and fetches the acknowledgements that are delayed or under way.
        let mut leader = cluster.client(cluster.only_leader());
        let mut settle = || leader.expect_ok("SET settled 1");
        settle();
        let before = received();
        window();
        settle();
        (received() - before - 2) / WINDOW <= limit
    });
    // Without pauses, since an idle worker gives the links up.
    let stays = (0..10_000).any(|_| {
        let before = threads();
        window();
        (before.iter().zip(threads())).all(|(before, after)| hand_offs(before, &after) < WINDOW - 1)
    });
    assert!(stays, "{name} passes between threads");
}

fn check(setup: Setup, kinds: &[(&str, [u64; 2])]) {
    let cluster = Cluster::start(setup);
    let leader = cluster.only_leader();
    for (requests, limits) in kinds {
        for (node, limit) in [leader, 1 - leader].into_iter().zip(*limits) {
            let mut client = cluster.client(node);
            check_work(&cluster, (requests, limit), || send(&mut client, requests));
        }
    }
}

#[test]
fn a_job_for_blocked_clients_takes_one_thread_on_each_node() {
    let cluster = Cluster::start(setup());
    let (leader, pop) = (
        cluster.only_leader(),
        encode_command(&["BRPOP", "jobs", "0"]),
    );
    for (node, limit) in [(leader, 2), (1 - leader, 13)] {
        let [mut producer, workers @ ..] = [(); 3].map(|()| cluster.client(node));
        let (mut workers, mut observer) = (workers, cluster.client(node));
        wait_until("nobody is blocked", || {
            cluster.client(leader).info("blocked_clients") == 0
        });
        for (count, worker) in (1..).zip(&mut workers) {
            worker.send(&pop).unwrap();
            wait_until("it is blocked", || {
                observer.info("blocked_clients") == count
            });
        }
        check_work(&cluster, ("a job", limit), || {
            send(&mut producer, "LPUSH jobs 1");
            // Two connections have no order, so the worker that has asked last may get the job.
            let patience = Duration::from_millis(100);
            let (first, job) = ([0, 1].into_iter().cycle().take(600))
                .find_map(|it| Some((it, workers[it].read_within(patience)?)))
                .expect("a worker gets the job");
            assert!(!job.is_error(""));
            workers.swap(0, first);
            workers[0].send(&pop).unwrap();
            workers.rotate_left(1);
        });
    }
}

#[test]
fn a_request_takes_one_thread_on_each_node() {
    check(setup(), KINDS);
}

#[test]
fn tls_between_nodes_adds_nothing() {
    let authority = Authority::new("ours");
    let identity = authority.issue("node");
    let flags = identity.flags().into_iter();
    let setup = flags.fold(setup(), |setup, (name, value)| setup.flag(name, value));
    check(setup.flag("tls-cluster", "yes"), &KINDS[..2]);
}

#[test]
fn a_script_that_blocks_a_worker_holds_up_no_other_commit() {
    for threads in ["1", "8"] {
        let setup = Setup::new(3, Link::Loopback).flag("layout", "single");
        let cluster = Cluster::start(
            setup
                .flag("threads", threads)
                .flag("lua-time-limit", "600000"),
        );
        let leader = cluster.only_leader();
        // Consecutive clients take turns on the leader's workers.
        let mut writers = [(); 8].map(|()| cluster.client((leader + 1) % 3));
        let mut blocker = cluster.client(leader);
        // Its worker comes to own the links.
        (0..500).for_each(|_| blocker.expect_ok("SET {a} 1"));
        let script = [
            "EVAL",
            "redis.log(redis.LOG_WARNING, 'spinning') while true do end",
            "1",
            "{a}",
        ];
        blocker.send(&encode_command(&script)).unwrap();
        cluster.wait_for_log(leader, &["spinning"]);
        let mut waiter = cluster.client((leader + 1) % 3);
        waiter
            .send(&encode_command(&["MSET", "{c}", "1", "{a}", "2"]))
            .unwrap();
        for (index, writer) in writers.iter_mut().enumerate() {
            assert_eq!(writer.run("INCR {b}").integer(), Some(index as i64 + 1));
        }
    }
}
