//! SIGKILL in the middle of pipelined writes, over and over, at each durability.

use std::thread;
use std::time::Duration;

use coterie_harness::{Connection, Options, Protocol, Server, cold, encode_command};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::model::{Model, Write, read_state};
use super::start::{options, seeded};

/// Number of kills for each durability.
const KILLS: u64 = 18;
const CONNECTIONS: usize = 4;

#[test]
fn kills_durability_always() {
    kill_again_and_again(options("always"));
}

#[test]
fn kills_durability_everysec() {
    kill_again_and_again(options("everysec"));
}

#[test]
fn kills_durability_os() {
    kill_again_and_again(options("os"));
}

#[test]
fn kills_while_values_are_spilled_and_collected() {
    let add = |options: Options, (name, value)| options.flag(name, value);
    // The low limit makes value files small, so that they are collected all the time.
    let options = options("everysec").flag("disk-tier-max-size", "2mb");
    let server = kill_again_and_again(cold::FLAGS.into_iter().fold(options, add));
    assert!(server.dir().join("values").exists());
}

fn kill_again_and_again(options: Options) -> Server {
    let durability = options.durability;
    let (seed, mut rng) = seeded();
    let mut server = Server::start(options);
    let mut models: Vec<Model> = (0..CONNECTIONS).map(|_| Model::default()).collect();
    for kill in 0..KILLS {
        models = write_until_killed(&mut server, models, &mut rng);
        if rng.random_bool(0.25) {
            // Kills the server in the middle of a recovery, too.
            server.start_and_kill(Duration::from_micros(rng.random_range(0..20_000)));
        }
        server.restart();
        for (index, model) in models.iter_mut().enumerate() {
            let mut client = connect(&server, index);
            if let Err(why) = model.settle(read_state(&mut client, index)) {
                panic!(
                    "durability {durability}, seed {seed}, after kill {}: connection {index}: {why}",
                    kill + 1
                );
            }
        }
    }
    let written: u64 = models.iter().map(|model| model.count).sum();
    println!("{KILLS} kills, {written} writes");
    assert!(written > KILLS, "the load wrote next to nothing");
    server
}

/// Writes from several connections, kills the server at a random moment, and returns the model of each connection.
fn write_until_killed(server: &mut Server, models: Vec<Model>, rng: &mut StdRng) -> Vec<Model> {
    let writers: Vec<_> = models
        .into_iter()
        .enumerate()
        .map(|(index, model)| {
            let client = connect(server, index);
            let rng = StdRng::seed_from_u64(rng.random());
            thread::spawn(move || write_until_hung_up(client, index, model, rng))
        })
        .collect();
    let mut client = server.connect();
    thread::sleep(Duration::from_millis(rng.random_range(1..60)));
    if rng.random_bool(0.5) {
        // Refused if a checkpoint is already under way.
        client.run("BGSAVE");
        thread::sleep(Duration::from_micros(rng.random_range(0..20_000)));
    }
    server.kill();
    writers
        .into_iter()
        .map(|writer| writer.join().expect("the writer"))
        .collect()
}

/// Connects and selects a database. Some writers have one to themselves, others share one.
fn connect(server: &Server, index: usize) -> Connection {
    let mut client = server.connect_as(if index.is_multiple_of(2) {
        Protocol::Resp2
    } else {
        Protocol::Resp3
    });
    let reply = client.run(&format!("SELECT {}", index % 3));
    assert!(reply.is_ok(), "SELECT: {reply}");
    client
}

fn write_until_hung_up(
    mut client: Connection,
    index: usize,
    mut model: Model,
    mut rng: StdRng,
) -> Model {
    loop {
        let batch: Vec<Write> = (0..rng.random_range(1..40))
            .map(|_| {
                model.count += 1;
                Write::random(&mut rng, index, model.count)
            })
            .collect();
        let bytes: Vec<u8> = batch
            .iter()
            .flat_map(|write| encode_command(&write.command()))
            .collect();
        model.sent.extend(batch);
        // Reads replies even if sending fails: the part that arrived may have been answered.
        let hung_up = client.send(&bytes).is_err();
        while !model.sent.is_empty() {
            let Ok((reply, _)) = client.read_raw() else {
                return model;
            };
            let write = model.sent.pop_front().expect("a write that waits");
            assert!(write.accepts(&reply), "{write:?} got {reply}");
            write.apply(&mut model.acknowledged);
        }
        if hung_up {
            return model;
        }
    }
}
