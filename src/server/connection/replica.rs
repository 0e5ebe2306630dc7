//! A connection after `PSYNC` or `SYNC`: it is sent a copy and the stream, and no replies.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use tokio::io::AsyncWriteExt;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::{Connection, End, FLUSH_BYTES, Stream};

/// A replica that takes no bytes for this long is disconnected. It is as long as Redis' default `repl-timeout`.
const READ_WITHIN: Duration = Duration::from_secs(60);

impl<S: Stream> Connection<S> {
    /// Sends these bytes until they end, and executes the replica's acknowledgements.
    pub(super) async fn feed(&mut self, mut stream: mpsc::Receiver<Bytes>) -> Result<(), End> {
        while !self.session.close_after_reply {
            tokio::select! {
                biased;
                filled = self.fill() => {
                    filled?;
                    self.execute_input().await?;
                }
                bytes = stream.recv() => self.send_whole(&bytes.ok_or(End::Closed)?).await?,
            }
        }
        Err(End::Closed)
    }

    /// Sends bytes behind the replies that the client has not read yet.
    async fn send_whole(&mut self, bytes: &[u8]) -> Result<(), End> {
        for part in bytes.chunks(FLUSH_BYTES) {
            let sending = async {
                std::future::poll_fn(|context| self.output.poll_send(&mut self.stream, context))
                    .await?;
                self.stream.write_all(part).await?;
                self.stream.flush().await
            };
            timeout(READ_WITHIN, sending)
                .await
                .map_err(io::Error::from)??;
            self.count_sent(part.len());
        }
        Ok(())
    }
}
