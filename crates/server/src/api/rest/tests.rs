//! Fuzzes the parsers of requests, and compares the routes with their OpenAPI description.

use std::collections::BTreeSet;

use bytes::Bytes;
use coterie_protocol::watch::{self, Event, EventType, Field, Page};
use hyper::{Method, Uri};
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use serde_json::Value;

use super::route::{Endpoint, Route, serves};
use super::{OPENAPI, batch, conditions, functions, indexes, items, keys, many_keys, output};
use crate::api::operations::{Condition, Etag};
use crate::api::{Body, ErrorKind};

fn endpoint(method: &str, target: &str) -> Option<Endpoint> {
    let (method, uri) = (method.to_uppercase().parse().unwrap(), target.parse().ok()?);
    Route::of(&method, &uri).ok().map(|route| route.endpoint)
}

#[test]
fn the_description_has_the_methods_and_parameters_of_the_routes() {
    let description: Value = serde_json::from_str(OPENAPI).unwrap();
    let mut described = BTreeSet::new();
    for (path, methods) in description["paths"].as_object().unwrap() {
        let keys = match path.as_str() {
            "/api/v1/kv" => &["key"][..],
            "/api/v1/item" => &["partition_key", "range_key"],
            "/api/v1/items" => &["partition_key"],
            _ => &[],
        };
        let path = format!("{}?{}", path.replace(['{', '}'], ""), keys.join("&"));
        assert!(serves(path.split('?').next().unwrap()), "{path}");
        for method in ["get", "put", "post", "delete", "patch"] {
            let found = ["", "&fn=f"].map(|query| endpoint(method, &format!("{path}{query}")));
            assert_eq!(
                found[0].is_some(),
                methods[method].is_object(),
                "{method} {path}"
            );
            let mut names = BTreeSet::new();
            for parameter in methods[method]["parameters"]
                .as_array()
                .into_iter()
                .flatten()
            {
                let shared = parameter["$ref"].as_str();
                let parameter =
                    shared.map_or(parameter, |it| description.pointer(&it[1..]).unwrap());
                names.extend(
                    parameter["name"]
                        .as_str()
                        .filter(|_| parameter["in"] == "query"),
                );
            }
            let taken = found.into_iter().flatten().flat_map(Endpoint::parameters);
            let taken = taken.chain(keys.iter().copied().filter(|_| found[0].is_some()));
            assert_eq!(names, BTreeSet::from_iter(taken), "{method} {path}");
            described.extend(found.into_iter().flatten().map(|it| it as usize));
        }
    }
    assert_eq!(described.len(), Endpoint::Description as usize + 1);
}

const BODIES: &[&str] = &[
    r#"{"value":"a\u00e9\ud83d\ude00"}"#,
    r#"{"message_base64":"/wA="}"#,
    r#"{"partition_key":"p","range_key_base64":"/w==","message":"m"}"#,
    r#"{"args":["a","b"]}"#,
    r#"{"json":true,"prefixes":["a"],"fields":[{"name":"n","path":"$.n","type":"tag","options":["SORTABLE"]}]}"#,
    r#"{"query":"*","params":{"a":"b","c":1,"d":[0.5,1]},"fields":["n"],"sort":"n","limit":1}"#,
    r#"{"keys":[{"key":"a"},{"key_base64":"/w=="}]}"#,
    r#"{"keys":[{"key":"a","value":"b","ttl":1}]}"#,
    r#"{"operations":[{"op":"put","partition_key":"p","message":"m","ttl":4294967295,"if_version":"7"}]}"#,
    r#"{"operations":[{"op":"check","partition_key":"p","if_match":"\"0123456789abcdef\""}]}"#,
];

const TARGETS: &[&str] = &[
    "/api/v1/kv/a%2Fb?ttl=1&context=c",
    "/items/p?prefix=%ff&reverse&limit=3&db=1",
    "/items/p?fn=f&arg=1&arg=2",
    "/items/p/r?if_version=1",
    "/functions/f",
];

/// Generates one of the samples with a few bytes inserted, replaced or removed.
fn mutated(samples: &'static [&'static str]) -> impl Strategy<Value = Vec<u8>> {
    let byte = prop_oneof![any::<u8>(), select(br#"{}[]",:\%&=?/09"#.to_vec())];
    let edits = vec((any::<usize>(), 0..3_usize, vec(byte, 0..3)), 0..3);
    (select(samples), edits).prop_map(|(sample, edits)| {
        let mut bytes = sample.as_bytes().to_vec();
        for (at, removed, inserted) in edits {
            let at = at % bytes.len();
            bytes.splice(at..bytes.len().min(at + removed), inserted);
        }
        bytes
    })
}

proptest! {
    #[test]
    fn a_damaged_body_is_refused_unless_it_is_still_json(bodies in vec(mutated(BODIES), 16)) {
        for body in bodies {
            let errors = [
                keys::parse_value(&body).err(),
                items::parse_message(&body).err(),
                items::parse_item(&body).err(),
                functions::parse_arguments(&body).err(),
                indexes::parse_definition(&body).err(),
                indexes::parse_search(&body).err(),
                batch::parse(&body).err(),
                many_keys::parse_names(&body).err(),
                many_keys::parse_entries(&body).err(),
            ];
            prop_assert!(errors.iter().flatten().all(|it| it.kind == ErrorKind::Invalid));
            match errors.iter().any(Option::is_none) {
                true => prop_assert!(serde_json::from_slice::<Value>(&body).is_ok()),
                false => prop_assert!(BODIES.iter().all(|it| it.as_bytes() != body)),
            }
        }
    }

    #[test]
    fn a_damaged_target_never_turns_a_read_into_a_write(targets in vec(mutated(TARGETS), 16)) {
        use Endpoint::*;
        for target in targets {
            let target = String::from_utf8_lossy(&target);
            let found = endpoint("get", &target);
            prop_assert_eq!(found, endpoint("head", &target));
            prop_assert!(found.is_none_or(|it| [GetKey, GetItem, Range, ReadingCall, GetFunction, Functions].contains(&it)));
        }
    }

    #[test]
    fn a_damaged_etag_is_refused_or_read_as_written(text in mutated(&["\"0123456789abcdef\"", "ffffffffffffffff"])) {
        if let Ok(condition) = conditions::combine(Some(&text), None, None) {
            let digits = str::from_utf8(&text).unwrap().trim_matches('"');
            let etag = Etag(u64::from_str_radix(digits, 16).unwrap());
            prop_assert_eq!(condition, Condition::Matches(etag));
            prop_assert_eq!(etag.to_string(), digits.to_lowercase());
        }
    }

    #[test]
    fn an_event_is_written_as_it_is_serialized(bytes: Vec<u8>, text in "(?s).*", number: u64) {
        let pairs = watch::Value::Pairs(vec![text.clone().into(), bytes.clone()]);
        let event = Event::new(EventType::Set).with_bytes(Field::Key, text).with_bytes(Field::Value, bytes);
        let events = vec![event.with_number(Field::Time, Some(number)).with(Field::Fields, pairs); 2];
        let expected = format!("id: c\ndata: {}\n\n", serde_json::to_string(&events).unwrap());
        let written = super::watch::encode(Ok(Page::new("c".to_owned(), events)));
        prop_assert_eq!(Vec::from_iter(written).concat(), expected.into_bytes());
    }

    #[test]
    fn any_bytes_survive_paths_and_fields(bytes: Vec<u8>, text in "(?s).*") {
        let fields = [bytes.clone(), text.into_bytes(), bytes].map(Bytes::from);
        let [first, second] = [0, 1].map(|at| percent_encode(&fields[at], NON_ALPHANUMERIC));
        let uri: Uri = format!("/items/{first}/{second}").parse().unwrap();
        let route = Route::of(&Method::GET, &uri).unwrap();
        let reply = output::reply(0, |reply| {
            reply.bytes("partition_key", &route.name);
            reply.bytes("range_key", &route.range_key);
            reply.bytes("message", &fields[2]);
        });
        let Body::Whole(json) = reply.into_body() else { panic!("a stream") };
        prop_assert_eq!(&items::parse_item(&json).unwrap(), &fields);
    }
}
