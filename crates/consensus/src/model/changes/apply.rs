//! Models a standby partition that gets the items of several links late, repeatedly and in any order (S1 to S4, S9).

use super::data::{Data, Effect, FIRST, KEYS, visible};
use super::{Model, UNBOUNDED, check, require};

const HISTORY: [Effect; 3] = [Effect::Append(1), Effect::Persist(0), Effect::Append(0)];
const LINKS: usize = 3;

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Bug {
    /// S1.
    LogsPositionSeparately,
    /// S2.
    ChecksOnlyPosition,
    /// S9.
    IgnoresToken,
    /// S3.
    ExpiresByOwnClock,
    /// S4.
    PromotesIncompleteCopy,
    /// S4.
    AppliesAfterPromotion,
}

#[derive(Clone, Copy, Debug)]
enum Event {
    /// A link claims the partition. It resumes at the standby's position, or with a snapshot at this one.
    Connect(Option<usize>),
    /// The item of a link with this index arrives.
    Arrive(usize, usize),
    Crash,
    /// The standby's clock passes the deadline.
    Tick,
    Promote,
}

#[derive(Clone, Copy, Hash)]
enum Item {
    Reset,
    Chunk(usize),
    End,
    Change(Effect),
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
struct Progress {
    position: usize,
    is_complete: bool,
    /// The number of items so far.
    count: usize,
}

#[derive(Clone, Hash, Default)]
struct World {
    bug: Option<Bug>,
    /// The progress that each link found, and the position of its snapshot.
    links: Vec<(Progress, Option<usize>)>,
    /// The link that has claimed the partition last; `LINKS` for a promotion.
    token: usize,
    data: Data,
    progress: Progress,
    logged: Progress,
    promoted_at: Option<usize>,
}

fn source_at(position: usize) -> Data {
    let mut data = FIRST;
    for effect in &HISTORY[..position] {
        effect.apply(&mut data);
    }
    data
}

impl World {
    /// Returns an item of a link, and the progress after it.
    fn item(&self, link: usize, index: usize) -> Option<(Item, Progress)> {
        let (found, snapshot) = *self.links.get(link)?;
        let copy = snapshot.map_or(&[][..], |_| {
            &[Item::Reset, Item::Chunk(0), Item::Chunk(1), Item::End]
        });
        let position = snapshot.unwrap_or(found.position) + (index + 1).saturating_sub(copy.len());
        let change = || HISTORY.get(position - 1).copied().map(Item::Change);
        let after = Progress {
            position,
            is_complete: index + 1 >= copy.len(),
            count: found.count + index + 1,
        };
        Some((copy.get(index).copied().or_else(change)?, after))
    }

    fn arrive(&mut self, link: usize, index: usize) -> Option<()> {
        require(self.token == link || self.bug == Some(Bug::IgnoresToken) && self.token < LINKS)?;
        let ((item, after), own) = (self.item(link, index)?, self.progress);
        let before = match index {
            0 => self.links[link].0,
            _ => self.item(link, index - 1)?.1,
        };
        require(match self.bug {
            Some(Bug::ChecksOnlyPosition) => {
                (own.position, own.is_complete) == (before.position, before.is_complete)
            }
            _ => own.count == before.count,
        })?;
        match item {
            Item::Reset => self.data = Data::default(),
            Item::Chunk(key) => self.data[key] = source_at(after.position)[key],
            Item::End => {}
            Item::Change(effect) => effect.apply(&mut self.data),
        }
        self.progress = after;
        self.logged = if self.bug == Some(Bug::LogsPositionSeparately) {
            own
        } else {
            after
        };
        Some(())
    }
}

impl Model for World {
    type Bug = Bug;
    type Event = Event;

    fn first(bug: Option<Bug>) -> World {
        World {
            bug,
            ..World::default()
        }
    }

    fn events() -> Vec<Event> {
        use Event::*;
        let items = 2 + KEYS.len() + HISTORY.len();
        let arrivals = (0..LINKS * items).map(|it| Arrive(it / items, it % items));
        arrivals
            .chain([
                Connect(None),
                Connect(Some(0)),
                Connect(Some(2)),
                Crash,
                Tick,
                Promote,
            ])
            .collect()
    }

    fn step(&mut self, event: Event) -> Option<()> {
        let progress = self.progress;
        match event {
            Event::Connect(snapshot) => {
                require(
                    self.links.len() < LINKS
                        && snapshot.map_or(progress.is_complete, |at| at >= progress.position),
                )?;
                self.token = self.token.max(self.links.len());
                self.links.push((progress, snapshot));
            }
            Event::Arrive(link, index) => self.arrive(link, index)?,
            Event::Crash => self.progress = self.logged,
            Event::Tick => self.data = visible(self.data, self.bug == Some(Bug::ExpiresByOwnClock)),
            Event::Promote => {
                require(progress.is_complete || self.bug == Some(Bug::PromotesIncompleteCopy))?;
                if self.bug != Some(Bug::AppliesAfterPromotion) {
                    self.token = LINKS;
                }
                self.promoted_at.get_or_insert(progress.position);
            }
        }
        Some(())
    }

    fn is_right(&self) -> bool {
        let complete_at = self.progress.is_complete.then_some(self.progress.position);
        self.promoted_at
            .or(complete_at)
            .is_none_or(|at| self.data == source_at(at))
    }
}

#[test]
fn a_complete_standby_has_a_prefix_of_the_history() {
    use Bug::*;
    check::<World>(
        UNBOUNDED,
        &[
            LogsPositionSeparately,
            ChecksOnlyPosition,
            IgnoresToken,
            ExpiresByOwnClock,
            PromotesIncompleteCopy,
            AppliesAfterPromotion,
        ],
    );
}
