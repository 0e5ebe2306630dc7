//! Scenarios in which a follower has to send a blocking pop again.

use std::sync::{Arc, OnceLock};

use super::workload::run;
use super::{Call, Ms, World};

type Verdict = Result<Vec<Call>, String>;
/// The strings of a reply or its error, once it is there.
type Reply = Arc<OnceLock<Result<Vec<String>, String>>>;

impl World {
    /// The first copy is held up until the client has timed out and the list has an element. It must not take that.
    pub fn run_late_pop(mut self) -> Verdict {
        let (leader, origin) = self.stable_roles()?;
        let healed_at = self.now + 400;
        self.network.path(origin, leader).cut_until = healed_at;
        self.expect_reply(origin, "BLPOP jobs{a} 0.01", &[])?;
        self.expect_reply(leader, "RPUSH jobs{a} job", &["1"])?;
        assert!(self.now < healed_at, "the first copy is not late");
        self.pass(healed_at + 100 - self.now)?;
        self.expect_reply(leader, "LLEN jobs{a}", &["1"])?;
        self.finish()
    }

    /// The client must not time out before the record that fences the first copy is committed: a failover could lose it.
    pub fn run_pop_with_stalled_disks(mut self) -> Verdict {
        let (leader, origin) = self.stable_roles()?;
        self.set_disks_stalled(true);
        let popped = self.request(origin, "BLPOP jobs{a} 0.03")?;
        self.break_connections(origin, leader, 80)?;
        if popped.get().is_some() {
            return Err("hasty: the pop has ended before its id was committed".to_owned());
        }
        self.set_disks_stalled(false);
        self.await_reply(&popped, &[])?;
        self.finish()
    }

    /// The answer to the second copy is lost too, so the third gets the recorded one. The client must still be served.
    pub fn run_pop_that_is_sent_three_times(mut self) -> Verdict {
        let (leader, origin) = self.stable_roles()?;
        self.set_disks_stalled(true);
        let popped = self.request(origin, "BLPOP jobs{a} 0")?;
        self.break_connections(origin, leader, 40)?;
        self.break_connections(origin, leader, 40)?;
        self.set_disks_stalled(false);
        self.pass(100)?;
        self.expect_reply(leader, "RPUSH jobs{a} job", &["1"])?;
        self.await_reply(&popped, &["jobs{a}", "job"])?;
        self.finish()
    }

    /// The leader falls silent with a pop of each follower under way, so one of them repeats its own as the new leader.
    pub fn run_pops_during_failover(mut self) -> Verdict {
        let (leader, origin) = self.stable_roles()?;
        self.isolate(leader, 1500);
        let first = self.request(origin, "BLPOP jobs{a} 0")?;
        let second = self.request((origin + 1) % 3, "BLPOP jobs{a} 0")?;
        self.pass(800)?;
        self.expect_reply(origin, "RPUSH jobs{a} job job", &["2"])?;
        self.await_reply(&first, &["jobs{a}", "job"])?;
        self.await_reply(&second, &["jobs{a}", "job"])?;
        self.finish()
    }

    /// The client's place in the leader's queue outlives its connection for `pause`. It must not hold up the new place.
    pub fn run_pop_behind_its_old_place(mut self, pause: Ms) -> Verdict {
        let (leader, origin) = self.stable_roles()?;
        let popped = self.request(origin, "BLPOP jobs{a} 0")?;
        self.pass(50)?;
        self.break_connections(origin, leader, pause)?;
        self.expect_reply(leader, "RPUSH jobs{a} job", &["1"])?;
        self.pass(50)?;
        if popped.get().is_none() {
            return Err("disturbed: the pop waits although there is an element".to_owned());
        }
        self.await_reply(&popped, &["jobs{a}", "job"])?;
        self.finish()
    }

    /// Returns the leader of the list and a follower, once no handover is left to come.
    fn stable_roles(&mut self) -> Result<(usize, usize), String> {
        self.heal()?;
        self.await_first_replicas()?;
        let [leader, follower, _] = self.roles()?;
        Ok((leader, follower))
    }

    /// Breaks the connections between two machines, and lets some time pass.
    fn break_connections(&mut self, from: usize, to: usize, time: Ms) -> Result<(), String> {
        self.network.path(from, to).reset();
        self.network.path(to, from).reset();
        self.pass(time)
    }

    /// Returns as soon as the machine has begun the request.
    fn request(&mut self, machine: usize, line: &'static str) -> Result<Reply, String> {
        let (reply, begun) = (Reply::default(), Arc::new(OnceLock::new()));
        let (place, signal) = (reply.clone(), begun.clone());
        self.send_client(machine, |it| async move {
            _ = signal.set(());
            _ = place.set(run(&it.node, line).await);
        });
        self.pass_until(|| begun.get().is_some())?;
        Ok(reply)
    }

    fn await_reply(&mut self, reply: &Reply, expected: &[&str]) -> Result<(), String> {
        self.pass_until(|| reply.get().is_some())?;
        match reply.get() {
            Some(Ok(strings)) if strings == expected => Ok(()),
            other => Err(format!("wrong: {other:?} instead of {expected:?}")),
        }
    }

    fn expect_reply(
        &mut self,
        machine: usize,
        line: &'static str,
        expected: &[&str],
    ) -> Result<(), String> {
        let reply = self.request(machine, line)?;
        (self.await_reply(&reply, expected)).map_err(|wrong| format!("{wrong} for {line}"))
    }

    pub(super) fn set_disks_stalled(&mut self, are_stalled: bool) {
        (self.machines.iter_mut()).for_each(|it| it.is_disk_stalled = are_stalled);
    }
}
