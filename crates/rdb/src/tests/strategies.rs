//! Generates values of every type.

use super::*;

/// Field names of an entry.
type Names = Vec<Vec<u8>>;

fn text() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![
        4 => any::<i64>().prop_map(|number| number.to_string().into_bytes()),
        4 => (-5000..5000i64).prop_map(|number| number.to_string().into_bytes()),
        4 => prop::collection::vec(any::<u8>(), 0..70),
        1 => prop::collection::vec(b'a'..b'd', 4000..4200),
        1 => (0..40_000usize).prop_map(|length| vec![b'x'; length]),
    ]
}

pub(super) fn lasting(pairs: impl IntoIterator<Item = (Vec<u8>, Vec<u8>)>) -> Elements {
    let lasting = |(element, value)| (element, value, None);
    pairs.into_iter().map(lasting).collect()
}

fn elements(kind: Kind, value: impl Strategy<Value = Vec<u8>>) -> impl Strategy<Value = Value> {
    prop::collection::btree_map(text(), value, 1..40).prop_map(move |elements| Value::Elements {
        kind,
        elements: lasting(elements),
        attributes: Pairs::new(),
    })
}

fn id() -> impl Strategy<Value = StreamId> {
    let id = |(ms, sequence)| StreamId::new(ms, sequence);
    prop_oneof![
        (1..50u64, 0..20u64).prop_map(id),
        (1..u64::MAX, any::<u64>()).prop_map(id),
    ]
}

fn stream() -> impl Strategy<Value = Value> {
    let names = || prop::collection::vec(text(), 1..4);
    let entries = prop::collection::btree_map(id(), (prop::option::of(names()), text()), 0..250);
    let times = || 0..i64::MAX as u64;
    let pending = prop::collection::btree_map(id(), (0..3usize, times(), times()), 0..30);
    let read = prop::option::of(times());
    let consumers = prop::collection::vec(times(), 3);
    let group = (id(), read, consumers, pending);
    let groups = prop::collection::btree_map(text(), group, 0..3);
    (names(), entries, groups, any::<[u64; 2]>(), times()).prop_map(
        |(common, entries, groups, deleted, added)| {
            let last_id = entries.keys().last().copied().unwrap_or_default();
            let mark = StreamMark {
                last_id,
                entries_added: added,
                max_deleted_id: StreamId::new(deleted[0], deleted[1]),
            };
            let entry = |(id, (names, value)): (StreamId, (Option<Names>, Vec<u8>))| {
                let mut fields = Vec::new();
                let names = names.as_ref().unwrap_or(&common);
                for name in names {
                    encode_fields([name.as_slice(), &value].into_iter(), &mut fields);
                }
                (id.to_bytes().to_vec(), fields)
            };
            let mut attributes = vec![(Attribute::Mark.encode(), mark.encode())];
            for (name, (last_delivered, entries_read, consumers, pending)) in &groups {
                let state = GroupState {
                    last_delivered: *last_delivered,
                    entries_read: *entries_read,
                };
                attributes.push((Attribute::Group(name).encode(), state.encode()));
                for (number, seen_ms) in consumers.iter().enumerate() {
                    let state = ConsumerState {
                        seen_ms: *seen_ms,
                        active_ms: *seen_ms,
                    };
                    let name = Attribute::Consumer(name, CONSUMERS[number]).encode();
                    attributes.push((name, state.encode()));
                }
                for (id, (consumer, delivered_ms, deliveries)) in pending {
                    let state = PendingState {
                        consumer: CONSUMERS[*consumer],
                        delivered_ms: *delivered_ms,
                        deliveries: *deliveries,
                    };
                    attributes.push((Attribute::Pending(name, *id).encode(), state.encode()));
                }
            }
            Value::Elements {
                kind: Kind::Stream,
                elements: lasting(entries.into_iter().map(entry)),
                attributes,
            }
        },
    )
}

const CONSUMERS: [&[u8]; 3] = [b"", b"one", b"17"];

pub(super) fn value() -> impl Strategy<Value = Value> {
    let score = any::<f64>().prop_filter("no number", |score| !score.is_nan());
    let score = prop_oneof![score, (-100..100i32).prop_map(f64::from)];
    prop_oneof![
        text().prop_map(Value::String),
        prop::collection::vec(text(), 1..60).prop_map(Value::List),
        elements(Kind::Set, Just(Vec::new())),
        elements(Kind::Hash, text()),
        elements(
            Kind::SortedSet,
            score.prop_map(|score| Score::encode(score).to_vec())
        ),
        prop::collection::btree_set(any::<i64>(), 1..60).prop_map(|members| Value::Elements {
            kind: Kind::Set,
            elements: lasting(
                members
                    .iter()
                    .map(|member| (member.to_string().into(), Vec::new())),
            ),
            attributes: Pairs::new(),
        }),
        stream(),
    ]
}
