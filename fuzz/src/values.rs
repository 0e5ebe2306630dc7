//! Value files of the disk tier.

use std::io;
use std::sync::Arc;

use coterie::ValueStore;
use coterie_disk::tier::fuzzing::read_file;
use zstd::bulk::Compressor;

use crate::Target;

/// A value file, which is scanned and read.
pub const VALUES: Target = Target {
    name: "values",
    run,
    seeds,
};

const FILE: u32 = 7;
const HEADER_BYTES: usize = 16;

/// Zeros follow the input, which therefore need not pad its dictionary.
struct OneFile(Vec<u8>);

impl ValueStore for OneFile {
    fn read(&self, _: u32, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let mut bytes = self.0.get(offset as usize..).unwrap_or_default().to_vec();
        bytes.resize(length, 0);
        Ok(bytes)
    }

    fn list(&self) -> io::Result<Vec<(u32, u64)>> {
        Ok(vec![(FILE, self.0.len() as u64)])
    }

    fn append(&self, _: u32, _: u64, _: &[u8]) -> io::Result<()> {
        unreachable!("reading changes nothing")
    }

    fn sync(&self, _: u32) -> io::Result<()> {
        unreachable!("reading changes nothing")
    }

    fn remove(&self, _: u32) -> io::Result<()> {
        unreachable!("reading changes nothing")
    }
}

fn fix_checksums(mut rest: &mut [u8]) -> Option<()> {
    loop {
        let size = u32::from_le_bytes(*rest.get(8..)?.first_chunk()?) as usize;
        let (record, others) = rest.split_at_mut_checked(size.max(HEADER_BYTES))?;
        let mut hasher = crc32fast::Hasher::new_with_initial(FILE);
        hasher.update(&record[4..]);
        record[..4].copy_from_slice(&hasher.finalize().to_le_bytes());
        rest = others;
    }
}

fn run(input: &[u8]) -> bool {
    let mut file = input.to_vec();
    fix_checksums(&mut file);
    read_file(Arc::new(OneFile(file)), FILE).expect("the file is listed") > 0
}

/// Encodes records from their kinds and payloads, as `crates/disk/src/tier/record.rs` describes.
fn file(records: &[(usize, &[u8])]) -> Vec<u8> {
    let (mut file, key) = (Vec::new(), b"key");
    for (kind, payload) in records {
        let size = HEADER_BYTES + key.len() + payload.len();
        for word in [0, file.len() | (kind << 28), size, key.len()] {
            file.extend((word as u32).to_le_bytes());
        }
        file.extend_from_slice(key);
        file.extend_from_slice(payload);
    }
    file
}

fn seeds() -> Vec<Vec<u8>> {
    let values = Vec::from_iter((0..200).map(|id| format!(r#"{{"id":{id},"state":"shipped"}}"#)));
    let dictionary = zstd::dict::from_samples(&values, 400).expect("enough samples");
    let frame = |dictionary: &[u8]| {
        let mut compressor = Compressor::with_dictionary(1, dictionary).expect("a dictionary");
        compressor
            .compress(values[..20].concat().as_bytes())
            .expect("a frame")
    };
    vec![
        file(&[(1, b"plain"), (5, &[0; 9]), (1, b"")]),
        file(&[(2, &frame(&[]))]),
        file(&[(4, &dictionary), (3, &frame(&dictionary))]),
    ]
}
