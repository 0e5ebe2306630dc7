//! A scenario in which whole values move between keys, databases and partitions during random faults.

use coterie_base::test_hooks::random_range;
use coterie_protocol::{DatabaseId, PartitionId};
use coterie_store::{Checksum, Store};

use super::workload::{TAGS, Workload, run};
use super::{Call, World};
use crate::simulation::{one_in, one_of};

/// `@` and `&` stand for keys, and `#` for a unique number.
const WRITES: &[&str] = &[
    "SADD @ first# second# third# fourth# fifth# sixth#",
    "ZADD @ # first# 2 second# 3 third# 4 fourth# 5 fifth#",
    "HSET @ first# # second# # third# # fourth# #;HEXPIRE @ 9000 FIELDS 1 first#",
    "RPUSH @ first# second# third# fourth# fifth# sixth#;EXPIRE @ 9000",
    "RENAME @ &",
    "RENAMENX @ &",
    "MOVE @ 2;SELECT 2;MOVE & 1",
    "COPY @ & REPLACE",
    "SUNIONSTORE & & @",
    "MULTI;RENAME & old&;RENAME @ &;SADD @ #;EXEC",
    "MULTI;SADD @ #;RENAME @ &;SADD & more#;EXEC",
    "MULTI;RENAME @ other;RENAME & @;RENAME other &;EXEC",
];

impl World {
    /// All replicas must end with the same data, whether they have moved a value, replayed it or been sent it.
    pub fn run_renames(self, workload: Workload) -> Result<Vec<Call>, String> {
        self.run_and_compare(workload, World::send_rename)
    }

    /// Sends writes to databases 1 and 2 during random faults, and then compares their replicas.
    pub(super) fn run_and_compare(
        mut self,
        workload: Workload,
        send: fn(&mut World),
    ) -> Result<Vec<Call>, String> {
        // The change feed needs the values of all writes.
        let change_log_size = one_of(&[0, 0, 0, 1 << 30]);
        for machine in &mut self.machines {
            machine.config.databases = 3;
            machine.config.change_log_size = change_log_size;
        }
        self.heal()?;
        for _ in 0..1500 {
            if one_in(5) {
                send(&mut self);
            }
            self.disturb(workload);
            self.work(64)?;
        }
        self.faults.over_at = self.faults.over_at.max(self.now);
        self.heal()?;
        for id in self.ids() {
            let all = Vec::from_iter(
                self.holders(id)
                    .map(|it| checksum(it.node.engine.store(), id)),
            );
            if all.iter().any(|it| *it != all[0]) {
                return Err(format!("unequal: the keys of {id:?}"));
            }
        }
        self.finish()
    }

    fn send_rename(&mut self) {
        let key = || format!("{{{}}}{}", one_of(&TAGS), random_range(0..3_u8));
        let commands = format!("SELECT 1;{}", one_of(WRITES))
            .replace('@', &key())
            .replace('&', &key())
            .replace('#', &self.now.to_string());
        self.send_client(random_range(0..self.machines.len()), |it| async move {
            let reply = run(&it.node, &commands).await;
            tracing::debug!("{commands}: {reply:?}");
        });
    }
}

fn checksum(store: &Store, id: PartitionId) -> Checksum {
    let (partition, mut sum) = (store.lock(id), Checksum::default());
    for database in [1, 2].map(DatabaseId) {
        for entry in partition
            .keyspace(database)
            .into_iter()
            .flat_map(|it| it.iter())
        {
            sum.add(Checksum::try_of_entry(database, entry, 0).expect("the pages are readable"));
        }
    }
    sum
}
