//! Clients and subscribers at all nodes.

mod adder;
mod banks;
mod client;
mod keys;
mod requests;

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard};
use std::thread::sleep;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::additions::Additions;
use crate::connection::{Connection, numbers, text};
use crate::history::{Event, Micros, Outcome, Request};
use crate::network::{Remote, lock};
use crate::options::Options;
use crate::system::now;
use adder::Adder;
use banks::{Banks, Teller};
use client::Client;
use keys::{Key, Keys};
use requests::Kind;
pub use requests::LOAD_LIBRARY;

/// Pause of a client after an error.
const BACKOFF: Duration = Duration::from_millis(40);
/// Time for which clients ignore the rate around a fault.
const RUSH: Micros = 150_000;
/// A key is deleted this many rounds after its use, and read for as many more.
const ROUNDS_KEPT: u64 = 2;
/// Share of the steps of a client that are transactions of a bank.
const BANK_SHARE: f64 = 0.25;
/// Share of the other steps that are those of an [`Adder`].
const ADDER_SHARE: f64 = 0.25;

/// Pause between two steps of a further client.
const STEP_PAUSE: Duration = Duration::from_millis(10);

/// Makes one request of a further client.
pub type Step<'s> = Box<dyn FnMut() + Send + 's>;

pub struct Load {
    pub hosts: Vec<Remote>,
    clients_per_node: usize,
    /// Mean pause of a client between two steps.
    pause: Micros,
    keys: Mutex<Keys>,
    banks: Mutex<Banks>,
    additions: Mutex<BTreeMap<adder::Name, Additions>>,
    values: AtomicI64,
    rushes_until: AtomicU64,
    is_on: AtomicBool,
}

/// Stops the clients when it is dropped, also by a panic.
struct Running<'l>(&'l Load);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.is_on.store(false, Relaxed);
    }
}

impl Load {
    pub fn new(hosts: Vec<Remote>, options: &Options) -> Self {
        let clients = u64::from(options.clients) * u64::from(options.nodes);
        Load {
            hosts,
            clients_per_node: options.clients.into(),
            pause: (clients * 1_000_000).checked_div(options.rate).unwrap_or(0),
            keys: Mutex::default(),
            banks: Mutex::default(),
            additions: Mutex::default(),
            values: AtomicI64::new(1),
            rushes_until: AtomicU64::new(0),
            is_on: AtomicBool::new(false),
        }
    }

    pub fn keys(&self) -> MutexGuard<'_, Keys> {
        lock(&self.keys)
    }

    pub fn banks(&self) -> MutexGuard<'_, Banks> {
        lock(&self.banks)
    }

    pub fn additions(&self) -> MutexGuard<'_, BTreeMap<adder::Name, Additions>> {
        lock(&self.additions)
    }

    pub fn adder(&self, node: usize) -> Adder<'_> {
        Adder::new(self, node)
    }

    /// Reads and writes every key of the banks through a node.
    pub fn audit(&self, node: usize) -> io::Result<()> {
        Teller::new(self, node).audit()
    }

    fn new_value(&self) -> i64 {
        self.values.fetch_add(1, Relaxed)
    }

    /// Lifts the limit of the rate for a moment, so that a fault finds requests under way.
    pub fn rush(&self) {
        self.rushes_until.store(now() + RUSH, Relaxed);
    }

    /// Has the clients work while `action` runs.
    pub fn during<T>(&self, seed: u64, further: Vec<Step<'_>>, action: impl FnOnce() -> T) -> T {
        self.is_on.store(true, Relaxed);
        std::thread::scope(|scope| {
            let _running = Running(self);
            for number in 0..self.hosts.len() * self.clients_per_node {
                scope.spawn(move || self.work(number, StdRng::seed_from_u64(seed ^ number as u64)));
            }
            for node in 0..self.hosts.len() {
                scope.spawn(move || {
                    while self.is_on.load(Relaxed) && self.listen(node).is_err() {
                        sleep(BACKOFF * 5);
                    }
                });
            }
            for mut step in further {
                scope.spawn(move || {
                    while self.is_on.load(Relaxed) {
                        step();
                        sleep(STEP_PAUSE);
                    }
                });
            }
            action()
        })
    }

    fn work(&self, number: usize, mut random: StdRng) {
        let mut client = Client::new(self, number, number / self.clients_per_node);
        let mut adder = self.adder(number / self.clients_per_node);
        let mut teller = Teller::new(self, number / self.clients_per_node);
        while self.is_on.load(Relaxed) {
            let result = match random.random_bool(BANK_SHARE) {
                true => teller.step(random.random()),
                false if random.random_bool(ADDER_SHARE) => adder.step(&mut random),
                false => client.step(&mut random),
            };
            if result.is_err() {
                sleep(BACKOFF * random.random_range(1..4));
            } else if now() > self.rushes_until.load(Relaxed) {
                sleep(Duration::from_micros(
                    random.random_range(0..=2 * self.pause),
                ));
            }
        }
    }

    fn listen(&self, node: usize) -> io::Result<()> {
        let channel = self.keys().channel();
        let mut connection = Connection::open(&self.hosts[node])?;
        connection.call(&[format!("SUBSCRIBE {channel}")])?;
        connection.wait_at_most(BACKOFF * 5)?;
        while self.is_on.load(Relaxed) {
            let frame = match connection.receive() {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => continue,
                frame => frame?,
            };
            // No publisher sends 0, so a garbled message is noticed.
            let message = Request::Hear(numbers(&text(&frame)).pop().unwrap_or(0));
            let event = Event::new(now(), now(), message, Outcome::Told(Vec::new()));
            self.keys().record(
                channel,
                Event {
                    client: Some(node),
                    node,
                    ..event
                },
            );
        }
        Ok(())
    }

    /// Returns an attempt to read the keys of this round and of the last few through a node, so that losses show. It
    /// deletes the older ones, so that a later round shows if they come back. After an error it goes on where it was.
    pub fn read_back(&self, node: usize) -> impl FnMut() -> io::Result<()> {
        let round = self.keys().round;
        self.keys()
            .histories
            .retain(|key, _| round <= key.round + 2 * ROUNDS_KEPT);
        let mut keys: Vec<Key> = self.keys().histories.keys().copied().collect();
        keys.retain(|key| key.kind != Kind::Channel);
        let mut client = Client::new(self, node * self.clients_per_node, node);
        move || {
            while let Some(&key) = keys.last() {
                client.execute(&[(key, key.kind.read())])?;
                if round == key.round + ROUNDS_KEPT && key.kind != Kind::Lease {
                    client.execute(&[(key, (Request::Delete, "DEL @ @0 @1 @2".to_owned()))])?;
                }
                keys.pop();
            }
            Ok(())
        }
    }
}
