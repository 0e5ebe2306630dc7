//! `TS.MRANGE`, `TS.MREVRANGE`, `TS.MGET`, `TS.QUERYINDEX` and `TS.QUERYLABELS`: queries of time series, on an index of their labels.

mod question;
mod tags;

use std::future::ready;
use std::sync::Arc;

use coterie_base::offload::offload;
use coterie_executor::call::interruption::refusal;
use coterie_executor::node::Node;
use coterie_executor::reply::limit;
use coterie_executor::routing::whole_replica::WholeReplica;
use coterie_executor::{CommandError, Control, Deferred};
use coterie_protocol::internal::Capability;
use coterie_protocol::{DatabaseId, OwnedRequest, RespVersion};
use coterie_search::Index;
use coterie_series::query::{Kind, Query};

use crate::access::Permissions;
use crate::live::LiveIndex;
use crate::query::{ask_under_locks, prepare};
use crate::question::{Answers, Question, settings};
use crate::{Search, build_reply, reservation};
use question::Round;
pub(crate) use question::{Keyed, QUESTION, SeriesQuestion};
pub(crate) use tags::Tags;

const SOME_KEYS: CommandError = CommandError::line(
    "NOPERM TSDB: current user doesn't have read permission to one or more keys that match the specified filter",
);

/// Returns the index of a database. It is built at its first query, so it costs nothing where nobody asks.
pub(crate) fn index_of(node: &Node, database: DatabaseId) -> Arc<LiveIndex> {
    let search = Search::of(node);
    if let Some(index) = search.labels.lock().get(&database) {
        return index.clone();
    }
    let contents = Index::new(tags::definition().into());
    // The query subscribes, since its transaction may hold the partitions already.
    let new = LiveIndex::new(node, database.0.into(), database, contents, &search.agenda);
    let mut all = search.labels.lock();
    all.entry(database).or_insert_with(|| new.clone()).clone()
}

pub fn query(call: &mut Control<'_, '_>, kind: Kind) -> Result<Deferred, CommandError> {
    let query = Query::parse(kind, call.request).map_err(|it| refusal(it, call.request))?;
    if kind == Kind::Labels {
        call.node.require(Capability::NewerRedis)?;
    }
    let (node, origin) = (call.node.clone(), call.session.origin.clone());
    let (index, permissions) = (index_of(&node, origin.database), Permissions::of(call));
    // Only this node knows the user, so it needs the key of every series if that may read only some.
    let mut round = match kind == Kind::Labels && permissions.is_unrestricted() {
        true => Round::DistinctRows,
        false => Round::first(&query),
    };
    let asked = Asked {
        kind,
        query,
        request: call.request.into(),
        permissions,
        resp: origin.resp,
    };
    let config = node.config.load_full();
    while call.transaction.is_some() {
        let (words, settings) = (asked.words(&round), settings(&node, &index));
        let question = Question::parse(words.request(), &index.definition, settings)?;
        let mut answers = ask_under_locks(call, index.clone(), question.into(), None)?;
        if !round.advance(&mut answers.series) {
            return Ok(Box::pin(ready(asked.reply(
                &node,
                answers,
                limit::of_server(&config),
            )?)));
        }
    }
    // Later rounds must not see an earlier state, as they could at a follower after the leader has answered one.
    let mut ticket = WholeReplica::ticket(call.node, call.session);
    Ok(call.defer_encoded(async move {
        loop {
            let inquiry = prepare(&node, index.clone(), asked.words(&round).into()).await?;
            let mut answers = inquiry
                .ask_with(ticket.take(), &node, &origin)
                .await?
                .whole()?;
            if !round.advance(&mut answers.series) {
                let are_large = answers.are_large;
                let reply = move || asked.reply(&node, answers, limit::of_clients(&config));
                return if are_large {
                    offload(reply).await
                } else {
                    reply()
                };
            }
        }
    }))
}

/// The query of a client.
struct Asked {
    kind: Kind,
    query: Query,
    request: OwnedRequest,
    permissions: Permissions,
    resp: RespVersion,
}

impl Asked {
    fn words(&self, round: &Round) -> OwnedRequest {
        SeriesQuestion::words(self.kind, round, self.request.request())
    }

    fn reply(&self, node: &Node, answers: Answers, limit: usize) -> Result<Vec<u8>, CommandError> {
        let (mut found, mut memory) = (answers.series, reservation(node));
        let is_readable = |it: &Keyed| self.permissions.may_read(&it.0);
        match self.kind {
            // As with `KEYS`, any user may learn the names.
            Kind::Keys => {}
            Kind::Labels => found.retain(is_readable),
            _ if found.iter().all(is_readable) => {}
            _ => return Err(self.permissions.refuse(node, SOME_KEYS)),
        }
        let (rows, mut written) = (Vec::from_iter(found.into_iter().map(|it| it.1)), Ok(()));
        let reply = build_reply(node, (self.resp, limit), |it| {
            written = self.query.reply(&rows, &mut memory, it)
        });
        written
            .map(|()| reply)
            .map_err(|it| refusal(it, self.request.request()))
    }
}
