//! Runs a script at the coordinator. Lua 5.1 can't yield across `pcall`, so the script waits for its commands on a thread.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use coterie_base::offload::detach;
use coterie_base::test_hooks::has_threads;
use coterie_lua::functions::FunctionFlags;
use coterie_protocol::Request;
use tokio::sync::{mpsc, oneshot};

use super::command::Statement;
use super::coordinator::{Abort, Attempt};
use super::message::{Action, TOO_MUCH};
use crate::batch::Batch;
use crate::call::size::request_bytes;
use crate::local::transaction::{CHANGED_BYTES_MAX, ClientTransaction, Opening, Reach, Remote};
use crate::node::Node;
use crate::reply::error;
use crate::routing::router::SPREAD;
use crate::session::{Message, Origin, Session};
use crate::spec::ScriptHandler;
use crate::{CommandError, CommandSpec, Handler, statistics};

/// How much of the wait for a command counts towards `lua-time-limit`. So an endless loop ends, but a contended key does
/// not make the node busy.
const COUNTED_WAIT: Duration = Duration::from_millis(1);

/// Number of declared keys that are locked ahead of their use.
const FETCHED_KEYS_MAX: usize = 256;

const INTERRUPTED: &str = "ERR The script was interrupted, and its changes were rolled back";

/// The reply of a script, and the messages that it has published.
type Ended = (Vec<u8>, Vec<Message>);

enum Event {
    Call(Statement, oneshot::Sender<Vec<u8>>),
    End(Result<Ended, CommandError>),
}

/// How a script reaches its keys.
struct RemoteKeys {
    events: mpsc::Sender<Event>,
    /// About what its writes and messages take until the commit, in bytes.
    held_bytes: usize,
    /// The time that it has waited beyond [`COUNTED_WAIT`] for each command.
    excused: Rc<Cell<Duration>>,
}

impl Remote for RemoteKeys {
    fn excused(&self) -> Rc<Cell<Duration>> {
        self.excused.clone()
    }

    fn call(
        &mut self,
        origin: &Origin,
        spec: &'static CommandSpec,
        request: Request<'_>,
    ) -> Result<Option<Vec<u8>>, CommandError> {
        if spec.flags.may_write() {
            self.held_bytes += request_bytes(request) + size_of::<Message>();
        }
        if self.held_bytes > CHANGED_BYTES_MAX {
            return Err(CommandError::Stopped(TOO_MUCH.to_line().into_owned()));
        }
        match spec.handler {
            _ if crate::routing::distributed::can_execute(spec) => {}
            Handler::Control(_) | Handler::Agreed(_) => return Ok(None),
            _ if !spec.locks.is_all() && spec.keys.of(request).len() == 0 => return Ok(None),
            _ => return Err(CommandError::Stopped(SPREAD.to_line().into_owned())),
        }
        let statement = Statement {
            spec,
            request: request.into(),
            database: origin.database,
            resp: origin.resp,
        };
        let ((sender, reply), began) = (oneshot::channel(), Instant::now());
        // After an abort, the sender of the reply is dropped.
        drop(self.events.blocking_send(Event::Call(statement, sender)));
        let reply = reply.blocking_recv();
        self.excused
            .set(self.excused.get() + began.elapsed().saturating_sub(COUNTED_WAIT));
        reply
            .map(Some)
            .map_err(|_| CommandError::Stopped(INTERRUPTED.into()))
    }
}

impl Attempt {
    /// Runs a script with the permissions of a client.
    pub async fn run_script(
        &mut self,
        origin: &Origin,
        handler: ScriptHandler,
        script: &Statement,
    ) -> Result<Ended, Abort> {
        let (node, request) = (self.courier.node.clone(), script.request.clone());
        let declared = script
            .spec
            .declares
            .and_then(|of| of(&node, request.request().arg(1)));
        if declared.is_some_and(|flags| flags.contains(FunctionFlags::ALLOW_OOM)) {
            self.needs_memory.get_or_insert(false);
        }
        self.fetch_declared(script).await?;
        // Dropped after the channels, whose end stops the script.
        let mut simulated = Joined(None);
        let (sender, mut events) = mpsc::channel(1);
        let session = Session::of(Origin {
            database: script.database,
            ..origin.clone()
        });
        statistics::show_script(&node, &session, script.spec, request.request());
        // The script routes nothing itself, and must not keep an epoch from ending.
        let mut batch = Batch::begin(&node);
        batch.routes = None;
        let work = move || {
            let ended = run(
                &node,
                (session, batch),
                RemoteKeys {
                    events: sender.clone(),
                    held_bytes: 0,
                    excused: Rc::default(),
                },
                handler,
                request.request(),
            );
            drop(sender.blocking_send(Event::End(ended)));
        };
        match has_threads() {
            true => detach(work),
            false => drop(simulated.0.replace(std::thread::spawn(work))),
        }
        loop {
            match next(&mut events)
                .await
                .ok_or(CommandError::line(INTERRUPTED))?
            {
                Event::Call(statement, reply) => {
                    let result = match self.fetched.run(&self.courier.node, &statement) {
                        Some(result) => result,
                        None => self.run(&statement).await?.reply,
                    };
                    self.note_writes(std::slice::from_ref(&statement));
                    drop(reply.send(result))
                }
                Event::End(ended) => return Ok(ended?),
            }
        }
    }

    /// Locks the keys that a script declares in one round, and fetches the small ones (X14). Where transactions meet, that
    /// would abort more of them than locking each key when it is used.
    async fn fetch_declared(&mut self, script: &Statement) -> Result<(), Abort> {
        let (node, database) = (self.courier.node.clone(), script.database);
        let keys = Vec::from_iter(script.keys().take(FETCHED_KEYS_MAX));
        let partitions = Vec::from_iter(keys.iter().map(|key| self.courier.partition_of(key)));
        if self.is_retry
            || !self.participants.is_empty()
            || partitions.windows(2).all(|it| it[0] == it[1])
            || node.distributed.is_contended(&partitions)
        {
            return Ok(());
        }
        let fetches = keys
            .iter()
            .map(|key| (*key, Action::Fetch(database, key.to_vec())));
        let outputs = self.step(fetches.collect(), false).await?;
        let copies = outputs.into_iter().map(|it| it.changes);
        self.fetched.keep(&node, database, copies);
        Ok(())
    }
}

/// The thread of a script in a simulation, which must not keep a killed node alive.
struct Joined(Option<std::thread::JoinHandle<()>>);

impl Drop for Joined {
    fn drop(&mut self) {
        drop(self.0.take().map(std::thread::JoinHandle::join));
    }
}

async fn next(events: &mut mpsc::Receiver<Event>) -> Option<Event> {
    if has_threads() {
        return events.recv().await;
    }
    // A simulation stands still while the script runs, so that it can be replayed.
    std::thread::scope(|scope| scope.spawn(|| events.blocking_recv()).join().ok()?)
}

fn run(
    node: &Arc<Node>,
    (mut session, mut batch): (Session, Batch),
    remote: RemoteKeys,
    handler: ScriptHandler,
    request: Request<'_>,
) -> Result<Ended, CommandError> {
    let (mut payload, mut out) = (Vec::new(), Vec::new());
    session.request.messages = Some(Vec::new());
    let opening = Opening {
        node,
        session: &mut session,
        batch: &mut batch,
        here: None,
        unsent_bytes: 0,
    };
    let ran = ClientTransaction::begin(opening, &Reach::default(), &mut payload).and_then(
        |mut transaction| {
            transaction.remote = Some(Box::new(remote));
            handler(&mut transaction, request, &mut out)
        },
    );
    batch.tally.flush(&node.statistics);
    match ran {
        Ok(()) => Ok((out, session.request.messages.unwrap_or_default())),
        Err(stop @ (CommandError::Stopped(_) | CommandError::NoRoom(..))) => Err(stop),
        // It has not begun, and the rest of its transaction goes on.
        Err(refusal) => Ok((error(session.origin.resp, &refusal.to_line()), Vec::new())),
    }
}
