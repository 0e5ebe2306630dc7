//! Faults of either side or of the link between them, and changes of their roles.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::{DISTANT, Regions};
use crate::cluster::Cluster;
use crate::error::{During, Result};
use crate::faults::{Harm, Round};
use crate::history::Outage;
use crate::load::Load;
use crate::network::Path;
use crate::options::Fault;
use crate::system::{now, pause};

const LOSSY: Path = Path {
    loss: 0.1,
    bytes_per_second: Some(1 << 20),
    ..DISTANT
};
/// Paths to the standby and back.
const BAD_LINKS: [(Path, Path); 4] = [
    (Path::CUT, Path::CUT),
    (Path::CUT, DISTANT),
    (DISTANT, Path::CUT),
    (LOSSY, LOSSY),
];

impl Regions<'_, '_> {
    /// Inflicts a fault and ends it.
    pub fn suffer(&mut self, load: &Load, fault: Fault, layout: Option<&str>, seed: u64) -> Result {
        let mut random = StdRng::seed_from_u64(seed);
        if !fault.needs_standby() {
            return self.hit_sides(load, fault, layout, &mut random);
        }
        // Longer ones outlast the timeout of the link.
        let lasts = self.primary.options.fault_ms(random.random_range(30..8000));
        pause(random.random_range(500..1500))?;
        layout.map_or(Ok(()), |it| self.primary.set_layout(it))?;
        load.rush();
        match fault {
            Fault::RegionLink => self.spoil_link(lasts, &mut random)?,
            Fault::Promote | Fault::InterruptedFailback => return self.promote(),
            Fault::InterruptedSwitchover => {
                self.interrupt_switchover(lasts, &mut random)?;
                self.take_over("SWITCHOVER")?;
            }
            _ => self.take_over("SWITCHOVER")?,
        }
        self.primary.wait_until_well()?;
        pause(500)
    }

    /// Has one side suffer a fault, or both at about the same time. Only those change their layout.
    fn hit_sides(
        &mut self,
        load: &Load,
        fault: Fault,
        layout: Option<&str>,
        random: &mut StdRng,
    ) -> Result {
        let (hits_primary, hits_standby) = match random.random_range(0..4) {
            // These write at the nodes that they hit.
            _ if matches!(fault, Fault::Rot | Fault::DamageTwo) => (true, false),
            0 => (true, false),
            1 => (false, true),
            _ => (true, true),
        };
        let hit = |cluster: &mut Cluster<'_>, harm: &mut Harm, seed: Option<u64>| -> Result {
            let Some(seed) = seed else {
                return Ok(());
            };
            let mut round = Round::new(cluster, load, seed);
            let suffered = round.suffer(fault, layout);
            *harm = round.harm;
            suffered
        };
        let seeds =
            [hits_primary, hits_standby].map(|is_hit| is_hit.then(|| random.random::<u64>()));
        std::thread::scope(|scope| {
            let standby = scope.spawn(|| hit(self.standby, &mut self.standby_harm, seeds[1]));
            hit(self.primary, &mut self.harm, seeds[0])
                .and(standby.join().expect("it does not panic"))
        })
    }

    fn spoil_link(&mut self, lasts: u64, random: &mut StdRng) -> Result {
        let (outwards, back) = BAD_LINKS[random.random_range(0..BAD_LINKS.len())];
        self.set_link(outwards, back);
        pause(lasts)?;
        self.set_link(DISTANT, DISTANT);
        Ok(())
    }

    fn interrupt_switchover(&mut self, lasts: u64, random: &mut StdRng) -> Result {
        self.standby.note("a switchover begins");
        let mut operator = self
            .standby
            .connect(self.standby.members()[0])
            .during("connecting")?;
        operator
            .send(&["COTERIE.REGION SWITCHOVER"])
            .during("beginning a switchover")?;
        pause(random.random_range(200..700))?;
        let side = match random.random_range(0..3) {
            0 => &mut *self.primary,
            1 => &mut *self.standby,
            _ => return self.spoil_link(lasts, random),
        };
        let mut nodes = side.members();
        let victim = nodes[random.random_range(0..nodes.len())];
        nodes.retain(|node| *node == victim || random.random());
        side.kill(&nodes)?;
        pause(lasts)?;
        side.start_all()
    }

    /// Makes the standby the primary. Clients stay where they are until the next round, since the reads of those that
    /// had not moved yet would be stale.
    fn take_over(&mut self, subcommand: &str) -> Result {
        self.harm.sick.extend(self.primary.members());
        self.operate(subcommand)?;
        std::mem::swap(self.primary, self.standby);
        self.has_swapped = true;
        Ok(())
    }

    /// Destroys the primary's region after its link, so that it has unsent writes.
    fn promote(&mut self) -> Result {
        pause(100)?;
        self.set_link(Path::CUT, Path::CUT);
        pause(200)?;
        let (began, all) = (now(), self.primary.members());
        self.primary.kill(&all)?;
        // The standby had caught up before the round.
        self.harm.outage = Some(Outage {
            safe: self.primary.synced,
            began,
            dark: now(),
        });
        self.take_over("PROMOTE")?;
        self.harm.was_promoted = true;
        self.primary.wait_until_well()?;
        pause(500)
    }

    /// Makes the old primary the standby if the round had a promotion. It would accept writes at first, so its clients must
    /// have stopped.
    pub fn fail_back(&mut self, load: &Load, fault: Fault, seed: u64) -> Result {
        if !self.harm.was_promoted {
            return Ok(());
        }
        self.standby.start_all()?;
        match fault {
            Fault::InterruptedFailback => {
                self.interrupt_failback(load, &mut StdRng::seed_from_u64(seed))
            }
            _ => self.link(),
        }
    }

    fn interrupt_failback(&mut self, load: &Load, random: &mut StdRng) -> Result {
        // The cuts may lose only what the failback writes.
        self.primary.sync()?;
        self.standby.sync()?;
        self.link()?;
        // A failback takes more than two round trips, so the first cut interrupts it.
        for most_ms in [160, 800, 800].into_iter().take(random.random_range(1..=3)) {
            pause(random.random_range(0..most_ms))?;
            let status = self
                .standby
                .ask(self.standby.members()[0], "COTERIE.REGION STATUS");
            self.standby
                .note(format_args!("before the cut: {status:?}"));
            let side = match random.random_bool(0.25) {
                true => &mut *self.primary,
                false => &mut *self.standby,
            };
            let machines = if random.random_bool(0.25) {
                1
            } else {
                usize::MAX
            };
            Round::new(side, load, random.random()).cycle_power(machines)?;
        }
        self.primary.wait_until_well()
    }
}
