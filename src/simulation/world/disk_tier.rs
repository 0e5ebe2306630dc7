//! Runs in which values are on disk, and get damaged there.

use std::sync::Arc;
use std::time::Duration;

use coterie_config::Spill;
use coterie_disk::tier::MemoryStore;
use coterie_protocol::DatabaseId;

use super::{Call, KEYS, World, one_of};

impl World {
    /// Gives a disk tier to the first machines of a cluster that has not run yet.
    pub fn with_tier(mut self, machines: usize) -> World {
        for machine in self.machines.iter_mut().take(machines) {
            let values = MemoryStore::default();
            values.set_delay(Duration::from_millis(one_of(&[0, 1, 2])));
            machine.values = Some(Arc::new(values));
            (machine.config.disk_tier, machine.config.disk_tier_spill) = (true, Spill::Always);
            // Small files, so that garbage collection moves values.
            machine.config.log_segment_size = 0;
        }
        self
    }

    /// A leader returns with an uncommitted change of a list that has to be copied a page at a time.
    pub fn run_rewind_of_long_list(mut self) -> Result<Vec<Call>, String> {
        let [leader, other, _] = self.roles()?;
        let push = format!("RPUSH list{{a}} {}", "x".repeat(20_000));
        (0..16).try_for_each(|_| self.send(leader, &[push.as_str(); 4]))?;
        self.send(leader, &["EXPIRE list{a} 1000"])?;
        self.isolate(leader, 100);
        self.send(leader, &["LPOP list{a}"])?;
        (0..3).for_each(|to| self.network.path(leader, to).lose_bytes());
        self.take_down(leader)?;
        self.send(other, &["RPUSH list{a} last"])?;
        self.bring_up(leader)?;
        // Its WAL must lead to the same list.
        self.take_down(leader)?;
        self.bring_up(leader)?;
        self.compare()
    }

    /// Damages values on one or two replicas at a time, while clients change them. No term may end because of that.
    pub fn run_damage(mut self) -> Result<Vec<Call>, String> {
        self.warm_up()?;
        // On slow links, a replica can miss a contested first term and get a snapshot. Only damage must cause no such transfer.
        for machine in 0..3 {
            let resyncs = &self.running(machine).replication.linearizable.resyncs;
            resyncs.full.store(0, std::sync::atomic::Ordering::Relaxed);
        }
        self.history.lock().has_damage = true;
        let terms = self.terms();
        for _ in 0..6 {
            for key in KEYS {
                for _ in 0..2 {
                    self.damage(one_of(&[0, 1, 2]), key);
                }
            }
            self.await_repairs()?;
        }
        self.heal()?;
        if self.terms() != terms {
            return Err("hasty: damage has caused a failover".to_owned());
        }
        self.compare()
    }

    fn damage(&self, machine: usize, key: &str) {
        let (engine, id) = (&self.running(machine).node.engine, self.partition_of(key));
        engine.spill_all().expect("there is space");
        let address = engine
            .store()
            .lock(id)
            .missing(DatabaseId::DEFAULT, key.as_bytes());
        if let Some((address, values)) = address.zip(self.machines[machine].values.as_ref())
            && engine.tiering().tier().loaded(address).is_none()
        {
            values.damage(address.file, address.offset + address.size - 1);
            engine.tiering().report_damage(key.as_bytes(), address);
            engine.collect_some().expect("there is space");
        }
    }

    fn await_repairs(&mut self) -> Result<(), String> {
        self.faults.over_at = self.now;
        let is_damaged = |world: &World| {
            let has = |id| {
                world
                    .holders(id)
                    .any(|it| !it.node.engine.damaged_keys(id, 1).is_empty())
            };
            world.ids().any(has)
        };
        while is_damaged(self) {
            if self.is_overdue() {
                return Err("stuck: a value stays damaged".to_owned());
            }
            self.work(1)?;
        }
        Ok(())
    }
}
