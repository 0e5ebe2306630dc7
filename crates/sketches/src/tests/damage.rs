//! Damaged encodings, patches, RDB fields, chunks and arguments are refused, or give a value on which all commands work.

use std::sync::Arc;

use coterie_protocol::frame;
use coterie_types::command::Write;
use coterie_types::{Change, Malformed, RdbField, RdbPlace, Value};
use proptest::prelude::*;

use super::{Client, handlers};

/// For each type: a creation, an addition, and other commands.
const SCRIPTS: [&str; 6] = [
    "BF.RESERVE k 0.01 2 EXPANSION 2; BF.INSERT k CAPACITY 5 ERROR 0.1 ITEMS a b c; BF.MADD k d e f g h; BF.MEXISTS k a z; \
     BF.INFO k; BF.DEBUG k; BF.SCANDUMP k 0; BF.SCANDUMP k 9; BF.LOADCHUNK k 3 ab",
    "CF.RESERVE k 4 BUCKETSIZE 2 EXPANSION 2; CF.INSERT k ITEMS a b c d e f; CF.DEL k a; CF.COUNT k b; CF.COMPACT k; \
     CF.INFO k; CF.SCANDUMP k 0; CF.SCANDUMP k 2; CF.LOADCHUNK k 3 ab",
    "CMS.INITBYDIM k 3 3; CMS.INCRBY k a 1 b 9; CMS.MERGE k 2 k k WEIGHTS 3 -1; CMS.QUERY k a; CMS.INFO k; \
     CMS.INITBYPROB other 0.1 0.1",
    "CMS.INITBYDIM k 3 3 CELL_SIZE 8; CMS.INCRBY k a 5 b 9 a -2; CMS.MERGE k 2 k k WEIGHTS 3 -1; CMS.QUERY k a; CMS.INFO k",
    "TOPK.RESERVE k 3 2 2 0.9; TOPK.ADD k a bb ccc a; TOPK.INCRBY k longer 50; TOPK.LIST k WITHCOUNT; TOPK.COUNT k a; \
     TOPK.QUERY k a",
    "TDIGEST.CREATE k COMPRESSION 1; TDIGEST.ADD k 1 2 3 4 5 6 7 8 9; TDIGEST.QUANTILE k 0 0.5 1; TDIGEST.RANK k 3; \
     TDIGEST.BYREVRANK k 2; TDIGEST.TRIMMED_MEAN k 0.1 0.9; TDIGEST.MERGE k 1 k COMPRESSION 2; TDIGEST.RESET k",
];
const NUMBERS: [u64; 10] = [
    0,
    1,
    2,
    3,
    64,
    255,
    65535,
    u32::MAX as u64,
    1 << 63,
    u64::MAX,
];
const DOUBLES: [f64; 8] = [
    0.0,
    -1.0,
    0.5,
    5e-324,
    1e19,
    f64::MAX,
    f64::INFINITY,
    f64::NAN,
];

/// Returns a client after the first two commands of a script, and the value that they have made.
fn prepared(script: &str) -> (Client, Arc<dyn Value>) {
    let mut client = Client::new();
    script.split(';').take(2).for_each(|it| _ = client.run(it));
    let value = client.0.values[&b"k"[..]].clone();
    (client, value)
}

/// Runs a script while its values are small enough to be quick. The database checks each write.
fn play(client: &mut Client, script: &str) {
    for line in script.split(';') {
        if client
            .0
            .values
            .values()
            .any(|it| it.allocated_bytes() > 50_000)
        {
            return;
        }
        client
            .0
            .values
            .values()
            .for_each(|it| _ = it.to_rdb(RdbPlace::default()));
        if let Ok(reply) = client.call(line) {
            assert_eq!(frame::length(&reply), Some(reply.len()), "{line}");
        }
    }
}

fn play_on(value: Result<Arc<dyn Value>, Malformed>, script: &str) {
    if let Ok(value) = value {
        let mut client = Client::new();
        client.0.values.insert(b"k".into(), value);
        play(&mut client, script);
    }
}

fn damages() -> impl Strategy<Value = Vec<(usize, u8)>> {
    prop::collection::vec(
        (
            any::<usize>(),
            prop_oneof![0..3u8, 254..=255u8, any::<u8>()],
        ),
        1..4,
    )
}

fn damaged(bytes: &[u8], damages: &[(usize, u8)]) -> Vec<u8> {
    let mut copy = bytes.to_vec();
    damages
        .iter()
        .for_each(|(place, byte)| copy[place % bytes.len()] = *byte);
    copy
}

proptest! {
    #[test]
    fn fuzz_encodings_and_patches(damages in damages()) {
        for script in SCRIPTS {
            let (client, mut value) = prepared(script);
            play_on(value.data_type().decode(&damaged(&value.encoded(), &damages)), script);
            let Some((_, Write::Change(_, Change::Edit(patch)))) = client.0.writes.iter().next() else {
                panic!("an addition is a patch");
            };
            play_on(coterie_types::edit(&mut value, &damaged(patch, &damages)).map(|()| value), script);
        }
    }

    #[test]
    fn fuzz_rdb_fields(place: usize, choice: usize, damages in damages()) {
        for script in SCRIPTS {
            let value = prepared(script).1;
            let (data_type, mut fields) = (value.data_type(), value.to_rdb(RdbPlace::default()));
            let read = |fields: &[RdbField<'_>]| data_type.read_rdb(value.rdb_version(RdbPlace::default()), fields);
            let place = place % fields.len();
            assert_eq!(read(&fields).unwrap().to_rdb(RdbPlace::default()), fields);
            assert!(read(&fields[..place]).is_err());
            fields[place] = match &fields[place] {
                RdbField::Text(text) => RdbField::Text(damaged(text, &damages).split_off(choice % 2).into()),
                RdbField::Double(_) => RdbField::Double(DOUBLES[choice % DOUBLES.len()]),
                _ => RdbField::Unsigned(NUMBERS[choice % NUMBERS.len()]),
            };
            play_on(read(&fields), script);
        }
    }

    #[test]
    fn fuzz_header_chunks(damages in damages()) {
        for (family, script) in ["BF", "CF"].into_iter().zip(SCRIPTS) {
            let reply = prepared(script).0.call(&format!("{family}.SCANDUMP k 0")).unwrap();
            let chunk = frame::next_token(&mut frame::elements(&reply).unwrap()[1]).unwrap().content;
            let (mut client, name) = (Client::new(), format!("{family}.LOADCHUNK"));
            let request = [name.as_bytes(), b"k", b"1", &damaged(chunk, &damages)];
            if client.0.run(handlers::named(&name), &request).is_ok() {
                play(&mut client, script);
            }
        }
    }

    #[test]
    fn fuzz_arguments(
        line: usize,
        place: usize,
        word in "-?(0|1|3|32768|4294967296|922337203685477580[78]|1e-320|1e308|inf)|string|ITEMS|WEIGHTS|EXPANSION|COMPRESSION",
    ) {
        for script in SCRIPTS {
            let mut lines = Vec::from_iter(script.split(';').map(|it| Vec::from_iter(it.split_whitespace())));
            let line = line % lines.len();
            let arguments = &mut lines[line][1..];
            arguments[place % arguments.len()] = &word;
            play(&mut Client::new(), &Vec::from_iter(lines.iter().map(|it| it.join(" "))).join(";"));
        }
    }
}
