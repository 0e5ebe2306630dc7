//! Every agreed value behaves alike on a lone node, in a cluster of one and in a larger one.

use std::fs;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use coterie_harness::site::Site;
use coterie_harness::{Cluster, Connection, free_port};

use crate::regions::{setup, side};

/// An agreed value, as clients switch it on and off.
struct Value {
    file: &'static str,
    /// `PEER` stands for the port of another server.
    on: &'static str,
    off: &'static str,
    is_on: fn(&mut Connection) -> bool,
    stops_if_damaged: bool,
}

const CATALOG: Value = Value {
    file: "indexes",
    on: "FT.CREATE idx SCHEMA title TEXT",
    off: "FT.DROPINDEX idx",
    is_on: |client| client.run("FT._LIST").items().len() == 1,
    stops_if_damaged: true,
};

const LAST_BACKUP: Value = Value {
    file: "last-backup",
    on: "COTERIE.BACKUP DONE 5000",
    off: "COTERIE.BACKUP DONE 0",
    is_on: |client| {
        let port = client.run("CONFIG GET http-port").items()[1].text();
        let site = Site::at(port.parse().unwrap());
        site.metric("coterie_backup_last_success_timestamp_seconds") > Some(0.0)
    },
    stops_if_damaged: false,
};

const RESTORING: Value = Value {
    file: "restoring",
    on: "COTERIE.BACKUP LOADING ON",
    off: "COTERIE.BACKUP LOADING OFF",
    is_on: |client| client.run("GET key").is_error("LOADING"),
    stops_if_damaged: true,
};

const PLAN: Value = Value {
    file: "following",
    on: "REPLICAOF 127.0.0.1 PEER",
    off: "REPLICAOF NO ONE FORCE",
    is_on: |client| {
        client.run("CONFIG GET replicaof").items()[1]
            .text()
            .contains("127.0.0.1")
    },
    stops_if_damaged: true,
};

const REGION: Value = Value {
    file: "region",
    on: "COTERIE.REGION FOLLOW 127.0.0.1 PEER",
    off: "COTERIE.REGION UNLINK FORCE",
    is_on: |client| {
        client
            .run("COTERIE.REGION STATUS")
            .items()
            .iter()
            .any(|it| it.text() == "standby")
    },
    stops_if_damaged: true,
};

struct Trial {
    value: Value,
    cluster: Cluster,
    peer: Cluster,
}

impl Trial {
    /// Starts a lone node, and switches the value on.
    fn start(value: Value) -> Trial {
        let setup = (0..2).fold(setup(1), |setup, node| {
            setup.node_flag(node, "http-port", &free_port().to_string())
        });
        let cluster = Cluster::start(setup);
        let peer = side(1);
        let trial = Trial {
            value,
            cluster,
            peer,
        };
        trial.switch(true);
        trial
    }

    /// Changes the value through the newest node. All must have it when the reply comes.
    fn switch(&self, on: bool) {
        let line = if on { self.value.on } else { self.value.off };
        let line = line.replace("PEER", &self.peer.address(0).port().to_string());
        let newest = *self.cluster.running().last().unwrap();
        let reply = self.cluster.client(newest).run(&line);
        assert!(!reply.is_error(""), "{line}: {reply}");
        self.expect(on);
    }

    #[track_caller]
    fn expect(&self, on: bool) {
        for node in self.cluster.running() {
            let is_on = (self.value.is_on)(&mut self.cluster.client(node));
            assert_eq!(is_on, on, "node {node}\n{}", self.cluster.logs());
        }
    }

    fn crash(&mut self) {
        let nodes = self.cluster.running();
        nodes.iter().for_each(|it| self.cluster.kill(*it));
        nodes.iter().for_each(|it| self.cluster.restart(*it));
        self.cluster.wait_until_settled(nodes.len());
    }

    /// The rule for each shape: the value has outlasted the last one, and its changes outlast crashes.
    fn check_shape(&mut self) {
        self.expect(true);
        for on in [false, true] {
            self.switch(on);
            self.crash();
            self.expect(on);
        }
    }
}

fn remove_second(cluster: &mut Cluster) {
    let id = cluster.node_id(1);
    cluster.operate(0, &["node", "drain", &id]);
    cluster.operate(0, &["node", "remove", &id]);
    cluster.kill(1);
}

fn passes_through_all_shapes(value: Value) {
    let mut trial = Trial::start(value);
    let file = trial.cluster.dir(0).join(trial.value.file);
    trial.check_shape();

    assert!(file.exists());
    let alone = trial.cluster.setup_mut().clone();
    *trial.cluster.setup_mut() = alone.clone().node_flag(0, "cluster-size", "1");
    trial.crash();
    assert!(!file.exists(), "a cluster of one has taken the value over");
    trial.check_shape();

    // The founder of a cluster that is about to grow gets the flags of the new nodes.
    let nobody = format!("127.0.0.1:{}", free_port());
    let growing = alone.clone().node_flag(0, "cluster-size", "3");
    *trial.cluster.setup_mut() = growing.node_flag(0, "join", &nobody);
    trial.crash();
    trial.expect(true);
    *trial.cluster.setup_mut() = alone;

    trial.cluster.add();
    trial.cluster.wait_until_settled(2);
    trial.check_shape();

    remove_second(&mut trial.cluster);
    trial.check_shape();
    assert!(!file.exists());
    assert!(!trial.cluster.log(0).contains("this version can't"));
}

#[test]
fn the_catalog_passes_through_all_shapes() {
    passes_through_all_shapes(CATALOG);
}

#[test]
fn the_last_backup_passes_through_all_shapes() {
    passes_through_all_shapes(LAST_BACKUP);
}

#[test]
fn an_unfinished_restore_passes_through_all_shapes() {
    passes_through_all_shapes(RESTORING);
}

#[test]
fn the_follow_plan_passes_through_all_shapes() {
    passes_through_all_shapes(PLAN);
}

#[test]
fn the_region_passes_through_all_shapes() {
    passes_through_all_shapes(REGION);
}

#[test]
fn a_file_without_a_checksum_is_read_and_gets_one_that_reveals_damage() {
    for value in [LAST_BACKUP, PLAN, REGION] {
        let mut trial = Trial::start(value);
        let file = trial.cluster.dir(0).join(trial.value.file);
        trial.peer.kill(0);
        trial.cluster.kill(0);
        let bytes = fs::read(&file).unwrap();
        let (released, _checksum) = bytes.split_last_chunk::<8>().expect("a checksum");
        fs::write(&file, released).unwrap();
        trial.cluster.restart(0);
        trial.expect(true);

        // Another digit leaves the text well-formed.
        trial.cluster.kill(0);
        let mut bytes = fs::read(&file).unwrap();
        *bytes.iter_mut().find(|it| it.is_ascii_digit()).unwrap() ^= 1;
        fs::write(&file, bytes).unwrap();
        let has_stopped = trial.cluster.try_restart(0).is_err();
        assert_eq!(has_stopped, trial.value.stops_if_damaged);
        let report = format!("{} is damaged", trial.value.file);
        trial.cluster.wait_for_log(0, &[&report]);
    }
}

#[test]
fn changes_during_the_handover_are_neither_refused_nor_lost() {
    let (mut cluster, has_joined) = (side(1), AtomicBool::new(false));
    let mut client = cluster.client(0);
    client.expect_ok(CATALOG.on);
    client.expect_ok("FT.ALIASADD a0 idx");
    std::thread::scope(|scope| {
        scope.spawn(|| {
            // Each command fails if an earlier one was undone.
            for number in (0..).take_while(|_| !has_joined.load(Relaxed)) {
                client.expect_ok(&format!("FT.ALIASADD a{} idx", number + 1));
                client.expect_ok(&format!("FT.ALIASDEL a{number}"));
                assert!(client.run(&format!("FT.ALIASDEL a{number}")).is_error(""));
            }
        });
        let joined = cluster.try_add();
        has_joined.store(true, Relaxed);
        joined.unwrap();
    });
}

#[test]
fn a_transaction_sees_its_own_changes_in_all_shapes() {
    let check = |cluster: &Cluster, name: &str| {
        let mut client = cluster.client(0);
        let code = format!(
            "#!lua name={name}\nredis.register_function('{name}', function() return 7 end)"
        );
        client.expect_ok("WATCH key");
        client.expect_ok("MULTI");
        client.call(&["FUNCTION", "LOAD", &code]);
        client.run(&format!("FCALL {name} 1 key"));
        client.run(&format!("ACL SETUSER {name}"));
        client.run("ACL USERS");
        let reply = client.run("EXEC");
        let [_, called, _, users] = &reply.items()[..] else {
            panic!("{name}: {reply}");
        };
        assert_eq!(called.integer(), Some(7), "{name}: {reply}");
        assert!(users.items().iter().any(|it| it.text() == name), "{reply}");
    };
    let mut cluster = side(1);
    check(&cluster, "lone");
    cluster.add();
    cluster.wait_until_settled(2);
    check(&cluster, "larger");
    remove_second(&mut cluster);
    // Until it restarts, the last member routes requests as in a larger cluster.
    cluster.terminate(0);
    cluster.restart(0);
    check(&cluster, "last");
}
