//! Histories of leaders, followers and former replicas.

use std::sync::mpsc;

use coterie_base::events::EventClasses;
use coterie_consensus::Term;
use coterie_protocol::Epoch;
use coterie_store::PastChange;
use coterie_store::effect::encode_expiry;

use super::*;
use crate::records::payloads::LoggedChange;
use crate::{Report, Role, StartBody, Wanted};

pub(super) const FIRST: Term = Term::ZERO.next_grouped(Incarnation(1));
const SECOND: Term = FIRST.next_grouped(Incarnation(2));

pub(super) fn at(term: Term, step: u32) -> Position {
    Position::new(term, LogOffset::new(1, 64 * step))
}

pub(super) fn encoded(key: &str) -> Vec<u8> {
    let mut effects = Vec::new();
    put(key, b"", Some(NOW_MS + 1)).encode(&mut effects);
    effects
}

fn lead(engine: &Engine, term: Term) {
    for id in BOTH {
        let (standing, _) = engine.vote_for(id, term).unwrap();
        engine.lead(id, term, standing.position, &[]).unwrap();
    }
}

fn join(engine: &Engine, id: PartitionId, term: Term, past: Vec<PastChange>) {
    let after = engine.replica_of(id).position();
    let start = StartBody {
        term,
        after,
        past,
        from: after.end,
    };
    engine.join_term(id, &start, at(term, 1).end).unwrap();
}

pub(super) fn follower(directory: &Path) -> Arc<Engine> {
    let engine = retaining(directory);
    engine.begin_linearizable(false);
    BOTH.into_iter()
        .for_each(|id| join(&engine, id, FIRST, Vec::new()));
    engine
}

pub(super) fn follow(engine: &Engine, position: Position, key: &str, now_ms: u64) {
    follow_effects(engine, position, key, now_ms, &encoded(key));
}

fn follow_effects(engine: &Engine, position: Position, key: &str, now_ms: u64, effects: &[u8]) {
    let about = (
        Version::new(now_ms, 0),
        engine.store.partition_of(key.as_bytes()),
        DATABASE,
    );
    let logged = engine.follow(
        position.term.leader(),
        (position.end, LogOffset::ZERO),
        about,
        effects,
        None,
    );
    assert!(logged.unwrap().is_some());
}

#[test]
fn a_history_goes_on_into_a_cluster_and_stays_valid_for_a_quiet_partition() {
    let (directory, term) = (tempdir().unwrap(), Term::ZERO.next(Incarnation(1)));
    let engine = retaining(directory.path());
    let mut cursor = now(&engine);
    write(&engine, NOW_MS, &[put("a", b"", None)]);
    engine.begin_linearizable(false);
    lead(&engine, term);
    engine
        .change_over(BOTH[0], term, [DatabaseId(1)].into_iter().collect())
        .unwrap();
    (0..2).for_each(|_| fill_segment(&engine));
    drop(engine);
    let engine = open(directory.path());
    lead(&engine, term.next(Incarnation(1)));
    assert_eq!(read(&engine, &mut cursor), "a, b, b, b, b, b, b");
    assert_eq!(cursor, now(&engine));
    (0..5).for_each(|_| fill_segment(&engine));
    write(&engine, NOW_MS, &[put("d", b"", None)]);
    assert_eq!(read(&engine, &mut cursor), "d, 0 Before");
}

#[test]
fn a_replica_that_caught_up_has_whole_transactions_and_no_abandoned_ones() {
    let directory = tempdir().unwrap();
    let engine = follower(directory.path());
    let mut cursor = now(&engine);
    follow(&engine, at(FIRST, 9), "{a}abandoned", NOW_MS);
    let mut abandoned = now(&engine);
    engine.before_group_start(SECOND);
    let past = [(2, "b"), (4, "c")].map(|(step, key)| PastChange {
        end: at(FIRST, step).end,
        version: Version::new(NOW_MS, 0),
        database: DATABASE,
        effects: encoded(key),
    });
    join(&engine, BOTH[0], SECOND, past.into());
    follow(&engine, at(SECOND, 2), "b", NOW_MS);
    assert_eq!(
        engine.rewind(
            BOTH[1],
            SECOND,
            at(FIRST, 9),
            &LoggedChange::untimed(at(FIRST, 1), &[])
        ),
        Ok(true)
    );
    let missed = [
        (at(FIRST, 2), encoded("a")),
        (at(FIRST, 3), encoded("d")),
        (at(SECOND, 1), Vec::new()),
        (at(SECOND, 2), encoded("d")),
    ];
    for (position, effects) in missed {
        assert_eq!(
            engine.replay(BOTH[1], SECOND, &LoggedChange::untimed(position, &effects)),
            Ok(true)
        );
    }
    assert!(engine.end_snapshot_transfer(BOTH[1], at(SECOND, 2)));
    checkpoint(&engine);
    drop(engine);
    let engine = open(directory.path());
    assert_eq!(read(&engine, &mut cursor), "b+a, d, c, b+d");
    assert!(read(&engine, &mut abandoned).ends_with("1 Lost"));
    assert_eq!(
        engine.positions_before(&BOTH, at(FIRST, 3)),
        [2, 3].map(|step| Some(at(FIRST, step)))
    );
    assert_eq!(
        read(&engine, &mut [at(SECOND, 2), at(SECOND, 3)]),
        "1 Ahead"
    );
}

#[test]
fn a_transaction_stays_whole_if_its_parts_come_with_separate_resyncs() {
    for (is_interrupted, order) in [(true, [0, 1]), (false, [0, 1]), (false, [1, 0])] {
        let directory = tempdir().unwrap();
        let engine = follower(directory.path());
        let mut cursor = now(&engine);
        let term = if is_interrupted { SECOND } else { FIRST };
        let (start, missed) = (at(FIRST, 1), at(FIRST, 2));
        let begin = |id, from| {
            let is_rewound = engine.rewind(id, term, from, &LoggedChange::untimed(from, &[]));
            assert_eq!(is_rewound, Ok(true));
        };
        let replay = |id, position, effects: &[u8]| {
            let is_replayed = engine.replay(id, term, &LoggedChange::untimed(position, effects));
            assert_eq!(is_replayed, Ok(true));
        };
        for id in order.map(PartitionId) {
            if is_interrupted {
                engine.vote_for(id, term).unwrap();
            } else {
                engine
                    .store
                    .lock(id)
                    .change_replica(|replica| replica.miss());
            }
            begin(id, start);
        }
        replay(BOTH[0], missed, &encoded("b"));
        if is_interrupted {
            begin(BOTH[0], missed);
        } else {
            assert!(engine.end_snapshot_transfer(BOTH[0], missed));
        }
        assert_eq!(read(&engine, &mut cursor.clone()), "");
        replay(BOTH[1], missed, &encoded("a"));
        assert_eq!(read(&engine, &mut cursor), "b+a");
    }
}

#[test]
fn a_transaction_stays_whole_if_the_reader_starts_while_the_replica_is_partial() {
    for restarts_later in [true, false] {
        let directory = tempdir().unwrap();
        let engine = follower(directory.path());
        let mut cursor = now(&engine);
        let (start, split) = (at(FIRST, 1), at(FIRST, 2));
        let begin = |id| {
            let is_rewound = engine.rewind(id, FIRST, start, &LoggedChange::untimed(start, &[]));
            assert_eq!(is_rewound, Ok(true));
        };
        for id in BOTH {
            engine
                .store
                .lock(id)
                .change_replica(|replica| replica.miss());
            begin(id);
        }
        assert!(engine.end_snapshot_transfer(BOTH[0], start));
        if !restarts_later {
            begin(BOTH[1]);
        }
        let end = engine.log.appended();
        engine.store.lock(BOTH[0]).index_position(end);
        follow(&engine, split, "b", NOW_MS);
        if restarts_later {
            begin(BOTH[1]);
        }
        let effects = encoded("a");
        let change = LoggedChange::untimed(split, &effects);
        assert_eq!(engine.replay(BOTH[1], FIRST, &change), Ok(true));
        assert!(engine.end_snapshot_transfer(BOTH[1], split));
        follow(&engine, at(FIRST, 3), "b", NOW_MS);
        assert_eq!(read(&engine, &mut cursor), "b+a, b");
    }
}

#[test]
fn a_former_replica_serves_only_changes_that_lead_to_a_committed_position() {
    let directory = tempdir().unwrap();
    let engine = follower(directory.path());
    let mut cursor = now(&engine);
    for (step, key) in (2..).zip(["a", "b", "d"]) {
        follow(&engine, at(FIRST, step), key, NOW_MS);
    }
    engine.forget(BOTH[0], Epoch(1));
    for id in BOTH {
        engine.begin_snapshot_transfer(id, SECOND).unwrap();
        assert!(engine.end_snapshot_transfer(id, at(SECOND, 5)));
    }
    checkpoint(&engine);
    drop(engine);
    let engine = open(directory.path());
    assert_eq!(read(&engine, &mut cursor), "0 Before, 1 Before");
    assert_eq!(
        read_until(&engine, &mut cursor, Some(at(SECOND, 5))),
        "0 Lost, 1 Lost"
    );
    assert_eq!(read_until(&engine, &mut cursor, Some(at(FIRST, 3))), "a, b");
}

#[test]
fn a_leader_that_was_deposed_without_its_vote_serves_its_own_term() {
    for restarts in [false, true] {
        let (directory, own) = (tempdir().unwrap(), Term::ZERO.next(Incarnation(1)));
        let mut engine = retaining(directory.path());
        let mut cursor = now(&engine);
        engine.begin_linearizable(false);
        lead(&engine, own);
        write(&engine, NOW_MS, &[put("b", b"", None)]);
        let last = now(&engine)[0];
        for id in BOTH {
            join(&engine, id, own.next(Incarnation(2)), Vec::new());
        }
        if restarts {
            drop(engine);
            engine = open(directory.path());
        }
        assert_eq!(read_until(&engine, &mut cursor, Some(last)), "b");
    }
}

#[test]
fn a_partial_resync_that_starts_over_as_a_full_one_leaves_the_gap_to_other_replicas() {
    for (term, takes_checkpoint) in [
        (SECOND, false),
        (SECOND, true),
        (SECOND.next_grouped(Incarnation(1)), false),
    ] {
        let directory = tempdir().unwrap();
        let engine = follower(directory.path());
        let cursor = now(&engine);
        follow(&engine, at(FIRST, 2), "a", NOW_MS);
        follow(&engine, at(FIRST, 3), "b", NOW_MS);
        engine.before_group_start(SECOND);
        for (id, from) in BOTH.into_iter().zip(now(&engine)) {
            let is_rewound = engine.rewind(id, SECOND, from, &LoggedChange::untimed(from, &[]));
            assert_eq!(is_rewound, Ok(true));
        }
        if takes_checkpoint {
            // As on a full disk.
            engine.give_up_old_copies(engine.log().appended());
            checkpoint(&engine);
        }
        for id in BOTH {
            engine.begin_snapshot_transfer(id, term).unwrap();
            assert!(engine.end_snapshot_transfer(id, at(term, 5)));
        }
        let check = |engine: Arc<Engine>| {
            let mut cursor = cursor;
            assert_eq!(read(&engine, &mut cursor), "0 Before, 1 Before");
            assert_eq!(read_until(&engine, &mut cursor, Some(at(FIRST, 2))), "a");
        };
        check(engine);
        check(open(directory.path()));
    }
}

#[test]
fn a_replica_that_only_catches_up_discards_nothing() {
    let (id, last) = (BOTH[0], at(FIRST, 2));
    let discards = |step: &dyn Fn(&Engine)| {
        let directory = tempdir().unwrap();
        let engine = follower(directory.path());
        let key = ["a", "b"]
            .into_iter()
            .find(|it| engine.store.partition_of(it.as_bytes()) == id);
        follow(&engine, last, key.unwrap(), NOW_MS);
        engine.before_group_start(SECOND);
        let departed = engine.store.departed();
        let before = departed.discards();
        step(&engine);
        assert!(!departed.has_discarded_since(id, departed.discards()));
        departed.has_discarded_since(id, before)
    };
    let rewind = |engine: &Engine, to| {
        assert_eq!(
            engine.rewind(id, SECOND, last, &LoggedChange::untimed(to, &[])),
            Ok(true)
        );
    };
    assert!(!discards(&|it| rewind(it, last)));
    assert!(discards(&|it| rewind(it, at(FIRST, 1))));
    assert!(discards(&|it| it
        .begin_snapshot_transfer(id, SECOND)
        .unwrap()));
    assert!(discards(&|it| it.forget(id, Epoch(1))));
}

/// Gives each partition of a follower a key that is about to expire, and returns the reports of expiries.
fn expect_expiries(engine: &Engine) -> mpsc::Receiver<Report> {
    let (sender, reports) = mpsc::channel();
    engine.watch.report_to(move |it| sender.send(it).unwrap());
    engine.set_wanted(Wanted::new(EventClasses::EXPIRED, false));
    follow(engine, at(FIRST, 2), "b", NOW_MS);
    follow(engine, at(FIRST, 3), "a", NOW_MS);
    reports
}

#[test]
fn queued_expiries_of_discarded_data_are_neither_sent_nor_kept() {
    let directory = tempdir().unwrap();
    let engine = follower(directory.path());
    let reports = expect_expiries(&engine);
    for id in BOTH {
        engine.store.lock(id).collect_due(100, NOW_MS + 10_000);
    }
    engine.forget(BOTH[0], Epoch(1));
    lead(&engine, FIRST.next(Incarnation(2)));
    assert_eq!(reports.try_iter().count(), 0);
    engine.notify_expired();
    let departed = engine.store.departed();
    let outcomes = reports.try_iter().map(|report| {
        let basis = report.basis.unwrap();
        let is_kept = !departed.has_discarded_since(basis.partition, basis.discards);
        (matches!(basis.role, Role::Leader(..)), is_kept)
    });
    assert_eq!(Vec::from_iter(outcomes), [(false, false), (true, true)]);
}

#[test]
fn no_key_expires_during_a_full_resync() {
    let directory = tempdir().unwrap();
    let engine = follower(directory.path());
    engine.set_change_log_size(0);
    let reports = expect_expiries(&engine);
    let (id, position, later_ms) = (BOTH[0], at(SECOND, 2), NOW_MS + 10_000);
    engine.before_group_start(SECOND);
    engine.begin_snapshot_transfer(id, SECOND).unwrap();
    // A live change advances the time beyond the deadline of `b`, which the leader may have prolonged.
    let logged = engine.follow(
        SECOND.leader(),
        (position.end, LogOffset::ZERO),
        (Version::new(later_ms, 0), id, DATABASE),
        &[],
        Some((SECOND, &|_| false)),
    );
    assert!(logged.unwrap().is_some());
    let expire = || {
        ExpiryCycle::default().step(&engine, 100, later_ms);
        reports.try_iter().count()
    };
    assert_eq!(expire(), 0);
    assert!(engine.end_snapshot_transfer(id, position));
    assert_eq!(expire(), 1);
}

#[test]
fn a_follower_keeps_the_leaders_time_and_logs_open_expiries_once_it_leads() {
    let directory = tempdir().unwrap();
    let engine = follower(directory.path());
    follow(&engine, at(FIRST, 2), "b", NOW_MS + 9);
    follow(&engine, at(FIRST, 3), "b", NOW_MS);
    let range = ChangeRange {
        partition: BOTH[0],
        after: at(FIRST, 2),
        until: None,
    };
    let slice = engine.read_changes(&[range]).read(LogOffset::MAX);
    assert_eq!(slice.records[0].sections[0].version.millis(), NOW_MS);
    drop(engine);
    let engine = open(directory.path());
    let mut cursor = now(&engine);
    ExpiryCycle::default().step(&engine, 100, NOW_MS + 10);
    lead(&engine, FIRST.next(Incarnation(2)));
    ExpiryCycle::default().step(&engine, 100, NOW_MS + 10);
    assert_eq!(read(&engine, &mut cursor), "expired b");
}

#[test]
fn logged_expiries_leave_followers_with_the_versions_of_their_leader() {
    let (one, other) = (tempdir().unwrap(), tempdir().unwrap());
    let (leader, follower) = (retaining(one.path()), follower(other.path()));
    leader.begin_linearizable(false);
    lead(&leader, FIRST);
    let range = ChangeRange {
        partition: BOTH[0],
        after: now(&leader)[0],
        until: None,
    };
    let field = |field, at| Effect::FieldUntil {
        kind: Kind::Hash,
        key: b"c",
        field,
        value: b"",
        at,
    };
    write(
        &leader,
        NOW_MS,
        &[
            put("b", b"", Some(NOW_MS + 1)),
            field(b"f", NOW_MS + 1),
            field(b"g", NOW_MS + 9),
        ],
    );
    write(&leader, NOW_MS + 2, &[put("b", b"", None)]);
    ExpiryCycle::default().step(&leader, 100, NOW_MS + 2);
    for record in leader.read_changes(&[range]).read(LogOffset::MAX).records {
        let it = &record.sections[0];
        follower
            .follow(
                FIRST.leader(),
                (record.end, LogOffset::ZERO),
                (it.version, it.partition, it.database),
                &it.effects,
                None,
            )
            .unwrap();
    }
    let state = |engine: &Engine| {
        let guard = engine.store.lock(BOTH[0]);
        [b"b", b"c"].map(|key| {
            guard
                .find(DATABASE, key, 0)
                .map(|it| (it.version(), it.hash().map(|it| it.len())))
        })
    };
    assert_eq!(state(&follower), state(&leader));
    assert_eq!(state(&follower)[1].unwrap().1, Some(1));
}

/// Returns a leader's changes with their times. The hash `c` outlives its deadline, and one of its three fields expires.
fn changes_around_deadlines() -> [(u64, Vec<u8>); 2] {
    let field = |field, life| Effect::FieldUntil {
        kind: Kind::Hash,
        key: b"c",
        field,
        value: b"",
        at: NOW_MS + life,
    };
    let expire = |at| Effect::ExpireAt { key: b"c", at };
    let (mut writes, mut expiry) = (Vec::new(), Vec::new());
    for effect in [
        field(b"f", 1000),
        expire(Some(NOW_MS + 1)),
        field(b"g", 1000),
        expire(None),
        field(b"h", 1),
    ] {
        effect.encode(&mut writes);
    }
    encode_expiry(Version::new(NOW_MS + 2, 0), &mut expiry);
    let (kind, key, element) = (Kind::Hash, b"c", b"h");
    Effect::ElementDelete { kind, key, element }.encode(&mut expiry);
    [(NOW_MS, writes), (NOW_MS + 2, expiry)]
}

#[test]
fn a_replica_whose_versions_are_ahead_recovers_by_its_leaders_time() {
    let fields = |engine: &Engine| {
        let guard = engine.store.lock(BOTH[0]);
        let hash = guard.find(DATABASE, b"c", 0).unwrap().hash().unwrap();
        [b"f", b"g", b"h"].map(|it| hash.value(it).is_some())
    };
    for is_resync in [false, true] {
        let directory = tempdir().unwrap();
        let engine = follower(directory.path());
        follow(&engine, at(FIRST, 2), "b", NOW_MS + 9);
        if is_resync {
            engine.before_group_start(SECOND);
            engine.begin_resync(BOTH[0], SECOND).unwrap();
        }
        for (step, (now_ms, effects)) in (3..).zip(changes_around_deadlines()) {
            let change = LoggedChange {
                version: Version::new(now_ms, 0),
                ..LoggedChange::untimed(at(FIRST, step), &effects)
            };
            match is_resync {
                true => assert_eq!(engine.replay(BOTH[0], SECOND, &change), Ok(true)),
                false => follow_effects(&engine, change.position, "c", now_ms, &effects),
            }
        }
        assert_eq!(fields(&engine), [true, true, false]);
        drop(engine);
        let recovered = fields(&open(directory.path()));
        assert_eq!(recovered, [true, true, false], "resync: {is_resync}");
    }
}

#[test]
fn a_follower_waits_for_its_leaders_expiries_after_an_outage_but_not_for_ever() {
    let directory = tempdir().unwrap();
    let (engine, mut cycle) = (follower(directory.path()), ExpiryCycle::default());
    follow(&engine, at(FIRST, 2), "b", NOW_MS);
    let is_kept = [3600, 3659, 3660].map(|seconds: u32| {
        let now_ms = NOW_MS + 1000 * u64::from(seconds);
        follow(&engine, at(FIRST, seconds), "c", now_ms);
        cycle.step(&engine, 100, now_ms);
        engine.store.lock(BOTH[0]).find(DATABASE, b"b", 0).is_some()
    });
    assert_eq!(is_kept, [true, true, false]);
}

#[test]
fn a_follower_waits_longer_for_a_leader_that_keeps_logging_expiries() {
    let directory = tempdir().unwrap();
    let (engine, mut cycle) = (follower(directory.path()), ExpiryCycle::default());
    follow(&engine, at(FIRST, 2), "b", NOW_MS);
    let is_kept = [10, 70, 3609, 3610].map(|seconds: u32| {
        let (now_ms, mut effects) = (NOW_MS + 1000 * u64::from(seconds), Vec::new());
        encode_expiry(Version::new(now_ms, 0), &mut effects);
        Effect::Delete { key: b"c" }.encode(&mut effects);
        follow_effects(&engine, at(FIRST, seconds), "c", now_ms, &effects);
        cycle.step(&engine, 100, now_ms + 1);
        engine.store.lock(BOTH[0]).find(DATABASE, b"b", 0).is_some()
    });
    assert_eq!(is_kept, [true, true, true, false]);
}
