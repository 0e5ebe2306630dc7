//! A run with transactions over keys of several partitions, which is judged for strict serializability.

use std::sync::Arc;
use std::time::Duration;

use coterie_base::lock::Mutex;
use coterie_base::test_hooks::random_range;
use coterie_executor::execute_one;
use coterie_executor::node::Node;
use coterie_executor::session::{Origin, Session};
use coterie_protocol::{OwnedRequest, RespVersion};
use coterie_torture::transactions::Bank;
use redis_protocol::resp2::decode::decode;
use redis_protocol::resp2::types::OwnedFrame;

use super::World;
use super::layouts::Layouts;
use crate::simulation::clients::{self, Visitor};
use crate::simulation::judge::Call;
use crate::simulation::process::Process;
use crate::simulation::{one_in, one_of};

/// What the clients of a run share.
struct Books {
    bank: Bank,
    /// Number of beginnings and ends so far, which serves as the clock of the history.
    events: u64,
}

impl Books {
    fn record<T>(&mut self, event: impl FnOnce(&mut Bank, u64) -> T) -> T {
        self.events += 1;
        event(&mut self.bank, self.events)
    }
}

type Shared = Arc<Mutex<Books>>;

impl World {
    /// Like [`World::run`], but most clients send transactions.
    pub fn run_transactions(mut self, layouts: Layouts) -> Result<Vec<Call>, String> {
        // The name decides which keys share a partition.
        let bank = Bank::new(&format!("bank{}", random_range(0..100)), true);
        let books = Arc::new(Mutex::new(Books { bank, events: 0 }));
        let (length, pause) = (one_of(&[1500, 1500, 1500, 4000]), one_of(&[4, 8, 16]));
        let has_moves = self.machines.len() > 3 && one_in(2);
        while self.now < length {
            if layouts == Layouts::Changing {
                self.vary_layout();
            }
            if has_moves && one_in(200) {
                self.consensus.plan_move();
            }
            self.faults
                .step(self.now, &mut self.machines, &mut self.network);
            if one_in(pause) {
                self.send_transaction(&books, Some(random_range(0..u64::MAX)));
            }
            self.work(4 * pause)?;
        }
        self.faults.over_at = self.faults.over_at.max(self.now);
        let audited = self.heal().and_then(|()| self.audit(&books));
        let bank = books.lock().bank.clone();
        tracing::debug!(
            "{} of {} transactions have committed:\n{bank}",
            bank.committed(),
            bank.begun()
        );
        // An anomaly may be the reason why the audit has failed.
        bank.check().map_err(|anomaly| anomaly.to_string())?;
        audited?;
        self.heal()?;
        self.compare_copies(&bank)?;
        self.finish()
    }

    /// Sends the transaction of a seed, or else an audit, to any node.
    fn send_transaction(&mut self, books: &Shared, seed: Option<u64>) {
        let machine = random_range(0..self.machines.len());
        self.send_client(machine, |visitor| transact(visitor, books.clone(), seed));
    }

    /// Waits until a transaction on all keys commits.
    fn audit(&mut self, books: &Shared) -> Result<(), String> {
        let before = books.lock().bank.committed();
        while books.lock().bank.committed() == before {
            if self.is_overdue() {
                return Err("held: a transaction on all keys does not commit".to_owned());
            }
            if self.machines.iter().all(|it| it.clients.is_empty()) {
                self.send_transaction(books, None);
            }
            (0..10).try_for_each(|_| self.step())?;
        }
        Ok(())
    }

    fn compare_copies(&mut self, bank: &Bank) -> Result<(), String> {
        // A read of a replica may wait for the disk.
        self.machines
            .iter_mut()
            .flat_map(|it| &mut it.process)
            .for_each(Process::sync);
        for read in bank.reads() {
            let key = &read[1];
            let values: Option<Vec<_>> = self
                .holders(self.partition_of(key))
                .map(|it| read_copy(it, &read))
                .collect();
            let values = values.ok_or_else(|| format!("held: a replica of {key} can't be read"))?;
            if values.iter().any(|value| *value != values[0]) {
                return Err(format!("unequal: the replicas of {key}"));
            }
        }
        Ok(())
    }
}

async fn transact(Visitor { machine, node, .. }: Visitor, books: Shared, seed: Option<u64>) {
    let (id, mut session) = (books.lock().bank.begun(), session(&node));
    let mut attempt = books.lock().record(|bank, now| match seed {
        Some(seed) => bank.begin(seed, machine + 1, now),
        None => bank.begin_audit(machine + 1, now),
    });
    tracing::debug!("transaction {id} begins");
    while let Some(words) = attempt.command() {
        attempt.receive(ask(&node, &mut session, &words).await);
    }
    let is_committed = books.lock().record(|bank, now| bank.end(attempt, now));
    tracing::debug!(is_committed, "transaction {id} ends");
}

/// Reads a key from the node's own replica.
fn read_copy(process: &Process, words: &[String]) -> Option<OwnedFrame> {
    let request = OwnedRequest::new(words);
    let read = clients::read_copy(&process.node, RespVersion::Resp2, &request);
    let reply = process
        .runtime
        .block_on(async { tokio::time::timeout(Duration::from_secs(1), read).await });
    let (reply, _) = decode(&reply.ok()?.bytes).ok()??;
    Some(reply).filter(|it| !matches!(it, OwnedFrame::Error(_)))
}

pub(super) fn session(node: &Arc<Node>) -> Session {
    let mut session = Session::of(Origin::of_caller(node, ""));
    session.set_resp(RespVersion::Resp2);
    session
}

pub(super) async fn ask(node: &Arc<Node>, session: &mut Session, words: &[String]) -> OwnedFrame {
    let words: Vec<&[u8]> = words.iter().map(String::as_bytes).collect();
    let reply = execute_one(node, session, &OwnedRequest::new(&words)).await;
    decode(&reply.bytes)
        .ok()
        .flatten()
        .expect("a whole reply")
        .0
}
