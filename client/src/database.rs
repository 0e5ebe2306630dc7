//! The client and its databases: groups commands by node, sends them, and retries them where that is safe.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use coterie_protocol::api::{Batch, CallError, Commands, Level};
use coterie_protocol::internal::client::{add_request, begin_execute, read_executed};
use coterie_protocol::internal::execute::ExecuteHead;
use coterie_protocol::internal::login::{SignedBlock, begin_signed};
use coterie_protocol::internal::request_id::{BLOCK, RequestId, tags};
use coterie_protocol::{DatabaseId, Frame, Incarnation, Slot, frame};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::command::{Command, broken_transaction};
use crate::connection::Connection;
use crate::error::Error;
use crate::link::Backoff;
use crate::options::Options;
use crate::pool::Pool;
use crate::queue::Lost;
use crate::retry::{Pending, Sent, Verdict};

/// Client of a cluster. Cheap to clone; the connections close when the last clone and the last [`Database`] are
/// dropped.
#[derive(Clone)]
pub struct Client {
    pool: Arc<Pool>,
}

impl Client {
    /// Finds the cluster through any of the seeds, and connects to all its nodes. It waits for a slow one only as long as
    /// [`Options::silence`] says. Must be called within a tokio runtime, which then runs the client's tasks.
    ///
    /// # Errors
    /// [`Error::Refused`] if all seeds refuse the client, [`Error::Deadline`] if none of them answers in time.
    pub async fn connect(options: Options) -> Result<Client, Error> {
        let pool = Pool::connect(options).await?.into();
        Ok(Client { pool })
    }

    /// Returns the logical database with this number.
    pub fn database(&self, number: u16) -> Database {
        let head = ExecuteHead {
            database: DatabaseId(number),
            resp3: true,
            touch: true,
            ..ExecuteHead::default()
        };
        Database {
            pool: self.pool.clone(),
            head,
        }
    }
}

/// Logical database of the cluster; its methods are those of [`Commands`]. Cheap to clone.
#[derive(Clone)]
pub struct Database {
    pool: Arc<Pool>,
    head: ExecuteHead,
}

impl Database {
    /// Returns whether commands are sure to reach one node together.
    fn is_one_call(&self, commands: &[Command]) -> bool {
        let bytes: usize = commands.iter().map(|it| it.bytes).sum();
        let ids = commands.iter().filter(|it| it.takes_id).count() as u64;
        self.pool.is_standalone() && bytes <= self.pool.options.call_bytes && ids <= BLOCK
    }
}

impl Commands for Database {
    type Error = Error;

    fn reading(&self, level: Level) -> Self {
        let mut database = self.clone();
        database.head.read = Some(level.into());
        database
    }

    fn writing(&self, level: Level) -> Self {
        let mut database = self.clone();
        database.head.write = Some(level.into());
        database
    }

    async fn batch(&self, batch: Batch) -> Vec<Result<Frame, Error>> {
        let requests = batch.into_requests();
        let commands: Vec<_> = requests.into_iter().map(Command::new).collect();
        if let Some(why) = broken_transaction(&commands, || self.is_one_call(&commands)) {
            return vec![Err(CallError::Command(why.to_owned()).into()); commands.len()];
        }
        let mut run = Run {
            pool: self.pool.clone(),
            head: self.head.clone(),
            deadline: Instant::now() + self.pool.options.deadline,
            results: commands.iter().map(|_| None).collect(),
            commands: commands.into(),
        };
        run.run().await;
        let results = run.results.into_iter();
        // The default is never used: every command has a result at the end of the run.
        results
            .map(|result| result.unwrap_or_else(|| Err(Error::Unknown(String::new()))))
            .collect()
    }
}

/// Execution of a batch, with its retries.
struct Run {
    pool: Arc<Pool>,
    head: ExecuteHead,
    deadline: Instant,
    commands: Arc<[Command]>,
    results: Vec<Option<Result<Frame, Error>>>,
}

impl Run {
    async fn run(&mut self) {
        let (mut waiting, overhead) = (Vec::new(), self.call_overhead());
        for (index, command) in self.commands.iter().enumerate() {
            if command.bytes + overhead > self.pool.options.body_limit {
                self.results[index] = Some(Err(Error::TooLarge));
            } else {
                waiting.push(Pending::new(index, command));
            }
        }
        let mut pause = Backoff::new(&self.pool.options);
        loop {
            let changes = self.pool.changes();
            let sent = self.send(&waiting).await;
            waiting = self.judge(sent);
            if waiting.is_empty() {
                return;
            }
            let next = (Instant::now() + pause.next()).min(self.deadline);
            if self.pool.pick(None).is_none() {
                // Retrying is useless until a node is connected.
                let _ = timeout_at(self.deadline, changes).await;
            }
            sleep_until(next).await;
        }
    }

    fn call_overhead(&self) -> usize {
        // A signed block follows its kind and count.
        3 + SignedBlock::BYTES
            + tags(&[Some(RequestId::new(Incarnation(0), 0, 0))]).len()
            + begin_execute(&self.head).len()
    }

    /// Makes one attempt to send commands, to all nodes in parallel.
    async fn send(&self, waiting: &[Pending]) -> Vec<(Pending, Sent)> {
        let slots = waiting
            .iter()
            .map(|&pending| (pending, self.commands[pending.index].slot));
        let (groups, stranded) = deal(slots, |slot| self.pool.pick(slot));
        let mut sent = Vec::with_capacity(waiting.len());
        if !stranded.is_empty() {
            let why = self.pool.error();
            let lost = |pending| (pending, Sent::Lost(Lost::NotSent, why.clone()));
            sent.extend(stranded.into_iter().map(lost));
        }
        if groups.len() <= 1 {
            for (connection, pending) in groups {
                sent.extend(self.group(connection).send(pending).await);
            }
            return sent;
        }
        let mut tasks = JoinSet::new();
        for (connection, pending) in groups {
            tasks.spawn(self.group(connection).send(pending));
        }
        sent.extend(tasks.join_all().await.into_iter().flatten());
        sent
    }

    fn group(&self, connection: Arc<Connection>) -> Group {
        Group {
            pool: self.pool.clone(),
            head: ExecuteHead {
                epoch: self.pool.epoch(),
                ..self.head.clone()
            },
            deadline: self.deadline,
            commands: self.commands.clone(),
            connection,
        }
    }

    /// Stores the results of finished commands, and returns those to retry.
    fn judge(&mut self, mut sent: Vec<(Pending, Sent)>) -> Vec<Pending> {
        sent.sort_by_key(|(pending, _)| pending.index);
        let is_over = Instant::now() >= self.deadline;
        // A node stops at the first id that it refuses, and would refuse the next one, too.
        let gives_up_ids = sent.iter().any(|(_, sent)| sent.refuses_id());
        // Slots on which a later command has its result, and those on which a later write may have been executed.
        let (mut settled, mut written) = (HashSet::new(), HashSet::new());
        let mut again = Vec::new();
        for (mut pending, sent) in sent.into_iter().rev() {
            let command = &self.commands[pending.index];
            let is_overtaken = command
                .slots()
                .any(|slot| written.contains(&slot) || pending.is_write && settled.contains(&slot));
            let result = match pending.judge(sent) {
                Verdict::Done(result) => result,
                Verdict::Again(error) if is_over || is_overtaken => Err(error),
                Verdict::Again(_) => {
                    written.extend(command.slots().filter(|_| pending.is_in_doubt));
                    again.push(pending);
                    continue;
                }
            };
            written.extend(command.slots().filter(|_| pending.is_write));
            settled.extend(command.slots());
            self.results[pending.index] = Some(result);
        }
        if gives_up_ids {
            again.iter_mut().for_each(Pending::give_up_id);
        }
        if !again.is_empty() {
            self.pool.outdated();
        }
        again.reverse();
        again
    }
}

/// Connections, each with the commands to send there.
type Groups<C, T> = Vec<(Arc<C>, Vec<T>)>;

/// Assigns commands to connections, in their order. The second list has the commands without a connection.
///
/// Connections may open and break meanwhile. So that no command overtakes an earlier one on its slot, all commands of a
/// slot use the connection of the first one; and once a command has found no connection, no further slot is sent.
fn deal<C, T>(
    commands: impl Iterator<Item = (T, Option<Slot>)>,
    pick: impl Fn(Option<Slot>) -> Option<Arc<C>>,
) -> (Groups<C, T>, Vec<T>) {
    let mut groups = Groups::<C, T>::new();
    let mut places = HashMap::new();
    let mut stranded = Vec::new();
    for (command, slot) in commands {
        let known = places.get(&slot).copied();
        let place = known.or_else(|| {
            let connection = pick(slot).filter(|_| stranded.is_empty())?;
            let is_it = |(other, _): &(Arc<C>, _)| Arc::ptr_eq(other, &connection);
            let place = groups.iter().position(is_it).unwrap_or(groups.len());
            if place == groups.len() {
                groups.push((connection, Vec::new()));
            }
            places.insert(slot, place);
            Some(place)
        });
        match place {
            Some(place) => groups[place].1.push(command),
            None => stranded.push(command),
        }
    }
    (groups, stranded)
}

/// Commands of a batch that are sent to the same node.
struct Group {
    pool: Arc<Pool>,
    head: ExecuteHead,
    deadline: Instant,
    commands: Arc<[Command]>,
    connection: Arc<Connection>,
}

impl Group {
    /// Sends the commands, in calls of limited size.
    async fn send(self, mut pending: Vec<Pending>) -> Vec<(Pending, Sent)> {
        let mut sent = Vec::with_capacity(pending.len());
        let mut rest = &mut pending[..];
        let mut broken = None;
        while !rest.is_empty() {
            let count = self.part(rest);
            let (part, later) = rest.split_at_mut(count);
            rest = later;
            // After a lost part nothing more is sent, as later commands must not overtake its retry.
            let lost = match broken.clone() {
                Some(why) => Err((Lost::NotSent, why)),
                None => self.call(part).await,
            };
            match lost {
                Ok(replies) => {
                    let replies = replies.into_iter().map(Sent::Answered);
                    let start = sent.len();
                    sent.extend(part.iter().copied().zip(replies));
                    if sent[start..].iter().any(|(_, sent)| sent.refuses_id()) {
                        broken = Some("an earlier command was refused".to_owned());
                    }
                }
                Err((lost, why)) => {
                    sent.extend(
                        part.iter()
                            .map(|pending| (*pending, Sent::Lost(lost, why.clone()))),
                    );
                    broken = Some(why);
                }
            }
        }
        sent
    }

    /// Returns how many of these commands fit into one call, at least one.
    fn part(&self, rest: &[Pending]) -> usize {
        let (mut bytes, mut ids) = (0, 0);
        let fits = |pending: &&Pending| {
            bytes += self.commands[pending.index].bytes;
            // Ids expire, so a call takes no more than are soon used.
            ids += u64::from(pending.wants_id);
            bytes <= self.pool.options.call_bytes && ids <= BLOCK
        };
        rest.iter().take_while(fits).count().max(1)
    }

    /// Gives the writes their request ids, as far as the node has any. Fails if the commands can't be sent to it.
    async fn identify(&self, part: &mut [Pending]) -> Result<(), &'static str> {
        for pending in part {
            if pending.wants_id && pending.id.is_none() {
                let id = self.connection.next_id(self.head.database).await;
                if let Some((id, block)) = id.map_err(|_| "the connection broke")? {
                    (pending.id, pending.block) = (Some(id), block);
                }
            }
        }
        Ok(())
    }

    /// Whether all commands could be retried if their replies were lost. Otherwise it is better to wait for a silent node.
    fn is_repeatable(&self, part: &[Pending]) -> bool {
        let mut slots = HashSet::new();
        part.iter().all(|pending| {
            let command = &self.commands[pending.index];
            let is_first = command.slots().all(|slot| !slots.contains(&slot));
            if part.len() > 1 {
                slots.extend(command.slots());
            }
            pending.is_repeatable() && (is_first || !pending.is_write)
        })
    }

    /// Makes one call. Returns a reply for each command, or why there are none.
    async fn call(&self, part: &mut [Pending]) -> Result<Vec<Frame>, (Lost, String)> {
        let slot = part.first().and_then(|it| self.commands[it.index].slot);
        let identified = tokio::select! {
            biased;
            done = timeout_at(self.deadline, self.identify(part)) => done.unwrap_or(Err("no answer in time")),
            () = self.silent(slot) => Err("the node stopped responding"),
        };
        identified.map_err(|why| (Lost::NotSent, why.to_owned()))?;
        let mut body = begin_signed(part.iter().filter_map(|pending| pending.block).collect());
        body.extend(tags(&Vec::from_iter(part.iter().map(|pending| pending.id))));
        body.extend(begin_execute(&self.head));
        for pending in &*part {
            add_request(self.commands[pending.index].request.request(), &mut body);
        }
        let queued = match timeout_at(self.deadline, self.connection.call(&body)).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(lost)) => return Err((lost, "the connection broke".to_owned())),
            Err(_) => return Err((Lost::NotSent, "the send queue stayed full".to_owned())),
        };
        let may_repeat = self.is_repeatable(part);
        let answer = tokio::select! {
            biased;
            answer = timeout_at(self.deadline, queued) => answer,
            () = self.silent(slot), if may_repeat => {
                return Err((Lost::Broken, "the node stopped responding".to_owned()));
            }
        };
        let body = match answer {
            Ok(Ok(Ok(body))) => body,
            Ok(Ok(Err(lost))) => return Err((lost, "the connection broke".to_owned())),
            Ok(Err(_)) => return Err((Lost::Broken, "the connection broke".to_owned())),
            Err(_) => return Err((Lost::Broken, "no answer in time".to_owned())),
        };
        self.decode(&body, part.len())
    }

    /// Decodes the replies to a call of `count` commands.
    fn decode(&self, body: &[u8], count: usize) -> Result<Vec<Frame>, (Lost, String)> {
        let malformed = || (Lost::Broken, "the node sent a malformed reply".to_owned());
        let (epoch, mut rest) = read_executed(body).map_err(|_| malformed())?;
        self.pool.seen(epoch);
        let mut replies = Vec::with_capacity(count);
        for _ in 0..count {
            let decoded = frame::decode(rest).ok().flatten();
            let (reply, length) = decoded.ok_or_else(malformed)?;
            rest = &rest[length..];
            replies.push(reply);
        }
        Ok(replies)
    }

    /// Waits until the node is silent while another one is responsive.
    async fn silent(&self, slot: Option<Slot>) {
        self.connection.fallen_silent().await;
        let other = self.pool.pick(slot);
        if other.is_none_or(|other| !other.is_responsive()) {
            std::future::pending::<()>().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_of_a_slot_stay_together_whatever_comes_and_goes() {
        let (here, there) = (Arc::new('h'), Arc::new('t'));
        let (a, b) = (Some(Slot::of(b"a")), Some(Slot::of(b"b")));
        let commands = [(0, a), (1, b), (2, a), (3, None), (4, b), (5, a)];
        let run = |answers: &[Option<&Arc<char>>]| {
            let next = std::cell::Cell::new(0);
            deal(commands.into_iter(), |_| {
                let answer = answers[next.replace(next.get() + 1)];
                answer.cloned()
            })
        };
        let (groups, stranded) = run(&[Some(&here), Some(&there), Some(&here)]);
        assert_eq!(
            groups,
            [
                (here.clone(), vec![0, 2, 3, 5]),
                (there.clone(), vec![1, 4])
            ]
        );
        assert!(stranded.is_empty());
        // A node connects after the first command has found none.
        let (groups, stranded) = run(&[&[None][..], &[Some(&here); 5]].concat());
        assert!(groups.is_empty(), "{groups:?}");
        assert_eq!(stranded, [0, 1, 2, 3, 4, 5]);
        // A connection breaks: only commands on slots that already have a connection are sent.
        let (groups, stranded) = run(&[&[Some(&here)][..], &[None; 5]].concat());
        assert_eq!(groups, [(here, vec![0, 2, 5])]);
        assert_eq!(stranded, [1, 3, 4]);
    }
}
