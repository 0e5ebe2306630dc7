//! Damage takes only the records that it touches, and is told from transient errors.

use super::*;

#[test]
fn any_changed_byte_is_found_and_takes_one_record() {
    let (store, tier, mut writer) = in_memory();
    let values = [b"first".to_vec(), vec![7; 500], b"last".to_vec()];
    let addresses = append(&mut writer, &values);
    for &hit in &addresses {
        let extent = hit.offset..hit.offset + hit.size;
        for offset in extent.clone() {
            store.damage(1, offset);
            assert!(matches!(tier.read(hit), Err(ReadError::Damaged(_))));
            let (records, others) = scan(&tier, 1);
            assert_eq!(records.len(), 2);
            assert!(matches!(&others[..], [Scanned::Damaged(range)] if *range == extent));
            store.damage(1, offset);
        }
    }
    assert_reads(&tier, &addresses, &values);
}

#[test]
fn misplaced_zeroed_and_missing_blocks_are_damage() {
    let (store, _, mut writer) = in_memory();
    let address = append(&mut writer, &noise(1, 100))[0];
    let block = store.read(1, 0, 4096).unwrap();
    store.append(1, 4096, &block).unwrap();
    store.append(2, 0, &block).unwrap();
    store.append(3, 0, &[0; 4096]).unwrap();
    store.append(4, 0, &[]).unwrap();
    let tier = Tier::open(store).unwrap();
    let lengths = [(1, 8192), (2, 4096), (3, 4096), (4, FILE_BYTES_MAX)];
    tier.recover(&lengths, 5).unwrap();
    for ((file, end), offset) in lengths.into_iter().zip([4096, 0, 0, 0]) {
        let read = tier.read(Address {
            file,
            offset,
            ..address
        });
        assert!(matches!(read, Err(ReadError::Damaged(_))));
        let (_, others) = scan(&tier, file);
        assert!(matches!(&others[..], [Scanned::Damaged(range)] if *range == (offset..end)));
    }
    assert_eq!(tier.statistics().damaged_reads, 4);
}

#[tokio::test]
async fn an_unreadable_block_is_not_damage_and_hides_no_other() {
    let (store, tier, mut writer) = in_memory();
    let values = noise(2500, 1000);
    let addresses = append(&mut writer, &values);
    store.fail_reads(true);
    assert!(matches!(
        tier.load(addresses[0]).await,
        Err(ReadError::Io(..))
    ));
    store.fail_reads(false);
    assert_eq!(tier.load(addresses[0]).await.unwrap().to_vec(), values[0]);

    store.fail_reads_at(1, 100_000);
    let (records, others) = scan(&tier, 1);
    let [Scanned::Unreadable(range, _)] = &others[..] else {
        panic!("{others:?}");
    };
    assert!(range.contains(&100_000) && range.len() < 8192);
    let expected = addresses
        .into_iter()
        .filter(|it| !range.contains(&it.offset));
    assert!(records.iter().map(Record::address).eq(expected));
}
