//! The change feed, as watchers see it.

mod cluster;
mod events;
mod eventual;
mod history;
mod large_values;
mod module_values;
mod pipes;
mod requests;
mod streaming;

use coterie_harness::{
    Connection, Options, Program, Server, encode_command, split_line, wait_until,
};
use coterie_protocol::watch::{Event, EventType, Field};
use coterie_torture::mirror::Mirror;

const FLAGS: [(&str, &str); 2] = [("change-log-size", "64mb"), ("partitions", "4")];

fn server(flags: &[(&str, &str)]) -> Server {
    let flags = FLAGS.iter().chain(flags);
    Server::start(
        flags.fold(Options::new(Program::Subject), |all, (name, value)| {
            all.flag(name, value)
        }),
    )
}

/// Runs commands that are separated by semicolons.
#[track_caller]
fn run_all(client: &mut Connection, lines: &str) {
    for line in lines.split(';') {
        let reply = client.run(line.trim());
        assert!(!reply.is_error(""), "{line}: {reply}");
    }
}

/// Returns the types and keys of events, without resets.
fn summary(events: &[Event]) -> String {
    let events = events.iter().filter(|it| it.kind() != EventType::Reset);
    let lines = events.map(|it| {
        format!(
            "{} {}",
            it.kind().name(),
            it.bytes(Field::Key).escape_ascii()
        )
    });
    Vec::from_iter(lines).join(", ").trim().to_owned()
}

/// A mirror that follows `COTERIE.WATCH`, beginning with a snapshot.
pub struct Watcher {
    pub mirror: Mirror,
    options: &'static str,
}

impl Watcher {
    pub fn new(options: &'static str) -> Watcher {
        Watcher {
            mirror: Mirror::default(),
            options,
        }
    }

    fn request(&self) -> String {
        format!("COTERIE.WATCH {} {}", self.mirror.cursor(), self.options)
    }

    #[track_caller]
    fn next_page(&mut self, client: &mut Connection) -> Vec<Event> {
        let (_, reply) = client
            .try_call_raw(&split_line(&self.request()).unwrap())
            .unwrap();
        self.mirror.apply_reply(&reply).unwrap()
    }

    /// Applies and returns all events so far.
    #[track_caller]
    pub fn catch_up(&mut self, client: &mut Connection) -> Vec<Event> {
        let mut events = Vec::new();
        loop {
            match self.next_page(client) {
                page if page.is_empty() => return events,
                page => events.extend(page),
            }
        }
    }

    /// Applies and returns events until one has this type.
    fn wait_for(&mut self, client: &mut Connection, kind: EventType) -> Vec<Event> {
        let mut events = Vec::new();
        wait_until(kind.name(), || {
            events.extend(self.catch_up(client));
            events.iter().any(|it| it.kind() == kind)
        });
        events
    }

    fn compare(&self, client: &mut Connection, pattern: &str) -> Result<(), String> {
        let checks = self.mirror.checks(pattern);
        let commands = checks.iter().flat_map(|it| encode_command(&it.command));
        client.send(&Vec::from_iter(commands)).unwrap();
        let replies = Vec::from_iter(checks.iter().map(|_| client.read_raw().unwrap().1));
        checks
            .iter()
            .zip(replies)
            .try_for_each(|(check, reply)| check.verify(&reply))
    }

    /// Catches up, and compares the mirror with the keys that match a pattern. Returns the events.
    #[track_caller]
    pub fn assert_mirrors(&mut self, client: &mut Connection, pattern: &str) -> Vec<Event> {
        let events = self.catch_up(client);
        if let Err(difference) = self.compare(client, pattern) {
            panic!("{difference} after {:.2000}", summary(&events));
        }
        events
    }
}
