//! Scenarios in which a follower answers reads, or must not.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};

use coterie_executor::clients::pause::PauseMode;
use coterie_executor::session::{Origin, Session};
use coterie_executor::{Pipeline, distributed, execute};
use coterie_protocol::{OwnedRequest, Quorum};

use super::series::text_of;
use super::{Call, Ms, World};

type Verdict = Result<Vec<Call>, String>;
/// The replies to a pipeline, once all have come.
type Answer = Arc<OnceLock<Vec<String>>>;

impl World {
    /// Each follower reads what the leader has just acknowledged, without forwarding.
    pub fn run_reads_at_followers(mut self) -> Verdict {
        let [leader, followers @ ..] = self.roles()?;
        for follower in followers.repeat(10) {
            let before = self.follower_reads(follower);
            let written = self.ask_pipeline(leader, "INCR n{a}")?;
            let read = self.ask_pipeline(follower, "GET n{a}")?;
            if read != written {
                return Err(format!("stale: {read:?} is read after {written:?}"));
            }
            assert_eq!(self.follower_reads(follower), before + 1);
        }
        self.finish()
    }

    /// The connection to the leader breaks while one read waits for its answer, and another for the next request.
    pub fn run_reads_after_reconnection(mut self) -> Verdict {
        let [leader, follower, _] = self.roles()?;
        self.ask_pipeline(leader, "SET n{a} 1")?;
        self.network.path(leader, follower).cut_until = self.now + 5;
        for _ in 0..2 {
            self.send_command(follower, "GET n{a}");
            self.pass(2)?;
        }
        self.network.path(leader, follower).reset();
        self.pass(1000)?;
        let before = self.follower_reads(follower);
        self.ask_pipeline(follower, "GET n{a}")?;
        if self.follower_reads(follower) == before {
            return Err("wasteful: a follower keeps forwarding reads".to_owned());
        }
        self.finish()
    }

    /// A pipeline reads, writes, and reads again, before and after it has waited for the write (F5).
    pub fn run_read_of_own_write(mut self) -> Verdict {
        let [_, followers @ ..] = self.roles()?;
        for follower in followers.repeat(10) {
            let replies = self.ask_pipeline(
                follower,
                "GET n{a};INCR n{a};GET n{a};SCRIPT EXISTS x;GET n{a}",
            )?;
            if replies[2] != replies[1] || replies[4] != replies[1] {
                return Err(format!("stale: a pipeline is answered {replies:?}"));
            }
        }
        self.finish()
    }

    /// A link stalls at each moment of a distributed transaction, so that a participant keeps its intent (F4).
    pub fn run_reads_past_intents(mut self) -> Verdict {
        self.roles()?;
        let keys = ["x{a}", "x{b}", "x{c}", "x{d}"];
        for (round, (stalled, reader)) in [(1, 2), (2, 1)].repeat(12).into_iter().enumerate() {
            let pairs = keys.map(|key| format!("{key} {round}"));
            self.send_command(0, &format!("MSET {}", pairs.join(" ")));
            self.pass(round as Ms / 2)?;
            self.network.path(0, stalled).cut_until = self.now + 50;
            self.pass(5)?;
            let mut is_new = Vec::new();
            for key in keys.repeat(2) {
                is_new
                    .push(self.ask_pipeline(reader, &format!("GET {key}"))? == [round.to_string()]);
            }
            if !is_new.is_sorted() {
                return Err(format!(
                    "torn: successive reads see a transaction as {is_new:?}"
                ));
            }
            self.pass(300)?;
        }
        self.finish()
    }

    /// A link stalls at each moment of a `COPY`, which then has unlocked its source, but not yet logged its destination (F6).
    pub fn run_reads_past_active_intents(mut self) -> Verdict {
        self.roles()?;
        let pairs = [
            ("x{a}", "y{b}"),
            ("x{b}", "y{c}"),
            ("x{c}", "y{d}"),
            ("x{d}", "y{a}"),
        ];
        for (from, to) in pairs {
            for (round, (stalled, reader)) in [(1, 2), (2, 1)].repeat(16).into_iter().enumerate() {
                self.ask_pipeline(reader, &format!("SET {from} old;SET {to} none"))?;
                self.send_command(0, &format!("COPY {from} {to} REPLACE"));
                self.pass(round as Ms / 2)?;
                self.network.path(0, stalled).cut_until = self.now + 40;
                self.pass(3)?;
                self.ask_pipeline(reader, &format!("SET {from} new"))?;
                let first = self.ask_pipeline(reader, &format!("GET {to}"))?;
                self.pass(80)?;
                if first == ["none"] && self.ask_pipeline(reader, &format!("GET {to}"))? == ["old"]
                {
                    return Err(
                        "stale: a read misses a copy that precedes an acknowledged write"
                            .to_owned(),
                    );
                }
            }
        }
        self.finish()
    }

    /// A read of two keys gets its index, and is executed only after such a `COPY` has stalled and one key was written (F7).
    pub fn run_reads_past_later_intents(mut self) -> Verdict {
        let [leader, coordinator, reader] = self.roles()?;
        let (to, other) = ("y{a}", "z{a}");
        for from in ["x{b}", "x{c}", "x{d}"] {
            let engine = &self.running(coordinator).node.engine;
            let writer = match engine.replica_of(self.partition_of(from)).leads() {
                true => coordinator,
                false => leader,
            };
            for round in 0..28 {
                self.ask_pipeline(reader, &format!("SET {from} old;DEL {to} {other}"))?;
                let read = format!("EXISTS {to} {other} {other}");
                let answer = self.send_late_read((leader, reader), &read)?;
                self.send_distributed(coordinator, &["COPY", from, to]);
                self.pass(round / 2)?;
                self.network.path(coordinator, leader).cut_until = self.now + 70;
                self.pass(3)?;
                self.ask_pipeline(writer, &format!("SET {from} new"))?;
                self.ask_pipeline(leader, &format!("SET {other} new"))?;
                self.pass(100)?;
                let has_only_other = answer.get().is_some_and(|it| *it == ["2"]);
                if has_only_other && self.ask_pipeline(reader, &format!("GET {to}"))? == ["old"] {
                    return Err("torn: a read sees a write, but not an earlier copy".to_owned());
                }
            }
        }
        self.finish()
    }

    /// Sends a read to a follower, and pauses that follower's clients while the leader's answer is under way.
    fn send_late_read(
        &mut self,
        (leader, follower): (usize, usize),
        read: &str,
    ) -> Result<Answer, String> {
        self.network.path(leader, follower).cut_until = self.now + 3;
        let answer = self.send_pipeline(follower, None, read);
        self.pass(2)?;
        let node = &self.running(follower).node;
        (node.pause).start(node.now_ms() + 60, PauseMode::All, node.now_ms());
        self.pass(4).map(|()| answer)
    }

    /// Begins a distributed transaction even in the single layout, as a node does that has not yet learned of it.
    fn send_distributed(&mut self, machine: usize, words: &[&str]) {
        let request = OwnedRequest::new(words);
        self.send_client(machine, |it| async move {
            let origin = Origin::of_caller(&it.node, "");
            distributed::execute(&it.node, &origin, request.request(), None).await;
        });
    }

    /// One follower's clock is ahead of the leader's, and the other's is behind (F3).
    pub fn run_expiry_at_followers(mut self) -> Verdict {
        let [leader, fast, slow] = self.roles()?;
        for (machine, ahead) in [(leader, 400), (fast, 600), (slow, 200)] {
            self.machines[machine].wall_ahead = ahead;
        }
        self.pass(10)?;
        self.ask_pipeline(leader, "SET lock{a} 1 PX 150")?;
        let early = self.ask_pipeline(fast, "EXISTS lock{a};TTL lock{a}")?;
        self.pass(150)?;
        let late = self.ask_pipeline(slow, "EXISTS lock{a}")?;
        if early != ["1", "0"] || late != ["0"] {
            return Err(format!("mistimed: followers answer {early:?} and {late:?}"));
        }
        self.finish()
    }

    /// A leader is cut off with a write that will be undone, and is read by a client that accepts stale data (F2).
    pub fn run_stale_read_of_lost_write(mut self) -> Verdict {
        let [leader, ..] = self.roles()?;
        self.ask_pipeline(leader, "SET order{a} open;SET other{b} kept")?;
        self.isolate(leader, 4000);
        self.faults.over_at = self.now + 4000;
        self.send_command(leader, "SET order{a} paid");
        for pause in [1, 600] {
            self.pass(pause)?;
            let seen = self.ask_at(leader, Some(Quorum::Count(1)), "GET order{a}")?;
            if seen == ["paid"] {
                return Err("lost: a write that is undone was read".to_owned());
            }
        }
        let other = self.ask_at(leader, Some(Quorum::Count(1)), "GET other{b}")?;
        assert_eq!(other, ["kept"]);
        self.finish()
    }

    fn follower_reads(&self, machine: usize) -> u64 {
        (self.running(machine).node.statistics.follower_reads).load(Relaxed)
    }

    pub(super) fn ask_pipeline(
        &mut self,
        machine: usize,
        commands: &str,
    ) -> Result<Vec<String>, String> {
        self.ask_at(machine, None, commands)
    }

    /// Returns the replies to commands that are separated by semicolons.
    fn ask_at(
        &mut self,
        machine: usize,
        level: Option<Quorum>,
        commands: &str,
    ) -> Result<Vec<String>, String> {
        let answer = self.send_pipeline(machine, level, commands);
        self.pass_until(|| answer.get().is_some())?;
        Ok(answer.get().cloned().unwrap_or_default())
    }

    pub(super) fn send_pipeline(
        &mut self,
        machine: usize,
        level: Option<Quorum>,
        commands: &str,
    ) -> Answer {
        let request = |line: &str| OwnedRequest::new(&Vec::from_iter(line.split(' ')));
        let requests = Vec::from_iter(commands.split(';').map(request));
        let answer = Arc::new(OnceLock::new());
        let place = answer.clone();
        self.send_client(machine, |it| async move {
            let mut session = Session::of(Origin::of_caller(&it.node, ""));
            session.origin.consistency.read = level;
            let replies = execute(&it.node, &mut session, Pipeline::new(requests)).await;
            place.get_or_init(|| Vec::from_iter(replies.iter().map(|it| text_of(&it.value()))));
        });
        answer
    }
}
