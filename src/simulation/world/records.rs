//! A scenario in which records lack the values of replies, temporary keys and expiring fields during random faults.

use coterie_base::test_hooks::random_range;
use coterie_executor::reply::REPLY_LOST;

use super::workload::{TAGS, Workload, run};
use super::{Call, World};
use crate::simulation::one_of;

/// A command that stores the long value `%` in the new key `@`, and a write that returns it.
#[rustfmt::skip]
const WRITES: &[(&str, &str)] = &[
    ("SET @ %", "GETDEL @"),
    ("SET @ %", "GETEX @ EX 9000"),
    ("RPUSH @ % last", "LPOP @"),
    ("HSET @ a % b 1", "HGETDEL @ FIELDS 1 a"),
    ("HSET @ a % b 1", "HGETEX @ EX 9000 FIELDS 1 a"),
    ("SET @ %", "MULTI;SET @t %;SADD @s a;DEL @t;SET @ b GET;EXEC"),
    ("SET @ %", "MULTI;GETDEL @;SET t %;DEL t;SET @ b;EXEC"),
];

impl World {
    /// No write may lose its reply, and all replicas must end with the same data.
    pub fn run_small_records(self, workload: Workload) -> Result<Vec<Call>, String> {
        self.run_and_compare(workload, World::send_small_record)
    }

    fn send_small_record(&mut self) {
        let key = format!("{{{}}}{}", one_of(&TAGS), self.now);
        let (value, (store, take)) = (key.repeat(100), one_of(WRITES));
        let [store, take] = [store, take].map(|it| {
            format!("SELECT 1;{it}")
                .replace('@', &key)
                .replace('%', &value)
        });
        self.send_client(random_range(0..self.machines.len()), |it| async move {
            if run(&it.node, &store).await.is_ok() {
                match run(&it.node, &take).await {
                    Ok(strings) => assert!(strings.contains(&value), "{take:.80}: {strings:?}"),
                    Err(line) => assert_ne!(line, REPLY_LOST, "{take:.80}"),
                }
            }
        });
    }
}
