//! Tests that a [`ValueStore`] keeps its contract.

use std::io::{self, ErrorKind};
use std::ops::Range;
use std::panic::resume_unwind;
use std::thread;

use futures_util::future::join_all;

use super::local::allow_ring;
use super::value_store::{BLOCK_BYTES, ValueStore};

/// A rule that a store has broken.
#[derive(Debug, thiserror::Error)]
#[error("the store breaks the rule that {rule}: {cause}")]
#[non_exhaustive]
pub struct Violation {
    /// The rule, in words.
    pub rule: &'static str,
    /// The store's error, or a description of its wrong answer.
    pub cause: io::Error,
}

/// Checks an empty store by writing a few megabytes, and leaves it empty if it passes. Blocks the calling thread.
///
/// `restart` closes the store and opens it again. Durability is tested only as far as `restart` discards whatever a
/// power loss could discard. A full store is not tested.
///
/// # Errors
/// The first rule that the store breaks.
pub fn check<S: ValueStore>(
    store: S,
    restart: impl FnOnce(S) -> io::Result<S>,
) -> Result<(), Violation> {
    check_before_restart(&store)?;
    check_after_restart(&rule("a store can be opened again", restart(store))?)
}

/// The file that most checks use, and the ends of its appends.
const FILE: u32 = 1;
const ENDS: [usize; 4] = [BLOCK_BYTES, 4 * BLOCK_BYTES, 300 * BLOCK_BYTES, LENGTH];
const LENGTH: usize = 301 * BLOCK_BYTES;

fn rule<T>(rule: &'static str, outcome: io::Result<T>) -> Result<T, Violation> {
    outcome.map_err(|cause| Violation { rule, cause })
}

fn check_before_restart(store: &dyn ValueStore) -> Result<(), Violation> {
    rule("a new store is empty", lists(store, &[]))?;
    rule("appended bytes are readable at once", appends(store))?;
    rule("any range is readable", reads(store))?;
    let beyond = fails(
        store,
        FILE,
        LENGTH - 1..LENGTH + 1,
        ErrorKind::UnexpectedEof,
    )
    .and_then(|()| {
        fails(
            store,
            FILE,
            2 * LENGTH..2 * LENGTH + 1,
            ErrorKind::UnexpectedEof,
        )
    });
    rule("a read beyond the end fails", beyond)?;
    rule(
        "a missing file is not found",
        fails(store, 2, 0..1, ErrorKind::NotFound),
    )?;
    rule(
        "files are listed with their lengths",
        lists(store, &[(FILE, LENGTH as u64)]),
    )?;
    rule("started reads return the same bytes", starts_reads(store))?;
    rule(
        "a removed file is gone",
        append(store, 2, 0..BLOCK_BYTES).and_then(|()| removes(store, 2)),
    )?;
    rule(
        "files are independent, also across threads",
        works_concurrently(store),
    )?;
    let synced = store
        .sync(FILE)
        .and_then(|()| append(store, FILE, LENGTH..LENGTH + BLOCK_BYTES));
    rule("a synced file takes further appends", synced)
}

fn check_after_restart(store: &dyn ValueStore) -> Result<(), Violation> {
    let survivors = reads(store).and_then(|()| {
        let files = store.list()?;
        match files.iter().any(|it| it.0 == FILE && it.1 >= LENGTH as u64) {
            true => Ok(files),
            false => Err(io::Error::other(format!("it lists {files:?}"))),
        }
    });
    for (file, _) in rule("synced bytes survive a restart", survivors)? {
        rule("a removed file is gone", removes(store, file))?;
    }
    // A node forgets the numbers that it has used since its last checkpoint.
    let reused = appends(store).and_then(|()| removes(store, FILE));
    rule(
        "the number of a removed file is free after a restart",
        reused,
    )
}

/// Returns bytes that depend on the file and the offset.
fn contents(file: u32, range: Range<usize>) -> Vec<u8> {
    let byte = |offset: usize| {
        let mixed = ((u64::from(file) << 28) | offset as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        (mixed.wrapping_mul(mixed >> 32) >> 56) as u8
    };
    range.map(byte).collect()
}

fn append(store: &dyn ValueStore, file: u32, range: Range<usize>) -> io::Result<()> {
    store.append(file, range.start as u64, &contents(file, range))
}

fn compare(bytes: &[u8], file: u32, range: Range<usize>) -> io::Result<()> {
    match bytes == contents(file, range.clone()) {
        true => Ok(()),
        false => Err(io::Error::other(format!(
            "bytes {range:?} of file {file} differ"
        ))),
    }
}

fn read(store: &dyn ValueStore, file: u32, range: Range<usize>) -> io::Result<()> {
    compare(
        &store.read(file, range.start as u64, range.len())?,
        file,
        range,
    )
}

fn fails(
    store: &dyn ValueStore,
    file: u32,
    range: Range<usize>,
    expected: ErrorKind,
) -> io::Result<()> {
    match store
        .read(file, range.start as u64, range.len())
        .map(|bytes| bytes.len())
    {
        Err(error) if error.kind() == expected => Ok(()),
        other => Err(io::Error::other(format!(
            "a read gives {other:?} instead of {expected:?}"
        ))),
    }
}

fn lists(store: &dyn ValueStore, expected: &[(u32, u64)]) -> io::Result<()> {
    match store.list()? {
        files if files == expected => Ok(()),
        files => Err(io::Error::other(format!(
            "it lists {files:?} instead of {expected:?}"
        ))),
    }
}

fn appends(store: &dyn ValueStore) -> io::Result<()> {
    let mut start = 0;
    for end in ENDS {
        append(store, FILE, start..end)?;
        read(store, FILE, start..end)?;
        start = end;
    }
    Ok(())
}

/// Returns ranges around the borders of sectors, blocks and appends.
fn ranges() -> Vec<Range<usize>> {
    let mut ranges = vec![0..1, 1..ENDS[1] + 1, LENGTH - 1..LENGTH];
    for border in [512, 2 * BLOCK_BYTES, ENDS[0], ENDS[1], ENDS[2]] {
        ranges.extend([
            border - 100..border,
            border - 1..border + 1,
            border..border + 1000,
        ]);
    }
    ranges
}

fn reads(store: &dyn ValueStore) -> io::Result<()> {
    ranges()
        .into_iter()
        .try_for_each(|range| read(store, FILE, range))?;
    read(store, FILE, 0..LENGTH)
}

/// Starts many reads at once on a thread like a worker, and cancels as many.
fn starts_reads(store: &dyn ValueStore) -> io::Result<()> {
    let read = |range: Range<usize>| async move {
        drop(store.start_read(FILE, 0, BLOCK_BYTES));
        match store.start_read(FILE, range.start as u64, range.len()) {
            Some(pending) => compare(&pending.await?, FILE, range),
            None => Ok(()),
        }
    };
    let work = || -> io::Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        allow_ring();
        let all = join_all(ranges().into_iter().cycle().take(300).map(read));
        runtime.block_on(all).into_iter().collect()
    };
    thread::scope(|scope| join(scope.spawn(work)))
}

fn join(thread: thread::ScopedJoinHandle<'_, io::Result<()>>) -> io::Result<()> {
    thread.join().unwrap_or_else(|panic| resume_unwind(panic))
}

fn removes(store: &dyn ValueStore, file: u32) -> io::Result<()> {
    store.remove(file)?;
    fails(store, file, 0..1, ErrorKind::NotFound)?;
    if store.list()?.iter().any(|it| it.0 == file) {
        return Err(io::Error::other(format!("it still lists file {file}")));
    }
    store.remove(file)
}

fn works_concurrently(store: &dyn ValueStore) -> io::Result<()> {
    let files = [3, 4, (1 << 16) + FILE, u32::MAX];
    files
        .iter()
        .try_for_each(|&file| append(store, file, 0..BLOCK_BYTES))?;
    let work = |own: u32| -> io::Result<()> {
        for (block, other) in (1..).zip(files) {
            append(store, own, block * BLOCK_BYTES..(block + 1) * BLOCK_BYTES)?;
            read(store, other, 0..BLOCK_BYTES)?;
            read(store, own, 0..(block + 1) * BLOCK_BYTES)?;
        }
        store.sync(files[0])
    };
    thread::scope(|scope| {
        let threads = files.map(|file| scope.spawn(move || work(file)));
        threads.into_iter().try_for_each(join)
    })?;
    for file in files {
        read(store, file, 0..BLOCK_BYTES)?;
        removes(store, file)?;
    }
    lists(store, &[(FILE, LENGTH as u64)])
}
