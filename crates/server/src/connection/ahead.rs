//! Sends replies to a client that writes a whole pipeline before it reads any. Unless the server reads on, each side waits for
//! the other for ever once the sockets' buffers are full.

use std::future::poll_fn;
use std::io;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::{timeout, timeout_at};

use super::{Connection, End, Stream};
use crate::buffers;

/// Time without progress after which requests are read ahead. Until then, the socket holds the client back.
const STUCK_AFTER: Duration = Duration::from_millis(20);
/// Time that a client has to begin reading once no more of its requests may be read.
const FULL_FOR: Duration = Duration::from_secs(5);

/// Why reading ahead has ended.
enum Ahead {
    /// The client has taken some of its replies.
    Progress,
    /// It has sent as much as it leaves unread, so more of its requests may be executed.
    Credit,
    InputEnded,
}

impl<S: Stream> Connection<S> {
    /// Sends replies until those that are left are covered by the client's credit.
    pub(super) async fn send_or_read_ahead(&mut self) -> Result<(), End> {
        loop {
            // A client that has credit is known not to read.
            if self.credit == 0 {
                let unsent = self.output.unsent();
                let sent = timeout(STUCK_AFTER, self.output.send_all(&mut self.stream)).await;
                let has_progressed = self.note_progress(unsent);
                match sent {
                    Ok(sent) => return Ok(sent?),
                    Err(_) if has_progressed => continue,
                    Err(_) => {}
                }
            }
            match self.read_ahead().await? {
                Ahead::Progress => self.credit = 0,
                Ahead::Credit => return Ok(()),
                Ahead::InputEnded => return Ok(poll_fn(|context| self.poll_send(context)).await?),
            }
        }
    }

    async fn read_ahead(&mut self) -> Result<Ahead, End> {
        while self.may_read_ahead() {
            if buffers::is_outgrown(&self.input) {
                buffers::grow(&mut self.input, 0).await;
            }
            let read = poll_fn(|context| self.poll_progress_or_read(context)).await?;
            self.session.publish(self.node.now_ms());
            match read {
                None => return Ok(Ahead::Progress),
                Some(0) => return Ok(Ahead::InputEnded),
                Some(bytes) => self.count_read(bytes),
            }
            self.has_read_ahead = true;
            self.show_buffers();
            if self.output.unsent() <= self.credit {
                return Ok(Ahead::Credit);
            }
            tokio::task::yield_now().await;
        }
        let progress = poll_fn(|context| self.poll_progress(context));
        match timeout(FULL_FOR, progress).await {
            Ok(sent) => Ok(sent.map(|()| Ahead::Progress)?),
            Err(_) => Err(self.refuse_input()),
        }
    }

    /// Before its login, a client must not make the server hold much.
    fn may_read_ahead(&self) -> bool {
        let is_killed = self.session.origin.client.is_killed();
        !(is_killed || self.session.needs_password() || self.is_over_query_limit())
    }

    /// Becomes ready when some replies are sent.
    pub(super) fn poll_progress(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let unsent = self.output.unsent();
        match self.poll_send(context) {
            Poll::Pending if self.output.unsent() < unsent => Poll::Ready(Ok(())),
            polled => polled,
        }
    }

    /// Returns `None` when some replies are sent, or else the number of bytes read. Any end of the input counts as 0: the client
    /// may still read.
    fn poll_progress_or_read(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<Option<usize>>> {
        match self.poll_progress(context) {
            Poll::Ready(sent) => Poll::Ready(sent.map(|()| None)),
            Poll::Pending => Poll::Ready(Ok(Some(ready!(self.poll_read(context)).unwrap_or(0)))),
        }
    }

    /// Sends the last replies of a connection, and drops what the client still writes.
    pub(super) async fn send_rest(&mut self) -> Result<(), End> {
        let limit = self.output_limit();
        let mut is_writing = true;
        while self.output.unsent() > 0 {
            let deadline = self.output.deadline(&limit);
            let step = poll_fn(|context| match is_writing {
                true => self.poll_progress_or_read(context),
                false => self.poll_progress(context).map_ok(|()| None),
            });
            let read = match deadline {
                Some(deadline) => timeout_at(deadline, step).await.unwrap_or(Ok(None)),
                None => step.await,
            };
            is_writing &= read? != Some(0);
            self.input.clear();
            (self.output.check(&limit)).inspect_err(|error| self.note_limit(error))?;
        }
        // TLS may hold the end back.
        Ok(self.output.send_all(&mut self.stream).await?)
    }
}
