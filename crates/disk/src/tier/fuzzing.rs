//! The entry point of the fuzz target for value files.

use std::io;
use std::sync::Arc;

use super::{Scanned, Tier, ValueStore};

/// Scans a file and reads each value that it finds. Returns how many are readable.
pub fn read_file(store: Arc<dyn ValueStore>, file: u32) -> io::Result<usize> {
    let tier = Tier::open(store)?;
    let (mut end, mut readable) = (0, 0);
    for scanned in tier.scan(file).ok_or(io::ErrorKind::NotFound)? {
        let range = match scanned {
            Scanned::Record(record) => {
                let address = record.address();
                if let Ok(value) = tier.read(address) {
                    assert_eq!(
                        (value.key(), value.len()),
                        (record.key(), record.value_bytes())
                    );
                    readable += 1;
                }
                address.offset..address.offset + address.size
            }
            Scanned::Damaged(range) | Scanned::Unreadable(range, _) => range,
        };
        assert!(end <= range.start && !range.is_empty());
        end = range.end;
    }
    Ok(readable)
}
