//! Sends the steps of a transaction as `MULTI`, a script or one command, and interprets the replies.

use std::str::FromStr;

use super::bank::{Bank, Id, Operation, Status, Transaction};
use super::workload::{self, Form, Meaning, Step};
use crate::connection::{Frame, scalars, text};

/// Executes each argument as a command.
const SCRIPT: &str = "local replies = {}
for at, line in ipairs(ARGV) do
    local words = {}
    for word in line:gmatch('%S+') do words[#words + 1] = word end
    replies[at] = redis.call(unpack(words))
end
return replies";

/// Beginnings of the errors that a fault can cause, and that promise that nothing was done.
const REFUSALS: [&str; 9] = [
    "CLUSTERDOWN",
    "NOREPLICAS",
    "TRYAGAIN",
    "MISCONF",
    "OOM",
    "BUSY",
    "MOVED",
    "READONLY",
    "ERR max number of clients",
];
/// What `EXEC` puts before an error of its own.
const DISCARDED: &str = "EXECABORT Transaction discarded because of: ";

impl Status {
    /// Returns what an error reply says about its request.
    pub(crate) fn of_error(error: &str) -> Status {
        match error.to_owned() {
            error if error.starts_with("NOQUORUM") => Status::Unknown(error),
            error if REFUSALS.iter().any(|it| error.starts_with(it)) => Status::Aborted(error),
            error => Status::Unexpected(error),
        }
    }
}

/// A transaction under way. The caller sends its commands one at a time, on a RESP2 connection that watches nothing.
pub struct Attempt {
    id: Id,
    form: Form,
    steps: Vec<Step>,
    commands: Vec<Vec<String>>,
    replies: Vec<Frame>,
}

impl Bank {
    /// Begins the transaction that follows from a seed.
    pub fn begin(&mut self, seed: u64, node: usize, now: u64) -> Attempt {
        // Only a declared key leads a script to the partition of a hash tag.
        let declared_min = self.prefix.starts_with('{').into();
        let (form, steps) = workload::random(self.begun(), seed, declared_min);
        self.record(form, steps, node, now)
    }

    /// Begins a transaction that reads and writes every key. It reveals lost writes, and can't commit while a key is held.
    pub fn begin_audit(&mut self, node: usize, now: u64) -> Attempt {
        self.record(
            Form::Multi { watched: 0 },
            workload::audit(self.begun()),
            node,
            now,
        )
    }

    /// Returns a command for each key that reads it. The key is the second word.
    pub fn reads(&self) -> Vec<Vec<String>> {
        workload::read_all()
            .iter()
            .map(|step| self.words(&step.line))
            .collect()
    }

    /// Records the outcome of an attempt, also if its connection broke. Returns whether it has committed.
    pub fn end(&mut self, attempt: Attempt, now: u64) -> bool {
        let transaction = &mut self.history[attempt.id];
        transaction.ended = now;
        match attempt.outcome() {
            Ok(operations) => {
                (transaction.status, transaction.operations) = (Status::Committed, operations)
            }
            Err(status) => transaction.status = status,
        }
        transaction.is_committed()
    }

    fn record(&mut self, form: Form, steps: Vec<Step>, node: usize, now: u64) -> Attempt {
        let lines: Vec<&str> = steps.iter().map(|step| &*step.line).collect();
        let writes = steps.iter().flat_map(|step| match &step.meaning {
            Meaning::Writes(operations) => operations.clone(),
            _ => Vec::new(),
        });
        self.history.push(Transaction {
            began: now,
            ended: u64::MAX,
            status: Status::Unknown("no reply".to_owned()),
            operations: writes.collect(),
            description: format!("node {node}, {form:?} {lines:?}").replace('@', &self.prefix),
        });
        Attempt {
            id: self.begun() - 1,
            commands: self.commands(form, &steps),
            form,
            steps,
            replies: Vec::new(),
        }
    }

    fn commands(&self, form: Form, steps: &[Step]) -> Vec<Vec<String>> {
        let mut commands: Vec<_> = steps.iter().map(|step| self.words(&step.line)).collect();
        let keys = |steps: &[Step], most| -> Vec<String> {
            steps
                .iter()
                .flat_map(Step::keys)
                .take(most)
                .flat_map(|key| self.words(key))
                .collect()
        };
        match form {
            Form::Command => {}
            Form::Multi { watched } => {
                commands.insert(watched, self.words("MULTI"));
                commands.push(self.words("EXEC"));
                if watched > 0 {
                    commands.insert(
                        0,
                        [self.words("WATCH"), keys(&steps[..watched], usize::MAX)].concat(),
                    );
                }
            }
            Form::Script { declared } => {
                let keys = keys(steps, declared);
                let head = vec!["EVAL".to_owned(), SCRIPT.to_owned(), keys.len().to_string()];
                let lines = commands.iter().map(|words| words.join(" ")).collect();
                commands = vec![[head, keys, lines].concat()];
            }
        }
        commands
    }

    fn words(&self, line: &str) -> Vec<String> {
        line.split(' ')
            .map(|word| word.replace('@', &self.prefix))
            .collect()
    }
}

impl Attempt {
    /// Returns the next command to send, if there is one.
    pub fn command(&self) -> Option<Vec<String>> {
        let command = self.commands.get(self.replies.len())?;
        let fill = |word: &String| {
            (self.watched().iter().enumerate()).fold(word.clone(), |word, (at, read)| {
                word.replace(&format!("${at}"), &contents(read))
            })
        };
        self.error()
            .is_none()
            .then(|| command.iter().map(fill).collect())
    }

    /// Takes the reply to that command.
    pub fn receive(&mut self, reply: Frame) {
        self.replies.push(reply);
    }

    /// Returns the error that has ended it. Its connection may then still be in `MULTI`.
    pub fn error(&self) -> Option<&str> {
        scalars(self.replies.last()?)
            .into_iter()
            .find_map(|it| match it {
                Frame::Error(error) => Some(error.trim_start_matches(DISCARDED)),
                _ => None,
            })
    }

    /// Returns the replies to the reads under `WATCH`, once all are there.
    fn watched(&self) -> &[Frame] {
        match self.form {
            Form::Multi { watched } => self.replies.get(1..1 + watched).unwrap_or_default(),
            _ => &[],
        }
    }

    fn outcome(&self) -> Result<Vec<Operation>, Status> {
        if let Some(error) = self.error() {
            return Err(Status::of_error(error));
        }
        let last = self.replies.get(self.commands.len() - 1);
        let last = last.ok_or_else(|| Status::Unknown("broken connection".to_owned()))?;
        let results = match (self.form, last) {
            (Form::Command, _) => vec![last],
            (Form::Multi { watched: 1.. }, Frame::Null) => {
                return Err(Status::Aborted("a watched key has changed".to_owned()));
            }
            (_, Frame::Array(results)) => self.watched().iter().chain(results).collect(),
            _ => Vec::new(),
        };
        let operations: Option<Vec<_>> = self
            .steps
            .iter()
            .zip(&results)
            .map(|(step, reply)| interpret(step, reply))
            .collect();
        match operations {
            Some(operations) if results.len() == self.steps.len() => Ok(operations.concat()),
            _ => Err(Status::Unexpected(text(last))),
        }
    }
}

/// Returns what a step did or saw, unless its reply is malformed.
fn interpret(step: &Step, reply: &Frame) -> Option<Vec<Operation>> {
    let read = |(account, reply): (&usize, _)| Some(Operation::Read(*account, numbers(reply)?));
    Some(match (&step.meaning, reply) {
        (Meaning::Writes(operations), _) => operations.clone(),
        (Meaning::Ledger(account), _) => vec![read((account, reply))?],
        (Meaning::Ledgers(accounts), Frame::Array(all)) if all.len() == accounts.len() => {
            accounts.iter().zip(all).map(read).collect::<Option<_>>()?
        }
        (Meaning::Ledgers(_), _) => return None,
        (Meaning::Balance(account), _) => vec![Operation::Balance(
            *account,
            numbers(reply)?.pop().unwrap_or(0),
        )],
        (Meaning::Summands, _) => vec![Operation::Summands(numbers(reply)?)],
    })
}

/// Returns a reply as text in which a missing key is empty.
fn contents(reply: &Frame) -> String {
    text(reply).replace("nil", "")
}

fn numbers<T: FromStr>(reply: &Frame) -> Option<Vec<T>> {
    contents(reply)
        .split([' ', ','])
        .filter(|word| !word.is_empty())
        .map(|word| word.parse().ok())
        .collect()
}
