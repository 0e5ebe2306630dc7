//! Scripts that use keys which they have not declared, on a single node.

use std::thread;

use coterie_harness::{Connection, Server};

const ACCOUNTS: usize = 40;
/// Moves one unit from the first account to each of the others.
const TRANSFER: &str =
    "for i = 2, #ARGV do redis.call('DECR', ARGV[1]) redis.call('INCR', ARGV[i]) end";

fn balances(client: &mut Connection) -> Vec<i64> {
    let keys = String::from_iter((0..ACCOUNTS).map(|number| format!(" {number}")));
    let values = client.run(&format!("MGET{keys}")).items();
    values
        .iter()
        .map(|it| it.text().parse().unwrap_or(0))
        .collect()
}

#[test]
fn a_script_without_rivals_runs_once() {
    let server = Server::subject();
    let mut client = server.connect();
    for _ in 0..100 {
        client.call(&[
            "EVAL",
            "redis.call('INCR', KEYS[1]) redis.call('SET', 'other', 1)",
            "1",
            "n",
        ]);
    }
    let statistics = client.run("INFO commandstats").text();
    let calls = statistics.split("cmdstat_incr:calls=").nth(1).unwrap();
    let calls: u32 = calls.split(',').next().unwrap().parse().unwrap();
    // Background work holds a partition now and then.
    assert!((100..150).contains(&calls), "{calls}");
}

#[test]
fn rival_scripts_are_atomic_and_survive_checkpoints_and_a_crash() {
    let mut server = Server::subject();
    let accounts = |seed: usize| [1, 7, 11, 17].map(|factor| (seed * factor + factor) % ACCOUNTS);
    let mut expected = vec![0; ACCOUNTS];
    for [from, to @ ..] in (0..1999).map(accounts) {
        expected[from] -= 3;
        to.iter().for_each(|to| expected[*to] += 1);
    }
    thread::scope(|scope| {
        for first in 0..4 {
            let mut client = server.connect();
            scope.spawn(move || {
                for seed in (first..1999).step_by(4) {
                    let [a, b, c, d] = accounts(seed).map(|it| it.to_string());
                    assert!(
                        !client
                            .call(&["EVAL", TRANSFER, "0", &a, &b, &c, &d])
                            .is_error("")
                    );
                    if seed % 97 == 0 {
                        client.run("BGSAVE");
                        assert_eq!(balances(&mut client).iter().sum::<i64>(), 0);
                    }
                }
            });
        }
    });
    assert_eq!(balances(&mut server.connect()), expected);
    server.kill();
    server.restart();
    assert_eq!(balances(&mut server.connect()), expected);
}

/// `DBSIZE` needs all partitions, so the first run is undone.
#[test]
fn a_restart_undoes_the_changes_in_every_partition() {
    let server = Server::subject();
    let mut client = server.connect();
    let script = "for i = 0, 39 do redis.call('INCR', i) end return redis.call('DBSIZE')";
    assert_eq!(client.call(&["EVAL", script, "0"]).integer(), Some(40));
    assert_eq!(balances(&mut client), [1; ACCOUNTS]);
}
