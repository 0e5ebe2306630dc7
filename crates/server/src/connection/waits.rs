//! Waits for a request that is delayed or deferred, and keeps the connection going meanwhile.

use std::future::poll_fn;
use std::pin::{Pin, pin};

use coterie_executor::pipeline::attempt::Outcome;
use coterie_executor::statistics::Pending;
use coterie_executor::telemetry::request_latency::Phase;

use super::{Connection, End, Stream};

type Resuming<'c> = Pin<Box<dyn Future<Output = Result<(), End>> + Send + 'c>>;

impl<S: Stream> Connection<S> {
    /// Sends the earlier replies, and then waits for a request.
    pub(super) async fn suspend(&mut self, outcome: Outcome) -> Result<(), End> {
        self.defer_segment(&outcome);
        self.flush().await?;
        self.resume(outcome).await
    }

    /// Waits until a request can be executed or answered.
    pub(super) async fn resume(&mut self, outcome: Outcome) -> Result<(), End> {
        if matches!(&outcome, Outcome::Later(delay) if delay.is_for_data()) {
            return self.wait_for(outcome).await;
        }
        self.session.set_blocked(true);
        let resumed = self.wait_for(outcome).await;
        // A blocked client stays so while dormant. One that has ended its input does not, but stays until it has read its replies.
        self.session.set_blocked(self.blocked.is_some());
        resumed
    }

    /// Boxes each kind of wait by itself, so that a blocked client keeps no room for the others.
    fn wait_for(&mut self, outcome: Outcome) -> Resuming<'_> {
        match outcome {
            Outcome::Deferred(pending) if pending.waits_for_data() => {
                Box::pin(self.wait_for_data(pending))
            }
            Outcome::Deferred(pending) => Box::pin(self.wait_for_reply(pending)),
            Outcome::Later(delay) => Box::pin(async move {
                let (node, phase) = (self.node.clone(), delay.phase());
                self.resume_timer();
                self.send_during(pin!(delay.over(&node))).await?;
                self.lap(phase);
                Ok(())
            }),
            Outcome::Replied => Box::pin(async { Ok(()) }),
        }
    }

    /// Goes on sending earlier replies during a wait, which may not end before the client has read them.
    pub(super) async fn send_during<T>(
        &mut self,
        mut wait: Pin<&mut impl Future<Output = T>>,
    ) -> Result<T, End> {
        if !self.output.is_empty() {
            tokio::select! {
                biased;
                done = &mut wait => return Ok(done),
                sent = poll_fn(|context| self.poll_send(context)) => sent?,
            }
        }
        Ok(wait.await)
    }

    /// Waits for a deferred reply. The command comes to its end even if the connection breaks.
    async fn wait_for_reply(&mut self, mut pending: Box<Pending>) -> Result<(), End> {
        // The replicas of partitions may change meanwhile.
        self.session.outstanding.release();
        let (node, phase) = (self.node.clone(), pending.phase());
        self.resume_timer();
        if pending.needs_session() {
            let ready = poll_fn(|context| pending.poll_ready(context));
            let sent = self.send_during(pin!(ready)).await;
            pending.resume(&mut self.session).await;
            if sent.is_err() {
                pending.wait(&node).await;
                return sent;
            }
        }
        let mut reply = pin!(pending.wait(&node));
        let replied = self.send_during(reply.as_mut()).await;
        if replied.is_err() {
            reply.await;
        }
        self.session.outstanding.timer.lap_or_skip(&node, phase);
        self.session.outstanding.timer.count(1);
        self.append_deferred(&replied?, false);
        Ok(())
    }

    /// Waits for the reply of a blocking command, if possible as a dormant connection.
    async fn wait_for_data(&mut self, mut pending: Box<Pending>) -> Result<(), End> {
        self.session.origin.client.set_silent(true);
        let ready = poll_fn(|context| pending.poll_ready(context));
        match self.listen_during(pin!(ready)).await {
            Err(End::Dormant) => {
                self.blocked = Some(pending);
                return Err(End::Dormant);
            }
            waited => waited?,
        }
        self.session.origin.client.set_silent(false);
        let reply = pending.wait(&self.node).await;
        self.resume_timer();
        self.session.outstanding.timer.count(1);
        self.append_deferred(&reply, true);
        Ok(())
    }

    /// Goes on timing the requests, after a wait that the client has caused.
    pub(super) fn resume_timer(&mut self) {
        (self.session.outstanding.timer).resume(self.node.ticks.raw());
    }

    pub(super) fn lap(&mut self, phase: Phase) {
        self.session.outstanding.timer.lap(&self.node, phase);
    }

    /// Sends messages during a wait, and notices if the client disconnects.
    pub(super) async fn listen_during(
        &mut self,
        mut wait: Pin<&mut impl Future<Output = ()>>,
    ) -> Result<(), End> {
        while !self.is_over_query_limit() {
            tokio::select! {
                biased;
                () = &mut wait => return Ok(()),
                filled = self.fill() => filled?,
            }
            if self.output.unsent() == 0 {
                self.take_next_messages();
            }
            self.show_buffers();
            tokio::task::yield_now().await;
        }
        // The rest of such a pipeline is left in the socket.
        self.send_during(wait).await
    }
}
