//! Models an old primary that follows its promoted standby, after both have written and expired keys (S5 to S8).

use super::data::{Data, Effect, FIRST, KEYS, WRITES};
use super::{Model, UNBOUNDED, check, require};

const OLD: usize = 0;
const NEW: usize = 1;

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Bug {
    /// S5.
    WritesAfterSaving,
    /// S5.
    CopiesBeforeSaving,
    /// S5: a slow runner stores its file although another has been recorded.
    SavesAgain,
    /// S5.
    RecordsBeforeStoring,
    /// S5.
    SavesOnlyHistory,
    /// S6: only the keys in this side's history are copied.
    CopiesKeysOf(usize),
    /// S6.
    ResumesIncompleteCopy,
    /// S6: the changes between the listing and the first chunk are left out.
    StreamsFromLater,
    /// S7.
    ExpiresSilently,
    /// S7.
    ClockRunsOn,
    /// S8.
    IgnoresFlushAndSwap,
    /// S8.
    IgnoresLostHistory,
}

#[derive(Clone, Copy, Debug)]
enum Event {
    Write(usize, Effect),
    /// A side's time passes the deadline.
    Tick(usize),
    Trim(usize),
    /// Some runner seals the old primary and reads its unsent writes. A deposed one may do so at any time.
    Read,
    /// It finds no saved file in the region's state.
    Check,
    Store,
    Record,
    /// The old primary lists its keys.
    Request,
    /// The new primary adds its own, and sends its changes from there on.
    Answer,
    Copy(usize),
    Interrupt,
}

/// A cluster, and a summary of its history since the promotion.
#[derive(Clone, Copy, Hash, Default)]
struct Side {
    data: Data,
    changed: [bool; 2],
    has_flush_or_swap: bool,
    is_trimmed: bool,
}

impl Side {
    fn write(&mut self, effect: Effect) {
        effect.apply(&mut self.data);
        match effect.key() {
            Some(key) => self.changed[key] = true,
            None => self.has_flush_or_swap = true,
        }
    }
}

#[derive(Clone, Hash, Default)]
struct World {
    bug: Option<Bug>,
    sides: [Side; 2],
    writes: u8,
    /// The number of writes that only the old primary has, and of those in the file.
    unsent: u8,
    saved: Option<u8>,
    /// The same for a runner's unfinished file, and whether it may be stored.
    draft: Option<(u8, bool)>,
    is_sealed: bool,
    is_recorded: bool,
    request: Option<[bool; 2]>,
    is_overwritten: bool,
    /// The keys that the link has yet to copy.
    pending: Option<[bool; 2]>,
}

impl World {
    fn write(&mut self, side: usize, effect: Effect) -> Option<()> {
        let is_fenced = self.is_sealed && self.bug != Some(Bug::WritesAfterSaving);
        require(self.writes < 3 && (side == NEW || !is_fenced))?;
        self.writes += 1;
        self.sides[side].write(effect);
        match self.pending {
            _ if side == OLD => self.unsent += 1,
            _ if self.bug == Some(Bug::StreamsFromLater)
                && !self.is_overwritten
                && self.pending != Some([false; 2]) => {}
            Some(pending) if effect == Effect::Swap && pending.contains(&true) => {
                self.pending = Some([true; 2])
            }
            Some(pending) if effect.key().is_none_or(|key| !pending[key]) => self.overwrite(effect),
            _ => {}
        }
        Some(())
    }

    fn overwrite(&mut self, effect: Effect) {
        self.sides[OLD].write(effect);
        self.is_overwritten = true;
    }

    fn read(&mut self) {
        // Without the history, the writes are only in the data.
        let is_lost = self.sides[OLD].is_trimmed
            && (self.is_overwritten || self.bug == Some(Bug::SavesOnlyHistory));
        self.draft = Some((if is_lost { 0 } else { self.unsent }, false));
        self.is_sealed = true;
    }

    /// Returns the keys that have to be copied because of one side.
    fn list(&self, side: usize) -> [bool; 2] {
        let (own, bug) = (self.sides[side], self.bug);
        let is_whole = own.has_flush_or_swap && bug != Some(Bug::IgnoresFlushAndSwap)
            || own.is_trimmed && bug != Some(Bug::IgnoresLostHistory);
        own.changed.map(|is_changed| match bug {
            Some(Bug::CopiesKeysOf(only)) if only != side => false,
            Some(Bug::ResumesIncompleteCopy) if self.is_overwritten => false,
            _ => is_changed || is_whole,
        })
    }

    fn expire(&mut self, side: usize) -> Option<()> {
        require(side == NEW || !self.is_sealed || self.bug == Some(Bug::ClockRunsOn))?;
        let data = self.sides[side].data;
        let key = data.iter().position(|it| it.is_some_and(|it| it.expires))?;
        match side {
            NEW => self.write(NEW, Effect::Delete(key))?,
            _ if self.bug == Some(Bug::ExpiresSilently) => self.sides[OLD].data[key] = None,
            _ => self.sides[OLD].write(Effect::Delete(key)),
        }
        Some(())
    }
}

impl Model for World {
    type Bug = Bug;
    type Event = Event;

    fn first(bug: Option<Bug>) -> World {
        let side = Side {
            data: FIRST,
            ..Side::default()
        };
        World {
            bug,
            sides: [side; 2],
            ..World::default()
        }
    }

    fn events() -> Vec<Event> {
        use Event::*;
        let mut events = vec![
            Read,
            Check,
            Store,
            Record,
            Request,
            Answer,
            Copy(0),
            Copy(1),
            Interrupt,
        ];
        for side in [OLD, NEW] {
            events.extend(WRITES.map(|effect| Write(side, effect)));
            events.extend([Tick(side), Trim(side)]);
        }
        events
    }

    fn step(&mut self, event: Event) -> Option<()> {
        match event {
            Event::Write(side, effect) => self.write(side, effect)?,
            Event::Tick(side) => self.expire(side)?,
            Event::Trim(side) => {
                let side = &mut self.sides[side];
                (side.changed, side.has_flush_or_swap, side.is_trimmed) = ([false; 2], false, true);
            }
            Event::Read => self.read(),
            Event::Check => {
                require(!self.is_recorded || self.bug == Some(Bug::SavesAgain))?;
                self.draft.as_mut()?.1 = true;
            }
            Event::Store => self.saved = Some(self.draft.take_if(|it| it.1)?.0),
            Event::Record => {
                require(
                    self.saved.is_some()
                        || self.is_sealed && self.bug == Some(Bug::RecordsBeforeStoring),
                )?;
                self.is_recorded = true;
            }
            Event::Request => {
                let is_early = self.is_sealed && self.bug == Some(Bug::CopiesBeforeSaving);
                require(self.pending.is_none() && (self.is_recorded || is_early))?;
                self.request = Some(self.list(OLD));
            }
            Event::Answer => {
                let (old, new) = (self.request.take()?, self.list(NEW));
                self.pending = Some(KEYS.map(|key| old[key] || new[key]));
            }
            Event::Copy(key) => {
                require(std::mem::take(&mut self.pending.as_mut()?[key]))?;
                self.overwrite(Effect::Delete(key));
                self.sides[OLD].data[key] = self.sides[NEW].data[key];
            }
            Event::Interrupt => _ = self.pending.take_if(|pending| pending.contains(&true))?,
        }
        Some(())
    }

    fn is_right(&self) -> bool {
        let [old, new] = self.sides.map(|side| side.data);
        let is_saved = self.saved.unwrap_or(0) == self.unsent;
        (is_saved || !self.is_overwritten) && (old == new || self.pending != Some([false; 2]))
    }
}

#[test]
fn a_rewind_saves_the_unsent_writes_and_ends_with_equal_data() {
    use Bug::*;
    check::<World>(
        UNBOUNDED,
        &[
            WritesAfterSaving,
            CopiesBeforeSaving,
            SavesAgain,
            RecordsBeforeStoring,
            StreamsFromLater,
            SavesOnlyHistory,
            CopiesKeysOf(OLD),
            CopiesKeysOf(NEW),
            ResumesIncompleteCopy,
            ExpiresSilently,
            ClockRunsOn,
            IgnoresFlushAndSwap,
            IgnoresLostHistory,
        ],
    );
}
