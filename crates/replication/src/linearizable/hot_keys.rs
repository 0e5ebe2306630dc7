//! Tells followers which keys are hot, so that the next leader has their values in memory. Only leaders know of all reads.
//!
//! A message is [`HOT_KEYS`], then for each key its database `u16` and its name as `u32` and bytes.

use std::sync::Arc;
use std::time::Duration;

use coterie_base::offload::offload;
use coterie_cluster::transport::{CallId, Inbound, Service};
use coterie_engine::tiering::HotKeys;
use coterie_protocol::DatabaseId;

use crate::Replication;
use crate::wire::{Reader, put_bytes};

/// First byte of a message. No `Ask` begins with it.
pub(crate) const HOT_KEYS: u8 = 0x64;
const SAMPLE_EVERY: Duration = Duration::from_secs(1);

/// Sends samples for as long as the process lives.
pub async fn run(replication: Arc<Replication>) {
    replication.joined().await;
    let (tiering, mut sampler) = (replication.engine.tiering(), HotKeys::default());
    let mut ticks = coterie_base::clock::ticks(SAMPLE_EVERY);
    loop {
        ticks.tick().await;
        if !tiering.is_on()
            || tiering.spills_always()
            || !replication.transport.activity().is_busy()
        {
            continue;
        }
        let keys;
        let (engine, now_ms) = (replication.engine.clone(), replication.clock.now_ms());
        (keys, sampler) = offload(move || (sampler.next_sample(&engine, now_ms), sampler)).await;
        // Waiting for the answers keeps samples from piling up at a slow disk.
        for answer in replication.send_sample(&keys) {
            let _ = answer.await;
        }
    }
}

impl Replication {
    fn send_sample(
        &self,
        keys: &[(DatabaseId, Vec<u8>)],
    ) -> Vec<impl Future<Output: Send> + Send + use<>> {
        let (routes, mut answers) = (self.routes(), Vec::new());
        for peer in self.peers.all().iter().skip(1).filter(|it| it.is_live()) {
            let mut body = vec![HOT_KEYS];
            for (database, key) in keys {
                if routes
                    .route(self.engine.store().partition_of(key))
                    .all_holders()
                    & peer.bit()
                    != 0
                {
                    body.extend(database.0.to_le_bytes());
                    put_bytes(&mut body, key);
                }
            }
            let link = peer.link().filter(|it| body.len() > 1 && it.is_up());
            answers.extend(link.map(|it| it.call_in_background(Service::Consensus, &body)));
        }
        answers
    }

    /// Loads the values of a sample, given without its first byte.
    pub(crate) fn take_sample(&self, from: &Arc<Inbound>, call: CallId, body: &[u8]) {
        let (engine, now_ms) = (self.engine.clone(), self.clock.now_ms());
        let (from, body) = (from.clone(), body.to_vec());
        tokio::spawn(offload(move || {
            engine.warm(
                &Vec::from_iter(keys_of(&body).take(HotKeys::KEYS_MAX)),
                now_ms,
            );
            from.reply(call, &[]);
        }));
    }
}

/// Returns the keys of a message, given without its first byte.
pub(crate) fn keys_of(body: &[u8]) -> impl Iterator<Item = (DatabaseId, &[u8])> {
    let mut reader = Reader::new(body);
    std::iter::from_fn(move || Some((DatabaseId(reader.u16().ok()?), reader.bytes().ok()?)))
}
