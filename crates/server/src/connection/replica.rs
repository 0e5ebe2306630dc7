//! A connection after `PSYNC` or `SYNC`: it is sent a copy and the stream, and no replies.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use tokio::io::AsyncWriteExt;
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

use super::{Connection, End, FLUSH_BYTES, Stream};

/// Interval at which it is looked whether the replica has fallen silent.
const LOOK_EVERY: Duration = Duration::from_secs(1);

impl<S: Stream> Connection<S> {
    /// Sends these bytes until they end, and executes the replica's acknowledgements.
    pub(super) async fn serve_replica(
        &mut self,
        mut stream: mpsc::Receiver<Bytes>,
    ) -> Result<(), End> {
        let (mut looks, mut silent_since) = (interval(LOOK_EVERY), None);
        looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while !self.session.close_after_reply {
            tokio::select! {
                biased;
                filled = self.fill() => {
                    filled?;
                    silent_since = None;
                    self.execute_and_reply().await?;
                }
                _ = looks.tick() => self.check_silence(&mut silent_since)?,
                bytes = stream.recv() => self.send_whole(&bytes.ok_or(End::Closed)?).await?,
            }
        }
        Err(End::Closed)
    }

    /// Returns `repl-timeout`.
    fn patience(&self) -> Duration {
        Duration::from_secs(self.node.config.load().repl_timeout.into())
    }

    /// Fails if the replica owes acknowledgements, and has sent nothing for too long. It sends empty lines while it loads.
    fn check_silence(&self, since: &mut Option<Instant>) -> Result<(), End> {
        let is_owing = (self.session.handshake.as_ref()).is_some_and(|it| it.is_owing());
        if is_owing && since.get_or_insert_with(Instant::now).elapsed() >= self.patience() {
            tracing::warn!(
                replica = self.session.origin.client.address,
                "disconnected a replica that sent nothing for longer than repl-timeout"
            );
            return Err(End::Closed);
        }
        Ok(())
    }

    /// Sends bytes behind the replies that the client has not read yet.
    async fn send_whole(&mut self, bytes: &[u8]) -> Result<(), End> {
        let patience = self.patience();
        for part in bytes.chunks(FLUSH_BYTES) {
            let sending = async {
                std::future::poll_fn(|context| self.output.poll_send(&mut self.stream, context))
                    .await?;
                self.stream.write_all(part).await?;
                self.stream.flush().await
            };
            timeout(patience, sending)
                .await
                .map_err(io::Error::from)??;
            self.count_sent(part.len());
        }
        Ok(())
    }
}
