//! Remembers the processes that were started from a copy of a running member's data directory.
//!
//! Such a process is refused while its original is connected. It must stay out when the original restarts, too: it lacks what
//! that has acknowledged since, and would lock it out.

use std::collections::VecDeque;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use coterie_base::lock::Mutex;
use coterie_protocol::internal::handshake::Introduction;
use coterie_protocol::internal::{Reason, Refusal};
use tokio::time::Instant;

/// Time after a refusal in which frames may still arrive from an original that had ended before. A member that has restarted at
/// another address is no copy.
const IN_TRANSIT: Duration = Duration::from_millis(50);
/// Time after which a silent original is taken to have ended.
const SUSPECTED_FOR: Duration = Duration::from_secs(2);
/// Number of processes that are remembered.
const REMEMBERED_MAX: usize = 64;

/// A process that was refused for the sake of another. Each is known by its [`Introduction::life`].
struct Suspect {
    life: u64,
    original: u64,
    refused: Instant,
}

#[derive(Default)]
struct Known {
    suspect: Option<Suspect>,
    copies: VecDeque<u64>,
}

#[derive(Default)]
pub(super) struct Copies {
    known: Mutex<Known>,
    /// Spares most frames the lock.
    has_suspect: AtomicBool,
}

impl Copies {
    /// Refuses a process because another with its ID is connected.
    pub(super) fn refuse(&self, original: &Introduction, new: &Introduction) -> Refusal {
        self.known.lock().suspect.get_or_insert(Suspect {
            life: new.life,
            original: original.life,
            refused: Instant::now(),
        });
        self.has_suspect.store(true, Relaxed);
        let detail = format!(
            "two processes claim to be node {}, at {} and {}: was a data directory copied?",
            original.node, original.address, new.address
        );
        Refusal::new(Reason::Duplicate, detail)
    }

    /// Notes a frame from a process, which may prove that it runs beside the suspect.
    #[inline]
    pub(super) fn hear(&self, life: u64) {
        if self.has_suspect.load(Relaxed) {
            self.judge(life);
        }
    }

    #[cold]
    fn judge(&self, heard: u64) {
        let mut known = self.known.lock();
        let is_proven =
            |it: &mut Suspect| it.original == heard && it.refused.elapsed() >= IN_TRANSIT;
        if let Some(suspect) = known.suspect.take_if(is_proven) {
            known.copies.push_front(suspect.life);
            known.copies.truncate(REMEMBERED_MAX);
        }
        known
            .suspect
            .take_if(|it| it.refused.elapsed() >= SUSPECTED_FOR);
        self.has_suspect.store(known.suspect.is_some(), Relaxed);
    }

    /// Refuses a process that is known to be a copy.
    pub(super) fn check(&self, who: &Introduction) -> Result<(), Refusal> {
        if !self.known.lock().copies.contains(&who.life) {
            return Ok(());
        }
        let detail = format!(
            "the process at {} has run beside another one of node {}: was a data directory copied? If this one is the \
             original, stop the other and restart this one",
            who.address, who.node
        );
        Err(Refusal::new(Reason::Duplicate, detail))
    }
}
