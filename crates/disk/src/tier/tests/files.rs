//! The life of files and of loaded values.

use std::io::ErrorKind;
use std::time::Duration;

use super::*;

#[test]
fn files_keep_to_their_size_and_scans_find_every_record() {
    let (_, tier, _) = in_memory();
    let mut writer = tier.writer(8192);
    let mut values = Vec::from_iter((4050..4100).flat_map(|length| noise(1, length)));
    values.extend([vec![], vec![1; 1 << 20]]);
    let addresses = append(&mut writer, &values);
    assert_reads(&tier, &addresses, &values);
    let mut found = Vec::new();
    for file in tier.files() {
        let (records, others) = scan(&tier, file.id);
        assert!(
            file.bytes <= 8192 && others.is_empty(),
            "{file:?} {others:?}"
        );
        found.extend(records.iter().map(Record::address));
    }
    assert_eq!(found, addresses);
    let large = noise(1, 20_000);
    assert_reads(&tier, &append(&mut writer, &large), &large);
    let too_large = vec![0; crate::tier::address::RECORD_BYTES_MAX];
    assert_eq!(
        writer.append(&[(b"k", &too_large)]).unwrap_err().kind(),
        ErrorKind::InvalidInput
    );
}

#[test]
fn recovery_keeps_exactly_what_was_synced_and_listed() {
    let (store, tier, mut writer) = in_memory();
    let values = noise(10, 1000);
    let addresses = append(&mut writer, &values);
    let listed = tier.sync().unwrap();
    append(&mut writer, &values);
    append(&mut tier.writer(FILE_BYTES_MAX), &values);
    store.sync(2).unwrap();
    store.lose_power();

    let tier = Tier::open(store.clone()).unwrap();
    let missing = tier.recover(&[(5, 4096)], 9).unwrap_err();
    assert!(missing.to_string().contains("value file 5"));
    assert_eq!(store.list().unwrap().len(), 2);
    tier.recover(&listed, 9).unwrap();
    assert_eq!(store.list().unwrap().len(), 1);
    assert_reads(&tier, &addresses, &values);
    let (records, others) = scan(&tier, 1);
    assert_eq!((records.len(), others.len()), (10, 0));
    assert_eq!(append(&mut tier.writer(FILE_BYTES_MAX), &values)[0].file, 9);
}

#[test]
fn a_full_store_keeps_earlier_records_and_gets_no_empty_files() {
    let (store, tier, mut writer) = in_memory();
    let values = noise(1, 1000);
    let addresses = append(&mut writer, &values);
    store.set_capacity(Some(5000));
    for _ in 0..3 {
        assert_eq!(
            writer.append(&[(b"k", b"v")]).unwrap_err().kind(),
            ErrorKind::StorageFull
        );
    }
    assert_eq!(tier.sync().unwrap(), [(1, 4096)]);
    assert_eq!(store.list().unwrap().len(), 1);
    assert_reads(&tier, &addresses, &values);
    store.set_capacity(None);
    assert_reads(&tier, &append(&mut writer, &values), &values);
}

#[test]
fn bytes_whose_sync_has_failed_never_count_as_durable() {
    let (store, tier, mut writer) = in_memory();
    append(&mut writer, &noise(1, 10));
    tier.sync().unwrap();
    append(&mut writer, &noise(1, 10));
    store.fail_syncs(true);
    tier.sync().unwrap_err();
    store.fail_syncs(false);
    append(&mut writer, &noise(1, 10));
    assert_eq!(tier.sync().unwrap(), [(1, 4096), (2, 4096)]);
    assert!(tier.files()[0].has_failed);
}

#[tokio::test(start_paused = true)]
async fn a_file_stays_while_it_is_written_pinned_or_read() {
    let (store, tier, mut writer) = in_memory();
    let address = append(&mut writer, &noise(1, 10))[0];
    assert!(!tier.remove(1).unwrap());
    let pin = tier.pin(1);
    writer.close();
    assert!(!tier.remove(1).unwrap());
    drop(pin);
    store.set_delay(Duration::from_secs(2));
    let mut load = Box::pin(tier.load(address));
    tokio::time::timeout(Duration::from_secs(1), &mut load)
        .await
        .unwrap_err();
    assert!(!tier.remove(1).unwrap());
    drop(load);
    assert!(tier.remove(1).unwrap());
    assert!(store.list().unwrap().is_empty());
    assert!(matches!(
        tier.load(address).await,
        Err(ReadError::Removed(_))
    ));
}

#[test]
fn the_cache_keeps_values_in_use_and_a_bounded_number_of_others() {
    let (_, tier, mut writer) = in_memory();
    let values = noise(800, 1000);
    let addresses = append(&mut writer, &values);
    tier.set_cache_bytes(100_000);
    let held = tier.read(addresses[0]).unwrap();
    assert_reads(&tier, &addresses, &values);
    assert_eq!(tier.statistics().reads, 800);
    assert!((50_000..102_000).contains(&tier.memory_bytes()));
    tier.clear_cache();
    assert_eq!(tier.loaded(addresses[0]).unwrap().key(), b"key");
    drop(held);
    assert!(tier.loaded(addresses[0]).is_none());
    assert_eq!(tier.memory_bytes(), 0);
}
