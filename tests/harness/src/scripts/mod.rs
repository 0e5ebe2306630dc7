//! Runs the command scripts in `tests/scripts/`, and compares the replies with those of a reference server, live or
//! recorded.

mod intended;
mod observation;
mod player;
mod recording;
mod script;

use std::fs;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use crate::cold::Spiller;
use crate::{Connection, Options, Program, Protocol, Server, repository};
pub use observation::paired;
use observation::{agree, observe};
use player::Player;
use script::Step;

/// The folder of the scripts whose reference server needs modules that no package has.
const MODULES: &str = "modules";

/// The folders of the scripts, and the reference server of each.
const FOLDERS: [(&str, Program); 4] = [
    (MODULES, Program::Redis8),
    ("redis7", Program::Oracle),
    ("redis8", Program::Redis8),
    ("valkey", Program::Valkey),
];

/// Scripts about clients and the server. They read few values or none, and would notice a connection that spills.
const NOT_ABOUT_VALUES: [&str; 7] = [
    "/acl",
    "/auth",
    "/clients",
    "/cluster",
    "/connection",
    "/pubsub",
    "/server",
];

/// Scripts that read nothing that can be on disk: only the full chunks of a time series go there.
const NEVER_COLD: [&str; 3] = [
    "modules/presence",
    "modules/series_grafana",
    "modules/series_labels",
];

/// A server's response to one step.
pub struct Observed {
    text: String,
    /// For how long the script had run by then.
    running: Duration,
}

/// A file of commands.
#[derive(Clone)]
pub struct Script {
    /// Its folder and file stem, such as `redis8/strings`.
    pub name: String,
    pub reference: Program,
    steps: Vec<Step>,
}

impl Script {
    /// Returns all scripts, or those whose name contains the text of `COTERIE_TEST_SCRIPT`.
    pub fn all() -> Vec<Script> {
        let wanted = std::env::var("COTERIE_TEST_SCRIPT").unwrap_or_default();
        let mut names = Vec::new();
        for (folder, _) in FOLDERS {
            let directory = repository().join("tests/scripts").join(folder);
            for entry in fs::read_dir(directory).expect("the scripts") {
                let path = entry.expect("a directory entry").path();
                let stem = path.file_stem().expect("a file name");
                names.push(format!("{folder}/{}", stem.display()));
            }
        }
        names.retain(|name| name.contains(&wanted));
        assert!(!names.is_empty(), "no script has {wanted:?} in its name");
        names.sort();
        names.iter().map(|name| Script::named(name)).collect()
    }

    pub fn named(name: &str) -> Script {
        let source = fs::read_to_string(repository().join(format!("tests/scripts/{name}.txt")));
        let steps = script::parse(&source.expect("the script"));
        let folder = FOLDERS.iter().find(|(folder, _)| name.starts_with(folder));
        Script {
            name: name.to_owned(),
            reference: folder.expect("a folder of scripts").1,
            steps: steps.unwrap_or_else(|e| panic!("{name}: {e}")),
        }
    }

    /// Returns whether its reference server needs modules.
    pub fn needs_modules(&self) -> bool {
        self.name.starts_with(MODULES)
    }

    /// Returns the options of its reference server.
    pub fn reference_options(&self) -> Options {
        let options = Options::new(self.reference);
        match self.needs_modules() {
            true => Script::with_modules(options),
            false => options,
        }
    }

    /// Has a Redis load the modules in `COTERIE_TEST_REDIS_MODULES`. Panics if that is not set.
    pub fn with_modules(options: Options) -> Options {
        let paths = std::env::var("COTERIE_TEST_REDIS_MODULES")
            .expect("COTERIE_TEST_REDIS_MODULES names RedisBloom and RedisTimeSeries");
        let load = |options: Options, path| options.flag("loadmodule", path);
        paths.split(':').fold(options, load)
    }

    /// Returns the lines on which a new server with these options differs from the recording.
    pub fn differences_from_recording(&self, options: Options, protocol: Protocol) -> Vec<String> {
        let text = fs::read_to_string(self.recording_path()).unwrap_or_default();
        let (commands, recorded) = recording::decode(&text, protocol);
        if !self.compared(protocol).map(|step| &step.text).eq(commands) {
            return vec![format!(
                "{} has changed since it was recorded: run tests/run record",
                self.name
            )];
        }
        let (program, is_follower) = (options.program, options.is_follower);
        let is_played = |step: &Step| !(is_follower && step.direct);
        let recorded = self
            .compared(protocol)
            .zip(recorded)
            .filter(|(step, _)| is_played(step));
        let recorded: Vec<Observed> = recorded.map(|(_, observed)| observed).collect();
        let (script, server) = (self.only(is_played), Server::start(options));
        let leader = is_follower.then(|| server.leader().connect());
        let is_about_values = !NOT_ABOUT_VALUES.iter().any(|it| self.name.contains(it));
        let spiller = server.spiller().filter(|_| is_about_values);
        let found = script.play(server.port(), protocol, leader, spiller.as_deref());
        if is_about_values && !NEVER_COLD.contains(&self.name.as_str()) {
            server.check_cold_reads();
        }
        script.compare(program, protocol, &found, &recorded)
    }

    fn only(&self, is_kept: impl Fn(&Step) -> bool) -> Script {
        let mut script = self.clone();
        script.steps.retain(is_kept);
        script
    }

    /// Returns the lines on which the node of a cluster at this port differs from the live reference server.
    pub fn differences_in_cluster(&self, protocol: Protocol, port: u16) -> Vec<String> {
        let script = self.only(|step| !step.alone);
        let theirs = script.play_on_reference(protocol);
        script.compare(
            Program::Subject,
            protocol,
            &script.play(port, protocol, None, None),
            &theirs,
        )
    }

    /// Writes the recording anew, from the live reference server.
    pub fn record(&self) {
        let runs = Protocol::BOTH.map(|protocol| self.play_on_reference(protocol));
        let text = recording::encode(&self.reference.version(), &self.steps, runs);
        fs::write(self.recording_path(), text).expect("the recording can be written");
    }

    fn recording_path(&self) -> PathBuf {
        repository().join(format!("tests/recordings/{}.txt", self.name))
    }

    /// Returns the steps that have an observation in a protocol.
    fn compared(&self, protocol: Protocol) -> impl Iterator<Item = &Step> {
        self.steps
            .iter()
            .filter(move |step| step.is_for(protocol) && step.has_outcome())
    }

    fn play_on_reference(&self, protocol: Protocol) -> Vec<Observed> {
        let server = Server::start(self.reference_options());
        self.play(server.port(), protocol, None, None)
    }

    fn play(
        &self,
        port: u16,
        protocol: Protocol,
        leader: Option<Connection>,
        spiller: Option<&Spiller>,
    ) -> Vec<Observed> {
        // A panic of the player names no script.
        println!("{} in {protocol:?}", self.name);
        let (mut player, began) = (Player::new(port, protocol, leader), Instant::now());
        let mut seen = Vec::new();
        for step in self.steps.iter().filter(|step| step.is_for(protocol)) {
            std::thread::sleep(Duration::from_millis(step.sleep_ms));
            if step.has_outcome() {
                spiller.into_iter().for_each(Spiller::spill);
                let (text, running) = (observe(&step.rule, player.perform(step)), began.elapsed());
                seen.push(Observed { text, running });
            }
        }
        seen
    }

    /// Returns the differences that are not intended, and intended ones that are gone.
    fn compare(
        &self,
        program: Program,
        protocol: Protocol,
        found: &[Observed],
        expected: &[Observed],
    ) -> Vec<String> {
        let name = &self.name;
        let is_intended = |step: &Step| {
            program == Program::Subject && intended::reason(name, &step.text).is_some()
        };
        let mut gone: Vec<_> = self
            .compared(protocol)
            .filter(|step| is_intended(step))
            .collect();
        let mut differences = Vec::new();
        for ((step, found), expected) in self.compared(protocol).zip(found).zip(expected) {
            let running = found.running.max(expected.running);
            if agree(&step.rule, &found.text, &expected.text, running) {
                continue;
            }
            gone.retain(|other| other.text != step.text);
            if !is_intended(step) {
                differences.push(format!(
                    "tests/scripts/{name}.txt:{} ({protocol:?})\n  {}\n  expected: {}\n  found:    {}",
                    step.line, step.text, expected.text, found.text
                ));
            }
        }
        let tell = |step: &Step| format!("{name}: an intended difference is gone: {}", step.text);
        differences.extend(gone.into_iter().map(tell));
        differences
    }
}

/// Runs a comparison for each script, and panics if there are differences. Scripts mostly sleep, so several run at once.
pub fn compare_all(scripts: &[Script], differences: impl Fn(&Script) -> Vec<String> + Sync) {
    let next = AtomicUsize::new(0);
    let work = || {
        let taken = std::iter::from_fn(|| scripts.get(next.fetch_add(1, Relaxed)));
        Vec::from_iter(taken.flat_map(&differences))
    };
    let found = std::thread::scope(|scope| {
        let threads = [(); 3].map(|()| scope.spawn(work));
        threads.map(|thread| thread.join().expect("every script runs to its end"))
    });
    report(&found.concat());
}

/// Panics if there are differences.
pub fn report(differences: &[String]) {
    const SHOWN: usize = 100;
    assert!(
        differences.is_empty(),
        "{} differences:\n\n{}\n",
        differences.len(),
        differences[..differences.len().min(SHOWN)].join("\n\n")
    );
}
