//! Storage of the Raft log, in one file with the vote and the committed and purged positions.
//!
//! The file is an 8-byte head (`COTTOPL` and a version) and frames of `{length: u32, crc32: u32, records}`,
//! little-endian, the checksum covering length and records. Each batch is one frame. One thread appends the frames, and
//! syncs all that are queued at once. The whole log is also kept in memory. After each snapshot the log is truncated,
//! by writing a new file and renaming it. After an error the file is rewritten in the same way, until that succeeds. An
//! incomplete frame at the end of the file was never reported as written and is cut off. A damaged log is not opened:
//! `salvage.rs` replaces it first.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Seek};
use std::ops::RangeBounds;
use std::path::Path;
use std::sync::Arc;

use coterie_base::lock::Mutex;
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{LogIdOptionExt, OptionalSend, RaftLogReader};
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot};

use super::files;
use super::network::BATCH_BYTES;
use super::patience::Patience;
use super::types::{LogId, RaftEntry, TypeConfig, Vote};
use super::writer::{Job, Writer, WriterThread};
use crate::transport::endpoint::encode;

pub(super) const NAME: &str = "log";
const HEAD: &[u8; 8] = b"COTTOPL\x02";
const FRAME_HEAD: usize = 8;

/// State of a file of the topology.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Soundness {
    /// It has all that was reported as written.
    Whole,
    /// Its end is bad: torn by a power loss, or damaged later.
    Doubtful,
    /// It has lost something.
    Damaged,
}

#[derive(Clone, Serialize, Deserialize)]
enum Record {
    Vote(Vote),
    Entry(RaftEntry),
    /// Entries from this index on are removed.
    Truncate(u64),
    Committed(Option<LogId>),
    /// Entries up to and including this one are removed.
    Purged(LogId),
}

/// Content of the log file.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct State {
    pub(super) vote: Option<Vote>,
    pub(super) committed: Option<LogId>,
    pub(super) purged: Option<LogId>,
    pub(super) entries: BTreeMap<u64, RaftEntry>,
    /// Number of changes since the start.
    changes: u64,
}

impl State {
    fn apply(&mut self, record: Record) {
        match record {
            Record::Vote(vote) => self.vote = Some(vote),
            Record::Entry(entry) => {
                self.entries.insert(entry.log_id.index, entry);
            }
            Record::Truncate(index) => {
                self.entries.split_off(&index);
            }
            Record::Committed(committed) => self.committed = committed,
            Record::Purged(upto) => {
                self.entries = self.entries.split_off(&(upto.index + 1));
                self.purged = Some(upto);
            }
        }
    }

    /// Applies records, and returns the number of this change.
    fn change(&mut self, records: Vec<Record>) -> u64 {
        records.into_iter().for_each(|record| self.apply(record));
        self.changes += 1;
        self.changes
    }

    pub(super) fn changes(&self) -> u64 {
        self.changes
    }

    /// Returns the bytes of a file with this content.
    pub(super) fn encode(&self) -> Vec<u8> {
        [HEAD.as_slice(), &frame(&self.records())].concat()
    }

    fn records(&self) -> Vec<Record> {
        let mut records = Vec::with_capacity(self.entries.len() + 3);
        records.extend(self.vote.map(Record::Vote));
        records.extend(self.purged.map(Record::Purged));
        records.extend(self.entries.values().cloned().map(Record::Entry));
        records.push(Record::Committed(self.committed));
        records
    }
}

fn frame(records: &[Record]) -> Vec<u8> {
    let body = encode(&records);
    let length = (body.len() as u32).to_le_bytes();
    let mut frame = Vec::with_capacity(FRAME_HEAD + body.len());
    frame.extend_from_slice(&length);
    frame.extend_from_slice(&files::checksum(&[&length, &body]).to_le_bytes());
    frame.extend_from_slice(&body);
    frame
}

/// Returns the length that a frame claims, its checksum, and all bytes after its head.
fn split_frame(bytes: &[u8]) -> Option<(usize, u32, &[u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    let (checksum, rest) = rest.split_first_chunk()?;
    Some((
        u32::from_le_bytes(*length) as usize,
        u32::from_le_bytes(*checksum),
        rest,
    ))
}

fn has_checksum(body: &[u8], checksum: u32) -> bool {
    files::checksum(&[&(body.len() as u32).to_le_bytes(), body]) == checksum
}

/// Returns the body of the frame with which the bytes begin, if it is valid.
fn valid_body(bytes: &[u8]) -> Option<&[u8]> {
    let (length, checksum, rest) = split_frame(bytes)?;
    rest.get(..length)
        .filter(|body| has_checksum(body, checksum))
}

/// Applies the frames up to the first invalid one to `state`. Returns where they end, and what the rest means.
fn replay(bytes: &[u8], state: &mut State) -> (usize, Soundness) {
    if !bytes.starts_with(HEAD) {
        return (0, Soundness::Damaged);
    }
    let mut at = HEAD.len();
    while let Some(body) = valid_body(&bytes[at..]) {
        let Ok(records) = postcard::from_bytes::<Vec<Record>>(body) else {
            return (at, Soundness::Damaged);
        };
        records.into_iter().for_each(|record| state.apply(record));
        at += FRAME_HEAD + body.len();
    }
    let Some((length, checksum, rest)) = split_frame(&bytes[at..]) else {
        return (at, Soundness::Whole);
    };
    // A damaged length can reach past the end too, just like that of an incomplete frame.
    let has_valid = has_checksum(rest, checksum)
        || (0..rest.len()).any(|from| valid_body(&rest[from..]).is_some());
    let soundness = match length > rest.len() {
        _ if has_valid => Soundness::Damaged,
        true => Soundness::Whole,
        // The first frame may be the whole log, which is never torn since it is renamed into place.
        false if at == HEAD.len() && rest.iter().any(|byte| *byte != 0) => Soundness::Damaged,
        false => Soundness::Doubtful,
    };
    (at, soundness)
}

/// Reads as much of the log in a directory as is sound.
pub(super) fn salvage(directory: &Path) -> io::Result<(State, Soundness)> {
    let bytes = match std::fs::read(directory.join(NAME)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        bytes => bytes?,
    };
    let mut state = State::default();
    let (_, soundness) = replay(&bytes, &mut state);
    Ok((state, soundness))
}

fn damaged(at: usize) -> io::Error {
    let message = format!("the topology's log is damaged at byte {at}, before its end");
    io::Error::new(io::ErrorKind::InvalidData, message)
}

/// Storage of the Raft log. Clones share the same log.
#[derive(Clone)]
pub(super) struct LogStore {
    state: Arc<Mutex<State>>,
    writer: mpsc::Sender<Job>,
}

impl LogStore {
    /// Opens or creates the log in a directory.
    pub(super) fn open(
        directory: &Path,
        patience: Arc<Patience>,
    ) -> io::Result<(LogStore, WriterThread)> {
        let path = directory.join(NAME);
        if !path.exists() {
            files::replace(&path, HEAD)?;
        }
        let bytes = files::read_synced(&path)?;
        if !bytes.starts_with(HEAD) {
            let message = format!(
                "{} is not a topology log that this version can read",
                path.display()
            );
            return Err(io::Error::new(io::ErrorKind::InvalidData, message));
        }
        let mut state = State::default();
        let (end, soundness) = replay(&bytes, &mut state);
        if soundness == Soundness::Damaged {
            return Err(damaged(end));
        }
        let mut file = File::options().write(true).open(&path)?;
        files::make_private(&file);
        if end < bytes.len() {
            tracing::warn!(path = %path.display(), bytes = bytes.len() - end, "truncated an incomplete record at the end of the topology's log");
            file.set_len(end as u64)?;
            file.sync_all()?;
        }
        file.seek(io::SeekFrom::End(0))?;
        let state = Arc::new(Mutex::new(state));
        let writer = Writer {
            path,
            file,
            is_doubtful: false,
            written: 0,
            state: Arc::clone(&state),
            patience,
        };
        let (writer, thread) = writer.start()?;
        Ok((LogStore { state, writer }, thread))
    }

    /// Whether nothing was ever written to the log.
    pub(super) fn is_empty(&self) -> bool {
        let state = self.state.lock();
        state.vote.is_none() && state.entries.is_empty() && state.purged.is_none()
    }

    /// Applies records and waits until they are on the disk: appended to the file, or with `anew` in a rewritten one.
    async fn save(&self, records: Vec<Record>, anew: bool) -> io::Result<()> {
        let frame = (!anew).then(|| frame(&records));
        let number = self.state.lock().change(records);
        let (done, result) = oneshot::channel();
        let sent = self
            .writer
            .send(Job {
                number,
                frame,
                done,
            })
            .await;
        sent.map_err(|_| io::ErrorKind::BrokenPipe)?;
        result.await.map_err(|_| io::ErrorKind::BrokenPipe)?
    }
}

/// Reads the log. It must not keep the writer alive: a task that replicates may outlast the shutdown.
pub(super) struct LogReader {
    state: Arc<Mutex<State>>,
}

impl RaftLogReader<TypeConfig> for LogReader {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + std::fmt::Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<RaftEntry>> {
        let state = self.state.lock();
        Ok(state
            .entries
            .range(range)
            .map(|(_, entry)| entry.clone())
            .collect())
    }

    /// Returns the entries of one call: as many as fit into [`BATCH_BYTES`], or a larger one alone.
    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> io::Result<Vec<RaftEntry>> {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        for (_, entry) in self.state.lock().entries.range(start..end) {
            bytes += postcard::serialized_size(entry).map_err(io::Error::other)?;
            if bytes > BATCH_BYTES && !batch.is_empty() {
                break;
            }
            batch.push(entry.clone());
        }
        Ok(batch)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.state.lock().vote)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogReader;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let state = self.state.lock();
        let last = state.entries.values().next_back().map(|entry| entry.log_id);
        Ok(LogState {
            last_purged_log_id: state.purged,
            last_log_id: last.or(state.purged),
        })
    }

    async fn get_log_reader(&mut self) -> LogReader {
        LogReader {
            state: Arc::clone(&self.state),
        }
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.save(vec![Record::Vote(*vote)], false).await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        // Synced as well: a node that has told others of an epoch must not fall back behind it after a restart.
        self.save(vec![Record::Committed(committed)], false).await
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.state.lock().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = RaftEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        // A leader replicates entries once this returns. `salvage.rs` relies on it having them on its disk by then.
        let records = entries.into_iter().map(Record::Entry).collect();
        self.save(records, false).await?;
        callback.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.save(vec![Record::Truncate(last.next_index())], false)
            .await
    }

    async fn purge(&mut self, log_id: LogId) -> io::Result<()> {
        self.save(vec![Record::Purged(log_id)], true).await
    }
}

#[cfg(test)]
mod tests {
    use coterie_protocol::NodeId;
    use openraft::EntryPayload;
    use openraft::vote::RaftLeaderId;

    use super::super::types::LeaderId;
    use super::*;
    use crate::topology::{Amendment, Change, Entries, Topic};

    fn id(index: u64) -> LogId {
        LogId::new(LeaderId::new(1, NodeId::default()), index)
    }

    fn entry(index: u64) -> Record {
        Record::Entry(RaftEntry {
            log_id: id(index),
            payload: EntryPayload::Blank,
        })
    }

    /// Returns the observable parts of a state.
    fn seen(state: &State) -> (Option<Vote>, Option<LogId>, Option<LogId>, Vec<u64>) {
        let entries = state.entries.keys().copied().collect();
        (state.vote, state.committed, state.purged, entries)
    }

    /// Returns the frames of a node that votes, appends, commits, truncates and appends again.
    fn frames() -> Vec<Vec<Record>> {
        vec![
            vec![Record::Vote(Vote::new(1, NodeId::default()))],
            vec![entry(1), entry(2), entry(3)],
            vec![Record::Committed(Some(id(2)))],
            vec![Record::Truncate(3)],
            vec![entry(3)],
            vec![Record::Vote(Vote::new(2, NodeId::default()))],
            vec![Record::Purged(id(1))],
        ]
    }

    fn file(frames: &[Vec<Record>]) -> Vec<u8> {
        let frames: Vec<u8> = frames.iter().flat_map(|records| frame(records)).collect();
        [HEAD.as_slice(), &frames].concat()
    }

    fn state_of(frames: &[Vec<Record>]) -> State {
        let mut state = State::default();
        let records = frames.iter().flatten().cloned();
        records.for_each(|record| state.apply(record));
        state
    }

    #[test]
    fn a_file_cut_anywhere_has_all_whole_frames_before_the_cut() {
        let frames = frames();
        let whole = file(&frames);
        for cut in HEAD.len()..=whole.len() {
            let complete = (0..=frames.len())
                .rfind(|&count| file(&frames[..count]).len() <= cut)
                .unwrap();
            let mut state = State::default();
            let (end, soundness) = replay(&whole[..cut], &mut state);
            assert_eq!(soundness, Soundness::Whole);
            assert_eq!(end, file(&frames[..complete]).len());
            assert_eq!(seen(&state), seen(&state_of(&frames[..complete])));
        }
    }

    #[test]
    fn no_flipped_bit_passes_for_a_torn_end() {
        let frames = frames();
        let last = file(&frames[..frames.len() - 1]).len();
        for (whole, last) in [
            (file(&frames), last),
            (state_of(&frames).encode(), usize::MAX),
        ] {
            for bit in 0..whole.len() * 8 {
                let mut bytes = whole.clone();
                bytes[bit / 8] ^= 1 << (bit % 8);
                let least = if bit / 8 < last {
                    Soundness::Damaged
                } else {
                    Soundness::Doubtful
                };
                assert!(
                    replay(&bytes, &mut State::default()).1 >= least,
                    "bit {bit}"
                );
            }
        }
    }

    #[tokio::test]
    async fn entries_are_replicated_in_batches_and_a_larger_one_alone() {
        let directory = tempfile::tempdir().unwrap();
        let (mut log, thread) = LogStore::open(directory.path(), Arc::default()).unwrap();
        let entries = (0..).zip([1, 1, 1, 3, 1]).map(|(index, thirds)| {
            let value = vec![0; BATCH_BYTES / 3 * thirds];
            let entries = Entries::from([((Topic::Library, Vec::new()), value)]);
            let change = Change::Amend(Amendment {
                id: 1,
                base: 0,
                entries,
            });
            Record::Entry(RaftEntry {
                log_id: id(index),
                payload: EntryPayload::Normal(change),
            })
        });
        log.save(entries.collect(), false).await.unwrap();
        let mut reader = log.get_log_reader().await;
        drop(log);
        thread.join().unwrap();
        for (start, count) in [(0, 2), (2, 1), (3, 1), (4, 1)] {
            let batch = reader.limited_get_log_entries(start, 5).await.unwrap();
            assert_eq!((batch[0].log_id, batch.len()), (id(start), count));
        }
    }

    /// Simulates a full disk, or a process without free file descriptors: neither appending nor creating a file works
    /// for a while.
    #[tokio::test]
    async fn what_can_t_be_written_at_once_is_written_later() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("log");
        files::replace(&path, HEAD).unwrap();
        let patience = Arc::new(Patience::default());
        let state = Arc::new(Mutex::new(State::default()));
        let writer = Writer {
            // Opened read-only, so that appending fails.
            file: File::open(&path).unwrap(),
            path,
            is_doubtful: false,
            written: 0,
            state: Arc::clone(&state),
            patience: Arc::clone(&patience),
        };
        let (writer, thread) = writer.start().unwrap();
        let log = LogStore { state, writer };
        // A directory at the path of the temporary file makes rewriting fail.
        let obstacle = directory.path().join("log.new");
        std::fs::create_dir(&obstacle).unwrap();
        let all: Vec<Record> = frames().into_iter().flatten().collect();
        let (first, rest) = all.split_first().unwrap();
        let saving = tokio::spawn({
            let (log, first) = (log.clone(), first.clone());
            async move { log.save(vec![first], false).await }
        });
        while !patience.is_stuck() {
            tokio::time::sleep(std::time::Duration::from_millis(1)).await;
        }
        assert!(!saving.is_finished());
        std::fs::remove_dir(&obstacle).unwrap();
        saving.await.unwrap().unwrap();
        assert!(!patience.is_stuck());
        for record in rest {
            log.save(vec![record.clone()], false).await.unwrap();
        }
        drop(log);
        thread.join().unwrap();
        let (log, _) = LogStore::open(directory.path(), Arc::default()).unwrap();
        assert_eq!(seen(&log.state.lock()), seen(&state_of(&frames())));
    }

    #[tokio::test]
    async fn what_was_saved_is_there_when_it_is_opened_again() {
        let directory = tempfile::tempdir().unwrap();
        let expected = state_of(&frames());
        let (log, thread) = LogStore::open(directory.path(), Arc::default()).unwrap();
        assert!(log.is_empty());
        for record in frames().into_iter().flatten() {
            let anew = matches!(record, Record::Purged(_));
            log.save(vec![record], anew).await.unwrap();
        }
        drop(log);
        thread.join().unwrap();
        // An incomplete frame at the end is cut off, and the next record is written in its place.
        let path = directory.path().join("log");
        let mut bytes = std::fs::read(&path).unwrap();
        bytes.extend_from_slice(&frame(&[entry(9)])[..20]);
        std::fs::write(&path, bytes).unwrap();
        for turn in 0..2 {
            let (log, thread) = LogStore::open(directory.path(), Arc::default()).unwrap();
            let entries = (2..4 + turn).collect::<Vec<_>>();
            assert_eq!(seen(&log.state.lock()).3, entries);
            assert_eq!(seen(&log.state.lock()).0, expected.vote);
            log.save(vec![entry(4 + turn)], false).await.unwrap();
            drop(log);
            thread.join().unwrap();
        }
    }
}
