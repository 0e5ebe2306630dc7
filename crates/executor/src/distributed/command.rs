//! Executes data commands within an attempt, wherever their keys are.

use std::collections::BTreeMap;

use coterie_engine::links::Links;
use coterie_protocol::{DatabaseId, OwnedRequest, ReplyWriter, Request, RespVersion};
use coterie_store::linearizable::intents::Changes;

use super::coordinator::{Abort, Attempt};
use super::message::{Action, Extent, Invocation, Output, TOO_MUCH, body};
use crate::local::transaction::CHANGED_BYTES_MAX;
use crate::reply::{error, error_line, limit};
use crate::routing::distributed::is_lcs;
use crate::scatter::Split;
use crate::spec::Parts;
use crate::spec::key_access::accesses;
use crate::{Categories, CommandError, CommandSpec, Flags, KeyFlags, table};

/// A command with the settings of its caller.
#[derive(Clone)]
pub(super) struct Statement {
    pub spec: &'static CommandSpec,
    pub request: OwnedRequest,
    pub database: DatabaseId,
    pub resp: RespVersion,
}

impl Statement {
    pub fn new(
        request: OwnedRequest,
        database: DatabaseId,
        resp: RespVersion,
    ) -> Result<Self, CommandError> {
        Ok(Statement {
            spec: table::find(request.request())?.spec,
            request,
            database,
            resp,
        })
    }

    pub fn keys(&self) -> impl ExactSizeIterator<Item = &[u8]> {
        self.spec.keys.of(self.request.request())
    }

    pub fn first_key(&self) -> &[u8] {
        self.keys().next().unwrap_or_default()
    }

    pub fn run(&self, request: Request<'_>, copies: Changes) -> Action {
        Action::Run(Invocation::new(self.database, self.resp, request), copies)
    }

    /// Returns the actions that execute one part of the command for each of its keys.
    fn run_each(&self, parts: &[OwnedRequest]) -> Vec<(&[u8], Action)> {
        let actions = parts
            .iter()
            .map(|it| self.run(it.request(), Changes::new()));
        self.keys().zip(actions).collect()
    }

    /// Returns a read of several streams as one read for each.
    pub(crate) fn by_stream(&self) -> Vec<OwnedRequest> {
        let request = self.request.request();
        let keys = self.spec.keys.positions(request).range;
        let single = |at| {
            let words = (0..keys.start).chain([at, at + keys.len()]);
            OwnedRequest::new(&Vec::from_iter(words.map(|index| request.arg(index))))
        };
        keys.clone().map(single).collect()
    }
}

impl Attempt {
    /// Executes commands in their order. Those whose partitions need nothing of each other share a round of messages.
    pub async fn run_all(&mut self, mut statements: &[Statement]) -> Result<Vec<Output>, Abort> {
        self.note_writes(statements);
        let mut outputs = Vec::with_capacity(statements.len());
        while let Some(first) = statements.first() {
            let together = statements
                .iter()
                .take(if self.is_stepwise { 1 } else { usize::MAX });
            let count = together.take_while(|it| self.is_scattered(it)).count();
            match count {
                0 if is_lcs(first.spec) => outputs.push(self.compare(first).await?),
                0 if first.spec.categories.contains(Categories::STREAM) => {
                    outputs.push(self.read_streams(first).await?)
                }
                0 if first.spec.categories.contains(Categories::HASH) => {
                    outputs.push(self.change_items(first).await?)
                }
                0 => outputs.push(self.gather(first).await?),
                _ => outputs.extend(self.scatter(&statements[..count]).await?),
            }
            statements = &statements[count.max(1)..];
        }
        Ok(outputs)
    }

    /// Lets the first writes decide whether the transaction needs memory.
    pub(crate) fn note_writes(&mut self, statements: &[Statement]) {
        let flags = (statements.iter()).fold(Flags::empty(), |all, it| all | it.spec.flags);
        if flags.contains(Flags::WRITE) {
            self.needs_memory
                .get_or_insert(flags.contains(Flags::DENYOOM));
        }
    }

    pub async fn run(&mut self, statement: &Statement) -> Result<Output, Abort> {
        Ok(self
            .run_all(std::slice::from_ref(statement))
            .await?
            .swap_remove(0))
    }

    /// Returns whether each partition can execute its part of a command without the others.
    fn is_scattered(&self, statement: &Statement) -> bool {
        statement.spec.parts != Parts::Refused || !self.spans(statement) && !is_lcs(statement.spec)
    }

    fn spans(&self, statement: &Statement) -> bool {
        let first = self.courier.partition_of(statement.first_key());
        statement
            .keys()
            .any(|key| self.courier.partition_of(key) != first)
    }

    async fn scatter(&mut self, statements: &[Statement]) -> Result<Vec<Output>, Abort> {
        let node = self.courier.node.clone();
        let splits: Vec<_> = statements
            .iter()
            .map(|it| {
                self.spans(it)
                    .then(|| Split::new(&node, it.spec, it.request.request()))
            })
            .collect();
        let mut parts = Vec::new();
        for (statement, split) in statements.iter().zip(&splits) {
            match split {
                None => parts.push((
                    statement,
                    statement.first_key(),
                    statement.request.request(),
                )),
                Some(Ok(split)) => {
                    let requests = split.requests.iter().map(OwnedRequest::request);
                    parts.extend(requests.map(|it| (statement, it.arg(1), it)));
                }
                Some(Err(_)) => {}
            }
        }
        let mut outputs = self
            .run_parts(parts, statements.len() == 1)
            .await?
            .into_iter();
        let limit = limit::of_server(&node.config.load());
        let joined = statements.iter().zip(splits).map(|(statement, split)| {
            let reply = match split {
                None => return outputs.next().unwrap_or_default(),
                Some(Ok(split)) => {
                    let replies = outputs
                        .by_ref()
                        .take(split.requests.len())
                        .map(|it| it.reply);
                    split.join(replies.collect(), statement.resp, limit)
                }
                Some(Err(refusal)) => error(statement.resp, &refusal.to_line()),
            };
            Output {
                reply,
                ..Output::default()
            }
        });
        Ok(joined.collect())
    }

    /// Executes a command in one partition, on copies of its other keys, whose partitions then adopt the changes.
    async fn gather(&mut self, statement: &Statement) -> Result<Output, Abort> {
        let request = statement.request.request();
        let mut uses = accesses(statement.spec, request);
        // `SORT` lists its destination also among the keys that a pattern may name.
        if let Some(&(at, flags)) = uses.iter().find(|it| it.1.contains(KeyFlags::OW)) {
            uses.retain(|it| it.0 != at || it.1 == flags);
        }
        let sources: Vec<_> = uses
            .iter()
            .filter(|it| it.1.contains(KeyFlags::ACCESS))
            .map(|it| request.arg(it.0))
            .collect();
        // A pop uses only the first key that exists.
        let pops = uses.iter().all(|it| it.1.contains(KeyFlags::DELETE));
        let sizes = self.measure(statement, &sources).await?;
        let mut measured = sources.iter().zip(&sizes);
        let host = match pops {
            true => measured.find(|(_, size)| size.bytes > 0),
            false => measured.max_by_key(|(_, size)| (size.cardinality, size.bytes)),
        };
        let host = host
            .map(|(key, _)| key)
            .or(sources.first())
            .copied()
            .unwrap_or(statement.first_key());
        if let Some(output) = self
            .count_to_limit(statement, (&sources, &sizes), host)
            .await?
        {
            return Ok(output);
        }
        let copied = match pops {
            true => BTreeMap::new(),
            false => self.extents(statement, (&sources, &sizes), host).await?,
        };
        self.run_on_copies((statement, host, request), copied, Links::new())
            .await
    }

    /// Returns the sizes of the sources; none if the command runs beside the first one anyway.
    async fn measure(
        &mut self,
        statement: &Statement,
        sources: &[&[u8]],
    ) -> Result<Vec<Output>, Abort> {
        // The keys that a pattern names are beside the first one.
        if sources.len() < 2
            || statement
                .spec
                .locks
                .covers_everything(statement.request.request())
        {
            return Ok(Vec::new());
        }
        let actions = sources
            .iter()
            .map(|key| (*key, Action::Measure(statement.database, key.to_vec())))
            .collect();
        self.step(actions, false).await
    }

    /// Returns how much of each key has to be copied: sources as far as they are read, and destinations in outline.
    async fn extents<'s>(
        &mut self,
        statement: &'s Statement,
        (sources, sizes): (&[&'s [u8]], &[Output]),
        host: &[u8],
    ) -> Result<BTreeMap<&'s [u8], Extent>, Abort> {
        let request = statement.request.request();
        // `SMOVE` asks its destination for its last argument.
        let member = request
            .get(3)
            .filter(|_| statement.spec.categories.contains(Categories::SET) && request.len() == 4)
            .unwrap_or_default();
        let subsets = self.subsets(statement, (sources, sizes), host).await?;
        // The commands of these types edit their destinations by what those contain.
        let edits = Categories::CMS | Categories::TDIGEST | Categories::TIMESERIES;
        let destination = match statement.spec.categories.intersects(edits) {
            true => Extent::Whole(statement.database),
            false => Extent::Outline(member.to_vec()),
        };
        let mut keys: BTreeMap<_, _> = statement
            .keys()
            .map(|key| (key, destination.clone()))
            .collect();
        keys.extend(
            sources
                .iter()
                .map(|key| (*key, Extent::Whole(statement.database))),
        );
        keys.extend(subsets);
        keys.extend(self.updated_subset(statement, host).await?);
        Ok(keys)
    }

    /// Copies those of some keys that are not in the host's partition.
    pub(crate) async fn copy_for(
        &mut self,
        host: &[u8],
        mut keys: BTreeMap<&[u8], Extent>,
    ) -> Result<Changes, Abort> {
        keys.retain(|key, _| self.courier.partition_of(key) != self.courier.partition_of(host));
        let actions = keys
            .into_iter()
            .map(|(key, extent)| (key, Action::Export(key.to_vec(), extent)))
            .collect();
        Ok(self
            .step(actions, false)
            .await?
            .into_iter()
            .flat_map(|it| it.changes)
            .collect())
    }

    /// Reads the strings of `LCS`, and compares them here.
    async fn compare(&mut self, statement: &Statement) -> Result<Output, Abort> {
        let (request, resp) = (statement.request.request(), statement.resp);
        let reads = [request.arg(1), request.arg(2)].map(|key| {
            let get = OwnedRequest::new(&[&b"get"[..], key]);
            let get = Invocation::new(statement.database, RespVersion::Resp3, get.request());
            (key, Action::Run(get, Changes::new()))
        });
        let mut outputs = self.step(reads.into(), false).await?;
        let strings = [0, 1].map(|index: usize| std::mem::take(&mut outputs[index].reply));
        let reply =
            match (table::Registry::installed().lcs)(&self.courier.node, request, strings, resp) {
                Ok(reply) => reply.await,
                Err(refusal) => error(resp, &refusal.to_line()),
            };
        Ok(Output {
            reply,
            ..Output::default()
        })
    }

    /// Checks all conditions of `ITEM.BATCH` where their keys are, and then makes the changes there.
    async fn change_items(&mut self, statement: &Statement) -> Result<Output, Abort> {
        let (split, mut joined) = (table::Registry::installed().split_batch, Output::default());
        let batch = match split(statement.request.request(), self.courier.node.now_ms()) {
            Ok(parts) => parts,
            Err(refusal) => {
                joined.reply = error(statement.resp, &refusal.to_line());
                return Ok(joined);
            }
        };
        let checked = self.step(statement.run_each(&batch.checks), false).await?;
        if let Some(failed) = checked
            .into_iter()
            .find(|it| error_line(&it.reply).is_some())
        {
            return Ok(failed);
        }
        let keys = Vec::from_iter(statement.keys());
        let change = |at: usize| statement.run(batch.changes[at].request(), Changes::new());
        let changes = Vec::from_iter(batch.order.iter().map(|&at| (keys[at], change(at))));
        let outputs = self.step(changes, false).await?;
        let mut outputs = Vec::from_iter(batch.order.into_iter().zip(outputs));
        outputs.sort_by_key(|(at, _)| *at);
        ReplyWriter::new(&mut joined.reply, statement.resp).array(outputs.len());
        for (_, output) in outputs {
            if let Some(line) = error_line(&output.reply) {
                // The other changes are staged, so the whole transaction has to end.
                return Err(CommandError::Stopped(line.to_vec()).into());
            }
            joined.reply.extend_from_slice(body(&output.reply));
        }
        Ok(joined)
    }

    /// Reads each stream where it is. A dry run comes first if that delivers entries, since an error must prevent all.
    /// Reads that exceed `MAXCOUNT` or `MAXSIZE` together are repeated with lower counts.
    async fn read_streams(&mut self, statement: &Statement) -> Result<Output, Abort> {
        let request = statement.request.request();
        let keys = statement.spec.keys.positions(request).range;
        let options: usize = request
            .iter()
            .take(keys.start)
            .map(|it| it.len() + size_of::<Vec<u8>>())
            .sum();
        if options.saturating_mul(keys.len()) > CHANGED_BYTES_MAX {
            return Err(TOO_MUCH.into());
        }
        let (mut parts, is_write) = (statement.by_stream(), statement.spec.flags.is_write());
        let find_error = |outputs: &[Output]| {
            outputs
                .iter()
                .position(|it| error_line(&it.reply).is_some())
        };
        let mut outputs = self.step(statement.run_each(&parts), is_write).await?;
        if find_error(&outputs).is_none() {
            let replies = Vec::from_iter(outputs.iter().map(|it| it.reply.as_slice()));
            let is_too_much =
                (table::Registry::installed().fit_reads)(request, &mut parts, &replies);
            if is_write || is_too_much {
                outputs = self.step(statement.run_each(&parts), false).await?;
            }
        }
        if let Some(failed) = find_error(&outputs) {
            return Ok(outputs.swap_remove(failed));
        }
        Ok(join_streams(statement, outputs))
    }
}

/// Combines the results of reading single streams.
fn join_streams(statement: &Statement, outputs: Vec<Output>) -> Output {
    let mut joined = Output::default();
    let served: Vec<_> = outputs
        .iter()
        .map(|it| body(&it.reply))
        .filter(|it| !it.is_empty())
        .collect();
    let mut reply = ReplyWriter::new(&mut joined.reply, statement.resp);
    match (served.len(), statement.resp) {
        (0, _) => reply.null_array(),
        (count, RespVersion::Resp2) => reply.array(count),
        (count, RespVersion::Resp3) => reply.map(count),
    }
    served.iter().for_each(|stream| reply.raw(stream));
    if served.is_empty() {
        joined.blocked =
            outputs
                .into_iter()
                .filter_map(|it| it.blocked)
                .reduce(|mut all, mut next| {
                    // The request ends with the keys, and then an id for each.
                    let ids_at = all.words.len().saturating_sub(all.keys.len());
                    all.words.splice(ids_at..ids_at, next.keys.clone());
                    all.words.extend(next.words.pop());
                    all.keys.append(&mut next.keys);
                    all.anew_after = all.anew_after.into_iter().chain(next.anew_after).min();
                    all
                });
    }
    joined
}
