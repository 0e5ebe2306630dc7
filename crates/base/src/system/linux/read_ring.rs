//! Reads files through an `io_uring` of the calling thread.
//!
//! One task on each thread owns the ring and the buffers, so a read can be cancelled at any time. The first read wakes
//! that task, which runs after all tasks that are ready, and submits their reads with one system call. The thread's event
//! loop reports completions. The ring for sockets can't be shared, as it relies on nothing staying in flight.

use std::cell::RefCell;
use std::collections::HashMap;
use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::mem::{forget, take};
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use io_uring::{IoUring, opcode, types};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::runtime::{self, Handle};
use tokio::sync::{mpsc, oneshot};

use crate::system::uncached::{Buffer, OpenFile, PendingRead};

/// Highest number of reads in flight. Only these have a buffer.
const DEPTH: usize = 128;
/// Highest number of reads that wait for the ring.
const QUEUED_MAX: usize = 16 << 10;

thread_local! {
    /// By runtime. The reads of a strand complete on its home thread, since this one may be held up by then.
    static QUEUES: RefCell<HashMap<runtime::Id, Option<mpsc::Sender<Request>>>> = RefCell::default();
}

/// Returns `None` if this thread has no ring. One whose task has ended for any reason is not used again.
pub(super) fn start_read(file: Arc<OpenFile>, offset: u64, length: usize) -> Option<PendingRead> {
    let (reply, outcome) = oneshot::channel();
    let request = Request {
        file,
        offset,
        length,
        reply,
    };
    let runtime = Handle::try_current().ok()?;
    QUEUES.with_borrow_mut(|queues| {
        let queue = queues
            .entry(runtime.id())
            .or_insert_with(|| spawn(&runtime));
        queue.as_ref()?.try_send(request).ok()
    })?;
    Some(Box::pin(async move {
        outcome
            .await
            .unwrap_or_else(|error| Err(io::Error::other(error)))
    }))
}

fn spawn(runtime: &Handle) -> Option<mpsc::Sender<Request>> {
    let (queue, requests) = mpsc::channel(QUEUED_MAX);
    let mut ring = Ring::open(requests)
        .inspect_err(|error| tracing::info!(%error, "io_uring is not available for cold values"))
        .ok()?;
    runtime.spawn(async move {
        let error = poll_fn(|context| ring.poll(context)).await;
        tracing::warn!(%error, "a thread continues to read cold values without io_uring");
    });
    Some(queue)
}

struct Request {
    file: Arc<OpenFile>,
    offset: u64,
    length: usize,
    reply: oneshot::Sender<io::Result<Vec<u8>>>,
}

struct Ring {
    ring: AsyncFd<IoUring>,
    requests: mpsc::Receiver<Request>,
    /// The reads in flight, by their `user_data`.
    slots: Vec<Option<(Request, Buffer)>>,
    free: Vec<usize>,
}

impl Ring {
    fn open(requests: mpsc::Receiver<Request>) -> io::Result<Ring> {
        // Completions need not interrupt a busy thread. Kernels before 5.19 refuse the flag.
        let cooperative = IoUring::builder().setup_coop_taskrun().build(DEPTH as u32);
        let ring: IoUring = cooperative.or_else(|_| IoUring::new(DEPTH as u32))?;
        Ok(Ring {
            // SAFETY: the ring owns its descriptor until it is dropped, and is never replaced.
            ring: unsafe { AsyncFd::register_with_interest(ring, Interest::READABLE) }?,
            requests,
            slots: (0..DEPTH).map(|_| None).collect(),
            free: (0..DEPTH).collect(),
        })
    }

    /// Serves reads until the ring fails.
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<io::Error> {
        loop {
            self.complete();
            while !self.free.is_empty()
                && let Poll::Ready(Some(request)) = self.requests.poll_recv(context)
            {
                if !request.reply.is_closed() {
                    self.push(request);
                }
            }
            if let Err(error) = self.submit() {
                return Poll::Ready(error);
            }
            match ready!(self.ring.poll_read_ready(context)) {
                Ok(mut readiness) => readiness.clear_ready(),
                Err(error) => return Poll::Ready(error),
            }
        }
    }

    fn push(&mut self, request: Request) {
        let slot = self.free.pop().expect("a free slot");
        let buffer = request.file.buffer(request.offset, request.length);
        let (request, buffer) = self.slots[slot].insert((request, buffer));
        let (file, offset) = (types::Fd(request.file.file.as_raw_fd()), buffer.offset);
        let blocks = buffer.blocks();
        let read = opcode::Read::new(file, blocks.as_mut_ptr(), blocks.len() as u32);
        let entry = read.offset(offset).build().user_data(slot as u64);
        // SAFETY: the slot keeps the file and the buffer untouched until the completion, for which `drop` waits too.
        let pushed = unsafe { self.ring.get_mut().submission().push(&entry) };
        pushed.expect("the queue has an entry for each slot");
    }

    fn submit(&mut self) -> io::Result<()> {
        let ring = self.ring.get_mut();
        while !ring.submission().is_empty() {
            match ring.submit() {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Err(error) if error.kind() != ErrorKind::Interrupted => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    fn complete(&mut self) {
        for done in self.ring.get_mut().completion() {
            let slot = done.user_data() as usize;
            let (request, buffer) = self.slots[slot].take().expect("a read in flight");
            self.free.push(slot);
            let outcome = match usize::try_from(done.result()) {
                Ok(filled) => buffer.finish(filled),
                Err(_) => Err(io::Error::from_raw_os_error(-done.result())),
            };
            // The read may have been cancelled.
            let _ = request.reply.send(outcome);
        }
    }
}

impl Drop for Ring {
    fn drop(&mut self) {
        while self.free.len() < DEPTH {
            match self.ring.get_ref().submit_and_wait(1) {
                Err(error) if error.kind() != ErrorKind::Interrupted => break,
                _ => self.complete(),
            }
        }
        // The kernel may still write to the buffers of a ring that has failed.
        for (_, buffer) in take(&mut self.slots).into_iter().flatten() {
            forget(buffer);
        }
    }
}
