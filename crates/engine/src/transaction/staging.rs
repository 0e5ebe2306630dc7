//! Executes part of a distributed transaction in one partition tentatively, and applies its staged changes later.

use std::collections::BTreeSet;

use coterie_base::events::EventClasses;
use coterie_base::lock::Mutex;
use coterie_protocol::{DatabaseId, Version};
use coterie_store::effect::{Effect, Effects, MalformedEffect};
use coterie_store::linearizable::intents::phase::committed;
use coterie_store::linearizable::intents::{Changes, Event, Intent, Intents, Staged};
use coterie_store::{Departure, Entry};

use super::Transaction;
use super::record::Undo;
use crate::{Engine, Moment, Notice, Scope};

/// A point in a transaction's effects and notices.
pub struct Mark {
    bytes: usize,
    database: Option<DatabaseId>,
    notices: usize,
}

impl Transaction<'_> {
    /// Makes its one partition a scratch one, which may hold keys of others, until [`Transaction::end_tentatively`].
    /// It must not be committed before.
    pub fn begin_tentatively(&mut self) {
        debug_assert!(self.guards.len() == 1 && self.undo.is_some());
        self.note_departed();
        if !std::mem::replace(&mut self.is_tentative, true) {
            self.guards[0].begin_scratch();
        }
    }

    /// Returns whether the changes are only staged, and will be applied with other versions.
    pub fn is_tentative(&self) -> bool {
        self.is_tentative
    }

    /// Undoes all changes, and stays usable. Returns the events of its own keys that a staged time has ended. They wait for the
    /// commit, which deletes such keys. Elements of a remaining key expire again after it.
    pub fn end_tentatively(&mut self) -> Vec<Event> {
        let mut events = Vec::new();
        for (database, key, what, mut detail) in self.undo_all().into_iter().rev() {
            if !matches!(what, Departure::Fields(_)) && self.covers(&key) {
                events.extend(what.events().iter().map(|&(class, name)| Event {
                    class,
                    name: name.to_owned(),
                    database,
                    key: key.to_vec(),
                    fields: std::mem::take(&mut detail.fields),
                }));
            }
        }
        (self.undo, self.version) = (Some(Vec::new()), Version::ZERO);
        (self.mixed, self.is_tentative) = (false, false);
        events
    }

    /// Lets a working copy stand in for a key that is still unchanged, until the rollback. Returns whether it could.
    pub fn attach(&mut self, database: DatabaseId, key: &[u8], copy: Option<Entry>) -> bool {
        debug_assert!(self.is_tentative);
        let Some(before) = self.guards[0].substitute(database, key, copy) else {
            return false;
        };
        self.undo.get_or_insert_default().push(Undo::Key {
            guard: 0,
            database,
            key: key.into(),
            before,
        });
        true
    }

    /// Takes that copy back with its changes. The rollback then only restores the original.
    pub fn detach(&mut self, database: DatabaseId, key: &[u8]) -> Option<Entry> {
        let mut is_first = true;
        self.undo.as_mut()?.retain(|undo| match undo {
            Undo::Key {
                database: within,
                key: changed,
                ..
            } if *within == database && changed[..] == *key => std::mem::take(&mut is_first),
            _ => true,
        });
        self.guards[0].detach(database, key)
    }

    pub fn mark(&self) -> Mark {
        Mark {
            bytes: self.payload.len(),
            database: self.has_changes().then_some(self.last_database),
            notices: self.notices.len(),
        }
    }

    /// Adds the changes since a mark to the staged ones.
    pub fn stage_since(&self, mark: &Mark, changes: &mut Changes) {
        let database = mark.database.unwrap_or(self.record_database);
        let effects: Vec<_> = Effects::new(database, &self.payload[mark.bytes..])
            .flatten()
            .collect();
        for run in effects.chunk_by(|one, next| (one.0, one.1.key()) == (next.0, next.1.key())) {
            let (database, key) = (run[0].0, run[0].1.key().unwrap_or_default());
            let staged = changes
                .entry(key.to_vec())
                .or_default()
                .entry(database)
                .or_default();
            run.iter().for_each(|(_, effect)| stage(staged, *effect));
            self.note_result(database, key, staged);
        }
    }

    /// Notes the expiry that a key has now, or that it is gone.
    pub fn note_result(&self, database: DatabaseId, key: &[u8], staged: &mut Staged) {
        let entry = self.find(database, key);
        if entry.is_none() {
            stage(staged, Effect::Delete { key });
        }
        staged.expire_at = entry.and_then(Entry::expire_at);
    }

    /// Returns the events since a mark, except those that don't wait for the commit or that it finds by itself.
    pub fn events_since(&self, mark: &Mark) -> Vec<Event> {
        let events =
            Notice::with_fields(&self.notices[mark.notices..]).filter_map(|(notice, fields)| {
                match notice {
                    Notice::Event {
                        class,
                        name,
                        database,
                        key,
                    } if !class.intersects(EventClasses::MISS | EventClasses::NEW) => Some(Event {
                        class: *class,
                        name: (*name).to_owned(),
                        database: *database,
                        key: key.to_vec(),
                        fields: fields.cloned().unwrap_or_default(),
                    }),
                    _ => None,
                }
            });
        events.collect()
    }

    /// Applies the staged changes of a key.
    pub fn replay(
        &mut self,
        database: DatabaseId,
        key: &[u8],
        staged: &Staged,
    ) -> Result<(), MalformedEffect> {
        let effects = staged.decode(database, key)?;
        if !effects.is_empty() {
            self.apply_all(database, &effects);
        }
        // If the key has expired meanwhile, the effects may have created it anew. This ends it again.
        let at = staged.expire_at;
        if self
            .find(database, key)
            .is_some_and(|it| it.expire_at() != at || effects.is_empty())
        {
            self.apply(database, &Effect::ExpireAt { key, at });
        }
        Ok(())
    }

    /// Returns the entries of a key in all databases.
    pub fn find_everywhere(&self, key: &[u8]) -> impl Iterator<Item = (DatabaseId, &Entry)> {
        let databases = self.guards[self.guard(key)].databases();
        databases.filter_map(move |database| Some((database, self.find(database, key)?)))
    }

    /// Keeps keys from expiring before the commit that would prolong their lives (X7).
    pub fn postpone_expiries(&mut self, intent: &mut Intent) {
        coterie_base::test_hooks::inject_bug!(ExpiresWhilePrepared, return);
        for (key, databases) in &mut intent.changes {
            for (&database, staged) in databases.iter_mut().filter(|(_, it)| !it.replaces) {
                let (before, at) = (
                    self.find(database, key).and_then(Entry::expire_at),
                    staged.expire_at,
                );
                staged.postponed_from = before.filter(|before| at.is_none_or(|at| at > *before));
                if staged.postponed_from.is_some() {
                    self.apply(database, &Effect::ExpireAt { key, at });
                }
            }
        }
    }

    /// Applies what a transaction has staged if it `commits`, or else takes back what preparing it has changed.
    pub fn conclude(&mut self, intent: &Intent, commits: bool) -> Result<(), MalformedEffect> {
        for (key, databases) in &intent.changes {
            for (&database, staged) in databases {
                if commits {
                    self.replay(database, key, staged)?;
                } else if let at @ Some(_) = staged.postponed_from {
                    self.apply(database, &Effect::ExpireAt { key, at });
                }
            }
        }
        for event in intent.events.iter().filter(|_| commits) {
            match interned(&event.name) {
                Some(name) if event.fields.is_empty() => {
                    self.notify(event.database, event.class, name, &event.key)
                }
                Some(name) => {
                    let fields = event.fields.names();
                    self.notify_subkeys(event.database, event.class, name, &event.key, fields)
                }
                None => {}
            }
        }
        Ok(())
    }
}

impl Engine {
    /// Ends the intents of all partitions on the last node of a cluster, which has their decisions too.
    pub(crate) fn conclude_alone(&self, tables: &[Intents]) {
        let all = || tables.iter().flat_map(Intents::logged);
        let committed = committed(all().map(|it| (it.owner.id, it.phase.evidence())));
        for intent in all() {
            let commits = committed.contains(&intent.owner.id);
            let now_ms = self
                .store
                .lock(self.store.partition_of(&intent.anchor))
                .time();
            let moment = Moment {
                now_ms,
                access: self.access_at(now_ms),
                touch: false,
                client: 0,
                database: intent.database,
            };
            let mut payload = Vec::new();
            let mut transaction = self
                .begin(Scope::Key(&intent.anchor), moment, &mut payload)
                .of_several();
            match transaction.conclude(intent, commits) {
                Ok(()) => _ = transaction.commit(),
                Err(error) => tracing::error!(%error, "dropped part of a distributed transaction"),
            }
        }
    }
}

/// Appends an effect without its expiry, and drops the earlier ones that it overwrites.
fn stage(staged: &mut Staged, mut effect: Effect<'_>) {
    match &mut effect {
        Effect::ExpireAt { .. } => return,
        Effect::Put { expire_at, .. } | Effect::ModulePut { expire_at, .. } => *expire_at = None,
        _ => {}
    }
    if effect.replaces_key() {
        staged.effects.clear();
        staged.replaces = true;
    }
    effect.encode(&mut staged.effects);
}

/// Returns the name of an event with the lifetime that notices need. Other nodes send it, so the table is bounded.
fn interned(name: &str) -> Option<&'static str> {
    const NAMES_MAX: usize = 1024;
    const NAME_BYTES_MAX: usize = 64;
    static NAMES: std::sync::LazyLock<Mutex<BTreeSet<&'static str>>> =
        std::sync::LazyLock::new(Mutex::default);
    let mut names = NAMES.lock();
    if !names.contains(name) && names.len() < NAMES_MAX && name.len() <= NAME_BYTES_MAX {
        names.insert(name.to_owned().leak());
    }
    names.get(name).copied()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use coterie_store::partition::tap::Outlet;
    use coterie_store::{Kind, Walker, element_effect};

    use super::*;
    use crate::notices::watch::Wanted;
    use crate::recovery::tests::{moment, open, wait_for_room};

    const DATABASE: DatabaseId = DatabaseId::DEFAULT;

    /// The value is too long for a packed hash.
    fn field(key: &[u8], expire_at: Option<u64>) -> Effect<'_> {
        element_effect(Kind::Hash, key, (b"f", &[0; 5000], expire_at))
    }

    #[test]
    fn nobody_hears_of_expiries_that_only_a_step_has_seen() {
        let directory = tempfile::tempdir().expect("a directory");
        let (engine, own, mut payload) = (open(directory.path()), &b"own"[..], Vec::new());
        let id = engine.store.partition_of(own);
        let foreign = (0..=u8::MAX)
            .map(|it| [it])
            .find(|it| engine.store.partition_of(it) != id)
            .unwrap();
        wait_for_room(&engine, 6000);
        let mut creation = engine.begin(Scope::Key(own), moment(1000), &mut payload);
        creation.apply(DATABASE, &field(own, None));
        creation.commit();

        let outlet = Arc::new(Outlet::new(1 << 20, |_| unreachable!()));
        engine.store.lock(id).attach(&outlet);
        engine.store.lock(id).set_walking(Walker::Checkpoint, true);
        engine.set_wanted(Wanted::new(EventClasses::EXPIRED, true));
        for key in [own, &foreign[..]] {
            for (expiry, event) in [
                (Effect::ExpireAt { key, at: Some(1) }, "expired"),
                (field(key, Some(1)), "hexpired"),
            ] {
                let mut step = engine
                    .begin(Scope::Key(own), moment(2000), &mut payload)
                    .of_several();
                step.begin_tentatively();
                step.apply(DATABASE, &field(key, None));
                step.apply(DATABASE, &expiry);
                assert!(step.get(DATABASE, key).is_none());
                let staged = step.end_tentatively();
                assert_eq!(
                    staged.first().map(|it| &it.name[..]),
                    (key == own).then_some(event)
                );
                assert!(step.notices().is_empty() && step.find(DATABASE, own).is_some());
            }
        }
        assert!(outlet.cut().unwrap().commands.is_empty());
        assert!(
            engine
                .store
                .lock(id)
                .take_gone(Walker::Checkpoint)
                .is_empty()
        );
    }
}
