//! Compression of small values.

use super::*;
use crate::tier::dictionary::{CACHED_MAX, Dictionary, FILES_MIN, SAMPLE_BYTES};

fn orders(ids: std::ops::Range<usize>) -> Vec<Vec<u8>> {
    let order = |id: usize| {
        let (customer, cents) = (id * 7919 % 100_003, id * 31 % 9973);
        format!(
            "order={id}&customer={customer}&cents={cents}&currency=EUR&status=awaiting-payment\
             &shipping=express&warehouse=north&gift-wrapping=false&channel=mobile-application"
        )
    };
    ids.map(|id| order(id).into_bytes()).collect()
}

#[tokio::test]
async fn a_dictionary_is_trained_and_stays_with_its_files() {
    let (store, tier, mut writer) = in_memory();
    let before = append(&mut writer, &orders(0..SAMPLE_BYTES / 140));
    assert_eq!(tier.statistics().dictionaries, 1);
    let values = orders(50_000..50_020);
    let addresses = append(&mut writer, &values);
    assert!(
        addresses[0].size * 3 < before[0].size * 2,
        "{:?} {:?}",
        addresses[0],
        before[0]
    );
    let file = addresses[0].file;
    let restarted = || Tier::open(store.clone()).unwrap();
    let relocate = |tier: Arc<Tier>| {
        tier.writer(FILE_BYTES_MAX)
            .relocate(&scan(&tier, file).0)
            .unwrap()
    };
    let with_same_dictionary = relocate(tier);
    let without_dictionary = relocate(restarted());

    store.damage(file, 100);
    let tier = restarted();
    for (&address, value) in addresses.iter().zip(&values) {
        assert_eq!(tier.load(address).await.unwrap().to_vec(), *value);
    }
    assert_eq!(tier.statistics().pool_reads, 1);
    store.damage(file, (32 << 10) + 100);
    assert!(matches!(
        restarted().read(addresses[0]),
        Err(ReadError::Damaged(_))
    ));
    assert!(matches!(
        relocate(restarted())[0],
        Err(ReadError::Damaged(_))
    ));
    store.fail_reads_at(file, 100);
    assert!(matches!(
        restarted().read(addresses[0]),
        Err(ReadError::Io(..))
    ));

    store.remove(file).unwrap();
    for moved in [with_same_dictionary, without_dictionary] {
        assert_reads(
            &restarted(),
            &Vec::from_iter(moved.into_iter().flatten()),
            &values,
        );
    }
}

#[test]
fn a_dictionary_expires_and_the_next_has_none_of_its_values() {
    const SECRET: &[u8] = b"&password=of-a-former-customer";
    let (store, tier, mut writer) = in_memory();
    let mut deleted = orders(0..SAMPLE_BYTES / 140);
    deleted.iter_mut().for_each(|it| it.extend(SECRET));
    append(&mut writer, &deleted);
    let new_file_has_secret = |writer: &mut Writer| {
        writer.close();
        let last = append(writer, &orders(0..1))[0];
        let bytes = store.read(last.file, 0, last.offset as usize).unwrap();
        bytes.windows(SECRET.len()).any(|it| it == SECRET)
    };
    assert!((0..FILES_MIN).all(|_| new_file_has_secret(&mut writer)));
    assert!(!new_file_has_secret(&mut writer));
    append(&mut writer, &orders(0..SAMPLE_BYTES / 140));
    assert_eq!(tier.statistics().dictionaries, 2);
    assert!(!new_file_has_secret(&mut writer));
}

#[test]
fn incompressible_values_pause_compression_until_others_come() {
    let (_, tier, mut writer) = in_memory();
    append(&mut writer, &noise(1100, 1000));
    assert_eq!(tier.statistics().dictionaries, 0);
    let addresses = append(&mut writer, &vec![vec![7; 1000]; 100]);
    let plain = addresses.iter().filter(|it| it.size > 1000).count();
    assert!((1..13).contains(&plain), "{plain}");
}

/// Appends a value to a new file, with itself as the dictionary.
fn append_with_dictionary(tier: &Arc<Tier>, value: &[u8]) -> Address {
    *tier.dictionaries.current.lock() = Dictionary::new(value.to_vec()).map(Arc::new);
    let address = append(&mut tier.writer(FILE_BYTES_MAX), &[value.to_vec()])[0];
    assert!((address.size as usize) < value.len());
    address
}

#[test]
fn a_scan_marks_a_file_whose_dictionary_is_damaged() {
    let (store, tier, _) = in_memory();
    for (offset, has_failed) in [(100, true), (20_000, false), ((32 << 10) + 100, true)] {
        let address = append_with_dictionary(&tier, &noise(1, 500)[0]);
        store.damage(address.file, offset);
        assert_eq!(scan(&tier, address.file).0.len(), 1);
        let file = tier.files().pop().unwrap();
        assert_eq!(file.has_failed, has_failed);
        assert_eq!(file.dictionary_bytes, address.offset);
        assert!(tier.sync().unwrap().contains(&(file.id, file.bytes)));
    }
}

#[test]
fn an_evicted_dictionary_is_read_again() {
    let (_, tier, _) = in_memory();
    let values = noise(CACHED_MAX + 1, 500);
    let addresses = Vec::from_iter(values.iter().map(|it| append_with_dictionary(&tier, it)));
    assert!(addresses.iter().all(|&it| tier.read(it).is_ok()));
    assert!(tier.dictionaries.cached(&tier.pin(1).unwrap()).is_none());
    assert_reads(&tier, &addresses, &values);
}
