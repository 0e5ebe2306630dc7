//! Limits of memory and disk, and turning the tier on and off.

use std::ops::Range;

use coterie_harness::{Connection, Options, Program, Reply, Server, wait_until};

use super::{damage, noise, spill};

const VALUE_BYTES: usize = 100_000;

fn options() -> Options {
    Options::new(Program::Subject)
        .flag("disk-tier", "no")
        .flag("disk-tier-spill", "pressure")
        .flag("log-segment-size", "1mb")
}

/// A client whose keys are numbers, each with its own part of some noise.
struct Client {
    connection: Connection,
    noise: Vec<u8>,
}

impl Client {
    fn of(server: &Server) -> Client {
        Client {
            connection: server.connect(),
            noise: noise(1, 2 * VALUE_BYTES),
        }
    }

    fn set(&mut self, key: usize) -> Reply {
        let value = &self.noise[key..][..VALUE_BYTES];
        self.connection
            .call(&[&b"SET"[..], key.to_string().as_bytes(), value])
    }

    #[track_caller]
    fn fill(&mut self, keys: Range<usize>) {
        for key in keys {
            let reply = self.set(key);
            assert!(reply.is_ok(), "{key}: {reply}");
        }
    }

    #[track_caller]
    fn check(&mut self, keys: Range<usize>) {
        for key in keys {
            let reply = self.connection.run(&format!("GET {key}"));
            assert!(
                reply.bytes() == Some(&self.noise[key..][..VALUE_BYTES]),
                "{key}"
            );
        }
    }
}

#[track_caller]
fn assert_refused(admin: &mut Connection, line: &str, reason: &str) {
    let reply = admin.run(line);
    assert!(
        reply.is_error("ERR") && reply.text().contains(reason),
        "{reply}"
    );
}

#[test]
fn the_tier_is_turned_on_for_existing_data_and_off_when_it_fits() {
    let mut server = Server::start(options());
    let (mut client, mut admin) = (Client::of(&server), server.connect());
    client.fill(0..300);
    assert_refused(&mut admin, "DEBUG SPILL", "needs disk-tier yes");
    assert_refused(&mut admin, "CONFIG SET disk-tier yes", "needs maxmemory");
    admin.expect_ok("CONFIG SET disk-tier yes maxmemory 24mb maxmemory-policy allkeys-lru");
    client.fill(300..400);
    let set = |key: usize| {
        let value = client.noise[key..][..VALUE_BYTES].to_vec();
        vec![b"SET".to_vec(), key.to_string().into_bytes(), value]
    };
    let replies = admin.pipeline(&Vec::from_iter((400..500).map(set)));
    assert!(replies.iter().all(Reply::is_ok));
    client.check(0..500);
    assert!(admin.info("disk_tier_keys") > 240);
    assert_refused(&mut admin, "CONFIG SET maxmemory 0", "needs maxmemory");
    assert_refused(&mut admin, "CONFIG SET disk-tier no", "raise maxmemory");

    admin.expect_ok("DEBUG RELOAD");
    server.kill();
    let there = || options().dir(&server.dir());
    let refusal = |options| Server::try_start(options).err().expect("a refusal");
    // As if flags had turned the tier on, and not `CONFIG SET`.
    std::fs::remove_file(server.dir().join("DISK_TIER")).unwrap();
    assert!(refusal(there().flag("maxmemory", "24mb")).contains("raise maxmemory"));
    assert!(refusal(there().flag("disk-tier", "yes")).contains("needs maxmemory"));
    let server = Server::start(there().flag("disk-tier", "yes").flag("maxmemory", "24mb"));
    let mut admin = server.connect();
    admin.expect_ok("CONFIG SET disk-tier no maxmemory 200mb");
    wait_until("the files are gone", || admin.info("disk_tier_files") == 0);
    assert_eq!(admin.info("disk_tier_keys"), 0);
    Client::of(&server).check(0..500);
}

#[test]
fn the_policy_applies_at_the_size_limit_until_deletes_free_space() {
    let server = Server::start(options());
    let (mut client, mut admin) = (Client::of(&server), server.connect());
    admin.expect_ok("CONFIG SET disk-tier yes maxmemory 24mb disk-tier-max-size 24mb");
    let count = (0..600).find(|key| client.set(*key).is_error("OOM"));
    let count = count.expect("memory and disk are limited");
    assert_eq!(admin.info("disk_tier_full"), 1);
    assert!((20 << 20..=24 << 20).contains(&admin.info("disk_tier_disk_bytes")));
    client.check(0..count);

    admin.expect_ok("DEBUG RELOAD");
    for key in 50..count {
        assert_eq!(admin.run(&format!("DEL {key}")).integer(), Some(1));
    }
    client.fill(50..count * 3 / 4);
    client.check(0..count * 3 / 4);

    admin.expect_ok("CONFIG SET maxmemory-policy allkeys-lru");
    client.fill(count..2 * count);
    assert!(admin.info("evicted_keys") > 0);
}

#[test]
fn a_new_scrub_rate_starts_a_pass_that_finds_damage() {
    let server = Server::start(options().flag("disk-tier", "yes").flag("maxmemory", "1gb"));
    let (mut client, mut admin) = (Client::of(&server), server.connect());
    client.fill(0..2);
    admin.expect_ok("DEBUG SPILL 1");
    assert_eq!(admin.info("disk_tier_keys"), 1);
    spill(&mut admin);
    damage(&server.dir(), &client.noise[..16]);
    admin.expect_ok("CONFIG SET disk-tier-scrub-rate 1gb");
    wait_until("the damage is found", || {
        admin.info("disk_tier_damaged_keys") == 1
    });
    client.check(1..2);
}

#[test]
fn a_full_cache_evicts_little_at_a_time() {
    let options = options().flag("disk-tier", "yes").flag("maxmemory", "24mb");
    let server = Server::start(
        options
            .flag("disk-tier-max-size", "48mb")
            .flag("maxmemory-policy", "allkeys-lru"),
    );
    let (mut client, mut most) = (Client::of(&server), 0);
    for key in 0..1000 {
        client.fill(key..key + 1);
        let count = client.connection.run("DBSIZE").integer().unwrap();
        most = most.max(count);
        assert!(count >= most * 2 / 3, "{count} of {most} keys are left");
    }
    assert!(client.connection.info("evicted_keys") > 0);
}

#[test]
fn a_tier_that_config_set_has_turned_on_stays_on_until_it_turns_it_off() {
    let mut server = Server::start(options());
    let mut client = Client::of(&server);
    client
        .connection
        .expect_ok("CONFIG SET disk-tier yes maxmemory 24mb");
    client.fill(0..400);
    server.kill();
    server.restart();
    let mut client = Client::of(&server);
    assert_eq!(client.connection.info("maxmemory"), 24 << 20);
    assert!(client.connection.info("disk_tier_keys") > 100);
    client.check(0..400);
    client
        .connection
        .expect_ok("CONFIG SET disk-tier no maxmemory 0");
    wait_until("the tier is forgotten", || {
        !server.dir().join("DISK_TIER").exists()
    });
}
