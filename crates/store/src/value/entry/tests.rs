//! Applies random edits to entries and compares them with a model of plain vectors.

use proptest::prelude::*;

use super::*;
use crate::effect::Kind;

#[derive(Clone, Debug)]
enum Edit {
    Replace(Vec<u8>, Option<u64>),
    Expire(Option<u64>),
    Splice(usize, Vec<u8>),
    Hash(Vec<(u8, Vec<u8>)>),
    Incarnation(u16),
}

fn edit() -> impl Strategy<Value = Edit> {
    let value = || {
        prop_oneof![
            prop::collection::vec(any::<u8>(), 0..40),
            prop::collection::vec(any::<u8>(), 280..330),
            prop::collection::vec(any::<u8>(), 1000..1100),
        ]
    };
    prop_oneof![
        any::<u16>().prop_map(Edit::Incarnation),
        (value(), any::<Option<u64>>()).prop_map(|(v, e)| Edit::Replace(v, e)),
        any::<Option<u64>>().prop_map(Edit::Expire),
        prop::collection::vec((any::<u8>(), value()), 1..5).prop_map(Edit::Hash),
        (0usize..1500, value()).prop_map(|(o, v)| Edit::Splice(o, v)),
    ]
}

proptest! {
    #[test]
    fn an_element_keeps_its_contents_in_either_header(
        key in prop_oneof![0..3usize, 254..258usize, 65_535..65_537usize],
        values in prop::collection::vec((prop_oneof![0..3usize, 254..258usize, Just(2000), 65_535..65_537usize], any::<Option<u64>>()), 1..9),
    ) {
        let key = vec![b'k'; key];
        let mut entry = Entry::element(&key, b"", None);
        for (number, (length, at)) in values.into_iter().enumerate() {
            let value = vec![number as u8; length];
            entry.replace_element(&value, at);
            prop_assert_eq!(entry.is_bare(), key.len() < 65_536 && length < 256);
            let (mut stamped, stamp) = (entry.duplicate(), Stamp::new(Version::from_bits(7), Incarnation(3)));
            prop_assert_eq!(stamped.allocated_bytes(), entry.allocated_bytes());
            stamped.set_stamp(stamp);
            for (it, stamp) in [(&entry, Stamp::ZERO), (&stamped, stamp)] {
                prop_assert_eq!((it.key(), it.value(), it.expire_at()), (&key[..], &value[..], at));
                prop_assert_eq!((it.stamp(), it.access(), it.kind()), (stamp, 0, Kind::String));
            }
        }
    }

    #[test]
    fn edits_match_a_plain_vector(
        key in prop_oneof![prop::collection::vec(any::<u8>(), 0..20), prop::collection::vec(any::<u8>(), 250..300)],
        edits in prop::collection::vec(edit(), 0..20),
    ) {
        let mut entry = Entry::new(&Parts {
            key: &key, value: b"first", encoding: StringEncoding::Embedded,
            expire_at: None, version: Version::from_bits(7), incarnation: Incarnation::default(), access: 0xabcdef,
        });
        let (mut value, mut expire_at, mut incarnation) = (b"first".to_vec(), None, Incarnation(0));
        for edit in edits {
            match edit {
                Edit::Replace(v, e) => {
                    entry.replace(&v, StringEncoding::of(&v), e);
                    (value, expire_at) = (v, e);
                }
                Edit::Expire(e) => {
                    entry.set_expire_at(e);
                    expire_at = e;
                }
                Edit::Hash(fields) => {
                    let mut hash = Collection::new(Kind::Hash, 1);
                    fields.iter().for_each(|(field, value)| hash.set(&[*field], value));
                    let parts = Parts { expire_at: None, ..entry.parts() };
                    entry = Entry::with_collection(&parts, Box::new(hash), None);
                    expire_at = None;
                    value.clear();
                    let copy = entry.duplicate();
                    for (field, _) in &fields {
                        let last = fields.iter().rfind(|(f, _)| f == field).map(|(_, v)| &v[..]);
                        for entry in [&entry, &copy] {
                            prop_assert_eq!(entry.hash().unwrap().value(&[*field]), last.map(Into::into));
                        }
                    }
                    prop_assert_eq!(copy.expire_at(), entry.expire_at());
                }
                Edit::Incarnation(number) => {
                    incarnation = Incarnation(number);
                    entry.set_stamp(Stamp::new(entry.version(), incarnation));
                }
                Edit::Splice(..) if entry.kind() == Kind::Hash => {}
                Edit::Splice(offset, bytes) => {
                    entry.splice(offset, &bytes);
                    if value.len() < offset + bytes.len() {
                        value.resize(offset + bytes.len(), 0);
                    }
                    value[offset..offset + bytes.len()].copy_from_slice(&bytes);
                }
            }
            prop_assert_eq!(entry.key(), &key[..]);
            prop_assert_eq!(entry.incarnation(), incarnation);
            prop_assert_eq!(entry.value(), &value[..]);
            prop_assert_eq!(entry.expire_at(), expire_at);
            prop_assert_eq!(entry.access(), 0xabcdef);
            prop_assert_eq!(entry.version(), Version::from_bits(7));
            prop_assert!(entry.allocated_bytes() >= key.len() + value.len());
        }
    }
}

#[test]
fn a_small_key_and_value_share_a_cache_line() {
    let entry = Entry::new(&Parts {
        key: &[b'k'; 16],
        value: &[b'v'; 32],
        encoding: StringEncoding::Embedded,
        expire_at: None,
        version: Version::from_bits(1),
        incarnation: Incarnation::default(),
        access: 0,
    });
    assert_eq!(entry.allocated_bytes(), 64);
}

/// Redis has 40 bytes for such a key, and an allocation for the value.
#[test]
fn a_longer_value_takes_no_more_than_its_own_size_class() {
    let key = Entry::element(&[b'k'; 16], b"", None);
    for length in (129..5000).chain([65_535]) {
        let value = &vec![b'v'; length];
        let entry = Entry::new(&Parts {
            value,
            ..key.parts()
        });
        assert!(
            entry.allocated_bytes() <= 40 + size_class(length),
            "{length}"
        );
    }
}

#[test]
fn every_byte_of_a_key_counts() {
    for length in 0..40 {
        let key = vec![b'k'; length];
        let entry = Entry::element(&key, b"k", None);
        assert!(entry.has_key(&key) && !entry.has_key(&vec![b'k'; length + 1]));
        for at in 0..length {
            let mut other = key.clone();
            other[at] = b'x';
            assert!(!entry.has_key(&other), "byte {at} of {length}");
        }
    }
}

#[test]
fn a_long_value_is_overwritten_in_place_only_if_its_memory_stays_the_same() {
    let raw = StringEncoding::Raw;
    let mut entry = Entry::element(b"k", &[1; 4096], Some(5));
    let before = (entry.address(), entry.allocated_bytes());
    assert!(entry.overwrite(&[2; 4096], raw, Some(6)));
    assert!(!entry.overwrite(&[3; 4095], raw, Some(7)));
    assert!(!entry.overwrite(&[3; 4096], raw, None));
    assert_eq!(entry.value(), [2; 4096]);
    assert_eq!(entry.expire_at(), Some(6));
    assert_eq!((entry.address(), entry.allocated_bytes()), before);

    // Spare capacity would be kept for good, and a received buffer may be shared.
    entry.splice(4096, &[2]);
    assert!(entry.overwrite(&[5; 4097], raw, Some(6)));
    assert_eq!(entry.value(), [5; 4097]);
    entry.splice(4097, &[2]);
    assert!(!entry.overwrite(&[3; 4098], raw, Some(6)));
    entry.adopt(vec![4; 4096].into());
    assert!(!entry.overwrite(&[3; 4096], raw, Some(6)));
}
