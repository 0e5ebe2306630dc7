//! Cache of scripts by their digests (`SCRIPT LOAD`, `EVALSHA`), and time limits for running scripts.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use coterie_base::lock::Mutex;
use hashbrown::HashMap;

use crate::Digest;

/// Maximum number of scripts cached by `EVAL`, of which the least recently used are evicted. Scripts that were
/// loaded explicitly stay.
const EXECUTED_MAX: usize = 500;
/// The memory of a cached script besides its text.
const ENTRY_BYTES: usize = 160;
/// A script is stopped after this multiple of its time limit.
const STOPPED_AFTER: u32 = 2;

/// Cached scripts, and the state of `SCRIPT KILL`.
#[derive(Default)]
pub struct Scripts {
    known: Mutex<Known>,
    /// Number of running scripts that have exceeded their time limit.
    late: AtomicUsize,
    killed: AtomicBool,
    evicted: AtomicU64,
}

#[derive(Default)]
struct Known {
    /// Sources, and whether they were loaded explicitly.
    texts: HashMap<Digest, (Arc<[u8]>, bool)>,
    /// Scripts that were not loaded explicitly, the least recently used first.
    executed: VecDeque<Digest>,
    bytes: usize,
    /// The memory above which scripts are evicted, and no more may be loaded.
    limit: Option<usize>,
}

impl Known {
    fn allocated_bytes(&self) -> usize {
        self.bytes + self.texts.len() * ENTRY_BYTES
    }

    fn has_room_for(&self, bytes: usize) -> bool {
        (self.limit).is_none_or(|limit| self.allocated_bytes() + bytes <= limit)
    }
}

/// A running script. Dropped when it ends.
pub struct Watched {
    scripts: Arc<Scripts>,
    limit: Duration,
    began: Instant,
    is_late: AtomicBool,
}

impl Scripts {
    /// Returns the source of a script, if it is cached.
    pub fn get(&self, name: Digest) -> Option<Arc<[u8]>> {
        let mut known = self.known.lock();
        let (text, is_loaded) = known.texts.get(&name).cloned()?;
        // Scripts in frequent use are found at the end.
        if !is_loaded && let Some(at) = known.executed.iter().rposition(|other| *other == name) {
            known.executed.remove(at);
            known.executed.push_back(name);
        }
        Some(text)
    }

    /// Caches a script. With `is_loaded`, it stays until the cache is cleared.
    pub fn add(&self, name: Digest, text: &[u8], is_loaded: bool) -> Arc<[u8]> {
        let mut known = self.known.lock();
        if is_loaded {
            known.executed.retain(|other| *other != name);
        }
        if let Some((text, was_loaded)) = known.texts.get_mut(&name) {
            *was_loaded |= is_loaded;
            return text.clone();
        }
        self.evict(&mut known, EXECUTED_MAX - usize::from(!is_loaded), text);
        let text: Arc<[u8]> = text.into();
        known.bytes += text.len();
        known.texts.insert(name, (text.clone(), is_loaded));
        known.executed.extend((!is_loaded).then_some(name));
        text
    }

    /// Evicts executed scripts until at most `count` are left, and a text fits.
    fn evict(&self, known: &mut Known, count: usize, text: &[u8]) {
        while (known.executed.len() > count || !known.has_room_for(text.len()))
            && let Some(oldest) = known.executed.pop_front()
        {
            known.bytes -= known.texts.remove(&oldest).map_or(0, |it| it.0.len());
            self.evicted.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns whether a script is loaded already, or fits beside those that are.
    pub fn may_load(&self, name: Digest, text: &[u8]) -> bool {
        let known = self.known.lock();
        let executed = known.executed.iter().filter_map(|it| known.texts.get(it));
        let evictable: usize = executed.map(|it| it.0.len() + ENTRY_BYTES).sum();
        let needed = known.allocated_bytes() - evictable + text.len();
        known.limit.is_none_or(|it| needed <= it) || known.texts.get(&name).is_some_and(|it| it.1)
    }

    pub fn set_limit(&self, bytes: usize) {
        self.known.lock().limit = Some(bytes);
    }

    pub fn allocated_bytes(&self) -> usize {
        self.known.lock().allocated_bytes()
    }

    /// Returns the source of each cached script, and whether it was loaded explicitly. The others are in their order.
    pub fn sources(&self) -> Vec<(Vec<u8>, bool)> {
        let known = self.known.lock();
        let executed = known
            .executed
            .iter()
            .filter_map(|name| known.texts.get(name));
        let loaded = known.texts.values().filter(|(_, is_loaded)| *is_loaded);
        executed
            .chain(loaded)
            .map(|(text, is_loaded)| (text.to_vec(), *is_loaded))
            .collect()
    }

    /// Removes all scripts from the cache.
    pub fn clear(&self) {
        let mut known = self.known.lock();
        *known = Known {
            limit: known.limit,
            ..Known::default()
        };
    }

    /// Number of cached scripts, and the total length of their sources in bytes.
    pub fn usage(&self) -> (usize, usize) {
        let known = self.known.lock();
        (known.texts.len(), known.bytes)
    }

    /// Number of scripts that have left the cache to make room, since the start.
    pub fn evicted(&self) -> u64 {
        self.evicted.load(Ordering::Relaxed)
    }

    /// Starts to watch a script, which counts as slow after `limit`.
    pub fn watch(self: &Arc<Self>, limit: Duration) -> Watched {
        Watched {
            scripts: self.clone(),
            limit,
            began: Instant::now(),
            is_late: AtomicBool::new(false),
        }
    }

    /// Whether a running script has exceeded its time limit.
    #[inline]
    pub fn is_busy(&self) -> bool {
        self.late.load(Ordering::Relaxed) > 0
    }

    /// Stops all scripts that have exceeded their time limit. Returns whether there are any.
    pub fn kill(&self) -> bool {
        let is_busy = self.is_busy();
        if is_busy {
            self.killed.store(true, Ordering::Release);
        }
        is_busy
    }
}

impl Watched {
    /// Returns an error with its text if the script has to stop. The `excused` part of its time does not count.
    pub fn may_go_on(&self, excused: Duration) -> Result<(), &'static str> {
        let elapsed = self.began.elapsed().saturating_sub(excused);
        if elapsed < self.limit {
            return Ok(());
        }
        if !self.is_late.swap(true, Ordering::Relaxed) {
            self.scripts.late.fetch_add(1, Ordering::Relaxed);
            tracing::warn!(
                milliseconds = elapsed.as_millis() as u64,
                "a script exceeds its time limit: SCRIPT KILL stops it and rolls back its changes"
            );
        }
        if self.scripts.killed.load(Ordering::Acquire) {
            return Err(
                "ERR Script killed by user with SCRIPT KILL; its changes were rolled back.",
            );
        }
        if elapsed > self.limit * STOPPED_AFTER {
            return Err(
                "ERR Script stopped: it ran more than twice as long as lua-time-limit; its changes were rolled back.",
            );
        }
        Ok(())
    }
}

impl Drop for Watched {
    fn drop(&mut self) {
        if self.is_late.load(Ordering::Relaxed)
            && self.scripts.late.fetch_sub(1, Ordering::Relaxed) == 1
        {
            self.scripts.killed.store(false, Ordering::Release);
        }
    }
}
