//! The reader of RDB files, with real files in pieces and with changed ones.

use std::sync::LazyLock;

use coterie_commands::import::{ImportError, Snapshot};
use coterie_harness::{Options, Program, Server};
use coterie_rdb::file::{FileError, FileReader, Item, Problem};
use proptest::prelude::*;
use proptest::sample::Index;

use super::specimen::{run, saved, write_small};

static FILES: LazyLock<[Vec<u8>; 2]> = LazyLock::new(|| {
    [Program::Redis8, Program::Valkey].map(|program| {
        let server = Server::start(Options::new(program));
        let mut client = server.connect();
        write_small(&mut client);
        run(&mut client, &["HEXPIRE hash 100000 FIELDS 1 two"]);
        if program == Program::Redis8 {
            let lines = [
                "VADD vectors VALUES 2 1 1 a",
                "ARINSERT sparse text 12 1.5",
                "XADD stream IDMP producer first * name d",
                "XNACK stream group FAIL IDS 1 1-1",
            ];
            run(&mut client, &lines);
        }
        std::fs::read(saved(&server)).expect("the file")
    })
});

/// Reads bytes that arrive in pieces. Returns the items with their values, and the file's length or the error.
fn read(bytes: &[u8], piece: usize) -> (Vec<String>, Result<usize, FileError>) {
    let (mut reader, mut items) = (FileReader::default(), Vec::new());
    let (mut used, mut arrived) = (0, 0);
    loop {
        let (length, item) = match reader.read(&bytes[used..arrived]) {
            Ok(read) => read,
            Err(error) => return (items, Err(error)),
        };
        used += length;
        match item {
            Some(Item::End) => return (items, Ok(used)),
            Some(Item::Key(key)) => items.push(format!("{key:?} {:?}", key.value())),
            Some(item) => items.push(format!("{item:?}")),
            None if arrived == bytes.len() => {
                return (items, Err(reader.truncated(&bytes[used..])));
            }
            None => arrived = bytes.len().min(arrived + piece),
        }
    }
}

#[test]
fn a_file_is_read_to_its_end_and_no_further() {
    for file in &*FILES {
        let (items, length) = read(&[file, &b"*1\r\n$4\r\nPING\r\n"[..]].concat(), 1);
        assert_eq!(length, Ok(file.len()));
        assert_eq!(items.iter().filter(|it| it.contains(" Ok(")).count(), 24);
        for length in (0..file.len()).step_by(7) {
            let error = read(&file[..length], 4096).1.expect_err("it is cut off");
            assert_eq!(error.problem, Problem::Truncated);
        }
    }
}

#[test]
fn records_of_old_servers_clusters_and_modules_are_read() {
    let old =
        b"REDIS0004\xfe\x02\xfd\x10\x00\x00\x00\x03\x01z\x02\x01a\x031.5\x01b\xfe\x02\x01e\x00\xff";
    let (items, length) = read(old, 1);
    assert_eq!((items.len(), length), (1, Ok(old.len())));
    let has_all = ["database: 2", "Some(16000)", "Ok(Elements"].map(|it| items[0].contains(it));
    assert_eq!(has_all, [true; 3], "{items:?}");

    let end = b"\xf4\x01\x01\x00\x00\x01k\x01v\xff\0\0\0\0\0\0\0\0";
    let aux = b"REDIS0013\xf7\x81\x45\xe2\x52\x38\xdf\x91\x2c\x03\x02\x02\x05\x01x\x03abcd\x00";
    let metadata = b"\xf3\x01\x00\x83\x10\x00\x02\x05\x00";
    let (items, length) = read(&[&aux[..], metadata, end].concat(), 1);
    assert!(length.is_ok() && items.len() == 3, "{items:?} {length:?}");
    assert_eq!(
        items[..2],
        ["ModuleData(\"ReJSON-RL\")", "ModuleData(\"ABCD\")"]
    );
    let (items, length) = read(&[&b"VALKEY080\xf3\x03job\x01\x00\x05"[..], end].concat(), 1);
    assert!(length.is_ok() && items.len() == 1, "{items:?} {length:?}");
}

#[test]
fn collections_without_elements_are_passed_over() {
    let ziplist = b"\x0b\x0b\0\0\0\x0a\0\0\0\0\0\xff";
    let listpack = b"\x07\x07\0\0\0\0\0\xff";
    let cases: [(&[u8], &[u8]); 7] = [
        (b"\x09\x01k", b"\x02\0\xff"),
        (b"\x0a\x01k", ziplist),
        (b"\x0c\x01k", ziplist),
        (b"\x0e\x01k\x01", ziplist),
        (b"\x10\x01k", listpack),
        (b"\x12\x01k\x01\x02", listpack),
        // This set ends like the others, and has a member.
        (b"\x02\x04full", b"\x01\x02\0\xff"),
    ];
    let records = cases.map(|(head, value)| [head, value].concat()).concat();
    let (items, length) = read(&[&b"REDIS0004"[..], &records, b"\xff"].concat(), 1);
    assert!(length.is_ok() && items.len() == 1, "{items:?} {length:?}");
    assert!(items[0].contains("Ok(Elements"), "{items:?}");
}

#[test]
fn a_second_pass_reads_the_same_file_although_it_was_replaced() {
    let folder = tempfile::tempdir().expect("a folder");
    let [path, newer] = ["dump.rdb", "temp.rdb"].map(|name| folder.path().join(name));
    std::fs::write(&path, b"REDIS0004\0\x01k\x03old\xff").expect("a file");
    std::fs::write(&newer, b"REDIS0004\0\x01k\x03new\xff").expect("a file");
    let snapshot = Snapshot::open(&path).expect("the file");
    let pass = || {
        let mut seen = Vec::new();
        let read = snapshot.read(|items| {
            seen.extend(items.iter().map(|item| format!("{item:?}")));
            Ok::<(), ImportError>(())
        });
        read.expect("an intact file");
        seen
    };
    let first = pass();
    std::fs::rename(&newer, &path).expect("a new name");
    snapshot.rewind().expect("the beginning");
    assert_eq!((first.len(), pass()), (2, first));
}

proptest! {
    #[test]
    fn fuzz_rdb_files(
        which in 0..2usize,
        changes in prop::collection::vec((any::<Index>(), any::<u8>()), 1..4),
        piece in 1..40usize,
    ) {
        let mut bytes = FILES[which].clone();
        for (place, byte) in changes {
            *place.get_mut(&mut bytes) = byte;
        }
        let (items, outcome) = read(&bytes, bytes.len());
        let (again, in_pieces) = read(&bytes, piece);
        prop_assert_eq!(items, again);
        let place = |error: FileError| (error.offset, error.problem);
        prop_assert_eq!(outcome.clone().map_err(place), in_pieces.map_err(place));
        // A change goes unnoticed only where the file no longer seems to have a checksum.
        if let Ok(length) = outcome && bytes != FILES[which] {
            prop_assert!(bytes[..9] != FILES[which][..9] || bytes[..length].ends_with(&[0; 8]));
        }
    }
}
