//! Gives the checker right and wrong replies for each type.

use super::Kind::*;
use super::*;

/// Returns a history in which item 2 has an unknown outcome, 3 was refused, and 0, 1 and 4 were acknowledged.
fn history(kind: Kind, query: usize, reply: &str) -> Additions {
    let mut history = Additions::new(kind, 1);
    let errors = [None, None, Some("NOQUORUM"), Some("CLUSTERDOWN"), None];
    for (error, sent) in errors.into_iter().zip((0..).step_by(10)) {
        let told = error.map_or(Status::Committed, Status::of_error);
        history.writes.push(Timed {
            sent,
            answered: sent + 5,
            told,
        });
    }
    let told = history.queries()[query].1(reply);
    history.reads.push(Timed {
        sent: 100,
        answered: 105,
        told,
    });
    history
}

fn verdict(history: &Additions) -> String {
    let anomaly = history.check().err();
    anomaly.map_or("right".to_owned(), |it| it.split(':').take(1).collect())
}

#[test]
fn each_anomaly_is_found() {
    for (kind, query, reply, expected) in [
        (Bloom, 0, "1 1 0 0 1 0", "right"),
        (Bloom, 0, "1 1 1 1 1 1", "right"),
        (Bloom, 0, "1 0 1 1 1 1", "lost"),
        (Cuckoo, 0, "1 1", "lost"),
        (Cuckoo, 1, "Size 3 Number of items inserted 5", "surplus"),
        (CountMin, 1, "width 9 depth 5 count 2", "lost"),
        (CountMin, 1, "width 9 depth 5 count 3", "right"),
        (Digest, 0, "Capacity 40 Observations 4", "right"),
        (Digest, 0, "Capacity 40 Observations 5", "surplus"),
        (Array, 0, "0 0 1 1 2 4 3 2", "right"),
        (Array, 0, "0 0 1 1 2 4 3 1", "surplus"),
        (Array, 0, "0 0 1 4", "lost"),
        (VectorSet, 0, "0 1 3 4", "surplus"),
        (VectorSet, 0, "0 1 4 9", "surplus"),
        (VectorSet, 1, "4 0", "lost"),
        (Series, 0, "0 1 1 1 4 1 sums 0 2", "right"),
        (Series, 0, "0 1 1 2 4 1 sums 0 3", "surplus"),
        (Series, 0, "0 1 4 1 sums 0 1", "lost"),
        (Series, 0, "0 1 1 1 2 1 4 1 sums 0 2", "torn"),
        (Series, 0, "0 1 1 1 4 1 sums", "torn"),
        (Series, 0, "0 1 1 1 4 1 sums 0 2 4 1", "torn"),
    ] {
        assert_eq!(
            verdict(&history(kind, query, reply)),
            expected,
            "{kind:?}: {reply}"
        );
    }
}

#[test]
fn a_read_may_miss_or_show_only_a_concurrent_addition() {
    for (reply, at, expected) in [
        ("0 1", 42, "right"),
        ("0 1 4", 42, "right"),
        ("0 1", 46, "lost"),
        ("0 1 4", 39, "surplus"),
    ] {
        let mut history = history(VectorSet, 0, reply);
        (history.reads[0].sent, history.reads[0].answered) = (at, at);
        assert_eq!(verdict(&history), expected, "{reply} at {at}");
    }
}

#[test]
fn an_outage_excuses_only_what_it_may_undo() {
    for (reply, is_atomic, expected) in [
        ("0 1 4 1 sums 0 1", true, "right"),
        ("0 1 4 1 sums 0 2", true, "torn"),
        ("0 1 4 1 sums 0 2", false, "right"),
        ("4 1 sums", false, "lost"),
        ("0 1 sums", false, "lost"),
    ] {
        let mut history = history(Series, 0, reply);
        history.allow_loss(
            Outage {
                safe: 8,
                began: 18,
                dark: 38,
            },
            is_atomic,
        );
        assert_eq!(verdict(&history), expected, "{reply}");
    }
}

#[test]
fn an_error_that_no_fault_explains_is_an_anomaly() {
    let mut history = history(VectorSet, 0, "0 1 4");
    history.writes[3].told = Status::of_error("CROSSSLOT");
    assert_eq!(verdict(&history), "unexpected");
}
