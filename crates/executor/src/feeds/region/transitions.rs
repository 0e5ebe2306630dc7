//! The transitions between roles, without I/O or clock. Any step may be repeated, or arrive late.

use coterie_config::Address;
use coterie_protocol::NodeId;
use serde::{Deserialize, Serialize};

use crate::feeds::region::{Fork, Link, Region, Rewind, Role};

/// The part of one side's state that it tells the other.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Report {
    pub link: Option<u64>,
    pub role: Role,
    pub generation: u64,
    pub aborts: u64,
    /// Left out once the other side has no use for it.
    pub fork: Option<Fork>,
    /// For a standby with a complete copy, the primary's time up to which it has everything.
    pub applied_until_ms: Option<u64>,
    pub addresses: Vec<Address>,
}

/// An event that may change the state of a side.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// Another side asks to follow this one. It gets `link` unless it is linked already.
    Attach {
        standby: Report,
        is_empty: bool,
        link: Link,
    },
    /// A primary has accepted this side, which asked in this epoch.
    Follow {
        primary: Report,
        epoch: u64,
        link: Link,
    },
    /// The other side has reported its state.
    Hear(Report),
    /// The standby asks for a switchover.
    Seal(Report),
    /// The standby has everything up to the seal that it asked for in this state.
    TakeOver {
        epoch: u64,
        aborts: u64,
    },
    /// The standby gives up the switchover that it may have asked for in this state.
    Abort {
        epoch: u64,
        aborts: u64,
    },
    Promote,
    /// The partitions apply no more changes. There is no fork if their copy is incomplete.
    Stopped {
        epoch: u64,
        fork: Option<Fork>,
    },
    /// The partitions accept writes.
    Opened {
        epoch: u64,
    },
    /// A former primary has saved its unsent writes.
    Saved {
        epoch: u64,
        text: String,
    },
    Unlink {
        is_forced: bool,
    },
    /// The standby, which was in this state, has ended the link.
    Detach(Report),
}

/// Why a step is refused. Other regions decode this, so new variants go at the end.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error, Serialize, Deserialize)]
pub enum Refusal {
    #[error("A concurrent command changed the role or aborted the switchover. See 'region status'")]
    Superseded,
    #[error("The other side has ended the link. Run 'region unlink' here")]
    OtherLink,
    #[error("The role of the other side is '{}', and only a primary can be followed: links form no chain or circle", .0.name())]
    NotPrimary(Role),
    #[error(
        "The primary already has a standby. If that is gone for good, run 'region unlink' at the primary"
    )]
    HasStandby,
    #[error("This side is already linked to another region. Run 'region unlink' here first")]
    Linked,
    #[error(
        "This side has keys or functions, which the first copy would replace. If you don't need them, run FLUSHALL and FUNCTION FLUSH first"
    )]
    HasData,
    #[error("This command is for a standby, and the role of this side is '{}'", .0.name())]
    NotStandby(Role),
    #[error(
        "The other side may be the primary now. 'region follow' makes this side its standby. If it is gone for good, 'region unlink --force' accepts writes here again"
    )]
    MayBeReplaced,
    #[error(
        "The copy from the primary is incomplete, so keys are missing here. Wait until 'region status' shows a lag, or run 'region unlink --force' to keep the partial data"
    )]
    Incomplete,
    #[error(
        "A new copy from the primary is whole, and is still being loaded. Try again, and see 'region status' if that does not end"
    )]
    Loading,
    #[error("This cluster is not linked to another region. 'region follow' makes a link")]
    NotLinked,
    #[error("The address belongs to this cluster itself, or to a copy of its data directory")]
    Itself,
    #[error(
        "The setting '{name}' must be the same on both sides, but is {primary} on the primary and {standby} here"
    )]
    Differs {
        name: String,
        primary: String,
        standby: String,
    },
    /// Only the last release sends it.
    #[error(
        "Node {0} is offline or runs a version without regions. Start, upgrade or remove it first"
    )]
    Outdated(NodeId),
    #[error("One side is replicating from a Redis server. Run REPLICAOF NO ONE there first")]
    FollowsRedis,
    #[error(
        "The standby did not catch up in time, and the roles are unchanged. See 'region status'"
    )]
    Behind,
    #[error("The users and function libraries of the primary exceed {0} MiB")]
    TooLarge(usize),
    #[error(
        "The data of this side is too old to be compared with the primary's. Run 'region unlink' at the primary, and follow it with empty data directories"
    )]
    NoFork,
    #[error("The node of the other side can't reach a majority of its cluster")]
    NoQuorum,
    #[error(
        "The primary is running, and has writes that this standby could not fetch in time. Try 'region switchover' again, or stop the primary to give them up"
    )]
    PrimaryIsAlive,
}

impl Region {
    pub fn report(&self) -> Report {
        Report {
            link: self.link.as_ref().map(|it| it.id),
            role: self.role,
            generation: self.generation,
            aborts: self.aborts,
            fork: self.fork.as_ref().filter(|_| !self.has_standby).cloned(),
            ..Report::default()
        }
    }

    /// Returns the state after a step.
    pub fn after(&self, step: &Step) -> Result<Region, Refusal> {
        let mut next = self.clone();
        next.take(step)?;
        next.epoch += u64::from(next.role != self.role);
        Ok(next)
    }

    fn take(&mut self, step: &Step) -> Result<(), Refusal> {
        let standby = (self.role == Role::Standby).then_some((self.epoch, self.aborts));
        match step {
            Step::Attach {
                standby,
                is_empty,
                link,
            } => self.attach(standby, *is_empty, link)?,
            Step::Follow {
                primary,
                epoch,
                link,
            } => self.follow(primary, *epoch, link)?,
            Step::Hear(other) => self.hear(other)?,
            Step::Seal(standby) => self.seal(standby)?,
            Step::TakeOver { epoch, aborts } if standby == Some((*epoch, *aborts)) => {
                (self.role, self.is_planned) = (Role::Promoting, true);
            }
            Step::Abort { epoch, aborts } if standby.is_some() && *epoch == self.epoch => {
                self.aborts = self.aborts.max(aborts + 1);
            }
            Step::Promote => match self.role {
                Role::Standby => (self.role, self.is_planned) = (Role::Promoting, false),
                Role::Sealed | Role::Fenced => return Err(Refusal::MayBeReplaced),
                Role::Promoting | Role::Opening | Role::Primary => {}
            },
            Step::Stopped { epoch, fork } if *epoch == self.epoch => self.stopped(fork.clone()),
            Step::Opened { epoch } if *epoch == self.epoch => self.role = Role::Primary,
            // Another node has finished the same work first.
            Step::Stopped { .. } | Step::Opened { .. } => {}
            Step::Saved { epoch, text } if *epoch == self.epoch => {
                let rewind = self.rewind.as_mut().ok_or(Refusal::Superseded)?;
                rewind.saved.get_or_insert_with(|| text.clone());
            }
            Step::Unlink { is_forced } => self.unlink(*is_forced)?,
            Step::Detach(standby) => {
                self.hear(standby)?;
                self.unlink(self.is_followed_by(standby))?;
            }
            Step::TakeOver { .. } | Step::Abort { .. } | Step::Saved { .. } => {
                return Err(Refusal::Superseded);
            }
        }
        Ok(())
    }

    fn is_linked_to(&self, other: &Report) -> bool {
        self.link
            .as_ref()
            .is_some_and(|it| Some(it.id) == other.link)
    }

    /// Returns whether the report is from this side's standby in the present generation.
    pub fn is_followed_by(&self, other: &Report) -> bool {
        self.is_linked_to(other)
            && other.role == Role::Standby
            && other.generation == self.generation
    }

    fn attach(&mut self, standby: &Report, is_empty: bool, link: &Link) -> Result<(), Refusal> {
        if self.role != Role::Primary {
            return Err(Refusal::NotPrimary(self.role));
        }
        if self.is_linked_to(standby) {
            let is_replaced = standby.generation > self.generation;
            return if is_replaced {
                Err(Refusal::NotPrimary(Role::Fenced))
            } else {
                Ok(())
            };
        }
        if self
            .link
            .as_ref()
            .is_some_and(|it| it.peer_id != link.peer_id)
        {
            return Err(Refusal::HasStandby);
        }
        self.has_standby = false;
        match standby.link {
            _ if self.report().fork_from(standby).is_some() => {}
            Some(_) => return Err(Refusal::Linked),
            None if !is_empty => return Err(Refusal::HasData),
            None => {}
        }
        // A repeated request gets the same link, since either answer may be the one that the standby records.
        self.link.get_or_insert_with(|| link.clone());
        self.generation = self.generation.max(1);
        Ok(())
    }

    fn follow(&mut self, primary: &Report, epoch: u64, link: &Link) -> Result<(), Refusal> {
        let is_repeated = self.role == Role::Standby && self.is_linked_to(primary);
        match primary.fork_from(&self.report()) {
            _ if is_repeated => {}
            Some(fork) => self.become_standby(primary, Some(fork)),
            None if self.is_linked_to(primary) => return Err(Refusal::NoFork),
            None if self.link.is_some() => return Err(Refusal::Linked),
            None if (self.role, self.epoch) != (Role::Primary, epoch) => {
                return Err(Refusal::Superseded);
            }
            None => self.become_standby(primary, None),
        }
        self.link = Some(link.clone());
        Ok(())
    }

    fn become_standby(&mut self, primary: &Report, fork: Option<&Fork>) {
        let (equal, diverged) = match fork {
            // A side that is not sealed was restored from an older copy of its data.
            Some(fork) if fork.is_planned && self.role == Role::Sealed => (Some(fork), None),
            fork => (None, fork.cloned()),
        };
        *self = Region {
            role: Role::Standby,
            generation: primary.generation,
            epoch: self.epoch,
            aborts: primary.aborts,
            link: self.link.take(),
            start: equal.map(|fork| fork.origin.clone()),
            rewind: diverged.map(|fork| Rewind { fork, saved: None }),
            ..Region::default()
        };
    }

    fn hear(&mut self, other: &Report) -> Result<(), Refusal> {
        let link = self.link.as_mut().filter(|it| Some(it.id) == other.link);
        link.ok_or(Refusal::OtherLink)?.learn(&other.addresses);
        if !matches!(self.role, Role::Primary | Role::Sealed | Role::Opening) {
            return Ok(());
        }
        if other.generation > self.generation {
            match other.fork_from(&self.report()) {
                Some(fork) if fork.is_planned && self.role == Role::Sealed => {
                    self.become_standby(other, Some(fork))
                }
                _ => (self.role, self.has_standby) = (Role::Fenced, false),
            }
        } else if self.is_followed_by(other) {
            self.has_standby |= other.applied_until_ms.is_some();
            // Only the standby's recorded refusal proves that it will not take over.
            if other.aborts > self.aborts && self.role == Role::Sealed {
                self.role = Role::Opening;
            }
            self.aborts = self.aborts.max(other.aborts);
        }
        Ok(())
    }

    fn seal(&mut self, standby: &Report) -> Result<(), Refusal> {
        self.hear(standby)?;
        let is_current = self.is_followed_by(standby) && standby.aborts == self.aborts;
        if !is_current || !matches!(self.role, Role::Primary | Role::Sealed | Role::Opening) {
            return Err(Refusal::Superseded);
        }
        self.role = Role::Sealed;
        Ok(())
    }

    fn stopped(&mut self, fork: Option<Fork>) {
        if fork.is_none() && self.link.is_some() {
            self.role = Role::Standby;
            self.aborts += 1;
            return;
        }
        let is_planned = self.is_planned;
        let fork = fork.zip(self.link.as_ref().map(|it| it.id));
        *self = Region {
            role: Role::Opening,
            generation: self.generation.saturating_add(1),
            epoch: self.epoch,
            link: self.link.take(),
            fork: fork.map(|(fork, link)| Fork {
                link,
                is_planned,
                ..fork
            }),
            ..Region::default()
        };
    }

    fn unlink(&mut self, is_forced: bool) -> Result<(), Refusal> {
        self.role = match self.role {
            Role::Sealed | Role::Fenced if !is_forced => return Err(Refusal::MayBeReplaced),
            Role::Sealed | Role::Fenced => Role::Opening,
            Role::Standby => Role::Promoting,
            role => role,
        };
        (self.link, self.has_standby) = (None, false);
        Ok(())
    }
}

impl Report {
    /// Returns the fork at which this side took over from `former`, if it did.
    fn fork_from(&self, former: &Report) -> Option<&Fork> {
        let is_next = former.generation.checked_add(1) == Some(self.generation);
        self.fork
            .as_ref()
            .filter(|it| is_next && Some(it.link) == former.link)
    }
}

impl Link {
    /// Maximum number of the other side's addresses that are kept.
    pub const ADDRESSES_MAX: usize = 16;

    /// Adds addresses. Earlier ones make way only at the limit, since nodes of the other side may disagree for long.
    pub fn learn(&mut self, addresses: &[Address]) {
        for address in addresses.iter().take(Self::ADDRESSES_MAX / 2) {
            if !self.peer.contains(address) {
                self.peer.insert(self.peer.len().min(1), address.clone());
            }
        }
        self.peer.truncate(Self::ADDRESSES_MAX);
    }
}
