//! Repairs damaged values from other replicas, one key at a time (R20). No replica stops counting for commits meanwhile.
//!
//! A request is [`FETCH`], a database `u16` and a key; [`FETCH`] alone asks for the next block. An answer is the term and end
//! of a position as `u64`s, whether more follows `u8`, and a block. An empty answer declines.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::{BufMut, Bytes};
use coterie_base::lock::Mutex;
use coterie_base::offload::offload;
use coterie_cluster::transport::{CallId, Inbound, Link, Service};
use coterie_consensus::Position;
use coterie_engine::Engine;
use coterie_engine::linearizable::deferred::OnDamage;
use coterie_engine::linearizable::repair::Repair;
use coterie_protocol::{DatabaseId, NodeId, PartitionId};
use coterie_store::ConsistencyMode;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use crate::wire::Reader;
use crate::wire::compression::{compress, expand};
use crate::{Peer, Replication};

/// First byte of a request. No `Ask` begins with it.
pub(crate) const FETCH: u8 = 0x63;
const HEAD_BYTES: usize = 17;
/// Number of a partition's keys that one pass tries.
const KEYS_AT_ONCE: usize = 64 * 1024;
/// How long either side waits for the other.
const PATIENCE: Duration = Duration::from_secs(10);
/// How long a replica may take to reach the position of a snapshot, and how often it checks.
const CAUGHT_UP_WITHIN: Duration = Duration::from_secs(1);
const CHECK_EVERY: Duration = Duration::from_millis(1);
/// Bounds of the pause after a pass that has left keys damaged.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);

type Call = (Arc<Inbound>, CallId);

/// For each peer, the task that sends it a snapshot. A peer fetches one key at a time.
#[derive(Default)]
pub(crate) struct Transfers(Mutex<HashMap<NodeId, mpsc::Sender<Call>>>);

/// Repairs damaged values for as long as the process lives.
pub async fn run(replication: Arc<Replication>) {
    replication.joined().await;
    let (tiering, mut pause) = (replication.engine.tiering(), PAUSE_MIN);
    loop {
        let (found, repaired) = replication.repair_all().await;
        if found == 0 {
            tiering.damage_found().await;
            pause = PAUSE_MIN;
        } else if repaired == 0 && timeout(pause, tiering.damage_found()).await.is_err() {
            pause = PAUSE_MAX.min(2 * pause);
        }
    }
}

impl Replication {
    /// Returns how many damaged keys it has found, and how many it has repaired.
    async fn repair_all(&self) -> (usize, usize) {
        let (mut found, mut repaired) = (0, 0);
        for id in self.engine.store().ids() {
            let counts = self.repair_some(id).await;
            (found, repaired) = (found + counts.0, repaired + counts.1);
        }
        (found, repaired)
    }

    /// Repairs all of a partition that other replicas have intact. A new replica does so before a move removes one of those.
    pub async fn repair_partition(&self, id: PartitionId) {
        while let (_, 1..) = self.repair_some(id).await {}
    }

    /// Tries up to [`KEYS_AT_ONCE`] keys of a partition. Returns how many it has found, and how many it has repaired.
    async fn repair_some(&self, id: PartitionId) -> (usize, usize) {
        if !self.engine.store().may_have_stubs() {
            return (0, 0);
        }
        // The semaphore is never closed.
        let _turn = self.repair_turn.acquire().await;
        let engine = self.engine.clone();
        let (keys, mut repaired) = (
            offload(move || engine.damaged_keys(id, KEYS_AT_ONCE)).await,
            0,
        );
        for (database, key) in &keys {
            repaired += usize::from(self.repair(id, *database, key).await);
        }
        if repaired > 0 {
            tracing::info!(partition = %id, keys = repaired, "repaired damaged values from other replicas");
            self.engine.tiering().ask_for_checkpoint();
        }
        (keys.len(), repaired)
    }

    /// Asks one replica after the other. Returns whether the key is sound now.
    async fn repair(&self, id: PartitionId, database: DatabaseId, key: &[u8]) -> bool {
        let (holders, peers) = (self.routes().route(id).all_holders(), self.peers.all());
        for peer in &peers[1..] {
            if peer.bit() & holders == 0 || !peer.is_live() {
                continue;
            }
            match self
                .with_lock_of(id, move |engine| engine.mode_of(id, database).0)
                .await
            {
                ConsistencyMode::Linearizable => _ = self.rebuild(peer, database, key).await,
                ConsistencyMode::Eventual => {
                    self.fetch_state(peer, id, (database, key.to_vec())).await
                }
            }
            let key = key.to_vec();
            let is_damaged = move |engine: &Engine| {
                engine
                    .store()
                    .lock_for(id, database)
                    .is_damaged(database, &key)
            };
            if !self.with_lock_of(id, is_damaged).await {
                self.repaired_keys.fetch_add(1, Relaxed);
                return true;
            }
        }
        false
    }

    async fn rebuild(&self, peer: &Peer, database: DatabaseId, key: &[u8]) -> Option<()> {
        let link = peer.link().filter(|it| it.is_up())?;
        let (engine, name) = (self.engine.clone(), key.to_vec());
        let mut repair = offload(move || Repair::begin(&engine, database, name)).await?;
        let mut request = [&[FETCH][..], &database.0.to_le_bytes(), key].concat();
        let position = loop {
            let (position, has_more, block) = fetch(&link, &request).await?;
            let engine = self.engine.clone();
            repair = offload(move || repair.add(&engine, &block)).await?;
            if !has_more {
                break position;
            }
            request.truncate(1);
        };
        let (engine, id) = (self.engine.clone(), self.engine.store().partition_of(key));
        let caught_up = async {
            while self.engine.replica_of(id).position() < position {
                sleep(CHECK_EVERY).await;
            }
        };
        timeout(CAUGHT_UP_WITHIN, caught_up).await.ok()?;
        offload(move || repair.finish(&engine, position)).await
    }

    /// Answers a request, given without its first byte.
    pub(crate) fn answer_fetch(&self, from: &Arc<Inbound>, call: CallId, body: &[u8]) {
        let sender = match body.split_first_chunk() {
            Some((database, key)) => {
                let ((sender, calls), database) =
                    (mpsc::channel(1), DatabaseId(u16::from_le_bytes(*database)));
                let former = self.transfers.0.lock().insert(from.node(), sender.clone());
                drop(former);
                tokio::spawn(send_key(
                    self.engine.clone(),
                    from.clone(),
                    (database, key.to_vec()),
                    calls,
                ));
                Some(sender)
            }
            None => self.transfers.0.lock().get(&from.node()).cloned(),
        };
        if sender.is_none_or(|it| it.try_send((from.clone(), call)).is_err()) {
            from.reply(call, &[]);
        }
    }
}

async fn fetch(link: &Link, request: &[u8]) -> Option<(Position, bool, Bytes)> {
    let answer = timeout(PATIENCE, link.call(Service::Consensus, request))
        .await
        .ok()?
        .ok()?;
    let answer = expand(&answer).await.ok()?;
    let mut head = Reader::new(&answer);
    let position = Position::from_bits((head.u64().ok()?, head.u64().ok()?));
    Some((position, head.u8().ok()? != 0, answer.slice(HEAD_BYTES..)))
}

/// Answers each call with the next block of a key's snapshot.
async fn send_key(
    engine: Arc<Engine>,
    asker: Arc<Inbound>,
    (database, key): (DatabaseId, Vec<u8>),
    mut calls: mpsc::Receiver<Call>,
) {
    let shared = engine.clone();
    let mut rest = offload(move || shared.snapshot_of_key(database, &key)).await;
    while let Ok(Some((from, call))) = timeout(PATIENCE, calls.recv()).await {
        // A request from an earlier connection may have arrived late, for another key.
        let Some((position, mut snapshot)) = rest.take().filter(|_| Arc::ptr_eq(&from, &asker))
        else {
            return from.reply(call, &[]);
        };
        let (engine, mut answer) = (engine.clone(), Vec::new());
        let read = offload(move || {
            let ((term, end), mut block) = (position.to_bits(), Vec::new());
            snapshot
                .encode_next(&engine, OnDamage::Fail, &mut block)
                .ok()?;
            answer.put_u64_le(term);
            answer.put_u64_le(end);
            answer.push(u8::from(!snapshot.is_empty()));
            answer.append(&mut block);
            Some((answer, snapshot))
        });
        let Some((answer, snapshot)) = read.await else {
            return from.reply(call, &[]);
        };
        let answer = compress(&answer).await.unwrap_or(answer);
        from.reply_when_writable(call, &answer).await;
        if snapshot.is_empty() {
            return;
        }
        rest = Some((position, snapshot));
    }
}
