//! Large operations of one client don't keep the server from serving others. Judged by progress, not by time.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;

use coterie_harness::{Connection, Server, wait_until};

const KEYS: usize = 200_000;

fn fill(c: &mut Connection) {
    for batch in 0..KEYS / 1000 {
        let mut command = vec!["MSET".to_owned()];
        for n in 0..1000 {
            command.extend([format!("key:{batch}:{n}"), "v".repeat(50)]);
        }
        assert!(c.call(&command).is_ok());
    }
    assert_eq!(c.run("DBSIZE").integer(), i64::try_from(KEYS).ok());
}

/// Returns how many round trips another client made while `operation` ran.
fn round_trips_during(server: &Server, operation: impl FnOnce()) -> u64 {
    let stop = AtomicBool::new(false);
    let count = AtomicU64::new(0);
    let mut during = 0;
    thread::scope(|scope| {
        scope.spawn(|| {
            let mut c = server.connect();
            while !stop.load(Ordering::Relaxed) {
                assert!(c.run("SET other:key v").is_ok());
                count.fetch_add(1, Ordering::Relaxed);
            }
        });
        wait_until("the other client is at work", || {
            count.load(Ordering::Relaxed) > 10
        });
        let before = count.load(Ordering::Relaxed);
        operation();
        during = count.load(Ordering::Relaxed) - before;
        stop.store(true, Ordering::Relaxed);
    });
    during
}

#[test]
fn keys_and_scan_of_everything() {
    let server = Server::subject();
    let mut c = server.connect();
    fill(&mut c);
    for line in ["KEYS nosuch*x*y*z", "SCAN 0 COUNT 10000000 MATCH nosuch*"] {
        const TIMES: usize = 20;
        let commands = vec![line.split(' ').collect(); TIMES];
        let trips = round_trips_during(&server, || {
            let replies = c.pipeline(&commands);
            assert!(
                replies.iter().all(|reply| !reply.is_error("")),
                "{line}: {}",
                replies[0]
            );
        });
        assert!(
            trips >= TIMES as u64,
            "{line}: only {trips} round trips during {TIMES} of them"
        );
    }
}

/// Runs a request that removes data, and waits until a thread that serves no client has freed it down to `bytes`.
///
/// Round trips of others prove nothing here: the request is too short for any to be sure to fit in.
fn frees_in_the_background(c: &mut Connection, request: &str, bytes: u64) {
    let before = c.info("lazyfreed_objects");
    assert!(!c.run(request).is_error(""), "{request}");
    wait_until("the memory is free", || c.info("used_memory") < bytes);
    wait_until("it counts as freed lazily", || {
        c.info("lazyfreed_objects") > before && c.info("lazyfree_pending_objects") == 0
    });
}

#[test]
fn flushall_and_large_deletes() {
    let server = Server::subject();
    let mut c = server.connect();
    let empty = c.info("used_memory");
    fill(&mut c);
    let full = c.info("used_memory");
    frees_in_the_background(&mut c, "FLUSHALL ASYNC", empty + (full - empty) / 10);
    assert_eq!(c.run("DBSIZE").integer(), Some(0));

    assert_eq!(
        c.run("SETRANGE big 100000000 x").integer(),
        Some(100_000_001)
    );
    let large = c.info("used_memory");
    assert!(large > 100_000_000);
    frees_in_the_background(&mut c, "UNLINK big", large - 90_000_000);
}

#[test]
fn a_checkpoint_lets_others_write() {
    let server = Server::subject();
    let mut c = server.connect();
    fill(&mut c);
    let saved = c.run("LASTSAVE").integer();
    let trips = round_trips_during(&server, || {
        // LASTSAVE counts seconds: repeats until its time is later than that of the last checkpoint.
        wait_until("a checkpoint is complete", || {
            c.run("BGSAVE");
            c.run("LASTSAVE").integer() > saved
        });
    });
    assert!(trips > 0, "nobody else was served");
    assert_eq!(c.run("GET key:7:7").text(), "v".repeat(50));
}
