//! Histories that must fail, and their nearest neighbours that must pass.

use super::*;
use crate::history::Outage;
use Request::*;

const SECOND: Micros = 1_000_000;

type Step = (Request, Outcome);

fn told(request: Request, numbers: &[i64]) -> Step {
    (request, Outcome::Told(numbers.to_vec()))
}

fn unknown(request: Request) -> Step {
    (request, Outcome::Unknown("NOQUORUM".to_owned()))
}

fn refused(request: Request) -> Step {
    (request, Outcome::Refused("CLUSTERDOWN".to_owned()))
}

/// Returns a history with a step at each full second.
fn in_turn(steps: &[Step]) -> History {
    let event = |(at, (request, outcome)): (Micros, Step)| Event {
        client: Some(0),
        ..Event::new(at * SECOND, at * SECOND + 1, request, outcome)
    };
    History {
        events: (0..).zip(steps.to_vec()).map(event).collect(),
        ..History::default()
    }
}

#[track_caller]
fn fails_at_the_end(steps: &[Step]) -> Flaw {
    judge(&in_turn(&steps[..steps.len() - 1])).expect("all but the last step are right");
    judge(&in_turn(steps)).expect_err("the last step is wrong")
}

#[test]
fn stale_reads_double_locks_and_lost_updates_are_found() {
    let lock = |token| told(Swap(None, Some(token)), &[1]);
    let update = |new| told(Swap(Some(1), Some(new)), &[1]);
    fails_at_the_end(&[lock(1), update(2), told(Last, &[1])]);
    fails_at_the_end(&[lock(1), lock(2)]);
    fails_at_the_end(&[lock(1), update(2), update(3)]);
}

#[test]
fn a_write_in_doubt_has_one_effect_at_most_and_a_refused_one_none() {
    fails_at_the_end(&[unknown(Increment), told(Last, &[2])]);
    fails_at_the_end(&[
        unknown(Set(1)),
        told(All, &[]),
        told(All, &[1]),
        told(All, &[]),
    ]);
    fails_at_the_end(&[refused(Set(1)), told(All, &[1])]);
}

#[test]
fn nothing_is_lost_or_back_from_the_dead() {
    fails_at_the_end(&[told(Push(7), &[1]), told(Pop, &[])]);
    fails_at_the_end(&[told(Push(7), &[1]), (Pop, Outcome::GaveUp), told(All, &[])]);
    fails_at_the_end(&[
        told(Insert(7), &[1]),
        told(Remove(7), &[1]),
        told(Count, &[1]),
    ]);
    fails_at_the_end(&[told(Set(7), &[1]), told(Delete, &[]), told(All, &[7])]);
}

#[test]
fn items_come_once_and_in_order() {
    let (add, get) = (
        |item| told(Append(item), &[]),
        |item| told(Deliver, &[item]),
    );
    fails_at_the_end(&[add(7), told(Pop, &[7]), told(Pop, &[7])]);
    assert!(matches!(
        fails_at_the_end(&[add(7), get(7), get(7)]),
        Flaw::Twice(_)
    ));
    fails_at_the_end(&[add(7), add(8), get(8)]);
    fails_at_the_end(&[
        add(7),
        add(8),
        get(7),
        told(Finish, &[7]),
        told(Finish, &[8]),
    ]);
}

#[test]
fn half_a_transfer_and_a_lost_one_are_found() {
    let transfer = told(Transfer(0, 1, 5), &[-5, 5]);
    let half = fails_at_the_end(&[transfer.clone(), told(Balances, &[-5, 0, 0])]);
    assert!(matches!(half, Flaw::Sum(_)));
    fails_at_the_end(&[
        transfer,
        told(Balances, &[-5, 5, 0]),
        told(Balances, &[0, 0, 0]),
    ]);
}

#[test]
fn a_lease_expires_neither_early_nor_late() {
    let lease = || told(Lease(7, 3 * SECOND / 2), &[1]);
    let (held, free) = (|| told(All, &[7]), || told(All, &[]));
    fails_at_the_end(&[lease(), free()]);
    fails_at_the_end(&[lease(), held(), held()]);
    fails_at_the_end(&[lease(), held(), free(), held()]);
}

#[test]
fn messages_may_be_missed_but_not_repeated_invented_or_reordered() {
    let (say, hear) = (|it| told(Publish(it), &[1]), |it| told(Hear(it), &[]));
    assert!(matches!(
        fails_at_the_end(&[say(1), hear(1), hear(1)]),
        Flaw::Twice(_)
    ));
    assert!(matches!(
        fails_at_the_end(&[refused(Publish(1)), hear(1)]),
        Flaw::Invented(_)
    ));
    assert!(matches!(
        fails_at_the_end(&[say(1), say(2), hear(2), hear(1)]),
        Flaw::Overtaken(_)
    ));
}

#[test]
fn overlapping_requests_have_any_order_unless_they_are_one_pipeline() {
    let mut history = in_turn(&[told(Increment, &[2]), told(Increment, &[1])]);
    history.events[1].sent = 0;
    assert!(judge(&history).is_err());
    history.events[1].client = Some(1);
    assert!(judge(&history).is_ok());
}

#[test]
fn a_power_loss_undoes_only_the_latest_writes() {
    let undone = |left: &[i64]| {
        let add = |item| told(Append(item), &[]);
        let mut history = in_turn(&[add(0), add(1), add(2), told(All, left)]);
        history.outages.push(Outage {
            safe: 900_000,
            began: 2_200_000,
            dark: 2_500_000,
        });
        judge(&history).ok()
    };
    assert_eq!(undone(&[0, 1, 2]), Some(0));
    assert_eq!(undone(&[0, 1]), Some(200_000));
    assert_eq!(undone(&[0]), Some(1_200_000));
    assert_eq!(undone(&[]), None);
    assert_eq!(undone(&[0, 2]), None);
}
