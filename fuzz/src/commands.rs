//! Targets that execute commands: on keys, on payloads of `RESTORE`, and from scripts.

use std::cell::RefCell;
use std::mem::ManuallyDrop;

use coterie_executor::{Handler, table};
use coterie_protocol::{DatabaseId, Incarnation, OwnedRequest, Stamp};
use coterie_store::effect::Stamped;
use coterie_store::{AccessClock, Partition};
use crc::{CRC_64_REDIS, Crc};

use crate::contents::contents;
use crate::node::{Fixture, NOW_MS, PARTITION};
use crate::resp::{Words, requests_in};
use crate::{Target, paragraphs};

/// Requests, of which those on keys are executed.
pub const COMMANDS: Target = Target {
    name: "commands",
    run: |input| replayed(|fixture| commands(fixture, input)),
    seeds: || paragraphs(include_str!("../seeds/commands.txt")),
};

/// Requests, each of which gives the arguments for `driver.lua`.
pub const SCRIPTS: Target = Target {
    name: "scripts",
    run: |input| replayed(|fixture| scripts(fixture, input)),
    seeds: || paragraphs(include_str!("../seeds/scripts.txt")),
};

/// An RDB version in one byte, then a payload of `RESTORE` without its footer.
pub const RDB: Target = Target {
    name: "rdb",
    run: |input| replayed(|fixture| rdb(fixture, input)),
    seeds: || requests_in(include_bytes!("../seeds/rdb.txt")).concat(),
};

/// Runs commands on an empty node, and checks that its log leads to the same data.
fn replayed(run: impl FnOnce(&mut Fixture) -> bool) -> bool {
    // The fuzzer keeps its node for good: a thread that is ending can't close a log. Tests leave nothing behind.
    thread_local!(static KEPT: RefCell<Option<ManuallyDrop<Fixture>>> = const { RefCell::new(None) });
    let mut fixture = KEPT
        .take()
        .map_or_else(Fixture::new, ManuallyDrop::into_inner);
    let start = fixture.node.engine.log().appended();
    let is_accepted = run(&mut fixture);
    let (mut replica, access) = (Partition::new(PARTITION, 2), AccessClock::new(NOW_MS, None));
    replica.set_change_time(Some(NOW_MS));
    fixture.records(start, |record| {
        for read in Stamped::new(
            record.database,
            Stamp::new(record.version, Incarnation(0)),
            record.payload,
        ) {
            let (database, effect, stamp) = read.unwrap();
            replica.apply(database, &effect, stamp.version, &access);
        }
    });
    assert_eq!(
        contents(&replica, NOW_MS),
        contents(&fixture.node.engine.store().lock(PARTITION), NOW_MS)
    );
    if cfg!(feature = "libfuzzer") {
        fixture.reset();
        KEPT.set(Some(ManuallyDrop::new(fixture)));
    }
    is_accepted
}

/// Whether a request touches nothing but keys and its session.
fn is_contained(words: &[Vec<u8>]) -> bool {
    let Ok(command) = table::lookup(OwnedRequest::new(words).request()) else {
        return false;
    };
    let name = command.spec.name;
    let others = ["multi", "exec", "discard", "watch", "select", "hello"];
    matches!(command.spec.handler, Handler::Data(_)) || others.contains(&name)
}

/// Expands `@` to 1,100 bytes, and a last word `*` to 300 numbers: short inputs then reach the large forms of values.
fn expanded(mut words: Words) -> Words {
    words
        .iter_mut()
        .filter(|word| *word == b"@")
        .for_each(|word| word.resize(1100, b'@'));
    if words.pop_if(|last| last == b"*").is_some() {
        words.extend((0..300).map(|number| number.to_string().into_bytes()));
    }
    words
}

fn commands(fixture: &mut Fixture, input: &[u8]) -> bool {
    let requests = requests_in(input)
        .into_iter()
        .map(expanded)
        .filter(|words| is_contained(words));
    requests.fold(true, |is_accepted, words| {
        is_accepted & !fixture.call(&words).starts_with(b"-")
    })
}

fn scripts(fixture: &mut Fixture, input: &[u8]) -> bool {
    let mut is_accepted = true;
    for words in requests_in(input).into_iter().map(expanded) {
        if words
            .first()
            .is_some_and(|name| !name.starts_with(b"call") || is_contained(&words[1..]))
        {
            let head = ["EVAL", include_str!("driver.lua"), "0"].map(Vec::from);
            is_accepted &= !fixture
                .call(&[&head, &words[..]].concat())
                .starts_with(b"-");
        }
    }
    is_accepted
}

fn rdb(fixture: &mut Fixture, input: &[u8]) -> bool {
    static CHECKSUM: Crc<u64> = Crc::<u64>::new(&CRC_64_REDIS);
    let [version, value @ ..] = input else {
        return false;
    };
    let mut payload = [value, &[*version, 0]].concat();
    payload.extend(CHECKSUM.checksum(&payload).to_le_bytes());
    if fixture.call(&[&b"RESTORE"[..], b"k", b"0", &payload]) != b"+OK\r\n" {
        return false;
    }
    check_dump(fixture);
    let kind = fixture.call(&["TYPE", "k"]);
    for words in requests_in(include_bytes!("../seeds/uses.txt")) {
        if words[0] == kind[1..].trim_ascii() {
            fixture.call(&words[1..]);
        }
    }
    true
}

/// Checks that `DUMP` and `RESTORE` copy the key.
fn check_dump(fixture: &mut Fixture) {
    let reply = [b"*1\r\n", &fixture.call(&["DUMP", "k"])[..]].concat();
    // All fields of a hash may have expired.
    let Some(dumped) = requests_in(&reply).pop() else {
        return;
    };
    let restored = fixture.call(&[&b"RESTORE"[..], b"copy", b"0", &dumped[0]]);
    assert_eq!(String::from_utf8_lossy(&restored), "+OK\r\n");
    let all = contents(&fixture.node.engine.store().lock(PARTITION), NOW_MS);
    let [original, copy] = ["k", "copy"].map(|key| &all[&(DatabaseId(0), key.into())]);
    assert!(original.is_dumped_as(copy), "{original:?} became {copy:?}");
}
