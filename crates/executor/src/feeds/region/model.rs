//! Checks the transitions in every order: steps are interrupted and repeated, and messages are lost, late or doubled.

use std::collections::HashSet;

use super::transitions::{Refusal, Report, Step};
use crate::feeds::region::{Fork, Link, Region, Role};

/// Two linked sides.
#[derive(Clone)]
struct World {
    sides: [Region; 2],
    /// The steps that are on their way to a side. None is ever used up.
    sent: Vec<(usize, Step)>,
}

/// Alters a step on its way, to inject a bug.
type InjectedBug = fn(&Region, Step) -> Step;

fn link(id: u64) -> Link {
    Link {
        id,
        secret: "hidden".into(),
        peer_id: id,
        peer: Vec::new(),
    }
}

/// Returns the primary and the standby after `COTERIE.REGION FOLLOW`.
fn follow(primary: &Region, standby: &Region, id: u64) -> Result<[Region; 2], Refusal> {
    let primary = primary.after(&Step::Attach {
        standby: standby.report(),
        is_empty: true,
        link: link(id),
    })?;
    let link = primary.link.clone().unwrap();
    let standby = standby.after(&Step::Follow {
        primary: primary.report(),
        epoch: standby.epoch,
        link,
    })?;
    Ok([primary, standby])
}

/// Returns the step with which a side goes on by itself.
fn own_step(side: &Region) -> Option<Step> {
    let (epoch, aborts) = (side.epoch, side.aborts);
    match side.role {
        Role::Standby => Some(Step::Abort { epoch, aborts }),
        Role::Promoting => Some(Step::Stopped {
            epoch,
            fork: Some(Fork::default()),
        }),
        Role::Opening => Some(Step::Opened { epoch }),
        _ => None,
    }
}

impl World {
    fn new() -> World {
        let sides = follow(&Region::default(), &Region::default(), 1).unwrap();
        World {
            sides,
            sent: Vec::new(),
        }
    }

    fn send(&mut self, to: usize, step: Step) {
        let message = (to, step);
        if !self.sent.contains(&message) {
            self.sent.push(message);
        }
    }

    /// Adds everything that the sides may do in their present states.
    fn send_all(&mut self) {
        for (own, side) in self.sides.clone().into_iter().enumerate() {
            self.send(1 - own, Step::Hear(side.report()));
            own_step(&side)
                .into_iter()
                .for_each(|step| self.send(own, step));
            match side.role {
                Role::Standby => self.send(1 - own, Step::Seal(side.report())),
                Role::Promoting => self.send(
                    own,
                    Step::Stopped {
                        epoch: side.epoch,
                        fork: None,
                    },
                ),
                _ => {}
            }
        }
    }

    fn after(&self, to: usize, step: &Step) -> Option<World> {
        let side = self.sides[to].after(step).ok()?;
        let standby = &self.sides[1 - to];
        // The answer to a request of an earlier state leads to a step that was sent then, or is refused like it.
        let answer = matches!(step, Step::Seal(report) if *report == standby.report()).then_some(
            Step::TakeOver {
                epoch: standby.epoch,
                aborts: standby.aborts,
            },
        );
        if side == self.sides[to] && answer.is_none() {
            return None;
        }
        let mut next = self.clone();
        next.sides[to] = side;
        answer.into_iter().for_each(|step| next.send(1 - to, step));
        Some(next)
    }

    /// Returns the roles once both sides have had time to finish their work and to hear of each other.
    fn settled(&self) -> [Region; 2] {
        let mut sides = self.sides.clone();
        for own in [0, 1].repeat(3) {
            let heard = sides[own]
                .after(&Step::Hear(sides[1 - own].report()))
                .unwrap();
            sides[own] = own_step(&heard).map_or(heard.clone(), |step| heard.after(&step).unwrap());
        }
        sides.sort_by_key(|side| side.role != Role::Primary);
        sides
    }

    fn check(&self, may_promote: bool) -> Result<(), &'static str> {
        let [one, other] = &self.sides;
        let may_write = |side: &Region| matches!(side.role, Role::Primary | Role::Opening);
        let latest = if one.generation > other.generation {
            one
        } else {
            other
        };
        let is_promoted = may_promote && latest.fork.as_ref().is_some_and(|it| !it.is_planned);
        if may_write(one)
            && may_write(other)
            && (!is_promoted || one.generation == other.generation)
        {
            return Err("both sides accept writes");
        }
        let [primary, other] = self.settled();
        let has_standby = match other.role {
            Role::Fenced => {
                may_promote && follow(&primary, &other, 1).is_ok_and(|[_, it]| it.rewind.is_some())
            }
            _ => {
                primary.is_followed_by(&other.report())
                    && (other.generation == 1 || other.start.is_some())
            }
        };
        (primary.role == Role::Primary && has_standby)
            .then_some(())
            .ok_or("the sides are stuck")
    }
}

/// Visits every state up to two changes of the primary, with an abort before each. Returns their number.
fn explore(may_promote: bool, bug: InjectedBug) -> Result<usize, &'static str> {
    let mut first = World::new();
    if may_promote {
        first.sent = vec![(0, Step::Promote), (1, Step::Promote)];
    }
    let (mut open, mut seen, mut steps) = (vec![first], HashSet::new(), Vec::new());
    while let Some(mut world) = open.pop() {
        world.send_all();
        let mut sent = 0u128;
        for step in &world.sent {
            let known = steps.iter().position(|it| it == step);
            sent |= 1 << known.unwrap_or(steps.len());
            steps.extend(known.is_none().then(|| step.clone()));
        }
        if !seen.insert((postcard::to_vec(&world.sides).unwrap(), sent)) {
            continue;
        }
        world.check(may_promote)?;
        let is_within = |side: &Region| side.aborts <= 1 && side.generation <= 2;
        if world.sides.iter().all(is_within) {
            let sent = world.sent.iter();
            open.extend(
                sent.filter_map(|(to, step)| {
                    world.after(*to, &bug(&world.sides[*to], step.clone()))
                }),
            );
        }
    }
    Ok(seen.len())
}

#[test]
fn a_switchover_never_leaves_two_writable_sides_and_always_ends() {
    let states = explore(false, |_, step| step).unwrap();
    assert!(states > 100, "{states} states");
}

#[test]
fn a_promotion_at_any_point_fences_the_old_primary_which_can_return() {
    explore(true, |_, step| step).unwrap();
}

#[test]
fn injected_bugs_are_found() {
    let takes_over_after_abort: InjectedBug = |side, step| match step {
        Step::TakeOver { epoch, .. } => Step::TakeOver {
            epoch,
            aborts: side.aborts,
        },
        step => step,
    };
    let opens_without_abort: InjectedBug = |side, step| match step {
        Step::Hear(report) if side.role == Role::Sealed => Step::Hear(Report {
            aborts: 1,
            ..report
        }),
        step => step,
    };
    let opens_late: InjectedBug = |side, step| match step {
        Step::Opened { .. } => Step::Opened { epoch: side.epoch },
        step => step,
    };
    for bug in [takes_over_after_abort, opens_without_abort, opens_late] {
        assert!(explore(false, bug).is_err());
    }
}

#[test]
fn links_are_pairs_and_making_one_can_be_repeated() {
    let ([primary, standby], new) = (World::new().sides, Region::default());
    for repeating in [&new, &standby] {
        assert_eq!(
            follow(&primary, repeating, 1),
            Ok([primary.clone(), standby.clone()])
        );
    }
    assert_eq!(
        follow(&standby, &primary, 2),
        Err(Refusal::NotPrimary(Role::Standby))
    );
    assert_eq!(follow(&primary, &new, 2), Err(Refusal::HasStandby));
    assert_eq!(follow(&new, &primary, 2), Err(Refusal::Linked));
    assert!(!format!("{primary:?}").contains("hidden"));
}

#[test]
fn a_primary_that_was_restored_to_before_a_switchover_is_not_taken_for_equal() {
    let [restored, mut new] = World::new().sides;
    let (epoch, aborts) = (new.epoch, new.aborts);
    new = new.after(&Step::TakeOver { epoch, aborts }).unwrap();
    while let Some(step) = own_step(&new) {
        new = new.after(&step).unwrap();
    }
    let fenced = restored.after(&Step::Hear(new.report())).unwrap();
    let [_, standby] = follow(&new, &fenced, 1).unwrap();
    assert!(standby.start.is_none() && standby.rewind.is_some());
    new.has_standby = true;
    assert_eq!(follow(&new, &fenced, 1), Err(Refusal::NoFork));
}
