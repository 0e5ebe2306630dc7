//! Models a snapshot that is read key by key during writes, expiry and a failover (C6 to C9).

use super::data::{Data, Effect, FIRST, KEYS, WRITES, visible};
use super::{Model, UNBOUNDED, check, require};

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Bug {
    /// C6.
    ChunkBeforeItsPosition,
    /// C6: the feed has passed the chunk's position, which was never committed.
    ChunkOfAbandonedChange,
    /// C7.
    PassesUncopiedKeys,
    /// C7.
    DropsClear,
    /// C7.
    ContinuesAfterSwap,
    /// C8.
    CursorForgetsSnapshot,
    /// C9.
    ExpiresSilently,
    /// C9.
    ChunkOmitsDueKeys,
}

#[derive(Clone, Copy, Debug)]
enum Event {
    Write(Effect),
    /// The leader's clock passes the deadline.
    Tick,
    /// The new leader lacks the last change, and its clock is before the deadline.
    Failover,
    ReadChunk,
    DeliverChunk,
    /// Commits and delivers the next change.
    DeliverChange,
    /// Another source continues the snapshot at the cursor.
    Reconnect,
    /// It starts again, as after part of a large key.
    Restart,
}

#[derive(Clone, Copy, Hash)]
struct Record {
    position: u8,
    effect: Option<Effect>,
    after: Data,
}

#[derive(Clone, Hash)]
struct World {
    bug: Option<Bug>,
    /// The last record that was delivered, and the later ones.
    log: Vec<Record>,
    is_due: bool,
    /// The leader's state when it read the next key.
    chunk: Option<Record>,
    /// The number of keys that have been delivered.
    copied: usize,
    consumer: Data,
}

impl World {
    fn last(&self) -> Record {
        self.log[self.log.len() - 1]
    }

    fn write(&mut self, effect: Effect, is_logged: bool) {
        let mut record = self.last();
        effect.apply(&mut record.after);
        record.position += 1;
        record.effect = is_logged.then_some(effect);
        self.log.push(record);
    }

    fn reset(&mut self) {
        (self.consumer, self.copied, self.chunk) = (Data::default(), 0, None);
    }

    fn deliver_chunk(&mut self) -> Option<()> {
        let (chunk, reached) = (self.chunk?, self.log[0].position);
        require(chunk.position <= reached || self.bug == Some(Bug::ChunkBeforeItsPosition))?;
        if chunk.position >= reached || self.bug == Some(Bug::ChunkOfAbandonedChange) {
            self.consumer[self.copied] = chunk.after[self.copied];
            self.copied += 1;
        }
        self.chunk = None;
        Some(())
    }

    fn deliver_change(&mut self) -> Option<()> {
        require(
            self.log.len() > 1
                && self
                    .chunk
                    .is_none_or(|it| it.position > self.log[0].position),
        )?;
        self.log.remove(0);
        let is_copying = self.copied < KEYS.len();
        match self.log[0].effect {
            Some(Effect::Swap) if is_copying && self.bug != Some(Bug::ContinuesAfterSwap) => {
                self.reset()
            }
            Some(Effect::Clear) if is_copying && self.bug == Some(Bug::DropsClear) => {}
            Some(effect)
                if effect.key() < Some(self.copied)
                    || self.bug == Some(Bug::PassesUncopiedKeys) =>
            {
                effect.apply(&mut self.consumer)
            }
            _ => {}
        }
        Some(())
    }
}

impl Model for World {
    type Bug = Bug;
    type Event = Event;

    fn first(bug: Option<Bug>) -> World {
        World {
            bug,
            log: vec![Record {
                position: 0,
                effect: None,
                after: FIRST,
            }],
            is_due: false,
            chunk: None,
            copied: 0,
            consumer: Data::default(),
        }
    }

    fn events() -> Vec<Event> {
        use Event::*;
        let mut events = vec![
            Tick,
            Failover,
            ReadChunk,
            DeliverChunk,
            DeliverChange,
            Reconnect,
            Restart,
        ];
        events.extend(WRITES.map(Write));
        events
    }

    fn step(&mut self, event: Event) -> Option<()> {
        let last = self.last();
        match event {
            Event::Write(effect) => {
                require(last.position < 3)?;
                for key in KEYS {
                    if visible(last.after, self.is_due)[key] != last.after[key] {
                        self.write(Effect::Delete(key), self.bug != Some(Bug::ExpiresSilently));
                    }
                }
                self.write(effect, true);
            }
            Event::Tick => self.is_due = true,
            Event::Failover => {
                require(self.log.len() > 1 && last.effect.is_some())?;
                self.log.pop();
                self.log.push(Record {
                    position: last.position + 1,
                    effect: None,
                    after: self.last().after,
                });
                self.is_due = false;
            }
            Event::ReadChunk => {
                require(self.chunk.is_none() && self.copied < KEYS.len())?;
                let after = visible(
                    last.after,
                    self.is_due && self.bug == Some(Bug::ChunkOmitsDueKeys),
                );
                self.chunk = Some(Record { after, ..last });
            }
            Event::DeliverChunk => self.deliver_chunk()?,
            Event::DeliverChange => self.deliver_change()?,
            Event::Reconnect if self.copied == KEYS.len() => return None,
            Event::Reconnect if self.bug == Some(Bug::CursorForgetsSnapshot) => {
                (self.copied, self.chunk) = (KEYS.len(), None)
            }
            Event::Reconnect => self.chunk = None,
            Event::Restart => self.reset(),
        }
        Some(())
    }

    fn is_right(&self) -> bool {
        self.consumer == KEYS.map(|key| self.log[0].after[key].filter(|_| key < self.copied))
    }
}

#[test]
fn a_consumer_has_the_copied_keys_as_they_were_at_its_cursor() {
    use Bug::*;
    check::<World>(
        UNBOUNDED,
        &[
            ChunkBeforeItsPosition,
            ChunkOfAbandonedChange,
            PassesUncopiedKeys,
            DropsClear,
            ContinuesAfterSwap,
            CursorForgetsSnapshot,
            ExpiresSilently,
            ChunkOmitsDueKeys,
        ],
    );
}
