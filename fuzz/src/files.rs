//! Targets for the files of a data directory: segments of the log, and checkpoints.
//!
//! Checksums are made right by the formats in `crates/disk/src/wal/record.rs` and `crates/disk/src/wal/checkpoint/mod.rs`.

use std::fs;
use std::path::{Path, PathBuf};

use coterie_disk::wal::checkpoint::Checkpoint;
use coterie_disk::wal::{self, LogOffset};
use coterie_engine::{Engine, RecoveryError};
use coterie_store::View;

use crate::contents::{Contents, contents};
use crate::effects::may_pad_much;
use crate::node::{Fixture, LOG_ID, NOW_MS, PARTITION, open};
use crate::{Target, scratch};

/// A byte that tells whether the machine has rebooted, then segments, each up to its seal.
pub const LOG: Target = Target {
    name: "log",
    run: |input| !may_pad_much(input) && log(input),
    seeds: log_seeds,
};

/// A checkpoint file, which gets an empty log.
pub const CHECKPOINT: Target = Target {
    name: "checkpoint",
    run: |input| !may_pad_much(input) && checkpoint(input),
    seeds: checkpoint_seeds,
};

const SEGMENT_HEADER: usize = 64;
const RECORD_HEADER: usize = 32;
const SEAL: u8 = 1;

/// Nodes with data, every third of which has joined a cluster since.
fn samples() -> impl Iterator<Item = Fixture> {
    Fixture::samples().enumerate().map(|(number, fixture)| {
        if number % 3 == 0 {
            fixture.node.engine.begin_linearizable(false);
        }
        fixture
    })
}

fn segment_path(directory: &Path, number: u32) -> PathBuf {
    directory.join(format!("segment-{number:020}.log"))
}

fn log_seeds() -> Vec<Vec<u8>> {
    let seed = |fixture: Fixture| {
        let end = fixture.node.engine.log().appended().position() as usize;
        fixture.node.engine.close().unwrap();
        [
            &[0],
            &fs::read(segment_path(fixture.directory.path(), 1)).unwrap()[..end],
        ]
        .concat()
    };
    let mut seeds: Vec<_> = samples().map(seed).collect();
    let mut seal = [0; RECORD_HEADER];
    (seal[0], seal[29]) = (RECORD_HEADER as u8, SEAL);
    seeds.push([&seeds[0], &seal[..], &seeds[2][1..]].concat());
    // Bytes of a header can look like such an effect.
    seeds.retain(|seed| !may_pad_much(seed));
    seeds
}

fn checkpoint_seeds() -> Vec<Vec<u8>> {
    let seed = |fixture: Fixture| {
        assert!(try_save(&fixture.node.engine));
        fs::read(&Checkpoint::list(fixture.directory.path()).unwrap()[0]).unwrap()
    };
    let mut seeds: Vec<_> = samples().map(seed).collect();
    let mut with_highest_id = seeds[0].clone();
    with_highest_id[16..24].fill(0xff);
    seeds.push(with_highest_id);
    seeds
}

/// Makes a checkpoint. Returns whether that has succeeded.
fn try_save(engine: &Engine) -> bool {
    let claim = engine.checkpoints().claim().unwrap();
    engine.checkpoint(claim).is_ok()
}

fn number_at(bytes: &[u8], at: usize) -> Option<usize> {
    Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?) as usize)
}

fn checksum(parts: &[&[u8]]) -> [u8; 4] {
    crc32fast::hash(&parts.concat()).to_le_bytes()
}

/// Makes places and checksums right. Returns the length of the segment if it has a seal.
fn sign_segment(bytes: &mut [u8], number: u32) -> Option<usize> {
    let header = bytes.get_mut(..SEGMENT_HEADER)?;
    header[12..16].copy_from_slice(&number.to_le_bytes());
    let sum = checksum(&[&header[..60]]);
    header[60..].copy_from_slice(&sum);
    let mut at = SEGMENT_HEADER;
    loop {
        let length = number_at(bytes, at).filter(|length| *length >= RECORD_HEADER)?;
        let record = bytes.get_mut(at..at + length)?;
        record[8..16].copy_from_slice(&LogOffset::new(number, at as u32).to_u64().to_le_bytes());
        let sum = checksum(&[
            &LOG_ID.to_le_bytes(),
            &record[32..],
            &record[16..32],
            &record[..4],
            &record[8..16],
        ]);
        record[4..8].copy_from_slice(&sum);
        // An unused byte lets the fuzzer damage a record.
        record[4] ^= record[31];
        at += length.next_multiple_of(8);
        if record[29] == SEAL {
            return Some(at.min(bytes.len()));
        }
    }
}

fn directory_with(mut segments: &mut [u8]) -> tempfile::TempDir {
    let directory = scratch();
    let format = format!(
        "coterie log\nversion {}\nid {LOG_ID:032x}\n",
        wal::FORMAT_VERSION
    );
    fs::write(directory.path().join("FORMAT"), format).unwrap();
    let mut number = 1;
    while !segments.is_empty() {
        let length = sign_segment(segments, number).unwrap_or(segments.len());
        fs::write(segment_path(directory.path(), number), &segments[..length]).unwrap();
        (segments, number) = (&mut segments[length..], number + 1);
    }
    directory
}

fn data(engine: &Engine) -> Contents {
    let mut all = Contents::new();
    engine.store().look_at_all(PARTITION, &mut |subpartition| {
        all.extend(contents(subpartition, NOW_MS))
    });
    all
}

fn log(input: &[u8]) -> bool {
    let [rebooted, segments @ ..] = input else {
        return false;
    };
    let directory = directory_with(&mut segments.to_vec());
    let path = directory.path();
    if rebooted & 1 == 1 {
        fs::write(path.join("BOOT"), "an earlier boot").unwrap();
    }
    let is_sound = wal::inspect(path, LogOffset::ZERO)
        .is_ok_and(|log| log.end.is_ok() && log.torn_tail.is_none());
    match open(path).map(|engine| data(&engine)) {
        Ok(first) => assert_eq!(
            data(&open(path).unwrap()),
            first,
            "a second start has other data"
        ),
        Err(RecoveryError::Log(error)) => {
            assert!(!is_sound, "the inspection has missed: {error}");
            if wal::repair(path).is_ok()
                && let Err(RecoveryError::Log(error)) = open(path)
            {
                panic!("after a repair: {error}");
            }
        }
        Err(_) => return false,
    }
    is_sound
}

/// Makes the checksums right, as far as they can be found.
fn sign_checkpoint(bytes: &mut [u8]) -> Option<()> {
    let mut at = 40 + number_at(bytes, 12)?;
    // Replay starts at offset zero, where a new log may begin.
    bytes.get_mut(24..32)?.fill(0);
    let sum = checksum(&[&bytes[..32], bytes.get(40..at)?]);
    bytes[32..36].copy_from_slice(&sum);
    let footer = bytes.len() - 32;
    let index = number_at(bytes, footer)?;
    let sum = checksum(&[bytes.get(index..footer + 20)?]);
    bytes[footer + 20..footer + 24].copy_from_slice(&sum);
    while at < index {
        let end = at + 8 + number_at(bytes, at)?;
        let sum = checksum(&[
            bytes.get(at + 8..end)?,
            &bytes[at..at + 4],
            &(at as u64).to_le_bytes(),
            &bytes[16..24],
        ]);
        bytes[at + 4..at + 8].copy_from_slice(&sum);
        at = end;
    }
    Some(())
}

fn checkpoint(input: &[u8]) -> bool {
    let (directory, mut bytes) = (directory_with(&mut []), input.to_vec());
    sign_checkpoint(&mut bytes);
    let path = directory.path();
    let id = bytes
        .get(16..)
        .and_then(<[u8]>::first_chunk)
        .map_or(1, |id| u64::from_le_bytes(*id));
    fs::write(path.join(format!("checkpoint-{id:020}.ckpt")), bytes).unwrap();
    let Ok(engine) = open(path) else { return false };
    data(&engine);
    // A checkpoint with a lower id would be ignored, although the log before it is deleted.
    assert_eq!(try_save(&engine), id < u64::MAX);
    drop(engine);
    data(&open(path).expect("the newest checkpoint opens"));
    true
}
