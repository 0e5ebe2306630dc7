//! Chooses the clients to disconnect when working memory is short.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::{Arc, Weak};

use coterie_base::working_memory::{Consumer, MemoryPool};

use super::{Client, Registry};

/// Time without progress after which a client loses the memory that others lack.
const STALLED_AFTER_MS: u64 = 1000;
/// Time that clients have to read a burst of replies, unless it exceeds what is tolerated by another half of the pool.
const BURST_MS: u64 = 80;

/// The clients that held working memory during the last shortage.
#[derive(Default)]
pub struct SlowClients {
    seen: HashMap<u64, Progress>,
    /// The chosen clients whose tasks have yet to end, with their bytes and the time until which others are spared for them.
    leaving: Vec<(Weak<Client>, usize, u64)>,
    /// Since when each check has found clients to hold far more than the pool.
    overrun_since_ms: Option<u64>,
}

#[derive(Clone, Copy)]
struct Progress {
    traffic_bytes: u64,
    held_bytes: usize,
    at_ms: u64,
}

impl SlowClients {
    /// Returns the largest of the stalled clients, as many as end the shortage. If clients keep overdrawing the pool by
    /// half plus `spare_bytes`, even those that make progress are chosen. To be called several times a second.
    pub fn choose(
        &mut self,
        clients: &Registry,
        pool: &MemoryPool,
        spare_bytes: usize,
        now_ms: u64,
    ) -> Vec<Arc<Client>> {
        self.leaving
            .retain(|(client, _, until_ms)| client.strong_count() > 0 && now_ms < *until_ms);
        let leaving = self.leaving.iter().map(|(_, bytes, _)| bytes).sum();
        let buffers = (pool.used_by(Consumer::Client) + pool.used_by(Consumer::Reply))
            .saturating_sub(leaving);
        let tolerated = pool.limit().saturating_add(pool.limit() / 2 + spare_bytes);
        let mut overrun = buffers.saturating_sub(tolerated);
        // A message to many subscribers overdraws it for a moment, however fast they read.
        let since_ms = self.overrun_since_ms;
        self.overrun_since_ms = (overrun > 0).then(|| since_ms.unwrap_or(now_ms));
        let is_urgent =
            since_ms.is_some_and(|it| now_ms >= it + BURST_MS || overrun > pool.limit() / 2);
        let (mut shortage, mut chosen) = (
            pool.shortage().saturating_sub(leaving).min(buffers),
            Vec::new(),
        );
        if shortage == 0 {
            return chosen;
        }
        for (client, progress) in self.holders(clients, now_ms) {
            let is_stalled = now_ms >= progress.at_ms + STALLED_AFTER_MS;
            if shortage > 0 && is_stalled || overrun > 0 && is_urgent {
                shortage = shortage.saturating_sub(progress.held_bytes);
                overrun = overrun.saturating_sub(progress.held_bytes);
                self.leaving.push((
                    Arc::downgrade(&client),
                    progress.held_bytes,
                    now_ms + STALLED_AFTER_MS,
                ));
                chosen.push(client);
            }
        }
        chosen
    }

    /// Returns the clients that hold memory and may be disconnected, largest first.
    fn holders(&mut self, clients: &Registry, now_ms: u64) -> Vec<(Arc<Client>, Progress)> {
        let (earlier, mut holders) = (std::mem::take(&mut self.seen), Vec::new());
        for client in clients.all() {
            let (requests, replies) = client.working_bytes();
            let held_bytes = requests + replies + client.state_bytes();
            let details = client.details.lock();
            if held_bytes == 0 || details.no_evict || details.is_replica {
                continue;
            }
            let waits_for_server =
                replies == 0 && (requests == 0 || details.blocked || details.is_busy);
            drop(details);
            let mut progress = Progress {
                traffic_bytes: client.traffic.input_bytes.get() + client.traffic.output_bytes.get(),
                held_bytes,
                at_ms: now_ms,
            };
            if let Some(last) = earlier.get(&client.id)
                && last.traffic_bytes == progress.traffic_bytes
                && last.held_bytes <= progress.held_bytes
                && !waits_for_server
            {
                progress.at_ms = last.at_ms;
            }
            self.seen.insert(client.id, progress);
            holders.push((client, progress));
        }
        holders.sort_by_key(|(_, progress)| Reverse(progress.held_bytes));
        holders
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_that_reads_stays_until_the_pool_is_overrun() {
        let (clients, pool) = (Registry::default(), MemoryPool::unlimited());
        for (id, bytes) in [(1, 4 << 20), (2, 3 << 20), (3, 2 << 20)] {
            let client = Client::new(id, String::new(), String::new(), true, 0, 0);
            client.buffers.set_output(bytes, bytes);
            clients.add(Arc::new(client), 3);
        }
        let (mut replies, mut slow) = (pool.reservation(Consumer::Reply), SlowClients::default());
        replies.resize(9 << 20);
        let mut chosen = |limit_mib: usize, now_ms| {
            pool.set_limit(limit_mib << 20);
            clients.get(1).unwrap().traffic.output_bytes.add(1);
            Vec::from_iter(
                slow.choose(&clients, &pool, 0, now_ms)
                    .iter()
                    .map(|it| it.id),
            )
        };
        assert!(chosen(8, 0).is_empty() && chosen(9, 1000).is_empty());
        assert_eq!(chosen(8, 1000), [2]);
        clients.remove(3);
        let _leaving = clients.get(2).inspect(|it| clients.kill(it));
        assert!(chosen(5, 1100).is_empty() && chosen(5, 1200).is_empty());
        assert!(chosen(3, 1300).is_empty() && chosen(3, 1301).is_empty());
        assert_eq!(chosen(3, 1400), [1]);
    }
}
