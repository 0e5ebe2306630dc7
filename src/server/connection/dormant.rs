//! The small form of a connection whose client is silent or blocked.
//!
//! Most of a connection's memory serves the execution of requests. A connection that only waits gives it up, and is
//! built anew when there is input, a message or a reply.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::task::{Context, Poll};

use super::{Connection, Served, Stream};
use crate::commands::Pending;
use crate::commands::session::{PackedSession, Session};
use crate::node::Node;
use crate::server::socket::Socket;

/// A connection without input and without unsent replies. Its fields are dropped in the order of [`Connection`]'s.
pub struct Dormant {
    blocked: Option<Box<Pending>>,
    session: PackedSession,
    socket: Socket,
}

impl Dormant {
    /// Returns the connection of a client that has just connected.
    pub fn new(socket: Socket, session: Session) -> Self {
        Dormant {
            blocked: None,
            session: session.pack(),
            socket,
        }
    }

    /// Becomes ready when the connection may have something to do.
    pub fn poll_work(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let client = self.session.client();
        // A kill wakes through the outbox, so it is checked after that.
        let has_work = (self.blocked.as_mut()).is_some_and(|it| it.poll_ready(context).is_ready())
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
        connection.blocked = self.blocked;
        match connection.serve().await {
            Served::ToTheEnd => ControlFlow::Break(connection.into_stream()),
            Served::UntilDormant => {
                connection.show_buffers();
                ControlFlow::Continue(Dormant {
                    blocked: connection.blocked,
                    ..Dormant::new(connection.stream, connection.session)
                })
            }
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
            && self.input.is_empty()
            && self.output.bytes.is_empty()
            && self.session.can_pack()
    }
}
