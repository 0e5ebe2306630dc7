//! Queries are compared with a model of the acknowledged writes while leaders are killed (Q1, Q2, Q7).

use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread;

use coterie_harness::{Cluster, Connection, Detection, Link, Reply, Setup, wait_until};

use super::{CREATE, fill, flat, refuses};

const KEYS: usize = 12;

/// Each key's `n` only grows. A query must show a value from the last acknowledged to the last attempted one.
#[derive(Default)]
struct Model {
    attempted: [AtomicU64; KEYS],
    acknowledged: [AtomicU64; KEYS],
    /// Number of queries that were compared.
    compared: AtomicU64,
    is_over: AtomicBool,
}

impl Model {
    fn write(&self, client: &mut Connection) {
        for key in (0..KEYS).cycle().take_while(|_| !self.is_over.load(SeqCst)) {
            let value = self.attempted[key].fetch_add(1, SeqCst) + 1;
            // A write whose outcome is unknown may arrive late, and must not lower the value then.
            let script = "if tonumber(redis.call('HGET', KEYS[1], 'n')) < tonumber(ARGV[1]) then \
                          redis.call('HSET', KEYS[1], 'n', ARGV[1]) end return 1";
            let words = [
                "EVAL",
                script,
                "1",
                &format!("doc:{key}"),
                &value.to_string(),
            ];
            if client.call(&words) == Reply::Integer(1) {
                self.acknowledged[key].store(value, SeqCst);
            }
        }
    }

    fn read(&self, client: &mut Connection) {
        let mut shown = [0; KEYS];
        while !self.is_over.load(SeqCst) {
            let least = self.acknowledged.each_ref().map(|it| it.load(SeqCst));
            // `n` is sortable, so the values are those of the index.
            let reply = client.run("FT.AGGREGATE idx * LOAD 2 @id @n SORTBY 1 @id MAX 100");
            if reply.is_error("CLUSTERDOWN") {
                continue;
            }
            assert_eq!(reply.items().len(), KEYS + 1, "{reply}");
            for (key, row) in reply.items().iter().skip(1).enumerate() {
                let row = flat(row);
                let value: u64 = row
                    .strip_prefix(&format!("id {key} n "))
                    .expect(&row)
                    .parse()
                    .unwrap();
                let possible = least[key].max(shown[key])..=self.attempted[key].load(SeqCst);
                assert!(
                    possible.contains(&value),
                    "doc:{key} has {value}, not {possible:?}"
                );
                shown[key] = value;
            }
            self.compared.fetch_add(1, SeqCst);
        }
    }

    fn wait_for_progress(&self) {
        let progress = || [&self.compared, &self.acknowledged[0]].map(|it| it.load(SeqCst));
        let before = progress();
        wait_until("queries and writes go on", || {
            self.is_over.load(SeqCst)
                || progress()[0] > before[0] + 30 && progress()[1] > before[1] + 3
        });
    }
}

/// Ends all threads of a model when one of them ends, even by a panic.
struct Ending<'m>(&'m Model);

impl Drop for Ending<'_> {
    fn drop(&mut self) {
        self.0.is_over.store(true, SeqCst);
    }
}

fn compare_while_killing(mut cluster: Cluster, victim: usize) {
    let (model, [one, other]) = (Model::default(), [1, 2].map(|it| (victim + it) % 3));
    let mut writer = cluster.client(one);
    writer.expect_ok("FT.CREATE idx SCHEMA id NUMERIC SORTABLE n NUMERIC SORTABLE");
    (0..KEYS).for_each(|key| _ = writer.run(&format!("HSET doc:{key} id {key} n 0")));
    thread::scope(|scope| {
        let (model, _ending) = (&model, Ending(&model));
        scope.spawn(move || model.write(&mut writer));
        for mut reader in [cluster.client(one), cluster.client(other)] {
            scope.spawn(move || {
                let _ending = Ending(model);
                model.read(&mut reader);
            });
        }
        model.wait_for_progress();
        cluster.kill(victim);
        model.wait_for_progress();
        cluster.restart(victim);
        cluster.wait_until_settled(3);
        model.wait_for_progress();
    });
}

#[test]
fn no_acknowledged_write_is_missed_when_the_only_leader_is_killed() {
    let cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("layout", "single"));
    let leader = cluster.only_leader();
    compare_while_killing(cluster, leader);
}

#[test]
fn no_acknowledged_write_is_missed_when_one_of_several_leaders_is_killed() {
    compare_while_killing(Cluster::start(Setup::new(3, Link::Loopback).sharded()), 0);
}

#[test]
fn a_leader_without_a_majority_answers_no_query() {
    let mut cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("layout", "single"));
    let leader = cluster.only_leader();
    let client = &mut cluster.client(leader);
    client.expect_ok(CREATE);
    fill(client, 3);
    cluster.set_detection(Detection::Moderate);
    client.expect_ok("CONFIG SET write-timeout-ms 1000");
    (1..3).for_each(|it| cluster.kill((leader + it) % 3));
    assert!(client.run("HSET doc:lost n 1").is_error(""));
    wait_until("the lease has ended", || client.run("GET any").is_error(""));
    refuses(client, "FT.SEARCH idx *", "CLUSTERDOWN");
}
