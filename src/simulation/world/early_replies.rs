//! Scenarios in which the origin of a write releases its reply, or must not.

use std::sync::{Arc, OnceLock};

use coterie_executor::execute_one;
use coterie_executor::session::{Origin, Session};
use coterie_protocol::{OwnedRequest, Quorum};

use super::{Call, Durability, Fault, Ms, World, one_in, random_range};

type Verdict = Result<Vec<Call>, String>;
/// Whether a write has succeeded, once it has a reply.
type Outcome = Arc<OnceLock<bool>>;

impl World {
    /// Writes through each follower must take less than one and a half round trips.
    pub fn run_writes_through_followers(mut self, round_trip: Ms) -> Verdict {
        let [_, followers @ ..] = self.roles()?;
        self.pass(500)?;
        for origin in followers.repeat(5) {
            self.expect_within(origin, &["SET", "order{a}", "1"], round_trip * 3 / 2)?;
        }
        self.finish()
    }

    /// A write for all replicas does not reach the third (E1).
    pub fn run_write_to_all(mut self) -> Verdict {
        let [leader, origin, third] = self.roles()?;
        self.network.path(leader, third).cut_until = self.now + 50;
        let outcome = self.place_order(origin, Some(Quorum::All));
        self.pass(40)?;
        if outcome.get() == Some(&true) {
            return Err("miscounted: two replicas count as all".to_owned());
        }
        self.finish()
    }

    /// The stream to the origin may break halfway (E2). As soon as the client has its reply, the leader is cut off, and an
    /// origin that syncs each write loses power (E4).
    pub fn run_failure_after_reply(mut self) -> Verdict {
        let [leader, origin, third] = self.roles()?;
        self.network.path(leader, third).cut_until = self.now + 2000;
        let outcome = self.place_order(origin, None);
        if one_in(2) {
            self.network.path(leader, origin).cut_until = self.now + 16;
            self.pass(15)?;
            self.network.path(leader, origin).break_halfway();
        }
        self.pass_until(|| outcome.get().is_some())?;
        self.isolate(leader, 2000);
        if self.machines[origin].config.durability == Durability::Always {
            let time = self.now..self.now + 50;
            (self.faults).begin(
                Fault::PowerLoss,
                origin,
                time,
                &mut self.machines,
                &mut self.network,
            );
        }
        self.check_kept(third, &outcome)
    }

    /// A reply is delayed until about when the followers elect another leader (E3).
    pub fn run_reply_during_election(mut self) -> Verdict {
        let [leader, origin, third] = self.roles()?;
        self.network.path(leader, third).cut_until = self.now + 2000;
        self.network.path(leader, origin).cut_until = self.now + random_range(160..230);
        let outcome = self.place_order(origin, None);
        self.check_kept(third, &outcome)
    }

    /// The origin lags behind the leader's log, so the other follower has to commit its write (E5).
    pub fn run_write_through_lagging_origin(mut self) -> Verdict {
        let [_, origin, _] = self.roles()?;
        // It accepts no batch of an epoch that it does not know.
        self.consensus.change_unused_policy();
        self.inform_all_but(origin, self.now + 200);
        self.pass(10)?;
        let outcome = self.place_order(origin, None);
        self.pass(60)?;
        if outcome.get() != Some(&true) {
            return Err("disturbed: a write waits for its origin's log".to_owned());
        }
        self.finish()
    }

    /// Writes in a row share acknowledgements, and a read at the leader gets them at once although the third node is cut off.
    pub fn run_read_after_delayed_acknowledgements(mut self) -> Verdict {
        let [leader, origin, third] = self.roles()?;
        let mut delayed = 0;
        for count in 2..12 {
            self.pass(300)?;
            self.network.path(leader, third).cut_until = self.now + 60;
            for _ in 0..count {
                self.place_order(origin, None);
                self.pass(1)?;
            }
            self.pass(4)?;
            let replication = &self.running(leader).replication;
            let (end, peers) = (replication.engine.log().appended(), replication.peers.all());
            delayed += u32::from(peers.iter().all(|it| it.linearizable.acknowledged() < end));
            self.expect_within(leader, &["EXISTS", "order{a}"], 3)?;
        }
        match delayed {
            0 => Err("no acknowledgement is delayed".to_owned()),
            _ => self.finish(),
        }
    }

    /// Checks that a request succeeds in less than a time, from when its machine begins it.
    fn expect_within(&mut self, machine: usize, words: &[&str], limit: Ms) -> Result<(), String> {
        let (request, outcome) = (OwnedRequest::new(words), Arc::new(OnceLock::new()));
        let place = outcome.clone();
        self.send_client(machine, |it| async move {
            let mut session = Session::of(Origin::of_caller(&it.node, ""));
            let began = it.history.lock().now;
            let reply = execute_one(&it.node, &mut session, &request).await;
            place.get_or_init(|| (reply.bytes.starts_with(b"-"), it.history.lock().now - began));
        });
        self.pass_until(|| outcome.get().is_some())?;
        match *outcome.get().expect("it has ended") {
            (true, _) => Err(format!("disturbed: {words:?} fails")),
            (_, time) if time >= limit => Err(format!("disturbed: {words:?} takes {time} ms")),
            _ => Ok(()),
        }
    }

    fn place_order(&mut self, machine: usize, level: Option<Quorum>) -> Outcome {
        let outcome = Outcome::default();
        let place = outcome.clone();
        self.send_client(machine, |it| async move {
            let mut session = Session::of(Origin::of_caller(&it.node, ""));
            session.origin.consistency.write = level;
            // The change is much larger than its reply.
            let request = OwnedRequest::new(&["SET", "order{a}", &"x".repeat(2000)]);
            let reply = execute_one(&it.node, &mut session, &request).await;
            place.get_or_init(|| reply.bytes == b"+OK\r\n");
        });
        outcome
    }

    fn check_kept(mut self, reader: usize, outcome: &Outcome) -> Verdict {
        self.faults.over_at = self.now + 2000;
        self.heal()?;
        if outcome.get() == Some(&true) && self.ask_pipeline(reader, "EXISTS order{a}")? != ["1"] {
            return Err("lost: a write with an early reply".to_owned());
        }
        self.finish()
    }
}
