//! The votes of a replica whose partitions do not all follow the leader of their group.

use std::sync::Arc;

use coterie_consensus::{Joined, Position, Term};
use coterie_disk::wal::LogOffset;
use coterie_protocol::{Incarnation, PartitionId};
use tempfile::TempDir;

use crate::recovery::tests::{open, wait_for_room};
use crate::{Engine, StartBody};

const ORDINARY: Term = Term::ZERO.next(Incarnation(1));
const GROUPED: Term = ORDINARY.next_grouped(Incarnation(1));
const END: LogOffset = LogOffset::from_u64(64);
const JOINED: PartitionId = PartitionId(0);
const BEHIND: PartitionId = PartitionId(1);

fn join(engine: &Engine, partition: PartitionId, term: Term) {
    let start = StartBody {
        term,
        after: engine.replica_of(partition).position(),
        past: Vec::new(),
        from: LogOffset::ZERO,
    };
    assert!(engine.join_term(partition, &start, END) == Ok(Joined::InSync(1)));
}

/// Returns a replica whose partitions are in sync in an ordinary term.
fn complete() -> (TempDir, Arc<Engine>) {
    let directory = tempfile::tempdir().unwrap();
    let engine = open(directory.path());
    wait_for_room(&engine, 4096);
    engine.begin_linearizable(false);
    engine
        .store()
        .ids()
        .for_each(|id| join(&engine, id, ORDINARY));
    (directory, engine)
}

/// Returns a replica of a new group, in which only [`BEHIND`] lacks the start.
fn partial() -> (TempDir, Arc<Engine>) {
    let (directory, engine) = complete();
    engine.before_group_start(GROUPED);
    for id in engine.store().ids().filter(|id| *id != BEHIND) {
        join(&engine, id, GROUPED);
    }
    (directory, engine)
}

#[test]
fn a_replica_votes_as_before_the_start_until_it_is_complete() {
    let (_directory, engine) = partial();
    let vote = || engine.vote_of(JOINED, engine.replica_of(JOINED).standing());
    assert_eq!(
        (vote().position.term, vote().snapshot_transfer),
        (ORDINARY, Some(ORDINARY))
    );
    engine.begin_snapshot_transfer(BEHIND, GROUPED).unwrap();
    assert!(engine.end_snapshot_transfer(BEHIND, Position::new(GROUPED, END)));
    assert_eq!(
        (vote().position.term, vote().snapshot_transfer),
        (GROUPED, None)
    );
}

#[test]
fn a_resync_that_ends_after_a_vote_leaves_the_replica_partial() {
    let (_directory, engine) = partial();
    engine.begin_snapshot_transfer(BEHIND, GROUPED).unwrap();
    engine
        .vote_for(JOINED, GROUPED.next(Incarnation(2)))
        .unwrap();
    assert!(engine.end_snapshot_transfer(BEHIND, Position::new(GROUPED, END)));
    assert!(engine.is_partial());
}

#[test]
fn a_start_that_comes_again_after_a_vote_leaves_the_replica_partial() {
    let (_directory, engine) = partial();
    engine
        .vote_for(JOINED, GROUPED.next(Incarnation(2)))
        .unwrap();
    engine.before_group_start(GROUPED);
    join(&engine, BEHIND, GROUPED);
    assert!(engine.is_partial());
}

#[test]
fn after_a_restart_only_a_partial_replica_asks_for_the_start_again() {
    for (is_complete, followed) in [(false, LogOffset::ZERO), (true, END)] {
        let (directory, engine) = partial();
        if is_complete {
            join(&engine, BEHIND, GROUPED);
        }
        engine.close().unwrap();
        drop(engine);
        let engine = open(directory.path());
        assert_eq!(engine.followed_up_to(GROUPED.leader()), followed);
        assert_eq!(engine.followed_up_to(Incarnation(2)), LogOffset::ZERO);
    }
}

#[test]
fn a_voter_that_missed_the_start_votes_as_before_its_resync() {
    for (has_voted, needed) in [(true, ORDINARY), (false, GROUPED)] {
        let (_directory, engine) = complete();
        for id in engine.store().ids().filter(|_| has_voted) {
            engine.vote_for(id, GROUPED).unwrap();
        }
        engine.begin_snapshot_transfer(BEHIND, GROUPED).unwrap();
        let vote = engine.vote_of(BEHIND, engine.replica_of(BEHIND).standing());
        assert_eq!(vote.snapshot_transfer, Some(needed));
    }
}
