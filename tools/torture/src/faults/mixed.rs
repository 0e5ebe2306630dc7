//! Faults that overlap, as far as something is promised for them together.

use rand::RngExt;

use super::Round;
use crate::error::Result;
use crate::network::Path;
use crate::options::Durability;
use crate::options::Fault::{self, *};
use crate::system::pause;

/// Faults that lose no data, however many there are.
const HARMLESS: [Fault; 17] = [
    Kill,
    Kill,
    Stop,
    Freeze,
    Freeze,
    Restarts,
    Starve,
    KillAll,
    Isolate,
    IsolateOneWay,
    Link,
    LinkOneWay,
    Flap,
    Lossy,
    SlowDisk,
    FullDisk,
    NoDescriptors,
];

impl Round<'_, '_> {
    /// Hits the source of a copy in the middle of it, which random faults rarely do.
    pub(super) fn interrupt_catching_up(&mut self) -> Result {
        let nodes = self.victims(usize::MAX);
        let (behind, away, source) = (nodes[0], nodes[1], nodes[2]);
        self.cluster.kill(&[behind])?;
        pause(self.random.random_range(500..3000))?;
        self.cluster.kill(&[away])?;
        let narrow = Path {
            bytes_per_second: Some(2 << 20),
            ..Path::default()
        };
        self.cluster.network.set(source, behind, narrow);
        self.revive(behind)?;
        pause(self.random.random_range(100..2000))?;
        match self.random.random_bool(0.7) {
            true => self.cut_power(&[source]).map(drop),
            false => self.cluster.kill(&[source]),
        }
    }

    pub(super) fn mix(&mut self) -> Result {
        let mut faults = HARMLESS.to_vec();
        // Each of these comes once: two clocks that are wrong alike are right, and a second loss of writes could hit the last copy.
        let mut once = vec![Clock, self.pick(&[Power, Power, PowerAll, DamageLog])];
        if self.cluster.options.durability == Durability::Always {
            faults.extend([Power, PowerMajority, PowerAll]);
            once.pop();
        }
        if self.random.random_bool(0.3) {
            let change = self.pick(&[Join, Drain, Remove, Replace]);
            self.inflict(change, 0)?;
            if matches!(change, Remove | Replace) {
                once.truncate(1);
            }
        }
        self.victims(usize::MAX);
        for _ in 0..self.random.random_range(3..10) {
            let fault = self.pick(&[&faults[..], &once, &once].concat());
            once.retain(|other| *other != fault);
            let lasts = self.some_time(2500);
            self.inflict(fault, lasts)?;
            if self.random.random() {
                self.heal_links();
            }
            for node in self.shuffled() {
                if self.random.random() {
                    self.cure(node)?;
                }
            }
            pause(self.some_time(2500))?;
        }
        Ok(())
    }
}
