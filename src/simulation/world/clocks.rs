//! A run in which all clocks are far ahead for a while. Expiry is judged by the true time.

use std::sync::{Arc, OnceLock};

use coterie_base::test_hooks::random_range;
use coterie_protocol::{DatabaseId, PartitionId};

use super::layouts::Layouts;
use super::workload::{EXPIRED_AFTER, TAGS, Workload, run};
use super::{Call, World};
use crate::simulation::machine::BEGINNING;
use crate::simulation::{Ms, one_in};

const HOUR: Ms = 3_600_000;
/// Life of a lock: longer than the differences between right clocks.
const LOCK_LIFE: Ms = 1500;

impl World {
    /// Clients write while the clocks go wrong and are corrected, and other things break too.
    pub fn run_wrong_clocks(mut self, layouts: Layouts) -> Result<Vec<Call>, String> {
        let workload = Workload::steady(layouts);
        self.heal()?;
        self.expect_each("SET doomed@ 1 EX 600", "OK")?;
        self.machines
            .iter_mut()
            .for_each(|it| it.wall_ahead += HOUR);
        self.pass(10)?;
        self.expect_each("SET traffic@ 1;EXISTS doomed@", "0")?;
        self.write_through_faults(workload)?;
        self.machines
            .iter_mut()
            .for_each(|it| it.wall_ahead -= HOUR);
        self.write_through_faults(workload)?;
        self.faults.over_at = self.faults.over_at.max(self.now);
        self.heal()?;

        let in_half_an_hour = BEGINNING + self.now + HOUR / 2;
        self.expect_each(
            &format!("HSET session@ a 1;PEXPIREAT session@ {in_half_an_hour};HSET session@ b 2"),
            "1",
        )?;
        self.expect_each(&format!("SET lock@ 1 PX {LOCK_LIFE};EXISTS lock@"), "1")?;
        self.pass(LOCK_LIFE + EXPIRED_AFTER)?;
        self.expect_each("EXISTS lock@ doomed@", "0")?;
        for machine in 0..self.machines.len() {
            if one_in(2) {
                self.machines[machine].make_checkpoint();
            }
            self.restart(machine)?;
            self.heal()?;
            self.expect_each("HINCRBY session@ a 0;HLEN session@", "2")?;
            self.expect_each("EXISTS lock@ doomed@", "0")?;
        }
        self.heal()?;
        self.ids().try_for_each(|id| self.check_same_keys(id))?;
        self.finish()
    }

    fn write_through_faults(&mut self, workload: Workload) -> Result<(), String> {
        for _ in 0..random_range(100..900) {
            self.disturb(workload);
            if one_in(4) {
                self.send_write(workload);
            }
            self.work(16)?;
        }
        Ok(())
    }

    /// Runs commands in database 1 for each hash tag, for which `@` stands. Checks the last reply.
    fn expect_each(&mut self, commands: &str, expected: &str) -> Result<(), String> {
        for tag in TAGS {
            let commands = format!("SELECT 1;{commands}").replace('@', &format!("{{{tag}}}"));
            let (reply, sent) = (Arc::new(OnceLock::new()), commands.clone());
            let (own, machine) = (reply.clone(), random_range(0..self.machines.len()));
            self.send_client(machine, |it| async move {
                _ = own.set(run(&it.node, &sent).await)
            });
            self.pass_until(|| reply.get().is_some())?;
            if reply.get() != Some(&Ok(vec![expected.to_owned()])) {
                return Err(format!("mistimed: {commands} gives {:?}", reply.get()));
            }
        }
        Ok(())
    }

    /// Checks that the replicas of a partition have the same live keys, with the same expiries.
    fn check_same_keys(&self, id: PartitionId) -> Result<(), String> {
        let contents = self.holders(id).map(|process| {
            let (guard, mut keys) = (process.node.engine.store().lock(id), Vec::new());
            guard.scan_entries(DatabaseId(1), 0, |entry| {
                if guard
                    .find(DatabaseId(1), entry.key(), guard.time())
                    .is_some()
                {
                    keys.push((entry.key().escape_ascii().to_string(), entry.expire_at()));
                }
                false
            });
            keys.sort();
            keys
        });
        let contents = Vec::from_iter(contents);
        match contents.iter().all(|it| *it == contents[0]) {
            true => Ok(()),
            false => Err(format!("unequal: after wrong clocks, {contents:?}")),
        }
    }
}
