//! `FT.PROFILE`: runs a query as usual, and then has each node that answers for it measure its parts.

use std::sync::Arc;
use std::time::Duration;

use coterie_executor::node::Node;
use coterie_executor::reply::{Reply, limit};
use coterie_executor::{CommandError, Control, Deferred};
use coterie_protocol::{OwnedRequest, Request, RespVersion};
use coterie_search::{Command, Definition, Index, Profiling, Query, Scope, Settings};
use tokio::time::Instant;

use crate::pace::{Interrupt, Pace};
use crate::query::{Asker, name_of};
use crate::question::{Answer, MALFORMED, Question};
use crate::{build_reply, refusal, reservation};

/// The name of the question. Its words go on with the client's protocol, `limited` or `whole`, and those of a query.
pub const QUESTION: &[u8] = b"profile";

const COMMANDS: [(&str, Command); 3] = [
    ("SEARCH", Command::Search),
    ("AGGREGATE", Command::Aggregate),
    ("HYBRID", Command::Hybrid),
];

pub struct ProfileQuestion {
    pub query: Box<Query>,
    resp: RespVersion,
    is_limited: bool,
    parsing: Duration,
}

/// `FT.PROFILE index SEARCH|AGGREGATE|HYBRID [LIMITED] QUERY query …`
pub fn profile(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    if call.transaction.is_some() {
        return Err(CommandError::line(
            "ERR FT.PROFILE is not allowed in a transaction or a script",
        ));
    }
    let is = |place, word: &str| {
        call.request
            .arg(place)
            .eq_ignore_ascii_case(word.as_bytes())
    };
    let (_, command) = COMMANDS
        .into_iter()
        .find(|it| is(2, it.0))
        .ok_or(CommandError::line(
            "ERR The index must be followed by SEARCH, AGGREGATE or HYBRID",
        ))?;
    let is_limited = is(3, "LIMITED");
    let keyword = 3 + usize::from(is_limited);
    if !is(keyword, "QUERY") {
        return Err(CommandError::line("ERR The QUERY keyword is expected"));
    }
    let (name, resp) = (name_of(command), call.session.origin.resp);
    let protocol = if resp == RespVersion::Resp2 { "2" } else { "3" };
    let extent = if is_limited { "limited" } else { "whole" };
    let mut words = [
        OwnedRequest::new(&[&name]),
        OwnedRequest::new(&[
            QUESTION,
            protocol.as_bytes(),
            extent.as_bytes(),
            name.as_bytes(),
        ]),
    ];
    for word in call.request.iter().skip(keyword + 1) {
        words.iter_mut().for_each(|it| it.push(word));
    }
    Ok(call.defer_encoded(run(Asker::of(call), words, resp)))
}

async fn run(
    asker: Asker,
    [query, profile]: [OwnedRequest; 2],
    resp: RespVersion,
) -> Result<Vec<u8>, CommandError> {
    // This comes first, since it refuses a query that would open a cursor.
    let shards = asker.ask(profile.into(), None).await?;
    let began = Instant::now();
    let results = asker.ask(query.into(), None).await?;
    let (elapsed, limit) = (
        began.elapsed(),
        limit::of_clients(&asker.node.config.load()),
    );
    if let Some(error) = [&shards, &results]
        .into_iter()
        .find(|it| Reply::new(it).error().is_some())
    {
        return Ok(error.clone());
    }
    Ok(build_reply(&asker.node, (resp, limit), |reply| {
        let is_named = resp != RespVersion::Resp2;
        match is_named {
            true => reply.map(2),
            false => reply.array(2),
        }
        is_named.then(|| reply.simple("Results"));
        reply.raw(&results);
        is_named.then(|| reply.simple("Profile"));
        reply.map(2);
        reply.simple("Shards");
        reply.raw(&shards);
        reply.simple("Coordinator");
        reply.map(1);
        reply.simple("Total Coordinator time");
        reply.double(elapsed.as_secs_f64() * 1000.0);
    }))
}

impl ProfileQuestion {
    pub fn parse(
        words: Request<'_>,
        definition: &Arc<Definition>,
        settings: Settings,
    ) -> Result<Self, CommandError> {
        if words.get(3).is_none_or(|name| name == QUESTION) {
            return Err(MALFORMED);
        }
        let began = Instant::now();
        let Question::Rows(query) = Question::parse(words.skip(3), definition, settings)? else {
            return Err(MALFORMED);
        };
        if query.cursor().is_some() {
            return Err(CommandError::line(
                "ERR FT.PROFILE does not support WITHCURSOR",
            ));
        }
        Ok(ProfileQuestion {
            query,
            resp: match words.arg(1) {
                b"2" => RespVersion::Resp2,
                _ => RespVersion::Resp3,
            },
            is_limited: words.arg(2) == b"limited",
            parsing: began.elapsed(),
        })
    }

    /// Returns this node's element of `Shards`, in the client's protocol.
    pub fn answer(
        &self,
        node: &Node,
        index: &Index,
        scope: &Scope<'_>,
        pace: &Pace,
    ) -> Result<Answer, Interrupt> {
        // Times on a thread with other clients could be cut short.
        pace.allow(false)?;
        let began = Instant::now();
        let profiling = Profiling {
            is_limited: self.is_limited,
            parsing: self.parsing,
            clock: &|| began.elapsed(),
        };
        let profile = index.profile(&self.query, scope, &profiling);
        let profile = profile.map_err(|error| pace.explain(error))?;
        let limit = limit::of_server(&node.config.load());
        let report = build_reply(node, (self.resp, limit), |reply| profile.write(reply));
        let mut memory = reservation(node);
        memory.try_grow(report.len()).map_err(refusal)?;
        Ok(Answer::Report(report, memory))
    }
}
