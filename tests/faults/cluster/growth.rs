//! A sharded cluster grows from three nodes to twelve and shrinks again, while nodes die and clients write.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use coterie_harness::{Cluster, Connection, Door, Link, Reply, Setup, wait_until};
use serde_json::Value;

const MOST: usize = 12;
/// Nodes from this one on are the victims. Those before it have the clients.
const VICTIMS: usize = 2;

/// What a client has been told of its transactions, each of which increments two counters and sets a new key.
#[derive(Default)]
struct Ledger {
    acknowledged: Vec<u64>,
    unknown: Vec<u64>,
}

fn keys(node: usize, number: u64) -> [String; 3] {
    ["left", "right", &number.to_string()].map(|name| format!("{name}:{node}"))
}

fn write((node, door): (usize, Door), progress: &AtomicU64, is_over: &AtomicBool) -> Ledger {
    let (mut client, mut ledger) = (door.enter().unwrap(), Ledger::default());
    for number in (0..).take_while(|_| !is_over.load(Relaxed)) {
        let [left, right, new] = keys(node, number);
        let lines = [
            &["MULTI"][..],
            &["INCR", &left],
            &["INCR", &right],
            &["SET", &new, "1"],
            &["EXEC"],
        ];
        match client.pipeline(&lines.map(Vec::from)).pop().unwrap() {
            reply if reply.is_error("NOQUORUM") => ledger.unknown.push(number),
            reply if reply.is_error("") => {}
            reply => {
                assert_eq!(reply.items()[0], reply.items()[1], "{left}, {right}");
                ledger.acknowledged.push(number);
                progress.fetch_add(1, Relaxed);
            }
        }
        thread::sleep(Duration::from_millis(20));
    }
    ledger
}

fn check(client: &mut Connection, node: usize, ledger: &Ledger) {
    let mut exists =
        |number: &&u64| client.call(&["EXISTS", &keys(node, **number)[2]]) == Reply::Integer(1);
    let lost = Vec::from_iter(ledger.acknowledged.iter().filter(|it| !exists(it)));
    assert!(lost.is_empty(), "node {node} has lost {lost:?}");
    let count = ledger.acknowledged.len() + ledger.unknown.iter().filter(exists).count();
    for counter in &keys(node, 0)[..2] {
        assert_eq!(client.call(&["GET", counter]).text(), count.to_string());
    }
}

fn status(cluster: &Cluster) -> Value {
    serde_json::from_slice(&cluster.ctl(0, &["cluster", "status", "--json"]).stdout).unwrap()
}

/// Kills a node while partitions move, and starts it again once clients have gone on without it.
fn crash(cluster: &mut Cluster, node: usize, progress: &AtomicU64) {
    cluster.kill(node);
    let before = progress.load(Relaxed);
    wait_until("clients go on", || progress.load(Relaxed) > before + 5);
    cluster.restart(node);
    cluster.wait_until_healthy(node);
}

fn grow_and_shrink(cluster: &mut Cluster, progress: &AtomicU64) {
    while cluster.len() < MOST {
        let [first, ..] = [(); 3].map(|()| cluster.add());
        crash(cluster, first - 1, progress);
        cluster.wait_until_settled(cluster.len());
        let sets = status(cluster)["replica_sets"].as_array().unwrap().len();
        assert!((2..=cluster.len()).contains(&sets), "{sets} replica sets");
    }
    let survives = &status(cluster)["survives"];
    assert_eq!(survives["nodes"]["survived"], MOST, "{survives}");
    assert!(
        survives["pairs"]["survived"].as_u64() >= Some(42),
        "{survives}"
    );
    for left in (3..MOST).step_by(3).rev() {
        let leaving = Vec::from_iter((left..left + 3).map(|it| (it, cluster.node_id(it))));
        for (_, id) in &leaving {
            cluster.operate(0, &["node", "drain", "--no-wait", id]);
        }
        crash(cluster, VICTIMS, progress);
        for (node, id) in &leaving {
            cluster.operate(0, &["node", "drain", id]);
            cluster.operate(0, &["node", "remove", id]);
            cluster.terminate(*node);
        }
        cluster.wait_until_settled(left);
    }
}

#[test]
fn nothing_is_lost_from_three_nodes_to_twelve_and_back() {
    let setup = Setup::new(3, Link::Loopback).sharded();
    let mut cluster = Cluster::start(setup.flag("partitions", "32").flag("threads", "1"));
    let (progress, is_over) = (&AtomicU64::new(0), &AtomicBool::new(false));
    let ledgers = thread::scope(|scope| {
        let doors = (0..VICTIMS).map(|node| (node, cluster.door(node)));
        let writers =
            Vec::from_iter(doors.map(|it| scope.spawn(move || write(it, progress, is_over))));
        let run = std::panic::AssertUnwindSafe(|| grow_and_shrink(&mut cluster, progress));
        let ended = std::panic::catch_unwind(run);
        is_over.store(true, Relaxed);
        ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        Vec::from_iter(writers.into_iter().map(|it| it.join().unwrap()))
    });
    for (node, ledger) in ledgers.iter().enumerate() {
        check(&mut cluster.client(VICTIMS), node, ledger);
    }
    cluster.wait_until_replicas_agree(3);
}
