//! Scenarios in which a leader batches a pipeline, or must not.

use std::sync::{Arc, OnceLock};

use coterie_protocol::{Frame, OwnedRequest};

use super::{Call, World};

/// The replies of a series with spaces between them, once they may be sent. An error is shown by its code.
type Answer = Arc<OnceLock<String>>;

pub(super) fn text_of(reply: &Frame) -> String {
    match reply {
        Frame::Number { data, .. } => data.to_string(),
        Frame::BlobString { data, .. } => String::from_utf8_lossy(data).into_owned(),
        Frame::SimpleError { data, .. } => data.split(' ').take(1).collect(),
        other => format!("{other:?}"),
    }
}

impl World {
    /// Has the pipelines of all clients begin with a series.
    pub fn with_series(self) -> World {
        self.history.lock().has_series = true;
        self
    }

    /// A leader batches pipelines, and is cut off.
    pub fn run_series(mut self) -> Result<Vec<Call>, String> {
        let [leader, follower, _] = self.roles()?;
        self.send(leader, &["SET n{a} 0"])?;
        assert_eq!(self.ask_series(follower, "GET n{a}")?, "");
        let (log, mut records) = (self.running(leader).node.engine.log().clone(), 0);
        let mut tail = log.tail(log.appended()).unwrap();
        let replies = self.ask_series(leader, "INCR n{a};LPOP n{a};INCR n{a};GET n{a}")?;
        assert_eq!(replies, "1 WRONGTYPE 2 2");
        tail.read_up_to(log.appended(), |_| {
            records += 1;
            true
        })
        .unwrap();
        assert_eq!(records, 1);
        drop((tail, log));

        self.isolate(leader, 3000);
        self.faults.over_at = self.now + 3000;
        let writer = self.send_series(leader, "GET n{a};INCR n{a};GET n{a};INCR n{a}");
        self.step()?;
        let reader = self.send_series(leader, "GET n{a};SETNX n{a} 0");
        // Its lease has expired then, but it has not stepped down.
        self.pass(60)?;
        assert_eq!(self.ask_series(leader, "GET n{a}")?, "");
        assert_eq!(self.await_series(&writer)?, "2 NOQUORUM NOQUORUM NOQUORUM");
        assert_eq!(self.await_series(&reader)?, "NOQUORUM NOQUORUM");
        self.finish()
    }

    /// Returns the replies to those of some commands, separated by semicolons, that a machine executes as a series.
    pub(super) fn ask_series(&mut self, machine: usize, commands: &str) -> Result<String, String> {
        let answer = self.send_series(machine, commands);
        self.await_series(&answer)
    }

    fn send_series(&mut self, machine: usize, commands: &str) -> Answer {
        let request = |line: &str| OwnedRequest::new(&Vec::from_iter(line.split(' ')));
        let (requests, answer) = (
            Vec::from_iter(commands.split(';').map(request)),
            Answer::default(),
        );
        let place = answer.clone();
        self.send_client(machine, |visitor| async move {
            let replies = visitor.series(&requests).await;
            place.get_or_init(|| Vec::from_iter(replies.iter().map(text_of)).join(" "));
        });
        answer
    }

    fn await_series(&mut self, answer: &Answer) -> Result<String, String> {
        self.pass_until(|| answer.get().is_some())?;
        Ok(answer.get().cloned().unwrap_or_default())
    }
}
