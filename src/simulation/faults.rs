//! The schedule of faults. Faults overlap, and each ends by itself.

use std::ops::Range;

use coterie_base::test_hooks::random_range;

use super::machine::Machine;
use super::network::Network;
use super::{Ms, one_in, one_of};

#[derive(Clone, Copy, Debug)]
pub enum Fault {
    Kill,
    Stop,
    Freeze,
    PowerLoss,
    /// A power loss that happens to lose nothing, so that any number of them must do no harm.
    IdlePowerLoss,
    /// A clean shutdown and a reboot.
    Reboot,
    /// The volume loses what was not synced, without a reboot.
    CacheLoss,
    FailedSync,
    SlowDisk,
    Checkpoint,
    Cut,
    /// Connections break, and can be opened again at once.
    Reset,
    /// Connections break, and can't be opened again for a while.
    Reject,
    Loss,
}

/// The faults of which any run may have some.
const COMMON: [Fault; 10] = {
    use Fault::*;
    [
        Kill, Stop, Freeze, PowerLoss, SlowDisk, Checkpoint, Cut, Reset, Reject, Loss,
    ]
};

/// The faults of one run.
pub struct Faults {
    /// A run has only some kinds, so that these meet each other often.
    kinds: Vec<Fault>,
    longest_pause: Ms,
    next: Ms,
    /// Whether writes are synced. If not, they may be lost by right when two machines lose the same ones (R11).
    is_synced: bool,
    /// The machine that lost unsynced writes last.
    fragile: Option<usize>,
    /// When all faults so far are over.
    pub over_at: Ms,
}

impl Faults {
    pub fn new(is_synced: bool) -> Faults {
        Faults {
            kinds: (0..random_range(2..7)).map(|_| one_of(&COMMON)).collect(),
            longest_pause: one_of(&[150, 300, 600]),
            // Some come before the first sync.
            next: random_range(1..one_of(&[4, 300, 300, 300])),
            is_synced,
            fragile: None,
            over_at: 0,
        }
    }

    /// Makes most faults reboots of some kind.
    pub fn prefer_reboots(&mut self) {
        self.kinds.truncate(2);
        self.kinds
            .extend([Fault::PowerLoss, Fault::IdlePowerLoss, Fault::Reboot]);
    }

    /// Makes most faults losses of unsynced writes without a reboot.
    pub fn prefer_volume_faults(&mut self) {
        self.kinds.truncate(2);
        self.kinds.extend([Fault::CacheLoss, Fault::FailedSync]);
    }

    /// A replica has voted in a term. The next fault may come at once, since the moments after that are the delicate
    /// ones.
    pub fn note_vote(&mut self, now: Ms) {
        if one_in(6) {
            self.next = self.next.min(now + random_range(0..15));
        }
    }

    /// Begins the next fault if it is due.
    pub fn step(&mut self, now: Ms, machines: &mut [Machine], network: &mut Network) {
        if now < self.next {
            return;
        }
        self.next = now + random_range(1..self.longest_pause);
        let until = now + random_range(1..one_of(&[20, 100, 400, 1000]));

        let (fault, count) = (one_of(&self.kinds), machines.len());
        let victim = match (fault, self.fragile) {
            (Fault::PowerLoss | Fault::CacheLoss | Fault::FailedSync, Some(fragile))
                if !self.is_synced && !machines[fragile].is_whole() =>
            {
                fragile
            }
            _ => random_range(0..count),
        };
        self.begin(fault, victim, now..until, machines, network);
    }

    /// Begins a fault of a machine, or of some of its links.
    pub fn begin(
        &mut self,
        fault: Fault,
        victim: usize,
        Range {
            start: now,
            end: until,
        }: Range<Ms>,
        machines: &mut [Machine],
        network: &mut Network,
    ) {
        let count = machines.len();
        self.over_at = self.over_at.max(until);
        tracing::info!(ms = now, node = victim + 1, until, "FAULT {fault:?}");
        let machine = &mut machines[victim];
        match fault {
            Fault::Kill => machine.kill(),
            Fault::Stop => machine.stop(),
            Fault::Freeze => machine.frozen_until = until,
            Fault::SlowDisk => machine.slow_disk_until = until,
            Fault::Checkpoint => machine.make_checkpoint(),
            Fault::Reboot => machine.reboot(),
            Fault::CacheLoss | Fault::FailedSync => {
                match fault {
                    Fault::CacheLoss => machine.lose_cache(),
                    _ => machine.fail_sync(),
                }
                (self.fragile, machine.down_until) = (Some(victim), until);
            }
            Fault::PowerLoss | Fault::IdlePowerLoss => {
                match fault {
                    Fault::PowerLoss => self.fragile = Some(victim),
                    _ => machine.write_back(),
                }
                machine.lose_power(now);
                // Others learn only from the rebooted machine that its connections are gone.
                for other in 0..count {
                    network.path(victim, other).lose_bytes();
                    network.path(victim, other).cut_until = until;
                }
            }
            Fault::Cut | Fault::Reset | Fault::Reject | Fault::Loss => {
                disturb(network, fault, paths_of(victim, count), until)
            }
        }
        if matches!(
            fault,
            Fault::Kill | Fault::Stop | Fault::Reboot | Fault::PowerLoss | Fault::IdlePowerLoss
        ) {
            machine.down_until = until;
        }
    }
}

/// Chooses paths between a machine and one other or all, one way or both.
fn paths_of(victim: usize, count: usize) -> Vec<(usize, usize)> {
    let mut others: Vec<usize> = (0..count).filter(|other| *other != victim).collect();
    if one_in(2) {
        others = vec![one_of(&others)];
    }
    let outwards = others.iter().map(|other| (victim, *other));
    let inwards = others.iter().map(|other| (*other, victim));
    match random_range(0..4) {
        0 => outwards.collect(),
        1 => inwards.collect(),
        _ => outwards.chain(inwards).collect(),
    }
}

pub fn disturb(network: &mut Network, fault: Fault, paths: Vec<(usize, usize)>, until: Ms) {
    for (from, to) in paths {
        tracing::info!(from = from + 1, to = to + 1, "FAULT on the path");
        let path = network.path(from, to);
        if matches!(fault, Fault::Reset | Fault::Reject) {
            path.reset();
        }
        match fault {
            Fault::Cut | Fault::Reject => path.cut_until = until,
            Fault::Loss => path.lossy_until = until,
            _ => {}
        }
    }
}
