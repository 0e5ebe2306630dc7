//! Decides whether a command is sent again, so that no write is executed twice. No I/O, no clock.

use coterie_protocol::Frame;
use coterie_protocol::api::CallError;
use coterie_protocol::internal::login::SignedBlock;
use coterie_protocol::internal::request_id::{NO_ID, RequestId};

use crate::command::{Command, Repeat};
use crate::error::Error;
use crate::queue::Lost;

/// Codes of temporary errors which say that the command was not executed.
const NOT_DONE: [&str; 6] = [
    "NOREPLICAS",
    "TRYAGAIN",
    "MOVED",
    "ASK",
    "LOADING",
    "CLUSTERDOWN",
];
/// Code of the error which says that a command may have been executed.
const UNKNOWN: &str = "NOQUORUM";

/// Outcome of one attempt to send a command.
pub(crate) enum Sent {
    Answered(Frame),
    Lost(Lost, String),
}

impl Sent {
    /// Whether the node has refused the command because of its id.
    pub(crate) fn refuses_id(&self) -> bool {
        matches!(self, Sent::Answered(Frame::SimpleError { data, .. }) if data == NO_ID)
    }
}

pub(crate) enum Verdict {
    Done(Result<Frame, Error>),
    /// Retry the command, or fail with this error if that is no longer possible.
    Again(Error),
}

/// A command of a batch that has no result yet.
#[derive(Clone, Copy)]
pub(crate) struct Pending {
    /// Its place in the batch.
    pub(crate) index: usize,
    pub(crate) is_write: bool,
    /// Whether it gets an id before it is sent, if the node has one.
    pub(crate) wants_id: bool,
    pub(crate) id: Option<RequestId>,
    /// The block of that id, if the client is a user.
    pub(crate) block: Option<SignedBlock>,
    /// Whether it is a write that an attempt may have executed.
    pub(crate) is_in_doubt: bool,
}

impl Pending {
    pub(crate) fn new(index: usize, command: &Command) -> Self {
        Pending {
            index,
            is_write: command.repeat != Repeat::Read,
            wants_id: command.takes_id,
            id: None,
            block: None,
            is_in_doubt: false,
        }
    }

    /// Whether it may be sent again if its reply is lost.
    pub(crate) fn is_repeatable(&self) -> bool {
        !self.is_write || self.id.is_some()
    }

    /// Goes on without an id, unless that is all that keeps it from being executed twice.
    pub(crate) fn give_up_id(&mut self) {
        if !self.is_in_doubt {
            (self.wants_id, self.id, self.block) = (false, None, None);
        }
    }

    /// Decides whether to retry after an attempt.
    pub(crate) fn judge(&mut self, sent: Sent) -> Verdict {
        let needs_no_id = sent.refuses_id() && self.id.is_some() && !self.is_in_doubt;
        let (lost, why, error) = match sent {
            Sent::Lost(lost, why) => (lost, why.clone(), Error::Deadline(why)),
            Sent::Answered(reply) => match CallError::check(reply) {
                Err(CallError::Command(text)) => {
                    let lost = match text.split(' ').next().unwrap_or_default() {
                        code if needs_no_id || NOT_DONE.contains(&code) => Lost::NotSent,
                        UNKNOWN => Lost::Broken,
                        // An error such as `OOM` tells nothing about the earlier attempt.
                        _ if self.is_in_doubt => return Verdict::Done(Err(Error::Unknown(text))),
                        _ => return Verdict::Done(Err(CallError::Command(text).into())),
                    };
                    (lost, text.clone(), CallError::Command(text).into())
                }
                reply => return Verdict::Done(reply.map_err(Error::from)),
            },
        };
        self.is_in_doubt |= lost == Lost::Broken && self.is_write;
        match (self.is_in_doubt, &mut self.id) {
            (false, _) => Verdict::Again(error),
            (true, None) => Verdict::Done(Err(Error::Unknown(why))),
            (true, Some(id)) => {
                id.is_resent = true;
                Verdict::Again(Error::Unknown(why))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use coterie_protocol::{Incarnation, OwnedRequest};

    use super::*;

    fn error(text: &str) -> Sent {
        Sent::Answered(Frame::SimpleError {
            data: text.to_owned(),
            attributes: None,
        })
    }

    fn lost(lost: Lost) -> Sent {
        Sent::Lost(lost, "why".to_owned())
    }

    /// Returns the verdict after the last of several attempts.
    fn last(name: &str, has_id: bool, attempts: impl IntoIterator<Item = Sent>) -> Verdict {
        let mut pending = Pending::new(0, &Command::new(OwnedRequest::new(&[name, "k"])));
        pending.id = has_id.then(|| RequestId::new(Incarnation(1), 1, 1));
        let verdicts = attempts.into_iter().map(|sent| pending.judge(sent));
        verdicts.last().unwrap()
    }

    #[test]
    fn what_was_surely_not_done_is_sent_again() {
        for name in ["GET", "DEL", "INCR"] {
            let after = |sent| last(name, false, [sent]);
            assert!(matches!(
                after(lost(Lost::NotSent)),
                Verdict::Again(Error::Deadline(_))
            ));
            assert!(matches!(
                after(error("NOREPLICAS x")),
                Verdict::Again(Error::Call(_))
            ));
            assert!(matches!(
                after(error("WRONGTYPE x")),
                Verdict::Done(Err(Error::Call(_)))
            ));
        }
    }

    #[test]
    fn a_write_in_doubt_is_sent_again_only_with_an_id() {
        for sent in [|| lost(Lost::Broken), || error("NOQUORUM x")] {
            let read = last("GET", false, [sent()]);
            assert!(matches!(
                read,
                Verdict::Again(Error::Deadline(_) | Error::Call(_))
            ));
            let without_id = last("DEL", false, [sent()]);
            assert!(matches!(without_id, Verdict::Done(Err(Error::Unknown(_)))));
            let with_id = last("INCR", true, [sent(), lost(Lost::NotSent)]);
            assert!(matches!(with_id, Verdict::Again(Error::Unknown(_))));
            for refusal in [NO_ID, "OOM x"] {
                let refused = last("INCR", true, [sent(), error(refusal)]);
                assert!(matches!(refused, Verdict::Done(Err(Error::Unknown(_)))));
            }
        }
    }
}
