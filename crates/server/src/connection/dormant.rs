//! The small form of a connection whose client is silent or blocked.
//!
//! Most of a connection's memory serves the execution of requests. A connection that only waits gives it up, and is
//! built anew when there is input, a message or a reply.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::BytesMut;
use coterie_executor::node::Node;
use coterie_executor::session::{PackedSession, Session};
use coterie_executor::statistics::Pending;

use super::{Connection, Served, Stream};
use crate::socket::Socket;

/// Most input that a dormant connection keeps, in bytes. It is copied on the way there and back.
const INPUT_BYTES_MAX: usize = 4096;

/// Requests that have no reply yet.
struct Unanswered {
    /// A command that waits for data.
    blocked: Option<Box<Pending>>,
    /// Requests behind that one, or the start of a request.
    input: Box<[u8]>,
}

/// A connection without unsent replies. Its fields are dropped in the order of [`Connection`]'s.
pub struct Dormant {
    unanswered: Option<Box<Unanswered>>,
    session: PackedSession,
    socket: Socket,
}

impl Dormant {
    /// Returns the connection of a client that has just connected.
    pub fn new(socket: Socket, session: Session) -> Self {
        Dormant {
            unanswered: None,
            session: session.pack(),
            socket,
        }
    }

    /// Becomes ready when the connection may have something to do.
    pub(crate) fn poll_work(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let client = self.session.client();
        let blocked = self.unanswered.as_mut().and_then(|it| it.blocked.as_mut());
        // A kill wakes through the outbox, so it is checked after that.
        let has_work = blocked.is_some_and(|it| it.poll_ready(context).is_ready())
            || client.outbox.poll_busy(context).is_ready()
            || client.is_killed();
        match has_work {
            true => Poll::Ready(()),
            false => self.socket.poll_readable(context),
        }
    }

    /// Serves the client until the connection is dormant again, or until its session has ended.
    pub async fn serve(self, node: Arc<Node>) -> ControlFlow<Socket, Dormant> {
        self.session.client().set_silent(false);
        let mut connection = Connection::new(self.socket, node, self.session.unpack());
        if let Some(unanswered) = self.unanswered {
            connection.blocked = unanswered.blocked;
            connection.input = BytesMut::from(&*unanswered.input);
            connection.input_held = connection.input.capacity();
        }
        match connection.serve().await {
            Served::ToTheEnd => ControlFlow::Break(connection.into_stream()),
            Served::UntilDormant => ControlFlow::Continue(connection.into_dormant()),
        }
    }
}

impl Connection<Socket> {
    fn into_dormant(mut self) -> Dormant {
        let (blocked, input) = (self.blocked.take(), Box::<[u8]>::from(&*self.input));
        self.input.clear();
        self.give_back();
        let buffers = &self.session.origin.client.buffers;
        buffers.set_query(input.len(), input.len());
        buffers.set_output(0, 0);
        let is_waiting = blocked.is_some() || !input.is_empty();
        Dormant {
            unanswered: is_waiting.then(|| Box::new(Unanswered { blocked, input })),
            session: self.session.pack(),
            socket: self.stream,
        }
    }
}

impl<S: Stream> Connection<S> {
    /// Returns whether the client is silent, and [`Dormant`] would lose nothing.
    pub(super) fn may_be_dormant(&self) -> bool {
        let client = &self.session.origin.client;
        client.is_silent()
            && !client.is_killed()
            && self.stream.socket().is_some()
            && self.input.len() <= INPUT_BYTES_MAX
            && self.output.is_empty()
            && self.session.can_pack()
    }
}
