//! Polls all leaders for their committed changes, and appends them to the replication stream.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use coterie_executor::feeds::outbound::{
    Audience, Begun, Chunk, Module, Replica, ReplicationStream, Wish, Writer,
};
use coterie_executor::metadata::indexes::SearchMetadata;
use coterie_executor::node::Node;
use coterie_lua::functions::Libraries;
use coterie_rdb::export::Format;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::deferred::Deferred;
use super::leaders::{self, Leader};
use super::source::{Ask, CopyPlan, limit_bytes};
use super::{FeedError, indexes};

/// Pauses after a round that has brought changes, and after one without. A wish ends either.
const BUSY_PAUSE: Duration = Duration::from_millis(1);
const IDLE_PAUSE: Duration = Duration::from_millis(10);

struct Pump {
    node: Arc<Node>,
    feed: Arc<ReplicationStream>,
    leaders: Vec<Leader>,
    /// One for each leader.
    deferred: Vec<Deferred>,
    writer: Writer,
    /// The libraries that replicas have.
    libraries: Arc<Libraries>,
    /// The indexes, synonyms and dictionaries that replicas have.
    search: SearchMetadata,
    /// The modules that all replicas have been tested for.
    probed: Vec<Module>,
    pinged: Instant,
}

/// Ends the replication stream also if its task panics: it must not go on after a gap.
impl Drop for Pump {
    fn drop(&mut self) {
        self.end("the replication task stopped".to_owned());
    }
}

/// Appends to a replication stream until it ends.
pub async fn run(node: Arc<Node>, feed: Arc<ReplicationStream>, mut wishes: mpsc::Receiver<Wish>) {
    let mut pump = Pump {
        libraries: node.functions.libraries(),
        search: node.indexes.metadata(),
        probed: Vec::new(),
        node,
        feed,
        leaders: Vec::new(),
        deferred: Vec::new(),
        writer: Writer::default(),
        pinged: Instant::now(),
    };
    let mut taken = Vec::new();
    if let Err(error) = pump.rounds(&mut wishes, &mut taken).await {
        tracing::warn!(%error, "outbound replication stopped; Redis replicas need a full sync");
        pump.end(error.to_string());
    }
    // Those who wait for an answer now find the reason.
    drop((wishes, taken));
    leaders::tell(&pump.node, &pump.leaders, pump.feed.number, Ask::Close).await;
}

impl Pump {
    fn end(&self, reason: String) {
        for replica in self.feed.end(reason) {
            self.node.clients.kill(&replica.client);
        }
    }

    async fn rounds(
        &mut self,
        wishes: &mut mpsc::Receiver<Wish>,
        taken: &mut Vec<Wish>,
    ) -> Result<(), FeedError> {
        leaders::open(&self.node, self.feed.number, &mut self.leaders).await?;
        self.deferred
            .resize_with(self.leaders.len(), Deferred::default);
        let mut pause = IDLE_PAUSE;
        while !self.is_unused() {
            let mut next = tokio::time::timeout(pause, wishes.recv())
                .await
                .ok()
                .flatten();
            let mut copy = None;
            while let Some(wish) = next {
                if let Wish::Copy(_, wanted, _) = &wish {
                    copy = Some(*wanted);
                }
                taken.push(wish);
                next = copy.is_none().then(|| wishes.try_recv().ok()).flatten();
            }
            self.fetch_for(taken, copy).await?;
            pause = if self.writer.is_empty() {
                IDLE_PAUSE
            } else {
                BUSY_PAUSE
            };
            self.append_round();
            self.grant(std::mem::take(taken));
        }
        Ok(())
    }

    fn is_unused(&self) -> bool {
        let since_ms = match self.node.config.load().repl_backlog_ttl {
            0 => 0,
            seconds => (self.node.now_ms()).saturating_sub(seconds.saturating_mul(1000)),
        };
        self.feed.end_if_unused(since_ms)
    }

    /// Writes the changes that wishes are about, and answers the last of them if it is for a copy.
    async fn fetch_for(
        &mut self,
        wishes: &mut Vec<Wish>,
        copy: Option<CopyPlan>,
    ) -> Result<(), FeedError> {
        let is_copy_refused = self.fetch(copy, None).await?;
        let is_incomplete = !wishes.is_empty() && !self.deferred.iter().all(Deferred::is_empty);
        let mut copied_to = None;
        if let Some(Wish::Copy(replica, copy, _)) = wishes.last() {
            if is_copy_refused {
                // Other leaders may have begun their parts.
                let end = Ask::EndCopy(copy.number);
                leaders::tell(&self.node, &self.leaders, self.feed.number, end).await;
                wishes.pop();
            } else {
                copied_to = replica.follows.then(|| replica.clone());
                self.append_round();
                self.grant(Vec::from_iter(wishes.pop()));
            }
        }
        if is_incomplete {
            self.fetch(None, copied_to.as_deref()).await?;
        }
        Ok(())
    }

    /// Sends a leader's deferred commands to all replicas but one, whose copy has their effect.
    fn flush_except(&mut self, leader: usize, copied_to: &Replica) {
        let mut writer = Writer::default();
        self.deferred[leader].flush(&mut writer);
        if !writer.is_empty() {
            self.append_round();
            self.append_chunk(writer.take().except_for(copied_to));
            self.writer.forget_database();
        }
    }

    /// Writes all changes so far, and begins a copy where they end. Returns whether a leader has refused the copy.
    /// `copied_to` is the replica whose copy began with the previous call.
    async fn fetch(
        &mut self,
        copy: Option<CopyPlan>,
        copied_to: Option<&Replica>,
    ) -> Result<bool, FeedError> {
        let (node, number) = (&self.node.clone(), self.feed.number);
        let mut is_copy_refused = false;
        if self.search.has_any(None) {
            // Commands on indexes may get in front of these changes.
            self.writer.forget_database();
        }
        for index in 0..self.leaders.len() {
            if let Some(replica) = copied_to {
                self.flush_except(index, replica);
            }
            let (leader, deferred) = (&self.leaders[index], &mut self.deferred[index]);
            let cut = Ask::Cut(copy.filter(|_| !is_copy_refused));
            let mut answer = leaders::ask(node, leader, number, cut).await?.0;
            is_copy_refused |= answer.is_copy_refused;
            let mut changes = answer.bytes;
            while answer.has_more {
                answer = leaders::ask(node, leader, number, Ask::Changes).await?.0;
                changes.append(&mut answer.bytes);
                tokio::task::yield_now().await;
            }
            let written = match self.leaders.len() {
                1 => self.writer.transactions(&changes),
                _ => deferred.write(&changes, &mut self.writer),
            };
            written.ok_or(FeedError::Malformed)?;
        }
        let libraries = node.functions.libraries();
        if !Arc::ptr_eq(&libraries, &self.libraries) {
            let payload = coterie_rdb::functions::encode(libraries.codes());
            (self.writer).command(&[b"FUNCTION", b"RESTORE", &payload, b"FLUSH"]);
            self.libraries = libraries;
        }
        let period = Duration::from_secs(node.config.load().repl_ping_replica_period.into());
        if self.pinged.elapsed() >= period && !self.feed.replicas().is_empty() {
            self.writer.command(&[b"PING"]);
            self.pinged = Instant::now();
        }
        Ok(is_copy_refused)
    }

    /// Hands the fetched changes to the replicas, and those of the indexes.
    fn append_round(&mut self) {
        let (mut before, after) = (self.search.clone(), self.node.indexes.metadata());
        if self.writer.has_flush {
            // Servers differ in which indexes survive that, so none is left to it.
            self.append_indexes(&before, &SearchMetadata::default(), None);
            before = SearchMetadata::default();
        }
        for module in std::mem::take(&mut self.writer.modules) {
            self.probe(module);
        }
        self.append();
        if before != after {
            self.append_indexes(&before, &after, None);
        }
        self.search = after;
    }

    fn append_indexes(
        &mut self,
        before: &SearchMetadata,
        after: &SearchMetadata,
        only: Option<&Replica>,
    ) {
        for warning in indexes::warnings(&before.catalog, &after.catalog) {
            tracing::warn!("outbound replication: {warning}");
        }
        for chunk in indexes::changes(before, after, only) {
            self.probe(Module::SEARCH);
            self.append_chunk(chunk);
            self.writer.forget_database();
        }
    }

    fn probe(&mut self, module: Module) {
        if self.probed.contains(&module) {
            return;
        }
        self.probed.push(module);
        if !module.is_version() {
            return self.append_chunk(self.feed.probe(module));
        }
        // Earlier versions of Coterie, which ask for Valkey's format, would stop at this probe.
        for format in [Format::Redis7, Format::Redis8] {
            let audience = Audience {
                address: None,
                format: Some(format),
            };
            self.append_chunk(self.feed.probe(module).only_for(audience));
        }
    }

    /// Sends a new replica the indexes, which its snapshot lacks.
    fn introduce(&mut self, replica: &Replica) {
        self.probed.clear();
        self.append_indexes(
            &SearchMetadata::default(),
            &self.search.clone(),
            Some(replica),
        );
        replica.complete_at.store(self.feed.extent().1, Relaxed);
    }

    /// Hands what was written to the replicas.
    fn append(&mut self) {
        if !self.writer.is_empty() {
            let chunk = self.writer.take();
            self.append_chunk(chunk);
        }
    }

    fn append_chunk(&self, chunk: Chunk) {
        let kept_bytes = self.node.config.load().repl_backlog_size;
        for slow in (self.feed).append(chunk, kept_bytes, limit_bytes(&self.node)) {
            tracing::warn!(
                replica = slow.client.address,
                "disconnected a replica whose lag exceeds client-output-buffer-limit"
            );
            self.node.clients.kill(&slow.client);
        }
    }

    fn grant(&mut self, wishes: Vec<Wish>) {
        let (_, end) = self.feed.extent();
        let mut asks = false;
        // An asker that has left needs no answer.
        for wish in wishes {
            match wish {
                Wish::Copy(replica, _, answer) => {
                    self.writer.forget_database();
                    let offset = self.feed.place(&replica);
                    if replica.follows {
                        self.introduce(&replica);
                    }
                    let _ = answer.send(Begun {
                        offset,
                        leaders: self.leaders.clone(),
                        libraries: self.libraries.clone(),
                    });
                }
                Wish::Acknowledgements(answer) => {
                    asks = true;
                    let _ = answer.send(end);
                }
            }
        }
        if asks && (self.feed.replicas().iter()).any(|it| it.offset() < Some(end)) {
            self.writer.command(&[b"REPLCONF", b"GETACK", b"*"]);
            self.append();
        }
    }
}
