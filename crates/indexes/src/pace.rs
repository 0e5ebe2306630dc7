//! Limits how long work on an index may take and wait, by the thread that it runs on and by its timeout.

use std::time::Duration;

use coterie_base::working_memory::PoolExhausted;
use coterie_executor::CommandError;
use coterie_protocol::PartitionId;
use coterie_store::{PartitionGuard, Store};
use tokio::time::Instant;

/// How long work may hold up the other clients of its thread, and the writers of the partitions that it has locked.
pub const MOMENT: Duration = Duration::from_millis(2);

/// Why work has ended without a result. It has changed nothing that another attempt depends on.
pub enum Interrupt {
    /// It has to move to a thread of its own.
    TakesLong,
    /// The index has yet to scan the keys that were there before it.
    Building,
    Timeout,
    Memory(PoolExhausted),
    Failed(CommandError),
}

impl From<CommandError> for Interrupt {
    fn from(error: CommandError) -> Self {
        Interrupt::Failed(error)
    }
}

impl From<PoolExhausted> for Interrupt {
    fn from(error: PoolExhausted) -> Self {
        Interrupt::Memory(error)
    }
}

impl From<Interrupt> for CommandError {
    fn from(interrupt: Interrupt) -> Self {
        match interrupt {
            Interrupt::Failed(error) => error,
            Interrupt::Memory(error) => crate::refusal(error),
            Interrupt::TakesLong | Interrupt::Timeout => {
                crate::refusal(coterie_search::Error::Timeout)
            }
            Interrupt::Building => CommandError::Line(
                format!(
                    "{}: the index is still being built",
                    coterie_search::Error::Timeout
                )
                .into(),
            ),
        }
    }
}

#[derive(Clone, Copy)]
pub struct Pace {
    /// Whether other clients share the thread.
    is_brief: bool,
    deadline: Option<Instant>,
}

impl Pace {
    /// For a thread that other clients share.
    pub fn brief() -> Pace {
        Pace {
            is_brief: true,
            deadline: Some(Instant::now() + MOMENT),
        }
    }

    /// For a thread that may block.
    pub fn until(deadline: Option<Instant>) -> Pace {
        Pace {
            is_brief: false,
            deadline,
        }
    }

    pub(crate) fn is_brief(&self) -> bool {
        self.is_brief
    }

    pub fn is_over(&self) -> bool {
        self.deadline.is_some_and(|it| Instant::now() >= it)
    }

    fn interrupt(&self) -> Interrupt {
        match self.is_brief {
            true => Interrupt::TakesLong,
            false => Interrupt::Timeout,
        }
    }

    /// Fails once the time is over.
    pub fn check(&self) -> Result<(), Interrupt> {
        match self.is_over() {
            true => Err(self.interrupt()),
            false => Ok(()),
        }
    }

    /// Asks for work that can't be stopped once it has begun.
    pub fn allow(&self, is_short: bool) -> Result<(), Interrupt> {
        match self.is_brief && !is_short {
            true => Err(Interrupt::TakesLong),
            false => Ok(()),
        }
    }

    /// Returns what an error of the index means at this pace.
    pub fn explain(&self, error: coterie_search::Error) -> Interrupt {
        match error {
            coterie_search::Error::Timeout => self.interrupt(),
            coterie_search::Error::Memory(error) => error.into(),
            error => crate::refusal(error).into(),
        }
    }

    /// Waits for a lock. `lock` gives up after the time that it gets.
    pub fn wait<G>(&self, lock: impl Fn(Duration) -> Option<G>) -> Result<G, Interrupt> {
        loop {
            match lock(MOMENT) {
                Some(guard) => return Ok(guard),
                None => self.check()?,
            }
        }
    }

    /// Locks partitions, which are in ascending order. It never waits long for one while it holds others. Of those whose locks
    /// a long command has narrowed, it takes the rest if that `suffices`, and returns these last.
    pub(crate) fn lock_all<'s>(
        &self,
        store: &'s Store,
        ids: &[PartitionId],
        suffices: impl Fn(&PartitionGuard<'_>) -> bool,
    ) -> Result<Vec<PartitionGuard<'s>>, Interrupt> {
        let attempt = || {
            let (mut guards, mut narrowed) = (Vec::with_capacity(ids.len()), Vec::new());
            for &id in ids {
                if store.lock_rest(id).is_some() {
                    narrowed.push(id);
                } else {
                    guards.push(store.lock_within(id, MOMENT).ok_or(id)?);
                }
            }
            for id in narrowed {
                guards.push(store.lock_rest(id).filter(&suffices).ok_or(id)?);
            }
            Ok(guards)
        };
        loop {
            match attempt() {
                Ok(guards) => return Ok(guards),
                Err(busy) => {
                    self.check()?;
                    self.lock(store, busy, &suffices)?;
                }
            }
        }
    }

    /// The same for one partition.
    pub fn lock<'s>(
        &self,
        store: &'s Store,
        id: PartitionId,
        suffices: impl Fn(&PartitionGuard<'_>) -> bool,
    ) -> Result<PartitionGuard<'s>, Interrupt> {
        self.wait(|time| {
            (store.lock_rest(id).filter(&suffices)).or_else(|| store.lock_within(id, time))
        })
    }
}
