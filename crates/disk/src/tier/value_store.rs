//! The interface between the disk tier and its storage.

use std::io;
use std::pin::Pin;
use std::sync::Arc;

/// The offset and the length of each append are multiples of this.
pub const BLOCK_BYTES: usize = 4096;

/// A read that [`ValueStore::start_read`] has started.
pub type PendingRead = Pin<Box<dyn Future<Output = io::Result<Vec<u8>>> + Send>>;

/// Numbered, append-only files of up to 256 MiB, in which a node keeps its cold values.
///
/// The node does checksums, compression, caching and garbage collection itself. A store belongs to one data directory:
/// file 0 names it, and at its start, the node removes all others that the directory's checkpoint does not list.
///
/// All methods but [`start_read`](Self::start_read) may block. They are called concurrently, but a file gets one append
/// at a time, and only dropped reads can be pending when it is removed. A panic may abort the process.
/// [`conformance::check`](super::conformance::check) tests a store.
pub trait ValueStore: Send + Sync + 'static {
    /// Appends to a file whose length is `offset`, or creates it if that is 0. The bytes are readable on return.
    ///
    /// # Errors
    /// [`StorageFull`](io::ErrorKind::StorageFull) if there is no room. After any error the file gets no further
    /// appends, and its earlier bytes must stay intact.
    fn append(&self, file: u32, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Makes a file and its completed appends survive a power loss, whatever becomes of later appends.
    fn sync(&self, file: u32) -> io::Result<()>;

    /// Returns exactly `length` bytes, from any offset and across appends.
    ///
    /// # Errors
    /// [`NotFound`](io::ErrorKind::NotFound) if the file does not exist, and
    /// [`UnexpectedEof`](io::ErrorKind::UnexpectedEof) if it is too short. Only the latter means that the value is lost.
    /// All other errors count as transient.
    fn read(&self, file: u32, offset: u64, length: usize) -> io::Result<Vec<u8>>;

    /// Starts a [`read`](Self::read) without blocking, on a thread that serves clients. Many reads are pending at once,
    /// so a store can batch them, and any may be dropped unfinished.
    ///
    /// If this returns `None`, as it does by default, or if the read fails, a thread pool calls `read`.
    fn start_read(&self, file: u32, offset: u64, length: usize) -> Option<PendingRead> {
        let _ = (file, offset, length);
        None
    }

    /// Removes a file, if it exists. It may reappear after a crash.
    fn remove(&self, file: u32) -> io::Result<()>;

    /// Returns the number and the length of each file, in any order.
    fn list(&self) -> io::Result<Vec<(u32, u64)>>;

    /// Returns how many more bytes fit, if that is known. The node then keeps room for garbage collection.
    fn free_bytes(&self) -> Option<u64> {
        None
    }
}

/// Lets a program choose its store at run time, or keep it for the next start of the node.
impl<S: ValueStore + ?Sized> ValueStore for Arc<S> {
    fn append(&self, file: u32, offset: u64, bytes: &[u8]) -> io::Result<()> {
        S::append(self, file, offset, bytes)
    }

    fn sync(&self, file: u32) -> io::Result<()> {
        S::sync(self, file)
    }

    fn read(&self, file: u32, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        S::read(self, file, offset, length)
    }

    fn start_read(&self, file: u32, offset: u64, length: usize) -> Option<PendingRead> {
        S::start_read(self, file, offset, length)
    }

    fn remove(&self, file: u32) -> io::Result<()> {
        S::remove(self, file)
    }

    fn list(&self) -> io::Result<Vec<(u32, u64)>> {
        S::list(self)
    }

    fn free_bytes(&self) -> Option<u64> {
        S::free_bytes(self)
    }
}

/// Returns whether the error of a read is permanent. A missing file may return, as when its disk is mounted again.
pub(super) fn is_loss(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::UnexpectedEof
}
