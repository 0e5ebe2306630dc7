//! Local files, with and without direct I/O and `io_uring`.

use std::fs;

use futures_util::FutureExt;
use tokio::runtime::{Builder, Runtime};

use super::*;
use crate::tier::{LocalFiles, allow_ring};
use crate::wal::{Files, SystemFiles};

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

/// Runs on a thread of its own, since a thread has one ring for life.
fn on_worker(work: impl Future<Output = ()> + Send + 'static) {
    let thread = std::thread::spawn(|| {
        allow_ring();
        runtime().block_on(work);
    });
    thread.join().unwrap();
}

fn has_ring() -> bool {
    let directory = tempfile::tempdir().unwrap();
    SystemFiles.has_direct_io(directory.path()) && io_uring::IoUring::new(1).is_ok()
}

/// By themselves, these tests cover only the thread pool on a machine without a ring.
#[test]
#[ignore = "needs ext4 and io_uring: tests/run faults"]
fn the_ring_reads_on_a_real_disk() {
    assert!(has_ring(), "TMPDIR must be on ext4, and io_uring allowed");
    small_values_need_no_other_thread_where_there_is_a_ring();
    reads_can_be_cancelled_in_flight_and_outlive_their_thread();
    the_pool_takes_over_from_a_ring_that_has_ended();
}

#[test]
fn small_values_need_no_other_thread_where_there_is_a_ring() {
    on_worker(async {
        let directory = tempfile::tempdir().unwrap();
        let store = Arc::new(LocalFiles::new(directory.path().into(), 4));
        let tier = Tier::open(store.clone()).unwrap();
        let values = [noise(300, 700), noise(1, 200_000), vec![vec![7; 200_000]]].concat();
        let addresses = append(&mut tier.writer(FILE_BYTES_MAX), &values);
        for (direct_io, io_uring) in [(true, true), (true, false), (false, true)] {
            store.configure(direct_io, io_uring);
            tier.read(addresses[0]).unwrap();
            let before = tier.statistics().pool_reads;
            let loaded = tier.load_all(&addresses).await.into_iter();
            assert!(tier.memory_bytes() < 300 * 1000 + 2 * 210_000);
            assert!(Vec::from_iter(loaded.map(|it| it.unwrap().to_vec())) == values);
            let expected = if has_ring() && direct_io && io_uring {
                2
            } else {
                302
            };
            assert_eq!(tier.statistics().pool_reads - before, expected);
        }
    });
}

#[test]
fn reads_can_be_cancelled_in_flight_and_outlive_their_thread() {
    on_worker(async {
        let directory = tempfile::tempdir().unwrap();
        let tier = Tier::open(Arc::new(LocalFiles::new(directory.path().into(), 4))).unwrap();
        let values = noise(64, 9000);
        let addresses = append(&mut tier.writer(FILE_BYTES_MAX), &values);
        for (&address, value) in addresses.iter().zip(&values).take(10) {
            assert!(tier.load(address).await.unwrap().to_vec() == *value);
            let mut cancelled = Box::pin(tier.load_all(&addresses));
            (&mut cancelled).now_or_never();
            tokio::task::yield_now().await;
        }
    });
}

#[test]
fn descriptors_are_bounded_and_truncated_files_are_damaged() {
    on_worker(async {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().canonicalize().unwrap();
        let open_files = || {
            let links = fs::read_dir("/proc/self/fd").unwrap().flatten();
            links
                .filter(|it| fs::read_link(it.path()).is_ok_and(|it| it.starts_with(&path)))
                .count()
        };
        fs::write(path.join("7.values"), "not ours").unwrap();
        let tier = Tier::open(Arc::new(LocalFiles::new(path.clone(), 4))).unwrap();
        let addresses = append(&mut tier.writer(4096), &noise(20, 3000));
        assert!(addresses.iter().all(|&it| tier.read(it).is_ok()));
        assert_eq!((tier.files().len(), open_files()), (20, 4));
        let last = fs::File::options()
            .write(true)
            .open(path.join("0000000020.values"));
        last.unwrap().set_len(1000).unwrap();
        assert!(matches!(
            tier.load(addresses[19]).await,
            Err(ReadError::Damaged(_))
        ));
        assert!(addresses.iter().all(|it| tier.remove(it.file).unwrap()));
        assert_eq!(open_files(), 0);
    });
}

#[test]
fn the_pool_takes_over_from_a_ring_that_has_ended() {
    let directory = tempfile::tempdir().unwrap();
    let tier = Tier::open(Arc::new(LocalFiles::new(directory.path().into(), 4))).unwrap();
    let values = noise(3, 700);
    let addresses = append(&mut tier.writer(FILE_BYTES_MAX), &values);
    let thread = std::thread::spawn(move || {
        allow_ring();
        // The first read opens the file, and the second the ring, which ends with its runtime.
        for (address, value) in addresses.into_iter().zip(values) {
            let loaded = runtime().block_on(tier.load(address));
            assert_eq!(loaded.unwrap().to_vec(), value);
        }
    });
    thread.join().unwrap();
}
