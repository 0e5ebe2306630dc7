//! Damaged bytes and odd arguments are refused, or leave a set that works.

use coterie_types::{Change, RdbField};
use proptest::prelude::*;
use proptest::sample::{Index, select};

use super::graphs::assert_exports_well;
use super::*;

const ADD: &str = "VADD REDUCE 2 VALUES 3";

fn specimen() -> Client {
    let mut client = Client::unchecked();
    (0..12).for_each(|it| _ = client.run(&format!("{ADD} 1 {it} -2 {it} M 4 SETATTR {{}}")));
    client.settle();
    client.run("VREM 5");
    client
}

fn assert_works(value: Arc<dyn Value>) {
    let mut client = Client::with(value);
    for line in [
        "VSIM ELE 1 EF 1 COUNT 2",
        "VRANDMEMBER",
        "VEMB 1",
        &format!("{ADD} 1 1 1 2 M 4"),
        "VLINKS 1",
        "VINFO",
    ] {
        let words = Vec::from_iter(line.split(' '));
        let _ = client.call(words[0], &words[1..]);
    }
    assert_exports_well(client.set());
    checkpointed(&*restored(client.set()));
}

fn words() -> impl Strategy<Value = String> {
    let words = "VALUES 2 1 0 a,VALUES 2 inf 1e-44 b,FP32 abcdefgh c,ELE a,REDUCE 1,a,b,,-,+,[a,(b,-3,1,BIN,NOQUANT,M 4,EF 1,SETATTR,\
        COUNT 9223372036854775807,FILTER 1,FILTER-EF 9223372036854775807,WITHSCORES,RAW";
    prop::collection::vec(select(Vec::from_iter(words.split(','))), 1..4)
        .prop_map(|it| it.join(" "))
}

proptest! {
    #[test]
    fn fuzz_arguments(lines in prop::collection::vec(words(), 20)) {
        let mut client = Client::new();
        for line in &lines {
            let words = Vec::from_iter(line.split(' '));
            for (name, ..) in COMMANDS.iter().filter(|it| it.2 <= words.len()) {
                let _ = client.call(name, &words);
            }
        }
    }

    #[test]
    fn fuzz_heads_and_edits(damages in prop::collection::vec((any::<[Index; 2]>(), prop_oneof![0..12_u8, any::<u8>()]), 4)) {
        let mut client = specimen();
        let value = client.value();
        let mut intact = Vec::from_iter([value.encoded_head()].into_iter().chain(value.slices()).chain(value.derived_slices()));
        client.run(&format!("{ADD} 3 2 1 new M 4 SETATTR x"));
        for (_, write) in client.0.writes.iter() {
            if let coterie_types::command::Write::Change(_, Change::Edit(edit)) = write {
                intact.push(edit.into());
            }
        }
        for ([part, place], byte) in damages {
            let mut parts = intact.clone();
            *place.get_mut(part.get_mut(&mut parts).as_mut_slice()) = byte;
            let Ok(mut copy) = VectorSetType.decode(&parts[0]) else { continue };
            if parts[1..].iter().all(|it| coterie_types::edit(&mut copy, it).is_ok()) {
                assert!(parts[1..].iter().all(|it| VectorSetType.describe(Change::Edit(it)).is_ok()));
                assert_works(copy);
            }
        }
    }

    #[test]
    fn fuzz_rdb_fields(damages in prop::collection::vec((any::<Index>(), prop_oneof![0..14_u64, any::<u64>(), Just(u64::MAX)]), 4)) {
        let value = specimen().value();
        for (place, number) in damages {
            let mut fields = value.to_rdb(RdbPlace::default());
            assert!(VectorSetType.read_rdb(0, &fields[..place.index(fields.len())]).is_err());
            match place.get_mut(&mut fields) {
                RdbField::Text(text) => *text = number.to_string().into_bytes().into(),
                field => *field = RdbField::Unsigned(number),
            }
            VectorSetType.read_rdb(0, &fields).into_iter().for_each(assert_works);
        }
    }
}
