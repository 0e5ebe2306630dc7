//! Finds the key locks of distributed transactions that are in a request's way, and queues the request behind them (X1).

use coterie_store::linearizable::intents::{Intent, Intents};

use super::Transaction;
use crate::transaction::long_commands::End;

/// Why a key can't be used.
pub enum Locked {
    /// Its lock is released then.
    Until(End),
    /// The outcome of its transaction can't be learned at the moment.
    InDoubt,
}

impl Transaction<'_> {
    /// Returns whether a distributed transaction has locked keys of the locked partitions.
    #[inline(always)]
    pub fn has_key_locks(&self) -> bool {
        self.any_partition(|guard| guard.has_key_locks())
    }

    /// Returns the intents of its first partition; `None` unless that has a leader.
    pub fn intents(&mut self) -> Option<&mut Intents> {
        self.guards.first_mut()?.intents_mut()
    }

    /// Returns whether a distributed transaction has locked a key.
    pub(crate) fn is_key_locked(&mut self, key: &[u8]) -> bool {
        let index = self.guard(key);
        self.guards[index]
            .intents_mut()
            .is_some_and(|it| it.all.values().any(|intent| intent.locks.contains(key)))
    }

    /// Checks that none of these keys is locked.
    #[cold]
    pub fn check_keys(&mut self, keys: &mut dyn Iterator<Item = &[u8]>) -> Result<(), Locked> {
        coterie_base::test_hooks::inject_bug!(IgnoresKeyLocks, return Ok(()));
        for key in keys {
            self.queue_behind(self.guard(key), |intent| intent.locks.contains(key))?;
        }
        Ok(())
    }

    /// Checks that no key of its partitions is locked. Aborts active transactions, which might never leave a gap.
    #[cold]
    pub fn check_all_keys(&mut self) -> Result<(), Locked> {
        for guard in &mut self.guards {
            if let Some(intents) = guard
                .intents_mut()
                .filter(|it| it.all.values().any(Intent::is_active))
            {
                intents.abort_active();
            }
        }
        self.check_partitions()
    }

    /// The same without aborting any.
    pub fn check_partitions(&mut self) -> Result<(), Locked> {
        (0..self.guards.len())
            .try_for_each(|index| self.queue_behind(index, |intent| !intent.locks.is_empty()))
    }

    /// Checks that no intent of its partition with this index is in the way.
    pub fn queue_behind(
        &mut self,
        index: usize,
        is_in_the_way: impl Fn(&Intent) -> bool,
    ) -> Result<(), Locked> {
        let guard = Some(&mut self.guards[index]).filter(|guard| guard.is_led());
        let Some(intents) = guard.and_then(|guard| guard.intents_mut()) else {
            return Ok(());
        };
        match intents.all.values().find(|intent| is_in_the_way(intent)) {
            None => Ok(()),
            Some(intent) if intent.is_in_doubt => Err(Locked::InDoubt),
            Some(intent) => {
                let (waiter, end) = End::at_drop();
                intents
                    .waiters
                    .entry(intent.owner.id)
                    .or_default()
                    .push(waiter);
                Err(Locked::Until(end))
            }
        }
    }
}
