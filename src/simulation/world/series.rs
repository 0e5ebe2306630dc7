//! Scenarios in which a leader batches a pipeline.

use std::sync::{Arc, OnceLock};

use coterie_executor::session::{Origin, Session};
use coterie_executor::{Pipeline, execute};
use coterie_protocol::{Frame, OwnedRequest};

use super::{Call, World};

/// The replies of a pipeline with spaces between them, once they may be sent. An error is shown by its code.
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
    /// A leader batches pipelines, and is cut off.
    pub fn run_series(mut self) -> Result<Vec<Call>, String> {
        let [leader, follower, _] = self.roles()?;
        self.send(leader, &["SET n{a} 0"])?;
        assert_eq!(self.ask_series(follower, "GET n{a}")?, "0");
        let (log, mut records) = (self.running(leader).node.engine.log().clone(), 0);
        let mut tail = log.tail(log.appended()).unwrap();
        let replies = self.ask_series(leader, "INCR n{a};GET n{a};INCR n{a};LPOP n{a}")?;
        assert_eq!(replies, "1 1 2 WRONGTYPE");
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
        assert_eq!(self.await_series(&writer)?, "2 NOQUORUM NOQUORUM NOQUORUM");
        assert_eq!(self.await_series(&reader)?, "NOQUORUM NOQUORUM");
        self.finish()
    }

    /// Returns the replies to commands that are separated by semicolons.
    fn ask_series(&mut self, machine: usize, commands: &str) -> Result<String, String> {
        let answer = self.send_series(machine, commands);
        self.await_series(&answer)
    }

    pub(super) fn send_series(&mut self, machine: usize, commands: &str) -> Answer {
        let request = |line: &str| OwnedRequest::new(&Vec::from_iter(line.split(' ')));
        let (requests, answer) = (
            Vec::from_iter(commands.split(';').map(request)),
            Answer::default(),
        );
        let place = answer.clone();
        self.send_client(machine, |visitor| async move {
            let mut session = Session::of(Origin::of_caller(&visitor.node, ""));
            let replies = execute(&visitor.node, &mut session, Pipeline::new(requests)).await;
            place.get_or_init(|| {
                Vec::from_iter(replies.iter().map(|it| text_of(&it.value()))).join(" ")
            });
        });
        answer
    }

    fn await_series(&mut self, answer: &Answer) -> Result<String, String> {
        self.pass_until(|| answer.get().is_some())?;
        Ok(answer.get().cloned().unwrap_or_default())
    }
}
