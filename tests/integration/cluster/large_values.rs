//! Copies of large values take little memory, also while the values are written.

use std::sync::mpsc::{self, TryRecvError};

use coterie_harness::large_values::{ELEMENT_BYTES, KEYS, write};
use coterie_harness::{Cluster, Connection, Link, Setup};

const ELEMENTS: usize = 2500;
const VALUE_BYTES: usize = ELEMENTS * ELEMENT_BYTES;

/// Returns a peak since the last call; `None` if this build does not count it.
fn peak(client: &mut Connection, name: &str) -> Option<usize> {
    let costs = client.run("DEBUG COSTS").text();
    costs.lines().find_map(|line| {
        line.strip_prefix(name)?
            .strip_prefix("_peak:")?
            .parse()
            .ok()
    })
}

#[test]
fn a_resynchronization_and_a_checkpoint_hold_no_whole_value() {
    let setup = Setup::new(1, Link::Loopback).flag("partitions", "8");
    let mut cluster = Cluster::start(setup.flag("max-working-memory", "4mb"));
    let (client, mut writer) = (&mut cluster.client(0), cluster.client(0));
    for key in KEYS {
        write(client, key, 0..ELEMENTS, 0);
        client.run(&format!("EXPIRE {key} 100000"));
    }
    peak(client, "allocated");
    let (copying, is_copying) = mpsc::channel::<()>();
    let writing = std::thread::spawn(move || {
        for round in (1..).take_while(|_| is_copying.try_recv() == Err(TryRecvError::Empty)) {
            for key in KEYS {
                write(
                    &mut writer,
                    key,
                    std::iter::once(round * 769 % ELEMENTS),
                    round,
                );
            }
            std::thread::sleep(std::time::Duration::from_millis(5));
        }
    });
    cluster.add();
    cluster.wait_until_formed();
    let sending = peak(client, "allocated");
    let receiving = peak(&mut cluster.client(1), "working_memory");
    client.expect_ok("DEBUG RELOAD");
    let saving = peak(client, "allocated");
    drop(copying);
    writing.join().expect("no write has failed");

    assert!(cluster.statistic(0, "resync_bytes") > Some(5 * VALUE_BYTES));
    assert!(receiving > Some(0));
    let peaks = [sending, receiving, saving];
    // A cold value is loaded whole.
    let is_bounded = peaks.iter().all(|it| *it < Some(VALUE_BYTES * 3 / 4));
    assert!(
        is_bounded || coterie_harness::cold::is_requested(),
        "{peaks:?}"
    );
    // One recovers from its checkpoint, and the other from the parts in its log.
    for node in 0..2 {
        cluster.kill(node);
        cluster.restart(node);
    }
    cluster.wait_until_replicas_agree(2);
}
