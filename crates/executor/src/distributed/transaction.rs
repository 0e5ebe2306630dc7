//! A client's request as a distributed transaction, which is attempted until it commits.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use coterie_protocol::internal::transaction::TransactionRequest;
use coterie_protocol::text::parse_u64;
use coterie_protocol::{DatabaseId, OwnedRequest, ReplyWriter};
use coterie_replication::Operation;
use tokio::time::Instant;

use super::command::Statement;
use super::coordinator::{Abort, Attempt};
use super::courier::Courier;
use super::message::{self, Invocation, MALFORMED, Output, STAGE, body};
use crate::batch::Batch;
use crate::cluster::time_limit::time_limit;
use crate::delay::Delay;
use crate::node::Node;
use crate::reply::limit::{self, Budget};
use crate::reply::{WRITE_UNKNOWN, error, error_line};
use crate::routing::router::SPREAD;
use crate::session::multi::{WATCHED, discarded, watched_state};
use crate::session::{Message, Origin, Session};
use crate::spec::exec_conditions::CONDITION_COMMAND;
use crate::{CommandError, Handler, statistics, table};

/// Interval of the attempts while a participant is paused.
const PAUSED_RETRY: Duration = Duration::from_millis(100);
/// Number of attempts that may fail for other reasons than a conflict. Conflicts end, since a transaction keeps its age.
const FAILURES_MAX: u32 = 20;
const UNSTABLE: CommandError = CommandError::line(
    "TRYAGAIN The transaction lost its locks repeatedly, because keys expired or leaders changed. Nothing was done.",
);

/// The command that returns the fingerprints of keys, on the replica that would execute a transaction with them.
pub const SEEN: &str = "coterie.seen";

#[derive(Clone)]
pub(super) struct Transaction {
    pub node: Arc<Node>,
    pub origin: Origin,
    /// A data command, a script, or the commands of an `EXEC`.
    pub request: Statement,
    /// The id of the request, if it may have been sent before.
    pub operation: Option<Operation>,
}

/// The commands of a transaction.
#[derive(Default)]
struct Program {
    /// Reads of the watched keys' fingerprints, then the conditions of `EXEC`, and the replies that they must have.
    watches: Vec<Statement>,
    expected: Vec<Vec<u8>>,
    statements: Vec<Statement>,
    is_exec: bool,
}

fn is_script(statement: &Statement) -> bool {
    matches!(statement.spec.handler, Handler::Script(_))
}

impl Program {
    fn of(node: &Node, request: &Statement) -> Result<Program, CommandError> {
        let Handler::Transaction(_) = request.spec.handler else {
            return Ok(Program {
                statements: vec![request.clone()],
                ..Program::default()
            });
        };
        let decoded =
            TransactionRequest::decode(request.request.request().arg(1)).map_err(|_| MALFORMED)?;
        let (mut database, resp) = (request.database, request.resp);
        let mut watched = Vec::from_iter(
            decoded
                .watched
                .iter()
                .map(|(key, seen)| (database, *key, Some(*seen))),
        );
        let mut program = Program {
            is_exec: true,
            ..Program::default()
        };
        let requests = Vec::from_iter(
            decoded
                .requests
                .iter()
                .map(|words| OwnedRequest::new(words)),
        );
        let mut conditions = Vec::new();
        for request in requests.iter().map(OwnedRequest::request) {
            if request.name() == WATCHED {
                watched.push(watched_state(node, request).ok_or(MALFORMED)?);
                continue;
            }
            let statement = Statement::new(request.into(), database, resp)?;
            if request.name() == CONDITION_COMMAND.as_bytes() {
                conditions.push(statement);
                continue;
            }
            match statement.spec.handler {
                // Only `SELECT` is sent along.
                Handler::Control(_) => {
                    database =
                        DatabaseId(request.get(1).and_then(parse_u64).ok_or(MALFORMED)? as u16)
                }
                _ if crate::routing::distributed::can_execute(statement.spec) => {}
                // The layout has changed since it was queued.
                _ => return Err(SPREAD),
            }
            program.statements.push(statement);
        }
        for (database, key, seen) in watched {
            program.watches.push(Statement::new(
                OwnedRequest::new(&[SEEN.as_bytes(), key]),
                database,
                resp,
            )?);
            program
                .expected
                .push(format!("*1\r\n:{}\r\n", seen.ok_or(MALFORMED)? as i64).into());
        }
        for condition in conditions {
            program.watches.push(condition);
            program.expected.push(b":1\r\n".to_vec());
        }
        Ok(program)
    }
}

impl Transaction {
    /// Executes it in a task of its own, so that a client that disconnects leaves no locks behind.
    pub async fn execute(self) -> Output {
        let (origin, operation) = (self.origin.clone(), self.operation.clone());
        let reply = match tokio::spawn(async move { self.retry().await }).await {
            Ok(Ok(output)) => return output,
            Ok(Err(refusal)) if !operation.as_ref().is_some_and(Operation::is_given_up) => {
                error(origin.resp, &refusal.to_line())
            }
            // An earlier copy of the request may have been executed.
            _ => error(origin.resp, WRITE_UNKNOWN),
        };
        Output {
            reply,
            ..Output::default()
        }
    }

    async fn retry(&self) -> Result<Output, CommandError> {
        let (node, program) = (&self.node, Program::of(&self.node, &self.request)?);
        // Taken before any lock, for which the holders of all threads might wait.
        let _thread = match program.statements.iter().any(is_script) {
            true => node.distributed.scripts.acquire().await.ok(),
            false => None,
        };
        let creation = (
            node.now_ms(),
            coterie_base::test_hooks::random_range(0..u64::MAX),
        );
        let (mut contended, mut failures, mut is_retry) = (None, 0, false);
        let mut is_stepwise = false;
        loop {
            let mut attempt = Attempt::begin(Courier::new(node, &self.origin), creation);
            attempt.is_stepwise = is_stepwise;
            attempt.is_retry = std::mem::replace(&mut is_retry, true);
            let began = Instant::now();
            let abort = match self.attempt(&mut attempt, &program, contended.take()).await {
                Ok(output) => return Ok(output),
                Err(abort) => abort,
            };
            attempt.abort();
            node.distributed.aborts.fetch_add(1, Relaxed);
            match abort {
                Abort::Conflict(key) => contended = Some(key),
                Abort::Unlinked => is_stepwise = true,
                Abort::Paused => tokio::time::sleep(PAUSED_RETRY).await,
                Abort::Failed(error) => return Err(error),
                Abort::Lost if failures == FAILURES_MAX => return Err(UNSTABLE),
                Abort::Unavailable
                    if failures == FAILURES_MAX || began.elapsed() > time_limit(node, 0) =>
                {
                    return Err(CommandError::NotLed);
                }
                Abort::Lost | Abort::Unavailable => {
                    failures += 1;
                    Delay::Leader.over(node).await;
                }
            }
        }
    }

    /// Makes an attempt. After a conflict, it first waits for the `contended` key, while it holds no other.
    async fn attempt(
        &self,
        attempt: &mut Attempt,
        program: &Program,
        contended: Option<Vec<u8>>,
    ) -> Result<Output, Abort> {
        match contended {
            // Calls of one script lock their keys in the same order. One that began with a later key would abort the next.
            Some(key) if program.statements.iter().any(is_script) => {
                self.await_unlocked(attempt, &key).await
            }
            Some(key) => attempt.lock(&key).await?,
            None => {}
        }
        let began = self.node.ticks.raw();
        let (output, messages) = self.run(attempt, program).await?;
        let recorded = self
            .operation
            .as_ref()
            .map(|it| (it, self.request.first_key()));
        if let Some(reply) = attempt.commit(&output.reply, recorded).await? {
            return Ok(Output {
                reply,
                ..Output::default()
            });
        }
        self.node.distributed.commits.fetch_add(1, Relaxed);
        // The reply has no elements if a watched key has changed, or a condition has failed.
        if program.is_exec && !body(&output.reply).is_empty() {
            self.record(&program.statements, began);
        }
        for message in messages {
            self.node.publish_for(
                (&self.origin, &mut Default::default()),
                message.shard,
                &message.channel,
                &message.text,
            );
        }
        Ok(output)
    }

    /// Waits as a read does, which takes no lock (X8). If that fails, so will the step.
    async fn await_unlocked(&self, attempt: &Attempt, key: &[u8]) {
        let seen = OwnedRequest::new(&[SEEN.as_bytes(), key]);
        let read = Invocation::new(self.request.database, self.request.resp, seen.request());
        attempt
            .courier
            .send(vec![message::Message::Read(read).to(STAGE, key)])
            .await;
    }

    /// Adds the commands of a committed `EXEC` to `MONITOR`, the slow log and the statistics, each with an equal share of the
    /// ticks since it `began`.
    fn record(&self, statements: &[Statement], began: u64) {
        let (node, mut session) = (&self.node, Session::of(self.origin.clone()));
        let share = node.ticks.raw().saturating_sub(began) / statements.len().max(1) as u64;
        Batch::with(node, |batch| {
            for statement in statements
                .iter()
                .filter(|it| crate::routing::distributed::can_execute(it.spec))
            {
                let request = statement.request.request();
                if let Ok(command) = table::find(request) {
                    session.origin.database = statement.database;
                    batch.ticks = node.ticks.raw().saturating_sub(share);
                    statistics::finish_distributed(node, &session, command, request, batch);
                }
            }
        });
    }

    /// Executes the commands. Returns their result, and the messages to publish after the commit.
    async fn run(
        &self,
        attempt: &mut Attempt,
        program: &Program,
    ) -> Result<(Output, Vec<Message>), Abort> {
        let (mut all, mut messages) = (Output::default(), Vec::new());
        let seen = attempt.run_all(&program.watches).await?;
        let mut replies = seen.iter().map(|it| &it.reply).zip(&program.expected);
        if let Some((failed, _)) = replies.find(|(reply, expected)| reply != expected) {
            match error_line(failed) {
                Some(line) => all.reply = error(self.origin.resp, &discarded(line).to_line()),
                None => ReplyWriter::new(&mut all.reply, self.origin.resp).null_array(),
            }
            return Ok((all, messages));
        }
        if program.is_exec {
            ReplyWriter::new(&mut all.reply, self.origin.resp).array(program.statements.len());
        }
        let mut replies = Budget::new(limit::of_clients(&self.node.config.load()));
        let runs: Vec<_> = program
            .statements
            .chunk_by(|one, next| {
                matches!(
                    (one.spec.handler, next.spec.handler),
                    (Handler::Data(_), Handler::Data(_))
                )
            })
            .collect();
        for run in runs {
            match run[0].spec.handler {
                Handler::Script(handler) => {
                    let (reply, published) =
                        attempt.run_script(&self.origin, handler, &run[0]).await?;
                    all.reply.extend(replies.admit(reply));
                    messages.extend(published);
                }
                Handler::Data(_) | Handler::Deferred(_) => {
                    for output in attempt.run_all(run).await? {
                        all.reply.extend(replies.admit(output.reply));
                        all.blocked = output.blocked;
                    }
                }
                _ => ReplyWriter::new(&mut all.reply, self.origin.resp).ok(),
            }
        }
        let has_changes = attempt.participants.values().any(|it| it.has_changes);
        if replies.is_exceeded() && (has_changes || !messages.is_empty()) {
            return Err(limit::stop().into());
        }
        Ok((all, messages))
    }
}
