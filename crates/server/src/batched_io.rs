//! Sends the replies and receives the requests of a thread's waiting connections together.
//!
//! A connection that has executed all its input leaves its replies here, and waits. The first of them to run again sends
//! for all. A socket that becomes readable joins another queue, and the first of these connections to run receives for
//! all. Thus a request takes one poll of its task and a share of two system calls, and its data is prefetched with that
//! of the others.
//!
//! A batch tries each socket only once. Where nothing or too little has moved, the connection tries by itself, and finds its socket
//! full or closed.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::mem::{replace, take};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::task::{Wake, Waker};

use bytes::BytesMut;
use coterie_base::lock::Mutex;
use coterie_base::system::transfer::{Each, TRANSFERS_MAX, Transfer, transfer};
use coterie_executor::clients::Client;
use coterie_executor::node::Node;
use coterie_executor::pipeline::prefetch::Prepared;
use coterie_protocol::DatabaseId;
use coterie_store::Prefetch;

use crate::buffers;
use crate::output::{Output, count_sent};
use crate::socket::Socket;
use crate::window::Window;

thread_local! {
    static SENDS: RefCell<Sends> = RefCell::default();
    /// In the order in which they became readable. Each connection has at most one.
    static RECEIVES: RefCell<VecDeque<(Source, Arc<Waiter>)>> = RefCell::default();
}

/// Replies that the next batch sends.
#[derive(Default)]
struct Sends {
    batch: u64,
    queue: Vec<Replies>,
}

struct Replies {
    socket: Socket,
    output: Output,
    client: Arc<Client>,
    waiter: Arc<Waiter>,
}

/// A socket to receive from, and the database of its requests.
type Source = (Socket, DatabaseId);

/// The side of a [`Wait`] that the thread's queues hold. It is also the waker of the socket.
struct Waiter {
    task: Waker,
    state: Mutex<State>,
}

struct State {
    input: Input,
    /// Replies of which the socket has not taken all.
    unsent: Option<Box<Output>>,
}

enum Input {
    /// Without a source, the connection reads by itself.
    Awaited(Option<Source>),
    Queued,
    /// Empty if the connection has to read. With the result of [`Window::announce`].
    Ready(BytesMut, Option<Prepared>),
    Taken,
}

/// Tells who reads a connection's next input.
pub enum Reader {
    /// The thread's next batch, which prefetches from this database.
    Batch(DatabaseId),
    Connection,
}

impl Wake for Waiter {
    fn wake(self: Arc<Self>) {
        let mut state = self.state.lock();
        let Input::Awaited(source) = &mut state.input else {
            return;
        };
        let source = source.take();
        state.input = match source {
            Some(_) => Input::Queued,
            None => Input::Ready(BytesMut::new(), None),
        };
        drop(state);
        self.task.wake_by_ref();
        // A worker's runtime wakes on its own thread.
        RECEIVES.with_borrow_mut(|queue| queue.extend(source.zip(Some(self))));
    }
}

/// A connection's wait for its next request. When it is dropped, the connection's buffers get what was received and
/// what could not be sent, and no batch has its socket any more.
pub struct Wait<'a> {
    node: &'a Node,
    input: &'a mut BytesMut,
    announced: &'a mut Option<Prepared>,
    output: &'a mut Output,
    waiter: Arc<Waiter>,
    /// The number of the batch that sends its replies.
    batch: Option<u64>,
}

impl<'a> Wait<'a> {
    /// Has the output sent, and the task woken when the wait may be over.
    pub fn begin(
        (node, client, socket): (&'a Node, &Arc<Client>, &Socket),
        (input, announced, output): (&'a mut BytesMut, &'a mut Option<Prepared>, &'a mut Output),
        reader: Reader,
        task: Waker,
    ) -> Self {
        debug_assert!(input.is_empty());
        let state = Mutex::new(State {
            input: Input::Awaited(match reader {
                Reader::Batch(database) => Some((socket.clone(), database)),
                Reader::Connection => None,
            }),
            unsent: None,
        });
        let waiter = Arc::new(Waiter { task, state });
        // Gives an unused buffer back.
        output.advance(0);
        let replies = (output.unsent() > 0).then(|| Replies {
            socket: socket.clone(),
            output: take(output),
            client: client.clone(),
            waiter: waiter.clone(),
        });
        let batch = replies.map(|replies| SENDS.with_borrow_mut(|sends| sends.add(replies, node)));
        socket.wake_when_readable(waiter.clone().into());
        Wait {
            node,
            input,
            announced,
            output,
            waiter,
            batch,
        }
    }

    /// Returns whether the connection has something to do. The task must call this whenever it was woken, as it may be
    /// the one that sends for all.
    pub fn is_over(&mut self) -> bool {
        self.send();
        let state = self.waiter.state.lock();
        state.unsent.is_some() || !matches!(state.input, Input::Awaited(_))
    }

    fn send(&mut self) {
        if let Some(own) = self.batch.take() {
            SENDS.with_borrow_mut(|sends| {
                if sends.batch == own {
                    sends.send(self.node);
                }
            });
        }
    }
}

impl Drop for Wait<'_> {
    fn drop(&mut self) {
        self.send();
        let mut state = self.waiter.state.lock();
        let mut has_more = true;
        while has_more && matches!(state.input, Input::Queued) {
            drop(state);
            has_more = receive(self.node);
            state = self.waiter.state.lock();
        }
        if let Input::Ready(input, announced) = replace(&mut state.input, Input::Taken) {
            (*self.input, *self.announced) = (input, announced);
        }
        if let Some(output) = state.unsent.take() {
            *self.output = *output;
        }
    }
}

impl Sends {
    /// Returns the number of the batch that sends these replies.
    fn add(&mut self, replies: Replies, node: &Node) -> u64 {
        let batch = self.batch;
        if self.queue.is_empty() {
            // It runs again after all tasks that are ready now.
            replies.waiter.task.wake_by_ref();
        }
        self.queue.push(replies);
        if self.queue.len() == TRANSFERS_MAX {
            self.send(node);
        }
        batch
    }

    fn send(&mut self, node: &Node) {
        self.batch += 1;
        let sends =
            (self.queue.iter()).map(|it| Transfer::Send(it.socket.as_fd(), it.output.rest()));
        let moved = transfer(&mut Each::from_iter(sends), node.config.load().io_uring);
        for (mut replies, sent) in self.queue.drain(..).zip(moved) {
            replies.output.advance(sent);
            count_sent(node, &replies.client, &replies.output, sent);
            if replies.output.unsent() > 0 {
                replies.waiter.state.lock().unsent = Some(Box::new(replies.output));
                replies.waiter.task.wake_by_ref();
            }
        }
    }
}

/// Receives for the next connections in the queue, and prefetches their data. Returns whether more are queued.
fn receive(node: &Node) -> bool {
    RECEIVES.with_borrow_mut(|queue| {
        let count = queue.len().min(TRANSFERS_MAX);
        let mut inputs = Each::from_iter((0..count).map(|_| buffers::take_input()));
        let receives = queue
            .iter()
            .zip(&mut inputs)
            .map(|(((socket, _), _), input)| {
                buffers::make_room(input, 0);
                Transfer::Receive(socket.as_fd(), input)
            });
        transfer(&mut Each::from_iter(receives), node.config.load().io_uring);
        for (((socket, _), waiter), input) in queue.iter().zip(inputs) {
            if (1..input.capacity()).contains(&input.len()) {
                socket.note_drained();
            }
            waiter.state.lock().input = Input::Ready(input, None);
        }
        // Requests are looked at only now, so that a panic over one loses no bytes of the others.
        let store = node.engine.store();
        for ((_, database), waiter) in queue.drain(..count) {
            if count > 1
                && let Input::Ready(input, announced) = &mut waiter.state.lock().input
            {
                *announced = Window::announce(input, (store, database));
            }
        }
        Prefetch::catch_up(store);
        !queue.is_empty()
    })
}
