//! Identities of requests that change a linearizable partition. Its leader notes identity and reply in the record of the
//! change, so a request that is sent again because its reply was lost is executed once (R10).

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use coterie_base::lock::Mutex;
use coterie_consensus::Term;
use coterie_protocol::internal::execute::{self, GIVEN_UP_MAX};
use coterie_protocol::internal::request_id::{BLOCK, CLIENT_ORIGIN, RequestId};
use coterie_protocol::{DatabaseId, Incarnation, PartitionId};
use coterie_store::ConsistencyMode;
use coterie_store::effect::OperationId;

use crate::Replication;
use crate::peers::lacking::Partitions;

/// Number of requests given up on a partition from which new ones have to wait. One can tell of more, as others are given up
/// meanwhile.
const CROWD: usize = GIVEN_UP_MAX / 2;

/// Seconds for which replicas remember the requests of native clients: twice their default deadline. Later ones are refused.
const IDS_LAST_SECONDS: u64 = 10;

/// An operation that is never sent, and holds the watermark below the numbers that follow it; and what those must fence.
type Block = (Operation, Vec<(PartitionId, u64)>);

/// Requests of this node's clients.
pub struct Operations {
    next: AtomicU64,
    all: Arc<Mutex<All>>,
    /// For recent seconds, the first number that was issued to a native client in each.
    issued: Mutex<VecDeque<(u64, u64)>>,
}

#[derive(Default)]
struct All {
    under_way: BTreeSet<u64>,
    /// Those that are over, though they may still arrive at a node. Others learn of them with later requests on the partition.
    given_up: BTreeMap<u64, PartitionId>,
}

/// A request that must be executed exactly once, as its origin or its executor knows it.
#[derive(Clone)]
pub struct Operation {
    /// What replicas know it by.
    pub id: OperationId,
    /// The origin has an answer to all operations with smaller numbers.
    pub settled: u64,
    /// Others that are over, and must not be executed any more.
    pub given_up: Vec<u64>,
    /// At the leader, if it is part of a batch.
    pub in_batch: Option<InBatch>,
    /// At the origin.
    under_way: Option<Arc<UnderWay>>,
    /// At the origin, if another node has sent it back.
    returned: Option<Arc<Mutex<All>>>,
}

/// What keeps a write in its place among the others of a batch (R16).
#[derive(Clone, Copy)]
pub struct InBatch {
    pub partition: PartitionId,
    /// The partition's term before the batch began. A later term may lack the batch's earlier writes.
    pub term: Term,
    /// Whether another write follows. A retry must not take effect after that one, so this one is always recorded.
    pub has_successor: bool,
}

impl All {
    /// Forgets what the watermark tells of. Returns the watermark.
    fn settle(&mut self) -> u64 {
        let settled = self.under_way.first().copied().unwrap_or(u64::MAX);
        while let Some(first) = self.given_up.first_entry()
            && *first.key() < settled
        {
            first.remove();
        }
        settled
    }
}

struct UnderWay {
    number: u64,
    is_given_up: AtomicBool,
    /// The table that lists it, and its partition; `None` for the id of a native client, which expires instead.
    listed: Option<(Arc<Mutex<All>>, PartitionId)>,
}

impl Drop for UnderWay {
    fn drop(&mut self) {
        let Some((all, partition)) = &self.listed else {
            return;
        };
        let mut all = all.lock();
        all.under_way.remove(&self.number);
        if *self.is_given_up.get_mut() {
            all.given_up.insert(self.number, *partition);
        }
    }
}

impl Operation {
    /// Returns a later operation of the same [block](Replication::begin_operations). As long as it is under way, the watermark
    /// stays below the rest of the block.
    pub fn later(&self, number: u64, partition: PartitionId) -> Option<Operation> {
        let (all, _) = self.under_way.as_ref()?.listed.as_ref()?;
        let id = OperationId { number, ..self.id };
        Some(Operation::listed((all, &mut all.lock()), id, partition))
    }

    /// Enters an operation in the table of its origin.
    fn listed(
        (table, all): (&Arc<Mutex<All>>, &mut All),
        id: OperationId,
        partition: PartitionId,
    ) -> Operation {
        all.under_way.insert(id.number);
        let settled = all.settle();
        let given_up = all.given_up.iter().filter(|(_, at)| **at == partition);
        Operation {
            id,
            settled,
            given_up: given_up.map(|(number, _)| *number).collect(),
            under_way: Some(Arc::new(UnderWay {
                number: id.number,
                is_given_up: AtomicBool::new(false),
                listed: Some((table.clone(), partition)),
            })),
            returned: None,
            in_batch: None,
        }
    }

    /// Prepares a write to be sent again, once the earlier ones of its client are answered. Those of them that may
    /// still arrive must not be executed after it. Returns `false` if they are too many to name for now.
    pub fn detach(&mut self) -> bool {
        let listed = self.under_way.as_ref().and_then(|it| it.listed.as_ref());
        let Some((all, partition)) = listed else {
            return true;
        };
        let mut all = all.lock();
        self.settled = all.settle();
        let earlier = all.given_up.range(..self.id.number);
        self.given_up = (earlier.filter(|(_, at)| *at == partition))
            .map(|(number, _)| *number)
            .collect();
        self.given_up.len() < GIVEN_UP_MAX
    }

    /// Returns the operation of a native client's request, for the node that has received it.
    pub fn of_client(id: RequestId) -> Self {
        Operation {
            id: OperationId {
                origin: id.origin,
                number: id.number,
            },
            settled: id.settled,
            given_up: Vec::new(),
            under_way: Some(Arc::new(UnderWay {
                number: id.number,
                is_given_up: AtomicBool::new(id.is_resent),
                listed: None,
            })),
            returned: None,
            in_batch: None,
        }
    }

    /// Returns whether a native client may send it again, and so relies on its being recorded.
    pub fn is_of_client(&self) -> bool {
        self.id.origin.0 & CLIENT_ORIGIN != 0
    }

    /// What another node is told of it.
    pub fn head(&self) -> execute::Operation {
        execute::Operation {
            origin: self.id.origin,
            number: self.id.number,
            settled: self.settled,
            given_up: self.all_given_up(),
        }
    }

    /// Returns whether a node was sent the request without an answer: it may have been executed.
    pub fn is_given_up(&self) -> bool {
        let under_way = self.under_way.as_ref();
        under_way.is_some_and(|it| it.is_given_up.load(Ordering::Relaxed))
    }

    /// Returns the requests that may still arrive though nobody waits for them any more. If this one was sent before, it is the
    /// first.
    pub fn all_given_up(&self) -> Vec<u64> {
        let own = self.is_given_up().then_some(self.id.number);
        let all = own.into_iter().chain(self.given_up.iter().copied());
        all.take(GIVEN_UP_MAX).collect()
    }

    /// Notes that a node was sent the request, and that its answer is not awaited any more.
    pub fn give_up(&self) {
        if let Some(under_way) = &self.under_way {
            under_way.is_given_up.store(true, Ordering::Relaxed);
        }
    }

    /// Notes that its record is committed. That fences the copies that may still arrive, so later requests don't have to.
    pub fn recorded(&self) {
        // The parts of a native client's request share its id, and others may be under way.
        if let Some(under_way) = self.under_way.as_ref().filter(|it| it.listed.is_some()) {
            under_way.is_given_up.store(false, Ordering::Relaxed);
        }
    }

    /// Returns whether its client has an answer already, as far as this node knows. Then the client may have sent others, and
    /// this one must not be executed behind them.
    pub fn is_over(&self) -> bool {
        let returned = self.returned.as_ref();
        returned.is_some_and(|all| !all.lock().under_way.contains(&self.id.number))
    }
}

impl Operations {
    /// None is under way. Numbers go on behind those of earlier lives of this node, which began before this time.
    pub fn new(now_ms: u64) -> Self {
        Operations {
            next: AtomicU64::new(now_ms << 20),
            all: Arc::default(),
            issued: Mutex::default(),
        }
    }

    /// As [`new`](Self::new), with a time that does not go back. Before the first operation.
    pub fn begin_life(&self, life_ms: u64) {
        self.next.store(life_ms << 20, Ordering::Relaxed);
    }

    /// Returns the number below which all requests of this node have their answers.
    pub fn settled(&self) -> u64 {
        let all = self.all.lock();
        let first = all.under_way.first().copied();
        first.unwrap_or_else(|| self.next.load(Ordering::Relaxed))
    }

    fn begin(&self, origin: Incarnation, partition: PartitionId) -> Operation {
        let mut all = self.all.lock();
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        Operation::listed(
            (&self.all, &mut all),
            OperationId { origin, number },
            partition,
        )
    }

    fn begin_block(
        &self,
        origin: Incarnation,
        count: usize,
        partitions: Partitions,
    ) -> Option<Block> {
        let mut all = self.all.lock();
        let number = self.next.fetch_add(count as u64 + 1, Ordering::Relaxed);
        let first = Operation::listed(
            (&self.all, &mut all),
            OperationId { origin, number },
            PartitionId(0),
        );
        let given_up = all.given_up.iter().map(|(number, at)| (*at, *number));
        let mut fences = Vec::from_iter(given_up.filter(|(at, _)| partitions.may_contain(*at)));
        drop(all);
        fences.sort_unstable();
        let is_crowded =
            (fences.chunk_by(|one, other| one.0 == other.0)).any(|it| it.len() > CROWD);
        (!is_crowded).then_some((first, fences))
    }

    /// Returns the first of a block of ids for a native client.
    fn issue(&self, issuer: Incarnation, second: u64) -> RequestId {
        let mut issued = self.issued.lock();
        let number = self.next.fetch_add(BLOCK, Ordering::Relaxed);
        if issued.back().is_none_or(|(last, _)| *last < second) {
            issued.push_back((second, number));
        }
        issued.retain(|(then, _)| then + IDS_LAST_SECONDS >= second);
        let settled = issued.front().map_or(number, |(_, first)| *first);
        RequestId::new(issuer, number, settled)
    }

    /// Returns whether a partition can't have another operation yet, since that could not tell of all that were given up. Those
    /// under way don't have to wait: some of them may still be given up.
    fn is_crowded(&self, partition: PartitionId) -> bool {
        let mut all = self.all.lock();
        if all.given_up.len() <= CROWD {
            return false;
        }
        all.settle();
        let here = all.given_up.values().filter(|at| **at == partition);
        here.count() > CROWD
    }
}

impl Replication {
    /// Gives a request of this node an identity. `None` if the node has no incarnation yet, or if the database is eventually
    /// consistent: its replicas record no requests.
    pub fn begin_operation(
        &self,
        partition: PartitionId,
        database: DatabaseId,
    ) -> Option<Operation> {
        let origin = self.incarnation()?;
        if self.mode_of(partition, database) == ConsistencyMode::Eventual {
            return None;
        }
        Some(self.operations.begin(origin, partition))
    }

    /// Reserves consecutive numbers for a batch of requests. `None` if one of its partitions [is crowded](Self::is_crowded), or
    /// the node has no incarnation yet.
    pub fn begin_operations(&self, count: usize, partitions: Partitions) -> Option<Block> {
        self.operations
            .begin_block(self.incarnation()?, count, partitions)
    }

    /// Returns the first of a block of ids for a native client; `None` if no leader records the requests on this database.
    pub fn issue_request_ids(&self, database: DatabaseId) -> Option<RequestId> {
        let has_leaders = self.is_clustered() && !self.routes().policy(database).merges();
        let issuer = self.incarnation().filter(|_| has_leaders)?;
        Some(
            self.operations
                .issue(issuer, coterie_base::clock::now_ns() / 1_000_000_000),
        )
    }

    /// Returns the identity of a request that another node asks for.
    pub fn received_operation(&self, head: &execute::Operation) -> Operation {
        let is_own = self.incarnation() == Some(head.origin);
        Operation {
            id: OperationId {
                origin: head.origin,
                number: head.number,
            },
            settled: head.settled,
            given_up: head.given_up.clone(),
            under_way: None,
            in_batch: None,
            returned: is_own.then(|| self.operations.all.clone()),
        }
    }

    /// Returns whether requests on a partition have to wait until others are over.
    pub fn is_crowded(&self, partition: PartitionId) -> bool {
        self.operations.is_crowded(partition)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ORIGIN: Incarnation = Incarnation(1);
    const HERE: PartitionId = PartitionId(0);
    const ELSEWHERE: PartitionId = PartitionId(1);

    #[test]
    fn ids_of_clients_do_not_overlap_and_expire() {
        let operations = Operations::new(1);
        let [first, second, third] =
            [0, IDS_LAST_SECONDS, IDS_LAST_SECONDS + 1].map(|at| operations.issue(ORIGIN, at));
        assert_eq!(second.number, first.number + BLOCK);
        assert_eq!(
            [second.settled, third.settled],
            [first.number, second.number]
        );
    }

    #[test]
    fn what_is_settled_ends_at_the_first_under_way() {
        let operations = Operations::new(1);
        let first = operations.begin(ORIGIN, HERE);
        assert_eq!(first.settled, first.id.number);
        let second = operations.begin(ORIGIN, HERE);
        assert_eq!(second.settled, first.id.number);
        assert_eq!(second.id.number, first.id.number + 1);
        drop(first);
        let third = operations.begin(ORIGIN, HERE);
        assert_eq!(third.settled, second.id.number);
        drop((second, third));
        assert!(operations.all.lock().under_way.is_empty());
    }

    #[test]
    fn who_is_sent_again_tells_that_it_may_arrive_twice() {
        let operations = Operations::new(1);
        let operation = operations.begin(ORIGIN, HERE);
        assert!(operation.head().given_up.is_empty());
        operation.clone().give_up();
        assert_eq!(operation.head().given_up, [operation.id.number]);
    }

    #[test]
    fn later_operations_on_the_partition_tell_of_those_given_up() {
        let operations = Operations::new(1);
        let slow = operations.begin(ORIGIN, ELSEWHERE);
        let given_up = operations.begin(ORIGIN, HERE);
        let number = given_up.id.number;
        let again = given_up.clone();
        again.give_up();
        drop(given_up);
        assert!(
            operations.begin(ORIGIN, HERE).given_up.is_empty(),
            "it is tried again"
        );
        drop(again);
        assert_eq!(operations.begin(ORIGIN, HERE).given_up, [number]);
        assert_eq!(
            operations.begin(ORIGIN, HERE).given_up,
            [number],
            "every time"
        );
        assert!(operations.begin(ORIGIN, ELSEWHERE).given_up.is_empty());
        drop(slow);
        // Now the watermark tells.
        let last = operations.begin(ORIGIN, HERE);
        assert!(last.given_up.is_empty() && last.settled > number);
        assert!(operations.all.lock().given_up.is_empty());
    }

    #[test]
    fn a_successful_retry_needs_no_fence() {
        let operations = Operations::new(1);
        let [_slow, retried] = [(); 2].map(|()| operations.begin(ORIGIN, HERE));
        retried.give_up();
        retried.recorded();
        drop(retried);
        assert!(operations.begin(ORIGIN, HERE).given_up.is_empty());
    }

    #[test]
    fn a_partition_is_crowded_if_one_request_can_not_tell_of_all() {
        let operations = Operations::new(1);
        let slow = operations.begin(ORIGIN, ELSEWHERE);
        for _ in 0..=CROWD {
            assert!(!operations.is_crowded(HERE));
            operations.begin(ORIGIN, HERE).give_up();
        }
        assert!(operations.is_crowded(HERE) && !operations.is_crowded(ELSEWHERE));
        drop(slow);
        assert!(!operations.is_crowded(HERE), "the watermark tells of all");
    }

    #[test]
    fn a_pipelined_write_that_is_sent_again_fences_the_earlier_ones() {
        let operations = Operations::new(1);
        let oldest = operations.begin(ORIGIN, HERE);
        let mut partitions = Partitions::default();
        partitions.add(HERE);
        let begin_block = || operations.begin_block(ORIGIN, 2, partitions).unwrap();
        let (block, _) = begin_block();
        let number = block.id.number + 1;
        let first = block.later(number, HERE).unwrap();
        let mut second = first.later(number + 1, HERE).unwrap();
        first.give_up();
        drop((block, first));
        assert!(second.detach() && second.given_up == [number]);
        let (next, fences) = begin_block();
        assert!(next.id.number > second.id.number && fences == [(HERE, number)]);
        drop(oldest);
        assert!(second.detach() && second.given_up.is_empty() && second.settled > number);
    }
}
