//! Keeps the order of forwarded requests that are *late*: they take long, or wait for one that does.
//!
//! A data command comes after the late ones on its keys. Scripts, transactions and commands over very many keys come after
//! all in their partitions. Writes to one partition keep their order, as they may be one client's. Other requests pass.

use std::collections::BTreeMap;

use coterie_base::test_hooks::watch;
use coterie_executor::spec::routing_keys::routing_keys;
use coterie_executor::spec::{CommandSpec, Flags, Handler};
use coterie_protocol::{PartitionId, Request};
use coterie_store::Store;
use xxhash_rust::xxh3::xxh3_64;

/// Number of keys beyond which a command counts as one on whole partitions.
const KEYS_MAX: usize = 16;

/// A key by its hash, or with `None` a whole partition.
type Lane = (PartitionId, Option<u64>);

/// Stands for a key that all writes to a partition share.
const WRITES: u64 = 0;

/// The lanes that a request needs.
#[derive(Default)]
pub(super) struct Claim {
    lanes: Vec<Lane>,
    /// Whether later requests in them have to wait.
    holds_up: bool,
}

impl Claim {
    pub fn of(store: &Store, spec: &CommandSpec, request: Request<'_>) -> Claim {
        if spec.flags.contains(Flags::TWO_PHASE) {
            return Claim::default();
        }
        if spec.locks.covers_everything(request) {
            return Claim {
                lanes: store.ids().map(|id| (id, None)).collect(),
                // Its client sends nothing until it has the reply, and others must not wait for a `DBSIZE`.
                holds_up: spec.flags.contains(Flags::WRITE),
            };
        }
        let keys = spec.keys.of(request);
        let is_exact = matches!(spec.handler, Handler::Data(_)) && keys.len() <= KEYS_MAX;
        let mut lanes = Vec::new();
        for key in routing_keys(store, spec, request) {
            let partition = store.partition_of(key);
            lanes.push((partition, is_exact.then(|| xxh3_64(key))));
            if is_exact && spec.flags.contains(Flags::WRITE) {
                lanes.push((partition, Some(WRITES)));
            }
        }
        lanes.sort_unstable();
        lanes.dedup();
        Claim {
            lanes,
            holds_up: true,
        }
    }
}

/// The last late request in each lane. Its channel is closed when it is executed.
#[derive(Default)]
pub(super) struct Lanes(BTreeMap<Lane, watch::Receiver<()>>);

/// The place of a late request. Dropping it lets the next ones go on.
pub(super) struct Turn {
    earlier: Vec<watch::Receiver<()>>,
    _own: watch::Sender<()>,
}

impl Turn {
    /// Waits until the requests before it are executed.
    pub async fn reached(&mut self) {
        for mut earlier in self.earlier.drain(..) {
            let _ = earlier.changed().await;
        }
    }
}

fn is_late(request: &watch::Receiver<()>) -> bool {
    request.has_changed().is_ok()
}

impl Lanes {
    /// Returns whether no request is late.
    #[inline]
    pub(crate) fn are_free(&mut self) -> bool {
        while let Some(first) = self.0.first_entry()
            && !is_late(first.get())
        {
            first.remove();
        }
        self.0.is_empty()
    }

    fn earlier<'a>(&'a self, claim: &'a Claim) -> impl Iterator<Item = &'a watch::Receiver<()>> {
        let ranges = claim.lanes.iter().flat_map(|&(id, key)| match key {
            Some(_) => [(id, None)..=(id, None), (id, key)..=(id, key)],
            None => [
                (id, None)..=(id, None),
                (id, Some(0))..=(id, Some(u64::MAX)),
            ],
        });
        let requests = ranges.flat_map(|lanes| self.0.range(lanes));
        requests.map(|(_, last)| last).filter(|last| is_late(last))
    }

    /// Returns whether a request has to wait for a late one.
    pub(crate) fn are_taken(&self, claim: &Claim) -> bool {
        self.earlier(claim).next().is_some()
    }

    /// Puts a request behind the late ones in its lanes.
    pub fn join(&mut self, claim: &Claim) -> Turn {
        let (own, earlier) = (
            watch::Sender::new(()),
            self.earlier(claim).cloned().collect(),
        );
        self.0.retain(|_, last| is_late(last));
        if claim.holds_up {
            (self.0).extend(claim.lanes.iter().map(|lane| (*lane, own.subscribe())));
        }
        Turn { earlier, _own: own }
    }
}

#[cfg(test)]
mod tests {
    use coterie_executor::table;
    use coterie_protocol::{OwnedRequest, Partitions};

    use super::*;

    fn claim(line: &str) -> Claim {
        coterie_commands::table::register();
        let request = OwnedRequest::new(&line.split(' ').collect::<Vec<_>>());
        let spec = table::find(request.request()).ok().unwrap().spec;
        let store = Store::new(Partitions::default(), 1, 0);
        Claim::of(&store, spec, request.request())
    }

    #[test]
    fn requests_wait_for_those_that_may_use_their_keys() {
        let cases = [
            ("SUNIONSTORE {a}x {a}y", "GET {a}y", true),
            ("SUNIONSTORE {a}x {a}y", "GET {a}z", false),
            ("SUNIONSTORE {a}x {a}y", "SET {a}z 1", true),
            ("SUNIONSTORE {a}x {a}y", "SET b 1", false),
            ("SUNION {a}x {a}y", "SET {a}z 1", false),
            ("SUNIONSTORE {a}x {a}y", "EVAL script 1 {a}z", true),
            ("SUNIONSTORE {a}x {a}y", "EVAL script 1 b", false),
            ("SUNIONSTORE {a}x {a}y", "FLUSHALL", true),
            ("SUNIONSTORE {a}x {a}y", "SCRIPT KILL", false),
            ("EVAL script 1 {a}x", "GET {a}z", true),
            ("EVAL script 1 {a}x", "GET b", false),
            ("FLUSHALL", "GET b", true),
            ("DBSIZE", "GET b", false),
        ];
        for (late, next, waits) in cases {
            let mut lanes = Lanes::default();
            let turn = lanes.join(&claim(late));
            assert_eq!(lanes.are_taken(&claim(next)), waits, "{late}, {next}");
            drop(turn);
            assert!(!lanes.are_taken(&claim(next)) && lanes.are_free());
        }
    }
}
