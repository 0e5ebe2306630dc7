//! After a restart, a linearizable replica knows whether it may have lost part of its log, and which requests were executed.

use std::path::Path;
use std::sync::Arc;

use coterie_consensus::{Position, Term};
use coterie_disk::wal::LogOffset;
use coterie_protocol::{DatabaseId, Incarnation};
use coterie_store::Known;
use coterie_store::effect::{Effect, Kind, OperationId, OperationKind};

use super::{START_MS, moment, open, wait_for_room};
use crate::eventual::tests::world::{Command, make};
use crate::{Engine, Scope, StartBody};

const KEY: &[u8] = b"key";
const LEADER: Incarnation = Incarnation(1);
const TERM: Term = Term::ZERO.next(LEADER);

fn replica(directory: &Path, incarnation: Incarnation) -> Arc<Engine> {
    let engine = open(directory);
    engine.store().set_incarnation(incarnation);
    engine.begin_linearizable(false);
    engine
}

fn request(origin: u16, number: u64) -> OperationId {
    OperationId {
        origin: Incarnation(origin),
        number,
    }
}

/// Leads, and executes one request of an origin, then so many of another that the first is forgotten.
fn execute_requests(leader: &Engine) {
    let partition = leader.store().partition_of(KEY);
    leader.vote_for(partition, TERM).unwrap();
    leader.lead(partition, TERM, Position::ZERO, &[]).unwrap();
    // Long keys fill the table for good, unlike long replies.
    let (key, mut payload) = (format!("{{key}}{}", "k".repeat(48_000)), Vec::new());
    let others = (1..=100).map(|number| request(3, number));
    for id in std::iter::once(request(2, 7)).chain(others) {
        wait_for_room(leader, 2 * key.len());
        let mut transaction = leader.begin(Scope::Key(KEY), moment(START_MS), &mut payload);
        make(&mut transaction, KEY, &Command::Set(1, 5, None), START_MS);
        let effect = Effect::Operation {
            key: key.as_bytes(),
            id,
            settled: 0,
            kind: OperationKind::default(),
            reply: b"r",
        };
        transaction.note_operation(DatabaseId::DEFAULT, &effect);
        transaction.commit();
    }
    expect_requests(leader);
}

#[test]
fn a_new_incarnation_does_not_lead_in_a_term_of_the_old_one() {
    let directory = tempfile::tempdir().unwrap();
    let engine = replica(directory.path(), LEADER);
    let partition = engine.store().partition_of(KEY);
    let lead = |term| {
        engine.vote_for(partition, term).unwrap();
        engine.store().set_incarnation(Incarnation(4));
        engine.lead(partition, term, Position::ZERO, &[])
    };
    assert!(lead(TERM).is_none());
    assert!(lead(TERM.next(Incarnation(4))).is_some());
}

fn expect_requests(engine: &Engine) {
    let partition = engine.store().lock(engine.store().partition_of(KEY));
    assert!(matches!(
        partition.operation(request(3, 100)),
        Known::Done(Some(_))
    ));
    assert_eq!(partition.operation(request(2, 7)), Known::Forgotten);
    assert_eq!(partition.operation(request(2, 8)), Known::Unknown);
}

#[test]
fn a_checkpoint_knows_which_requests_were_executed() {
    let directory = tempfile::tempdir().unwrap();
    let leader = replica(directory.path(), LEADER);
    execute_requests(&leader);
    leader
        .checkpoint(leader.checkpoints().claim().unwrap())
        .unwrap();
    drop(leader);
    expect_requests(&open(directory.path()));
}

#[test]
fn a_snapshot_transfer_carries_the_executed_requests() {
    let directories = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let leader = replica(directories[0].path(), LEADER);
    let follower = replica(directories[1].path(), Incarnation(2));
    execute_requests(&leader);
    let partition = leader.store().partition_of(KEY);
    let last = (DatabaseId(super::DATABASES - 1), 0);
    let chunk = leader.next_chunk(partition, TERM, last).unwrap();
    let requests = chunk.operations.unwrap();
    follower.begin_snapshot_transfer(partition, TERM).unwrap();
    wait_for_room(&follower, requests.len());
    let change = (chunk.version, partition, DatabaseId::DEFAULT);
    follower
        .follow(
            LEADER,
            (chunk.position.end, LogOffset::ZERO),
            change,
            &requests,
            Some((TERM, &|_| true)),
        )
        .unwrap();
    assert!(follower.end_snapshot_transfer(partition, chunk.position));
    expect_requests(&follower);
    drop(follower);
    expect_requests(&open(directories[1].path()));
}

#[test]
fn a_start_that_is_sent_again_does_not_clear_possible_log_loss() {
    let directory = tempfile::tempdir().unwrap();
    drop(replica(directory.path(), Incarnation(2)));
    std::fs::write(directory.path().join("BOOT"), "another\n").unwrap();
    std::fs::remove_file(directory.path().join("REACHED")).unwrap();
    let follower = replica(directory.path(), Incarnation(2));
    let partition = follower.store().partition_of(KEY);
    let start = StartBody {
        term: TERM,
        after: Position::ZERO,
        past: Vec::new(),
        from: LogOffset::ZERO,
    };
    follower
        .join_term(partition, &start, LogOffset::new(1, 800))
        .unwrap();
    follower.caught_up(partition, TERM.next(LEADER));
    assert!(follower.replica_of(partition).may_have_lost_log());
    follower.caught_up(partition, TERM);
    assert!(!follower.replica_of(partition).may_have_lost_log());
}

#[test]
fn a_long_list_needs_a_long_command_only_after_an_interruption() {
    let directory = tempfile::tempdir().unwrap();
    let leader = replica(directory.path(), LEADER);
    let (id, from) = (leader.store().partition_of(KEY), (DatabaseId::DEFAULT, 0));
    leader.vote_for(id, TERM).unwrap();
    leader.lead(id, TERM, Position::ZERO, &[]).unwrap();
    for name in 1..=300u128 {
        let effect = Effect::ElementSet {
            kind: Kind::List,
            key: KEY,
            element: &(name << 16).to_be_bytes()[6..],
            value: &[name as u8; 8000],
        };
        let mut guard = leader.store().lock(id);
        let version = guard.version().successor();
        guard.apply(from.0, &effect, version, &leader.access_at(START_MS));
    }
    assert!(leader.next_short_chunk(id, TERM, from).is_ok());
    let from_snapshot = leader.next_chunk(id, TERM, from).unwrap().block;
    leader.interruptions.add(KEY);
    assert!(leader.next_chunk(id, TERM, from).unwrap().block == from_snapshot);
    assert!(leader.next_short_chunk(id, TERM, from).is_err());
    let (chunk, deferred) = leader.next_long_chunk(id, TERM, from)().unwrap();
    assert!(chunk.block.len() < 8000 && !deferred.is_empty());
}
