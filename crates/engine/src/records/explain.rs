//! Takes the records of the log apart for `coterie-ctl wal dump`.

use coterie_consensus::{Position, State};
use coterie_disk::wal::Record;
use coterie_protocol::Incarnation;

use crate::StartBody;
use crate::records::{BATCH, PRIOR_VOTES, Payload, SECTIONS, Shipped, effects_of, sections};

/// The decoded payload of a record.
#[derive(Default)]
pub struct Contents<'a> {
    /// What the record says besides its effects; may be empty.
    pub summary: String,
    /// The incarnation of its first effect.
    pub incarnation: Incarnation,
    /// Its encoded effects.
    pub effects: &'a [u8],
    /// Its sections, each as a record with the offset of the whole.
    pub sections: Vec<Record<'a>>,
}

/// Decodes a record; `None` if it is malformed, or its kind has no readable form.
pub fn contents<'a>(record: &Record<'a>) -> Option<Contents<'a>> {
    let mut it = Contents::default();
    if matches!(record.kind, SECTIONS | BATCH) {
        it.sections = sections_of(record)?;
        it.summary = format!("sections={}", it.sections.len());
        return Some(it);
    }
    if record.kind == PRIOR_VOTES {
        "prior-votes".clone_into(&mut it.summary);
        return Some(it);
    }
    match Payload::decode(record.kind, record.database, record.payload).ok()? {
        Payload::Followed(
            Shipped {
                origin,
                end,
                effects,
            },
            _,
        ) => {
            (it.summary, it.effects) = (format!("leader={origin} leader-end={end}"), effects);
        }
        Payload::Replayed(change) => {
            it.summary = format!("replayed-to={}", text_of(change.position));
            it.effects = change.effects;
        }
        Payload::Rewound(change) => {
            it.summary = format!("rewound-to={}", text_of(change.position));
            it.effects = change.effects;
        }
        Payload::Start(StartBody { term, after, .. }) => {
            it.summary = format!("start term={term} after={}", text_of(after));
        }
        Payload::Replica(replica) | Payload::Joined(replica, _) => {
            let state = match replica.state() {
                State::OutOfSync => "out-of-sync",
                State::InSync => "in-sync",
                State::SnapshotTransfer(_) => "resynchronizing",
            };
            let (vote, position) = (replica.voted_term(), text_of(replica.position()));
            it.summary = format!("replica {state} vote={vote} position={position}");
        }
        _ => (it.incarnation, it.effects) = effects_of(record.kind, record.payload)?,
    }
    Some(it)
}

fn sections_of<'a>(record: &Record<'a>) -> Option<Vec<Record<'a>>> {
    let records = sections::of(record).map(|section| {
        let section = section
            .ok()
            .filter(|it| !matches!(it.kind, SECTIONS | BATCH))?;
        Some(Record {
            offset: record.offset,
            version: section.version,
            partition: section.partition,
            database: section.database,
            kind: section.kind,
            payload: section.payload,
        })
    });
    records.collect()
}

fn text_of(position: Position) -> String {
    format!("{}@{}", position.term, position.end)
}
