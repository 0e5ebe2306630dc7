//! Small writes overtake a large one, and all replicas agree on the result and on its version.

use std::time::Duration;

use coterie_harness::{Cluster, Connection, Link, Reply, Setup, encode_command, wait_until};

/// Enough for a command to be long, and for its change to be precopied.
const LARGE_BYTES: usize = 5 << 20;

struct Scene {
    cluster: Cluster,
    leader: usize,
    client: Connection,
}

impl Scene {
    fn new() -> Scene {
        let cluster = Cluster::start(Setup::new(3, Link::Loopback));
        cluster.wait_until_settled(3);
        let leader = cluster.only_leader();
        let client = cluster.client(leader);
        Scene {
            cluster,
            leader,
            client,
        }
    }

    /// Runs a long command, and does some work while it has its locks.
    fn beside(&mut self, long: &[&str], work: impl FnOnce(&mut Connection)) -> Reply {
        let (cluster, leader) = (&self.cluster, self.leader);
        let pauses = || {
            cluster
                .log(leader)
                .matches("reached the breakpoint")
                .count()
        };
        let (before, mut debugger) = (pauses(), cluster.client(leader));
        let mut client = cluster.client(leader);
        debugger.expect_ok("DEBUG BREAKPOINT");
        client.send(&encode_command(long)).unwrap();
        wait_until("the command pauses", || pauses() > before);
        work(&mut self.client);
        drop(debugger);
        let reply = client.read();
        assert!(!reply.is_error(""), "{reply}");
        reply
    }

    /// Returns the version of a hash with the field `small`, which all replicas must agree on.
    fn version_of(&self, key: &str) -> u64 {
        let version_at = |node| {
            let mut client = self.cluster.client(node);
            client.expect_ok("COTERIE.CONSISTENCY READ one");
            client.call(&["ITEM.GET", key, "small"]).to_string()
        };
        self.cluster.wait_until_replicas_agree(3);
        let item = self
            .cluster
            .client(self.leader)
            .call(&["ITEM.GET", key, "small"]);
        assert_eq!(
            [0, 1, 2].map(version_at),
            [(); 3].map(|()| item.to_string())
        );
        let fields = item.items();
        fields[VERSION_AT].text().parse().unwrap()
    }

    fn precopied(&self) -> usize {
        let of = |node| self.cluster.statistic(node, "precopied_changes").unwrap();
        (0..3).map(of).sum()
    }

    fn restart_all(&mut self) {
        (0..3).for_each(|node| self.cluster.kill(node));
        (0..3).for_each(|node| self.cluster.restart(node));
        self.cluster.wait_until_settled(3);
        self.leader = self.cluster.only_leader();
        self.client = self.cluster.client(self.leader);
    }
}

/// The place of the version in the reply to `ITEM.GET`.
const VERSION_AT: usize = 3;

fn large() -> String {
    "v".repeat(LARGE_BYTES)
}

fn write_others(client: &mut Connection) {
    for key in ["{a}other", "{b}other"] {
        assert!(!client.call(&["HINCRBY", key, "small", "1"]).is_error(""));
    }
}

#[test]
fn a_large_write_comes_after_those_that_overtake_it() {
    let (mut scene, large) = (Scene::new(), large());
    let writes: [(&[&str], &str); 4] = [
        (&["HSET", "{a}1", "large", &large, "small", "1"], "{a}1"),
        (&["COPY", "{a}1", "{b}2"], "{b}2"),
        (&["RENAME", "{b}2", "{a}3"], "{a}3"),
        (&["ITEM.PUT", "{a}3", "large", &large], "{a}3"),
    ];
    let mut version = 0;
    for (write, key) in writes {
        let reply = scene.beside(write, write_others);
        version = scene.version_of(key);
        assert!(version > scene.version_of(&format!("{}other", &key[..3])));
        if write[0] == "ITEM.PUT" {
            assert_eq!(reply.items()[1].text(), version.to_string());
        }
    }
    scene.restart_all();
    assert_eq!(scene.version_of("{a}3"), version);
    assert_eq!(scene.client.run("HGET {a}3 large").text(), large);
    assert_eq!(scene.client.run("HGET {a}other small").text(), "4");
}

/// Otherwise, followers would remove the key first, and then make a new one that never expires.
#[test]
fn no_write_overtakes_one_whose_key_may_expire() {
    let mut scene = Scene::new();
    scene.client.run("RPUSH {a}list first");
    scene.client.run("EXPIRE {a}list 1000");
    scene.beside(&["RPUSH", "{a}list", &large()], |client| {
        assert_eq!(client.run("GET {a}other"), Reply::Null);
        client.send(b"INCR {a}other\r\n").unwrap();
        assert_eq!(client.read_within(Duration::from_millis(300)), None);
    });
    assert_eq!(scene.client.read().integer(), Some(1));
    scene.cluster.wait_until_replicas_agree(3);
}

#[test]
fn a_precopied_value_survives_its_leader() {
    let (mut scene, large) = (Scene::new(), large());
    let followers = [1, 2].map(|step| (scene.leader + step) % 3);
    assert!(scene.client.call(&["SET", "first", &large]).is_ok());
    assert_ne!(scene.precopied(), 0);

    // A follower that does not answer gets the whole change later.
    scene.cluster.stop(followers[0]);
    assert!(scene.client.call(&["SET", "second", &large]).is_ok());
    scene.cluster.cont(followers[0]);
    scene.cluster.wait_until_replicas_agree(3);

    let mut client = scene.cluster.client(followers[0]);
    assert!(client.call(&["SET", "forwarded", &large]).is_ok());
    scene.cluster.kill(scene.leader);
    for key in ["first", "second", "forwarded"] {
        wait_until(key, || client.call(&["GET", key]).text() == large);
    }
}
