//! The commands that read an index: `FT.SEARCH`, `FT.AGGREGATE`, `FT.HYBRID`, `FT.SPELLCHECK`, `FT.TAGVALS`, `FT.INFO` and
//! `FT.EXPLAIN`.

use std::future::ready;
use std::sync::Arc;

use coterie_base::offload::offload;
use coterie_config::{Config, OnTimeout};
use coterie_executor::node::Node;
use coterie_executor::reply::limit;
use coterie_executor::routing::router::SPREAD;
use coterie_executor::routing::whole_replica::WholeReplica;
use coterie_executor::session::Origin;
use coterie_executor::{CommandError, CommandResult, Control, Deferred, consensus};
use coterie_protocol::{OwnedRequest, RespVersion};
use coterie_replication::commit::waiters::Ticket;
use coterie_search::{Command, Query, SpellCheck};
use tokio::time::Instant;

use crate::access::{Permissions, READ};
use crate::cluster::{self, Inquiry, deadline_in};
use crate::live::LiveIndex;
use crate::local::{CHANGED, Data, Task};
use crate::pace::Pace;
use crate::question::{Answers, GLOBAL_SCORES, PUSHDOWN, Question, settings};
use crate::{Search, build_reply, cursors, find, info, pages, refusal};

type Outcome = Result<Deferred, CommandError>;

/// Number of times that a query is asked while its index keeps being altered.
const ATTEMPTS: usize = 3;

const CURSOR_IN_TRANSACTION: CommandError =
    CommandError::line("ERR WITHCURSOR is not allowed in a transaction or a script");

pub fn search(call: &mut Control<'_, '_>) -> Outcome {
    ask(call, &name_of(Command::Search))
}

pub fn aggregate(call: &mut Control<'_, '_>) -> Outcome {
    ask(call, &name_of(Command::Aggregate))
}

pub fn hybrid(call: &mut Control<'_, '_>) -> Outcome {
    ask(call, &name_of(Command::Hybrid))
}

/// Returns the name of the question for a command.
pub(crate) fn name_of(command: Command) -> String {
    let name = match command {
        Command::Search => "search",
        Command::Aggregate => PUSHDOWN,
        Command::Hybrid => "hybrid",
    };
    [name, GLOBAL_SCORES].concat()
}

pub fn check_spelling(call: &mut Control<'_, '_>) -> Outcome {
    ask(call, "spelling")
}

pub fn tag_values(call: &mut Control<'_, '_>) -> Outcome {
    ask(call, "tags")
}

pub fn describe(call: &mut Control<'_, '_>) -> Outcome {
    ask(call, "count")
}

/// Asks the [`Question`] with this name, whose arguments follow the name of the index.
fn ask(call: &mut Control<'_, '_>, question: &str) -> Outcome {
    let mut words = OwnedRequest::new(&[question]);
    (call.request.iter().skip(2)).for_each(|word| words.push(word));
    if call.transaction.is_some() {
        return Ok(Box::pin(ready(in_transaction(call, &words)?)));
    }
    let (asker, ticket) = (
        Asker::of(call),
        WholeReplica::ticket(call.node, call.session),
    );
    Ok(call.defer_encoded(async move { asker.ask(words.into(), ticket).await }))
}

/// A client that has named an index, outside a transaction.
pub(crate) struct Asker {
    pub node: Arc<Node>,
    origin: Origin,
    name: Vec<u8>,
    permissions: Permissions,
}

impl Asker {
    pub fn of(call: &Control<'_, '_>) -> Asker {
        Asker {
            node: call.node.clone(),
            origin: call.session.origin.clone(),
            name: call.request.arg(1).to_vec(),
            permissions: Permissions::of(call),
        }
    }

    /// Returns the reply to the words of a question. With a ticket, a follower may answer by itself.
    pub async fn ask(
        &self,
        words: Arc<OwnedRequest>,
        mut ticket: Option<Ticket>,
    ) -> Result<Vec<u8>, CommandError> {
        let (Asker { node, origin, .. }, began) = (self, Instant::now());
        let mut attempts_left = ATTEMPTS;
        let (inquiry, answers) = loop {
            let index = find_latest(node, origin, &self.name).await?;
            self.permissions.admit(node, &index.definition, READ)?;
            let inquiry = prepare(node, index, words.clone()).await?;
            let inquiry = pages::for_keys(node, inquiry).await?;
            attempts_left -= 1;
            match inquiry.ask_with(ticket.take(), node, origin).await {
                Err(error) if attempts_left > 0 && error.to_string() == CHANGED.to_string() => {
                    catch_up(node).await?;
                }
                answers => break (inquiry, answers?),
            }
        };
        if let Question::Matching(query) = &*inquiry.question {
            return cursors::open_with_keys((node, origin), &inquiry, query, answers).await;
        }
        let finish = Finish {
            limit: limit::of_clients(&node.config.load()),
            node: node.clone(),
            index: inquiry.index,
            question: inquiry.question,
            resp: origin.resp,
            began,
            deadline: inquiry.deadline,
        };
        if finish.computes() {
            let _thread = Search::of(node).threads(1, finish.deadline()).await?;
            return offload(move || finish.reply(answers)).await;
        }
        // `FT.INFO` reads this node's contents too, which a large batch may hold.
        match answers.are_large || matches!(*finish.question, Question::Count) {
            true => offload(move || finish.reply(answers)).await,
            false => finish.reply(answers),
        }
    }
}

/// Returns an index, even if it was created while this node could not be reached.
pub(crate) async fn find_latest(
    node: &Node,
    origin: &Origin,
    name: &[u8],
) -> Result<Arc<LiveIndex>, CommandError> {
    if let Ok(index) = find(node, origin.database, name) {
        return Ok(index);
    }
    catch_up(node).await?;
    find(node, origin.database, name)
}

/// Waits until this node has the cluster's latest catalog.
async fn catch_up(node: &Node) -> CommandResult {
    match node.agreed.is_begun() && node.others().is_some() {
        true => consensus::catch_up(node).await,
        false => Ok(()),
    }
}

pub async fn prepare(
    node: &Node,
    index: Arc<LiveIndex>,
    words: Arc<OwnedRequest>,
) -> Result<Inquiry, CommandError> {
    let question = cluster::parse(node, &index, words.clone()).await?;
    Ok(Inquiry {
        deadline: deadline_of(&question, &node.config.load()),
        index,
        question,
        words,
    })
}

pub(crate) fn deadline_of(question: &Question, config: &Config) -> Option<Instant> {
    let own = match question {
        Question::Rows(query) | Question::Matching(query) => query.timeout(),
        Question::Spelling(check) => check.timeout(),
        Question::Profile(question) => question.query.timeout(),
        Question::Series(_) => return None,
        _ => None,
    };
    deadline_in(own.unwrap_or(config.search_timeout.into()))
}

/// Answers under the locks of a transaction or a script, which sees its own writes (Q5).
fn in_transaction(
    call: &mut Control<'_, '_>,
    words: &OwnedRequest,
) -> Result<Vec<u8>, CommandError> {
    let (node, origin, began) = (call.node, &call.session.origin, Instant::now());
    let index = find(node, origin.database, call.request.arg(1))?;
    Permissions::of(call).admit(node, &index.definition, READ)?;
    let config = node.config.load_full();
    let question = Arc::new(Question::parse(
        words.request(),
        &index.definition,
        settings(node, &index),
    )?);
    if matches!(&*question, Question::Rows(query) if query.cursor().is_some()) {
        return Err(CURSOR_IN_TRANSACTION);
    }
    let (resp, deadline) = (origin.resp, deadline_of(&question, &config));
    let answers = ask_under_locks(call, index.clone(), question.clone(), deadline)?;
    let finish = Finish {
        node: node.clone(),
        index,
        question,
        resp,
        limit: limit::of_server(&config),
        began,
        deadline,
    };
    finish.reply(answers)
}

pub(crate) fn ask_under_locks(
    call: &mut Control<'_, '_>,
    index: Arc<LiveIndex>,
    question: Arc<Question>,
    deadline: Option<Instant>,
) -> Result<Answers, CommandError> {
    let transaction = call.transaction.as_deref_mut();
    let transaction =
        transaction.filter(|it| it.covers_everything() && it.has_database(index.database));
    let transaction = transaction.ok_or(SPREAD)?;
    let task = Task {
        index,
        question,
        partitions: None,
        expired_until_ms: None,
        deadline,
    };
    let now_ms = transaction.now_ms();
    let mut data = Data::Locked(transaction.partitions_mut(), now_ms);
    let mut answers = Answers::default();
    answers.add(
        task.answer(call.node, &mut data, &Pace::until(deadline))?
            .answer,
    );
    Ok(answers)
}

/// Turns the answers of all nodes into the reply.
struct Finish {
    node: Arc<Node>,
    index: Arc<LiveIndex>,
    question: Arc<Question>,
    resp: RespVersion,
    limit: usize,
    began: Instant,
    deadline: Option<Instant>,
}

impl Finish {
    /// Returns whether it can take long even for small answers.
    fn computes(&self) -> bool {
        match &*self.question {
            Question::Rows(query) => query.computes(),
            question => matches!(question, Question::Spelling(_)),
        }
    }

    fn may_be_partial(&self) -> bool {
        self.node.config.load().search_on_timeout == OnTimeout::Return
    }

    /// Returns the deadline for merging rows. Partial results are merged after the timeout.
    fn deadline(&self) -> Option<Instant> {
        self.deadline.filter(|_| !self.may_be_partial())
    }

    fn reply(self, answers: Answers) -> Result<Vec<u8>, CommandError> {
        match &*self.question {
            Question::Rows(query) => self.rows(query, answers),
            Question::Spelling(check) => self.corrections(check, &answers.whole()?.reports),
            Question::Profile(_) => {
                let reports = &answers.whole()?.reports;
                Ok(build_reply(&self.node, (self.resp, self.limit), |reply| {
                    reply.array(reports.len());
                    reports.iter().for_each(|report| reply.raw(report));
                }))
            }
            Question::Series(_) | Question::Matching(_) => {
                unreachable!("their replies are written elsewhere")
            }
            Question::Count => {
                let (count, pace) = (answers.whole()?.count, Pace::until(self.deadline));
                info::reply(
                    &self.node,
                    &self.index,
                    count,
                    &pace,
                    (self.resp, self.limit),
                )
            }
            Question::Tags(_) | Question::Keys => {
                let names = &mut answers.whole()?.names;
                names.sort_unstable();
                names.dedup();
                Ok(build_reply(&self.node, (self.resp, self.limit), |reply| {
                    reply.set(names.len());
                    names.iter().for_each(|name| reply.bulk(name));
                }))
            }
        }
    }

    fn corrections(
        &self,
        check: &SpellCheck,
        reports: &[Vec<u8>],
    ) -> Result<Vec<u8>, CommandError> {
        let (lexicon, pace) = (
            self.node.indexes.metadata().lexicon,
            Pace::until(self.deadline),
        );
        let dictionary = |name: &[u8]| {
            lexicon
                .dictionaries
                .get(&(self.index.database, name.to_vec()))
        };
        let pool = self.node.engine.working_memory();
        let corrections = check.finish(reports, &dictionary, (pool, &|| pace.is_over()));
        let corrections = corrections.map_err(refusal)?;
        Ok(build_reply(&self.node, (self.resp, self.limit), |it| {
            corrections.write(it)
        }))
    }

    fn rows(&self, query: &Query, mut answers: Answers) -> Result<Vec<u8>, CommandError> {
        self.index.usage.count_query(query);
        query.check_protocol(self.resp).map_err(refusal)?;
        if !self.may_be_partial() {
            answers = answers.whole()?;
        }
        let pace = Pace::until(self.deadline());
        let results = query.finish(answers.partials, self.node.engine.working_memory(), &|| {
            pace.is_over()
        });
        let mut results = results.map_err(refusal)?;
        if let Some(failure) = &answers.failure {
            results.warn(&failure.to_string());
        }
        results.set_elapsed(self.began.elapsed());
        let Some(options) = query.cursor() else {
            return Ok(build_reply(&self.node, (self.resp, self.limit), |it| {
                results.write(it)
            }));
        };
        cursors::open(
            &self.node,
            &self.index,
            results,
            options,
            (self.resp, self.limit),
        )
    }
}

fn explanation(call: &Control<'_, '_>) -> Result<String, CommandError> {
    let index = find(call.node, call.session.origin.database, call.request.arg(1))?;
    Permissions::of(call).admit(call.node, &index.definition, READ)?;
    let arguments = Vec::from_iter(call.request.iter().skip(2));
    let settings = settings(call.node, &index);
    let query = Query::parse(Command::Search, &arguments, &index.definition, &settings);
    Ok(query.map_err(refusal)?.explain())
}

pub fn explain(call: &mut Control<'_, '_>) -> CommandResult {
    let text = explanation(call)?;
    call.reply.bulk(text.as_bytes());
    Ok(())
}

pub fn explain_in_lines(call: &mut Control<'_, '_>) -> CommandResult {
    let text = explanation(call)?;
    call.reply.array(text.split('\n').count());
    text.split('\n')
        .for_each(|line| call.reply.bulk(line.as_bytes()));
    Ok(())
}
