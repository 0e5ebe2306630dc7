//! Tests that values are read back as they were written, and that malformed input is rejected without harm.

mod strategies;

use coterie_protocol::{DatabaseId, Incarnation, Partitions, Version};
use coterie_store::effect::{Effect, Kind, StringEncoding};
use coterie_store::{
    AccessClock, Attribute, ConsumerState, Entry, GroupState, PendingState, Producers, Score,
    Store, StreamId, StreamMark, element_effect, encode_fields, insert_changes,
};
use proptest::prelude::*;

use self::strategies::{lasting, value};
use super::listpack::{Backlen, Builder, Listpack};
use super::{
    DecodeError, Dialect, Elements, Pairs, Value, collections, dump, encode, lzf, sign, verified,
};

const KEY: &[u8] = b"key";
const DATABASE: DatabaseId = DatabaseId::DEFAULT;

/// Values without footers, as written by redis-server 7.0.15 and older versions, then by 8.2.3 and others after 7.0.
const WRITTEN: &[&[u8]] = &[
    b"\x00\x01v",
    b"\x00\xc1\x39\x30",
    b"\x00\xc3\x05\x40\x64\x00a\xe0\x5a\x00",
    b"\x01\x02\x01a\xc0\x05",
    b"\x02\x02\x01a\xc0\x05",
    b"\x03\x03\x01a\xff\x01b\xfe\x01c\x031.5",
    b"\x04\x01\x01f\x01v",
    b"\x05\x02\x01b\x00\x00\x00\x00\x00\x00\x08@\x01a\x00\x00\x00\x00\x00\x00\x00@",
    b"\x09\x0e\x02\x01a\x01\x00x\x02bb\x01\x01y_\xff",
    b"\x0a\x14\x14\x00\x00\x00\x0f\x00\x00\x00\x03\x00\x00\x01a\x03\xf3\x02\xc090\xff",
    b"\x0b\x0e\x02\x00\x00\x00\x03\x00\x00\x00\xfe\xff\x01\x00\x05\x00",
    b"\x0c\x13\x13\x00\x00\x00\x0d\x00\x00\x00\x02\x00\x00\x01a\x03\x031.5\xff",
    b"\x0d\x10\x10\x00\x00\x00\x0d\x00\x00\x00\x02\x00\x00\x01f\x03\xf6\xff",
    b"\x0e\x01\x10\x10\x00\x00\x00\x0d\x00\x00\x00\x02\x00\x00\x01f\x03\xf6\xff",
    b"\x10\x0d\x0d\x00\x00\x00\x02\x00\x81f\x02\xc1,\x02\xff",
    b"\x12\x01\x02\x0f\x0f\x00\x00\x00\x04\x00\x03\x01\x01\x01\x02\x01\n\x01\xff",
    b"\x12\x01\x01\x01z",
    b"\x14\x0f\x0f\x00\x00\x00\x03\x00\x81a\x02\x81b\x02\x05\x01\xff",
    HASH_UNTIL,
    HASH_LISTPACK_UNTIL,
    b"\x16\x02\x81\x00\x00\x03\xa3R\x94@\x00\x01a\xc0\x01\x00\x01c\xc0\x03",
    b"\x17  \x00\x00\x00\x06\x00\x81a\x02\x01\x01\xf4\x00@\x94R\xa3\x03\x00\x00\x09\x81b\x02\x83two\x04\x00\x01\xff",
    STREAM_3,
];

/// Field `a` expires at 4000000000000, `b` 5 ms later, `c` never.
const HASH_UNTIL: &[u8] =
    b"\x18\x00@\x94R\xa3\x03\x00\x00\x03\x06\x01b\x03two\x01\x01a\xc0\x01\x00\x01c\xc0\x03";
const HASH_LISTPACK_UNTIL: &[u8] =
    b"\x19\x00@\x94R\xa3\x03\x00\x00  \x00\x00\x00\x06\x00\x81a\x02\x01\x01\xf4\x00@\x94R\xa3\x03\x00\x00\t\x81b\x02\x83two\x04\x00\x01\xff";
/// Two entries. The first is pending for the consumer `me`; the consumer `idle` never had any.
const STREAM_3: &[u8] =
    b"\x15\x01\x10\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x01((\x00\x00\x00\x0f\x00\x02\x01\x00\x01\x01\x01\x81f\x02\x00\x01\x02\x01\x00\x01\x00\x01\x81v\x02\x04\x01\x02\x01\x01\x01\x00\x01\x81w\x02\x04\x01\xff\x02\x02\x01\x01\x01\x00\x00\x02\x01\x01g\x01\x01\x01\x01\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x01F\xe1>\x8a\xa2\x01\x00\x00\x01\x02\x04idleF\xe1>\x8a\xa2\x01\x00\x00\xff\xff\xff\xff\xff\xff\xff\xff\x00\x02meF\xe1>\x8a\xa2\x01\x00\x00F\xe1>\x8a\xa2\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x01";
/// A hash from Valkey 9. Field `a` expires at 4000000000000, `b` never.
const VALKEY_HASH_UNTIL: &[u8] =
    b"\x16\x02\x01a\xc0\x01\x00@\x94R\xa3\x03\x00\x00\x01b\x03two\xff\xff\xff\xff\xff\xff\xff\xff";

/// Passes an entry with this value to `look`. It is made as `RESTORE` would.
fn with_entry<R>(value: &Value, look: impl FnOnce(&Entry) -> R) -> R {
    let store = Store::new(Partitions::default(), 1, 7);
    let mut partition = store.lock(store.partition_of(KEY));
    let (clock, mut version) = (AccessClock::new(1, None), Version::new(1, 0));
    let mut apply = |effect: &Effect<'_>| {
        version = version.successor();
        partition.apply(DATABASE, effect, version, &clock);
    };
    match value {
        Value::String(value) => apply(&Effect::Put {
            key: KEY,
            value,
            encoding: StringEncoding::of(value),
            expire_at: None,
        }),
        Value::List(values) => {
            let texts: Vec<&[u8]> = values.iter().map(Vec::as_slice).collect();
            let changes = insert_changes(None, 0, &texts, Incarnation::default());
            changes
                .iter()
                .for_each(|change| apply(&change.to_effect(KEY)));
        }
        Value::Elements {
            kind,
            elements,
            attributes,
        } => {
            for (element, value, until) in elements {
                apply(&element_effect(*kind, KEY, (element, value, *until)));
            }
            for (name, value) in attributes {
                apply(&Effect::AttributeSet {
                    key: KEY,
                    name,
                    value,
                });
            }
        }
    }
    look(partition.find(DATABASE, KEY, NOW_MS).expect("it is there"))
}

/// Time at which entries are read, Unix milliseconds.
const NOW_MS: u64 = 1;

/// Returns what a dump of this value preserves: not the expiry of fields, idempotent adds, or when a consumer last got
/// something. `None` if all of its fields have expired.
fn as_dumped(mut value: Value) -> Option<Value> {
    if let Value::Elements {
        kind,
        elements,
        attributes,
    } = &mut value
    {
        elements.retain(|(.., until)| until.is_none_or(|at| at > NOW_MS));
        elements.iter_mut().for_each(|(.., until)| *until = None);
        if *kind == Kind::Hash && elements.is_empty() {
            return None;
        }
        attributes.retain(|(name, _)| Attribute::decode(name).is_some());
        const CONSUMER: u8 = 2;
        let consumers = attributes
            .iter_mut()
            .filter(|(name, _)| name[0] == CONSUMER);
        consumers.for_each(|(_, state)| state.copy_within(..8, 8));
    }
    Some(value)
}

/// Sorts elements and attributes, whose order may vary.
fn in_order(mut value: Value) -> Value {
    if let Value::Elements {
        elements,
        attributes,
        ..
    } = &mut value
    {
        elements.sort();
        attributes.sort();
    }
    value
}

fn decode(bytes: &[u8]) -> Result<Value, DecodeError> {
    super::decode((bytes, Dialect::Redis))
}

/// Decodes a value, and checks that memory use is in proportion to the input.
fn decode_within_bounds(bytes: &[u8]) -> Result<Value, DecodeError> {
    let counter = tikv_jemalloc_ctl::thread::allocatedp::read().expect("statistics");
    // SAFETY: the counter belongs to this thread, which outlives the function and is not being torn down.
    let allocated = || unsafe { counter.get() };
    let before = allocated();
    let value = decode(bytes);
    let taken = allocated() - before;
    // The input may expand 88 times, and each element then takes two allocations and the growth of vectors.
    let bound = 10_000 + 88 * 150 * bytes.len() as u64;
    assert!(taken <= bound, "{taken} bytes for {}", bytes.len());
    value
}

/// Checks that a value that is accepted can be stored and written, and is then read back unchanged.
fn check(bytes: &[u8], dialect: Dialect) {
    let value = match dialect {
        Dialect::Redis => decode_within_bounds(bytes),
        Dialect::Valkey => super::decode((bytes, dialect)),
    };
    let Some(value) = value.ok().and_then(as_dumped) else {
        return;
    };
    for is_compact in [true, false] {
        let written = with_entry(&value, |entry| encode(entry, is_compact));
        let read = verified(&written).and_then(super::decode).map(in_order);
        assert_eq!(read, Ok(in_order(value.clone())));
    }
}

#[test]
fn every_encoding_is_read() {
    for bytes in WRITTEN {
        assert!(decode(bytes).is_ok(), "{bytes:x?}");
        check(bytes, Dialect::Redis);
    }
    let of = |index: usize| decode(WRITTEN[index]).map(in_order);
    assert_eq!(of(1), Ok(Value::String(b"12345".to_vec())));
    assert_eq!(of(2), Ok(Value::String(vec![b'a'; 100])));
    let list = [&b"a"[..], b"2", b"12345"].map(<[u8]>::to_vec).to_vec();
    assert_eq!(of(9), Ok(Value::List(list)));
    let pairs = |kind, pairs: &[(&str, &[u8])]| {
        let pair = |(name, value): &(&str, &[u8])| (name.as_bytes().to_vec(), value.to_vec());
        Ok(Value::Elements {
            kind,
            elements: lasting(pairs.iter().map(pair)),
            attributes: Pairs::new(),
        })
    };
    assert_eq!(of(8), pairs(Kind::Hash, &[("a", b"x"), ("bb", b"y")]));
    assert_eq!(
        of(10),
        pairs(Kind::Set, &[("-2", b""), ("1", b""), ("5", b"")])
    );
    let score = Score::encode(1.5);
    assert_eq!(of(11), pairs(Kind::SortedSet, &[("a", &score)]));
    assert_eq!(of(14), pairs(Kind::Hash, &[("f", b"300")]));
    assert_eq!(
        of(17),
        pairs(Kind::Set, &[("5", b""), ("a", b""), ("b", b"")])
    );
}

#[test]
fn fields_keep_the_times_they_were_written_with() {
    const AT: u64 = 4_000_000_000_000;
    let hash = |fields: &[(&str, &str, Option<u64>)]| {
        let field = |(name, value, until): &(&str, &str, _)| {
            (name.as_bytes().to_vec(), value.as_bytes().to_vec(), *until)
        };
        Ok(Value::Elements {
            kind: Kind::Hash,
            elements: fields.iter().map(field).collect(),
            attributes: Pairs::new(),
        })
    };
    let (a, b, c) = (("a", "1", Some(AT)), ("b", "two", None), ("c", "3", None));
    let later = ("b", "two", Some(AT + 5));
    assert_eq!(decode(HASH_UNTIL).map(in_order), hash(&[a, later, c]));
    assert_eq!(decode(HASH_LISTPACK_UNTIL), hash(&[a, b]));
    assert_eq!(decode(WRITTEN[20]), hash(&[a, c]));
    assert_eq!(decode(WRITTEN[21]), hash(&[a, b]));
    // Release candidates of Redis used the same type number.
    let valkey = |bytes| super::decode((bytes, Dialect::Valkey));
    assert_eq!(valkey(VALKEY_HASH_UNTIL), hash(&[a, b]));
    assert!(valkey(WRITTEN[20]).is_err() && decode(VALKEY_HASH_UNTIL).is_err());
    check(VALKEY_HASH_UNTIL, Dialect::Valkey);
}

/// Versions 4 and 5 append what producers sent, and version 5 adds to each group the entries that were given back.
#[test]
fn later_streams_are_read() {
    let attribute = |value: &Value, name: Attribute<'_>| {
        let Value::Elements { attributes, .. } = value else {
            panic!("no stream");
        };
        let name = name.encode();
        let found = attributes.iter().find(|attribute| attribute.0 == name);
        found.map(|(_, value)| value.clone())
    };
    let third = decode(STREAM_3).expect("a stream");
    let idle = attribute(&third, Attribute::Consumer(b"g", b"idle")).expect("a consumer");
    assert_eq!(idle[8..], [0; 8], "it never got anything");
    let id = StreamId::new(1, 1);
    let pending = attribute(&third, Attribute::Pending(b"g", id)).expect("it is pending");
    assert!(pending.ends_with(b"me"), "{pending:?}");

    const PRODUCERS: &[u8] = b"\x40\x64\x40\x64\x01\x01p\x01\x01i\x01\x01\x01\x00";
    let fourth = [b"\x1a", &STREAM_3[1..], PRODUCERS].concat();
    let Ok(Value::Elements { attributes, .. }) = decode(&fourth) else {
        panic!("no stream");
    };
    assert!(attributes.contains(&(Producers::name(b"p", b"i"), id.to_bytes().to_vec())));
    assert_eq!(decode(&fourth).ok().and_then(as_dumped), as_dumped(third));
    check(&fourth, Dialect::Redis);

    // `me` has given its entry back.
    let (before, _) = STREAM_3.split_at(STREAM_3.len() - 17);
    let back = [&b"\x00\x01"[..], &id.to_bytes()].concat();
    let fifth = [b"\x1b", &before[1..], &back, PRODUCERS].concat();
    let value = decode(&fifth).expect("a stream");
    let pending = attribute(&value, Attribute::Pending(b"g", id)).expect("it is pending");
    assert_eq!(pending.len(), 16, "it is nobody's: {pending:?}");
    assert!(attribute(&value, Attribute::Consumer(b"g", b"")).is_some());
    check(&fifth, Dialect::Redis);
}

#[test]
fn a_dump_keeps_the_expiry_of_fields() {
    let value = in_order(decode(HASH_UNTIL).expect("a hash"));
    let payload = with_entry(&value, |entry| dump::encode(entry, true, true, NOW_MS));
    let read = |payload: &[u8]| verified(payload).and_then(super::decode).map(in_order).ok();
    assert_eq!(read(&payload).as_ref(), Some(&value));
    let plain = dump::without_field_expiry(&payload).expect("fields expire");
    assert_eq!(read(&plain), as_dumped(value));
}

/// Returns a stream in version 1 whose one listpack has one entry.
fn stream_of(text: &[u8], is_deleted: bool, backlen: Backlen) -> Vec<u8> {
    let (mut pack, deleted) = (Builder::with(backlen), i64::from(is_deleted));
    for number in [1 - deleted, deleted, 1, 7, 0, 2 + deleted, 0, 0] {
        pack.push_number(number);
    }
    pack.push(text);
    pack.push_number(4);
    let mut bytes = [&[15, 1, 16][..], &StreamId::new(1, 1).to_bytes()].concat();
    super::write::put_string(&pack.finish(), &mut bytes);
    [bytes, vec![u8::from(!is_deleted), 1, 1, 0]].concat()
}

#[test]
fn a_listpack_may_have_only_deleted_entries() {
    let read = decode(&stream_of(b"v", true, Backlen::Padded));
    assert!(matches!(read, Ok(Value::Elements { elements, .. }) if elements.is_empty()));
}

#[test]
fn backups_keep_the_padded_form_of_a_stream() {
    let [padded, minimal] =
        [Backlen::Padded, Backlen::Minimal].map(|form| stream_of(&[b'x'; 16_378], false, form));
    let value = decode(&minimal).expect("a stream");
    assert_eq!(decode(&padded).as_ref(), Ok(&value));
    let has_listpack = |payload: Vec<u8>, of: &[u8]| payload[1..].starts_with(&of[1..of.len() - 4]);
    with_entry(&value, |entry| {
        assert!(has_listpack(super::encode_exact(entry), &padded));
        assert!(has_listpack(
            dump::encode(entry, false, false, NOW_MS),
            &minimal
        ));
    });
}

#[test]
fn what_other_servers_have_alone_is_told_from_bad_data() {
    for bytes in [&b"\x06\x00"[..], b"\x07\x81\x00", b"\xf3\x01"] {
        assert_eq!(decode(bytes), Err(DecodeError::Module), "{bytes:x?}");
    }
    for (kind, dialect) in [
        (8, Dialect::Redis),
        (28, Dialect::Redis),
        (255, Dialect::Redis),
        (23, Dialect::Valkey),
        (24, Dialect::Valkey),
    ] {
        let read = super::decode((&[kind, 1, 1, b'a'], dialect));
        assert_eq!(read, Err(DecodeError::UnknownType(kind, dialect)));
    }
}

#[test]
fn what_is_no_value_is_refused() {
    let refused: &[&[u8]] = &[
        b"",
        // Lengths that exceed the input.
        b"\x00\x81\x7f\xff\xff\xff\xff\xff\xff\xff",
        b"\x02\x81\x00\x00\x00\x00\x7f\xff\xff\xff",
        b"\x00\xc3\x02\x81\x00\x00\x00\x00\x7f\xff\xff\xff\x00a",
        // Duplicate elements.
        b"\x02\x02\x01a\x01a",
        b"\x04\x02\x01f\x01v\x01f\x01w",
        b"\x0b\x0c\x02\x00\x00\x00\x02\x00\x00\x00\x01\x00\x01\x00",
        // Not ascending.
        b"\x0b\x0c\x02\x00\x00\x00\x02\x00\x00\x00\x02\x00\x01\x00",
        // Half a pair, and scores that are not a number.
        b"\x10\x0a\x0a\x00\x00\x00\x01\x00\x81f\x02\xff",
        b"\x05\x01\x01a\x00\x00\x00\x00\x00\x00\xf8\x7f",
        b"\x03\x01\x01a\xfd",
        // A wrong trailing length, and a wrong number of elements.
        b"\x10\x0d\x0d\x00\x00\x00\x02\x00\x81f\x03\xc1\x2c\x02\xff",
        b"\x10\x0d\x0d\x00\x00\x00\x03\x00\x81f\x02\xc1\x2c\x02\xff",
        // A missing expiry, one that is not a number, and one that is too late.
        b"\x17\x0d\x0d\x00\x00\x00\x02\x00\x81f\x02\xc1\x2c\x02\xff",
        b"\x17\x0f\x0f\x00\x00\x00\x03\x00\x81f\x02\x81v\x02\x81x\x02\xff",
        b"\x18\xff\xff\xff\xff\xff\xff\xff\xff\x01\x02\x01f\x01v",
    ];
    for bytes in refused {
        let read = decode_within_bounds(bytes);
        assert_eq!(read, Err(DecodeError::Malformed), "{bytes:x?}");
    }
    let packed = b"\x10\x07\x07\x00\x00\x00\x00\x00\xff";
    for bytes in [&b"\x01\x00"[..], b"\x02\x00", b"\x12\x00", packed] {
        let read = decode_within_bounds(bytes);
        assert_eq!(read, Err(DecodeError::Empty), "{bytes:x?}");
    }
}

#[test]
fn a_footer_is_of_its_value_and_tells_whose_types_are_meant() {
    // From redis-server.
    let payload = b"\x00\x01v\n\x00\x91\x08\xce\xb2\x198\x8a\xce";
    let value = &b"\x00\x01v"[..];
    assert_eq!(verified(payload), Ok((value, Dialect::Redis)));
    assert_eq!(sign(b"\x00\x01v".to_vec()), payload);
    // From redis-server 8.2.3.
    let later = b"\x00\x01v\x0c\x00Z~\xfar\xe3\x12\x14\x87";
    assert_eq!(verified(later), Ok((value, Dialect::Redis)));
    for (version, dialect) in [
        (11, Dialect::Redis),
        (15, Dialect::Redis),
        (80, Dialect::Valkey),
    ] {
        let mut later = [value, &[version, 0]].concat();
        later.extend_from_slice(&super::CHECKSUM.checksum(&later).to_le_bytes());
        assert_eq!(verified(&later), Ok((value, dialect)));
    }
    for index in 0..payload.len() {
        let mut other = payload.to_vec();
        other[index] ^= 1;
        assert_eq!(verified(&other), Err(DecodeError::Footer));
        assert_eq!(verified(&payload[..index]), Err(DecodeError::Footer));
    }
}

/// The payload is small, but its long field name has to be kept with each entry.
#[test]
fn a_value_that_would_grow_beyond_a_record_is_refused() {
    let mut pack = Builder::new();
    [4000, 0, 1]
        .into_iter()
        .for_each(|number| pack.push_number(number));
    pack.push(&vec![b'f'; 1 << 16]);
    pack.push_number(0);
    for sequence in 0..4000 {
        [2, 0, sequence, 7, 4]
            .into_iter()
            .for_each(|number| pack.push_number(number));
    }
    let mut bytes = vec![15, 1, 16];
    bytes.extend_from_slice(&StreamId::new(1, 1).to_bytes());
    super::write::put_string(&pack.finish(), &mut bytes);
    assert!(bytes.len() < 100_000);
    let read = collections::decode(&bytes, Dialect::Redis, 1 << 24);
    assert_eq!(read, Err(DecodeError::TooLarge));
}

fn dialect() -> impl Strategy<Value = Dialect> {
    prop::sample::select(&[Dialect::Redis, Dialect::Valkey][..])
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn what_is_written_is_read_as_the_same(value in value(), is_compact in any::<bool>()) {
        let written = with_entry(&value, |entry| encode(entry, is_compact));
        let read = verified(&written).and_then(super::decode).map(in_order);
        prop_assert_eq!(read, Ok(in_order(value)));
    }

    #[test]
    fn texts_are_expanded_to_what_was_compressed(
        parts in prop::collection::vec((prop::collection::vec(0..4u8, 1..20), 1..40usize), 0..20),
    ) {
        let text: Vec<u8> = parts.iter().flat_map(|(part, times)| part.repeat(*times)).collect();
        if let Some(compressed) = lzf::compress(&text) {
            prop_assert!(compressed.len() + 4 < text.len());
            prop_assert_eq!(lzf::expand(&compressed, text.len()), Some(text));
        }
    }

    #[test]
    fn fuzz_random_bytes(
        kind in 0..28u8,
        mut bytes in prop::collection::vec(any::<u8>(), 0..200),
        dialect in dialect(),
    ) {
        bytes.insert(0, kind);
        check(&bytes, dialect);
    }

    #[test]
    fn fuzz_random_listpacks(bytes in prop::collection::vec(any::<u8>(), 0..100)) {
        let mut pack = (bytes.len() as u32 + 7).to_le_bytes().to_vec();
        pack.extend_from_slice(&[0xff; 2]);
        pack.extend_from_slice(&bytes);
        pack.push(0xff);
        let mut pack = Listpack::new(&pack).expect("a header");
        while let Ok(Some(_)) = pack.next() {}
    }

    #[test]
    fn fuzz_compressed(bytes in prop::collection::vec(any::<u8>(), 0..100), length in 0..10_000usize) {
        let length = length.min(bytes.len() * lzf::GROWTH_MAX);
        if let Some(text) = lzf::expand(&bytes, length) {
            prop_assert_eq!(text.len(), length);
        }
    }

    #[test]
    fn fuzz_mutated_values(
        value in value(),
        is_compact in any::<bool>(),
        known in prop::option::of(prop::sample::select([WRITTEN, &[VALKEY_HASH_UNTIL]].concat())),
        dialect in dialect(),
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>(), 0..4u8), 1..6),
    ) {
        let mut bytes = match known {
            Some(known) => known.to_vec(),
            None => {
                let written = with_entry(&value, |entry| encode(entry, is_compact));
                verified(&written).expect("a footer").0.to_vec()
            }
        };
        for (index, byte, change) in changes {
            // Prefers the beginning, where more of the bytes are lengths.
            let index = index.index(bytes.len().max(1).min(1 + index.index(bytes.len().max(1))));
            match change {
                0 if index < bytes.len() => bytes[index] = byte,
                1 if index < bytes.len() => bytes[index] ^= 1 << (byte % 8),
                2 => bytes.truncate(index.max(1)),
                _ => bytes.insert(index, byte),
            }
        }
        check(&bytes, dialect);
    }
}
