//! The registry of all connections.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use coterie_base::lock::Mutex;
use tokio::sync::Notify;

use super::Client;
use crate::clients::totals::{BufferTotals, StateCounts};

/// All connections, by id.
#[derive(Default)]
pub struct Registry {
    clients: Mutex<BTreeMap<u64, Arc<Client>>>,
    next_id: AtomicU64,
    counts: Arc<StateCounts>,
    sampled: Mutex<BufferTotals>,
    /// Internal: told when replies of other nodes overdraw the pool. They arrive too fast for a periodic check.
    pub overdrawn: Notify,
}

/// The buffers of more connections than this are not measured on demand.
const MEASURED_MAX: usize = 128;

impl Registry {
    /// Returns an id for a new connection, from 1 on.
    pub fn next_id(&self) -> u64 {
        self.next_id.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Adds a connection. Returns `false` if there are `max` already.
    pub fn add(&self, client: Arc<Client>, max: usize) -> bool {
        // Before anybody can remove it.
        client.counts.get_or_init(|| self.counts.clone());
        client.set_counted(true);
        let mut clients = self.clients.lock();
        if clients.len() >= max {
            drop(clients);
            client.set_counted(false);
            return false;
        }
        clients.insert(client.id, client);
        true
    }

    /// Removes a connection.
    pub fn remove(&self, id: u64) {
        let removed = self.clients.lock().remove(&id);
        if let Some(client) = removed {
            client.set_counted(false);
        }
    }

    /// Returns the numbers of connections that are blocked, have subscriptions, and watch keys.
    pub fn state_counts(&self) -> [usize; 3] {
        self.counts.read()
    }

    /// Returns the totals of the buffers. Those of many connections are from the last [`Registry::sample`].
    pub fn buffer_totals(&self) -> BufferTotals {
        if self.len() <= MEASURED_MAX {
            self.sample(|_| {});
        }
        *self.sampled.lock()
    }

    /// Visits all connections, and measures their buffers on the way.
    pub fn sample(&self, mut visit: impl FnMut(&Client)) {
        let mut totals = BufferTotals::default();
        for client in self.all() {
            visit(&client);
            totals = totals.with(&client);
        }
        *self.sampled.lock() = totals;
    }

    /// Ends a connection. It leaves the registry at once, and executes nothing after its current command.
    pub fn kill(&self, client: &Client) {
        self.remove(client.id);
        client.kill();
    }

    /// Returns the connections to end so that the buffers of the rest stay within the limit, largest first. Clients
    /// with `CLIENT NO-EVICT` are spared, although their buffers count.
    pub fn above_memory_limit(&self, limit_bytes: u64) -> Vec<Arc<Client>> {
        let sized = |client: Arc<Client>| (client.buffer_bytes() as u64, client);
        let mut clients: Vec<_> = self.all().into_iter().map(sized).collect();
        let mut used: u64 = clients.iter().map(|(bytes, _)| bytes).sum();
        if used <= limit_bytes {
            return Vec::new();
        }
        clients.retain(|(_, client)| !client.details.lock().no_evict);
        clients.sort_by_cached_key(|(bytes, client)| Reverse((client.own_bytes(), *bytes)));
        let mut above = Vec::new();
        for (bytes, client) in clients {
            if used <= limit_bytes {
                break;
            }
            used -= bytes;
            above.push(client);
        }
        above
    }

    /// Returns a connection by its id.
    pub fn get(&self, id: u64) -> Option<Arc<Client>> {
        self.clients.lock().get(&id).cloned()
    }

    /// Returns the number of connections.
    pub fn len(&self) -> usize {
        self.clients.lock().len()
    }

    /// Returns whether there are no connections.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns all connections, by ascending id.
    pub fn all(&self) -> Vec<Arc<Client>> {
        self.clients.lock().values().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::Charge;
    use crate::clients::reply_memory::SPARE_BYTES;

    fn client(id: u64, query_capacity: usize, output_capacity: usize) -> Arc<Client> {
        let client = Client::new(id, format!("127.0.0.1:{id}"), String::new(), true, 0, 0);
        client.buffers.set_query(0, query_capacity);
        client.buffers.set_output(0, output_capacity);
        Arc::new(client)
    }

    fn ids(clients: &[Arc<Client>]) -> Vec<u64> {
        clients.iter().map(|client| client.id).collect()
    }

    #[test]
    fn a_slow_reader_goes_before_a_writer_with_borrowed_buffers() {
        let (registry, reader) = (Registry::default(), client(1, 0, 0));
        let (_unread, writer) = (Charge::new(&reader, 90_000), client(2, 0, SPARE_BYTES));
        writer.buffers.set_query(30_000, SPARE_BYTES);
        assert!(registry.add(reader, 2) && registry.add(writer, 2));
        assert_eq!(ids(&registry.above_memory_limit(600_000)), [1]);
    }

    #[test]
    fn the_largest_clients_go_until_the_rest_fits() {
        let registry = Registry::default();
        for (id, query, output) in [(1, 10, 10), (2, 500, 0), (3, 0, 300), (4, 100, 100)] {
            assert!(registry.add(client(id, query, output), 10));
        }
        assert!(registry.above_memory_limit(1020).is_empty());
        assert_eq!(ids(&registry.above_memory_limit(1019)), [2]);
        assert_eq!(ids(&registry.above_memory_limit(519)), [2, 3]);
        let largest = registry.get(2).expect("added");
        largest.details.lock().no_evict = true;
        assert_eq!(ids(&registry.above_memory_limit(519)), [3, 4, 1]);
        registry.kill(&largest);
        assert!(largest.is_killed() && registry.get(2).is_none());
        assert_eq!(ids(&registry.above_memory_limit(519)), [3]);
    }
}
