//! JSON text, and the encoding.

use coterie_types::{DataType, RdbField, Value};
use proptest::prelude::*;

use super::{damage, damaged, models, text_of};
use crate::{Document, JsonType, LEVELS_MAX};

fn encoded(text: &str) -> Vec<u8> {
    (&Document::parse(text.as_bytes()).unwrap() as &dyn Value).encoded()
}

#[test]
fn the_stored_encoding_stays_as_it_is() {
    let cases: [(&str, &[u8]); 8] = [
        ("[null,false,true]", b"\x10\x03\x03\x00\x01\x02"),
        (
            r#"{"b":-129,"a":"x"}"#,
            b"\x11\x02\x09\x81b\x09\x7f\xff\x81a\x81x",
        ),
        ("[1,2,300]", b"\x19\x03\x06\x01\0\x02\0\x2c\x01"),
        (
            "[1,2,16777216]",
            b"\x10\x03\x09\x08\x01\x08\x02\x0b\0\0\0\x01",
        ),
        ("[0.5,2.0]", b"\x14\x02\x08\0\0\0\x3f\0\0\0\x40"),
        ("[0.5,2]", b"\x10\x02\x07\x04\0\0\0\x3f\x08\x02"),
        ("0.1", b"\x05\x9a\x99\x99\x99\x99\x99\xb9\x3f"),
        ("9223372036854775808", b"\x03\0\0\0\0\0\0\0\x80"),
    ];
    for (text, encoding) in cases {
        assert_eq!(encoded(text), encoding, "{text}");
    }
    let long = encoded(&format!("[\"{}\"]", "x".repeat(300)));
    assert_eq!(long[..15], *b"\x30\x01\0\0\0\x31\x01\0\0\x06\x2c\x01\0\0x");
}

#[test]
fn text_is_normalized() {
    let cases = [
        (r#" { "a" : 1 , "b" : 2 , "a" : 3 } "#, r#"{"a":3,"b":2}"#),
        (
            "[-0,1E2,1.50,1e16,18446744073709551616]",
            "[-0.0,100.0,1.5,1e16,1.8446744073709552e19]",
        ),
        (r#""\u00e9\/\ud83d\ude00\u001F""#, r#""é/😀\u001f""#),
    ];
    for (text, normalized) in cases {
        assert_eq!(
            text_of(&Document::parse(text.as_bytes()).unwrap()),
            normalized
        );
    }
    let members = Vec::from_iter((0..300).map(|it| format!("\"{}\":{it}", it % 100)));
    let document = Document::parse(format!("{{{}}}", members.join(",")).as_bytes()).unwrap();
    let object = document.root().as_object().unwrap();
    assert_eq!(
        (object.len(), object.get("7").unwrap().as_f64()),
        (100, Some(207.0))
    );
}

#[test]
fn nesting_is_limited() {
    let nested = |levels: usize| "[".repeat(levels) + &"]".repeat(levels);
    let deepest = encoded(&nested(LEVELS_MAX));
    assert!(Document::decode(&deepest).is_ok());
    for levels in [LEVELS_MAX + 1, 1_000_000] {
        let error = Document::parse(nested(levels).as_bytes()).unwrap_err();
        assert_eq!(
            error.to_string(),
            "recursion limit exceeded at line 1 column 129"
        );
    }
    let mut deeper = Vec::new();
    crate::packed::write_array([crate::packed::read(&deepest)], &mut deeper);
    assert!(Document::decode(&deeper).is_err());
}

/// The bytes are from `DUMP` of Redis 8.8.
const CBOR: [(&[u8], &str); 9] = [
    (
        b"\xa2\x61a\x83\xf5\xf4\x61x\x61b\xa0",
        r#"{"a":[true,false,"x"],"b":{}}"#,
    ),
    (b"\x82\x01\xf9\x41\x00", "[1,2.5]"),
    (b"\x39\x01\x2b", "-300"),
    (b"\xfb\x3f\xb9\x99\x99\x99\x99\x99\x9a", "0.1"),
    (b"\xd8\x4d\x44\x2c\x01\xff\xff", "[300,-1]"),
    (
        b"\xd8\x47\x48\xff\xff\xff\xff\xff\xff\xff\xff",
        "[18446744073709551615]",
    ),
    (b"\xd8\x54\x42\x66\x3c", "[1.099609375]"),
    (b"\xd8\x55\x44\x40\x50\xc3\x47", "[100000.5]"),
    (b"\xda\x00\x01\x00\x00\x42\x00\x48", "[131072.0]"),
];

fn read_cbor(bytes: &[u8]) -> Option<String> {
    let value = JsonType.read_rdb(4, &[RdbField::Text(bytes.into())]).ok()?;
    value.downcast().map(text_of)
}

#[test]
fn the_values_of_redis_8_8_are_read() {
    for (bytes, text) in CBOR {
        assert_eq!(read_cbor(bytes).as_deref(), Some(text));
    }
    for broken in [
        &[0x81; 100_000][..],
        b"\x9b\xff\xff\xff\xff\xff\xff\xff\xff",
        b"\xf9\x7c\x00",
        b"\xa1\x01\x01",
    ] {
        assert_eq!(read_cbor(broken), None);
    }
}

fn json_bytes() -> BoxedStrategy<u8> {
    prop::sample::select(&b"[]{},:\"\\u d8e.-+019tn\n\xff"[..]).boxed()
}

proptest! {
    #[test]
    fn fuzz_cbor(sample in 0..CBOR.len(), damage in damage(any::<u8>().boxed())) {
        if let Some(text) = read_cbor(&damaged(CBOR[sample].0.to_vec(), &damage)) {
            prop_assert_eq!(text_of(&Document::parse(text.as_bytes()).unwrap()), text);
        }
    }

    #[test]
    fn fuzz_round_trips(model in models()) {
        let document = model.document();
        prop_assert_eq!(text_of(&document), model.text());
        let encoding = (&document as &dyn Value).encoded();
        prop_assert_eq!(&encoding, &crate::parse::parse(&model.text()).unwrap());
        prop_assert!(encoding.len() <= document.encoded_bytes_max());
        prop_assert_eq!(&JsonType.decode(&encoding).unwrap().encoded(), &encoding);
        prop_assert_eq!(&JsonType.read_rdb(3, &document.to_rdb(Default::default())).unwrap().encoded(), &encoding);
    }

    #[test]
    fn fuzz_text_against_serde_json(model in models(), damage in damage(json_bytes())) {
        let text = damaged(model.text().into_bytes(), &damage);
        match (Document::parse(&text), serde_json::from_slice::<serde_json::Value>(&text)) {
            (Ok(ours), Ok(theirs)) => {
                prop_assert_eq!(serde_json::from_str::<serde_json::Value>(&text_of(&ours)).unwrap(), theirs);
            }
            // The place of these errors depends on how the text is read.
            (Err(ours), Err(_)) if str::from_utf8(&text).is_err() || ours.to_string().contains("range") => {}
            (ours, theirs) => prop_assert_eq!(ours.err().map(|it| it.to_string()), theirs.err().map(|it| it.to_string())),
        }
    }

    #[test]
    fn fuzz_only_canonical_encodings_are_read(model in models(), damage in damage(prop_oneof![0..0x40u8, any::<u8>()].boxed())) {
        let bytes = damaged(encoded(&model.text()), &damage);
        if let Ok(document) = Document::decode(&bytes) {
            prop_assert_eq!(encoded(&text_of(&document)), bytes);
        }
    }
}
