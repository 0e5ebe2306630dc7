//! A primary and its standby in another region: their link, and the checks after a round.

mod faults;
mod prefix;

use std::io;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use crate::cluster::Cluster;
use crate::connection::PORT;
use crate::error::{During, Error, Result};
use crate::faults::Harm;
use crate::network::Path;
use crate::system::entries;
use prefix::Promise;
pub use prefix::Sequence;

/// The path between the regions, in each direction.
const DISTANT: Path = Path {
    cut: false,
    delay: Duration::from_millis(40),
    ..Path::CUT
};

/// Both sides, and the harm that a round has done to each.
pub struct Regions<'a, 'r> {
    primary: &'a mut Cluster<'r>,
    standby: &'a mut Cluster<'r>,
    pub harm: Harm,
    standby_harm: Harm,
    /// Whether the round has exchanged the two clusters.
    pub has_swapped: bool,
}

impl<'a, 'r> Regions<'a, 'r> {
    pub fn new(primary: &'a mut Cluster<'r>, standby: &'a mut Cluster<'r>) -> Self {
        Regions {
            primary,
            standby,
            harm: Harm::default(),
            standby_harm: Harm::default(),
            has_swapped: false,
        }
    }

    fn set_link(&self, outwards: Path, back: Path) {
        self.primary
            .note(format_args!("to the standby: {outwards:?}; back: {back:?}"));
        self.primary
            .network
            .set_towards(&self.standby.network, outwards);
        self.standby
            .network
            .set_towards(&self.primary.network, back);
    }

    /// Repeats a subcommand at the standby until it succeeds.
    fn operate(&mut self, words: &str) -> Result {
        let line = format!("COTERIE.REGION {words}");
        self.standby.note(&line);
        self.standby.wait_for("an operator's command", |it| {
            it.ask(it.members()[0], &line).map(drop)
        })
    }

    /// Links the sides, and waits for the copy.
    pub fn follow(&mut self) -> Result {
        self.link()?;
        self.wait_until_equal()
    }

    fn link(&mut self) -> Result {
        self.set_link(DISTANT, DISTANT);
        let address = self.primary.hosts()[self.primary.members()[0]].address();
        self.operate(&format!("FOLLOW {address} {PORT}"))
    }

    /// Waits until the clients of a [`Sequence`] work, so that no round passes for lack of reads.
    pub fn wait_for_reader(&mut self, has_seen: &AtomicBool) -> Result {
        self.standby.wait_for("a write to reach the standby", |_| {
            match has_seen.load(Relaxed) {
                true => Ok(()),
                false => Err(io::Error::other("no read has shown one")),
            }
        })
    }

    /// Waits until the standby of a primary without clients has caught up, and has equal data on all its replicas.
    pub fn wait_until_equal(&mut self) -> Result {
        let primary = &*self.primary;
        self.standby
            .wait_for("the standby to catch up", |standby| {
                match &*primary.ask(primary.members()[0], "COTERIE.WAITREGION 3000")? {
                    "1" => Ok(()),
                    _ => Err(io::Error::other(
                        standby.ask(standby.members()[0], "COTERIE.REGION STATUS")?,
                    )),
                }
            })?;
        self.standby.wait_until_well()?;
        // Keys may still expire.
        self.standby
            .wait_for("equal digests in both regions", |standby| {
                let mut pairs = primary.digests()?.into_iter().zip(standby.digests()?);
                match pairs.find(|(ours, theirs)| ours != theirs) {
                    Some(pair) => Err(io::Error::other(format!("a partition has {pair:?}"))),
                    None => Ok(()),
                }
            })?;
        self.standby.wait_for_equal_replicas()
    }

    /// Returns the text of the files that the standby has saved as a former primary, if this round has made it one.
    fn unsent_writes(&self) -> Result<String> {
        let mut text = String::new();
        for node in self
            .standby
            .nodes
            .values()
            .filter(|_| self.harm.was_promoted)
        {
            for path in entries(&node.disk.data().join("unsent"), "") {
                text.push_str(&std::fs::read_to_string(&path).during(path.display())?);
            }
        }
        Ok(text)
    }

    /// Ends a round whose clients have stopped. Returns how many states of the standby were found to be prefixes.
    pub fn conclude(
        &mut self,
        round: u64,
        sequence: &Sequence,
        had_one_leader: bool,
    ) -> Result<usize> {
        self.wait_until_equal()?;
        let node = self.primary.members()[0];
        let committed = self
            .primary
            .wait_for("a read", |it| prefix::read(round, &mut it.connect(node)?))?;
        let Harm {
            outage,
            was_promoted,
            has_joined,
            ..
        } = self.harm;
        let promise = Promise {
            spans_partitions: had_one_leader && !has_joined && !self.standby_harm.has_joined,
            // A promotion keeps all that the standby has shown, but the primary's power loss need not.
            until: outage.map(|it| if was_promoted { it.dark } else { it.safe }),
            setback: self.standby_harm.outage,
        };
        let states = sequence
            .check_reads(&committed, promise)
            .map_err(Error::Violation)?;
        if was_promoted || outage.is_none() {
            sequence
                .check_writes(&committed, &self.unsent_writes()?)
                .map_err(Error::Violation)?;
        }
        let delete = format!("DEL {}", prefix::keys(round));
        self.primary
            .wait_for("a write", |it| it.ask(node, &delete))?;
        Ok(states)
    }
}
