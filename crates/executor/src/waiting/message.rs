//! The messages between the node of a blocked client and the node with its keys.

use std::time::Duration;

use coterie_protocol::text::parse_u64;
use coterie_protocol::{OwnedRequest, ReplyWriter, Request, RespVersion};

/// Request of another node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verb {
    /// Execute the client's request.
    Try,
    /// Answer when the place has its turn.
    Await,
    /// Give the place up.
    Leave,
    /// Pass a request on to the node with this incarnation, and its answer back.
    Pass,
}

const VERBS: [(Verb, &[u8]); 4] = [
    (Verb::Pass, b"\0PASS"),
    (Verb::Try, b"\0TRY"),
    (Verb::Await, b"\0AWAIT"),
    (Verb::Leave, b"\0LEAVE"),
];

impl Verb {
    /// Returns the request to send.
    pub fn request<'a>(
        self,
        place: u64,
        arguments: impl IntoIterator<Item = &'a [u8]>,
    ) -> OwnedRequest {
        let name = VERBS.iter().find(|(verb, _)| *verb == self);
        let mut digits = itoa::Buffer::new();
        let mut words: Vec<&[u8]> = vec![
            name.map_or(b"", |(_, name)| name),
            digits.format(place).as_bytes(),
        ];
        for argument in arguments {
            words.push(argument);
        }
        OwnedRequest::new(&words)
    }

    /// Parses a request. Returns the verb, the place and the client's request.
    pub fn read(request: &OwnedRequest) -> Option<(Verb, u64, OwnedRequest)> {
        let request = request.request();
        let (verb, _) = VERBS.iter().find(|(_, name)| *name == request.name())?;
        let place = parse_u64(request.get(1)?)?;
        Some((*verb, place, OwnedRequest::from(request.skip(2))))
    }
}

/// An answer that is not a reply to the client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Answer {
    /// There was no data. The client has this place now, at most for this long.
    Parked(u64, Option<Duration>),
    /// The place has its turn.
    Turn,
    /// The place does not have its turn yet.
    Patience,
    /// The place does not exist.
    Gone,
}

impl Answer {
    /// Parses an answer; `None` if it is a reply to the client.
    pub fn read(reply: &[u8]) -> Option<Answer> {
        let line = reply.strip_prefix(b"-")?.strip_suffix(b"\r\n")?;
        let mut words = line.split(|byte| *byte == b' ');
        match (words.next()?, words.next(), words.next()) {
            (b"TURN", None, _) => Some(Answer::Turn),
            (b"PATIENCE", None, _) => Some(Answer::Patience),
            (b"GONE", None, _) => Some(Answer::Gone),
            (b"PARKED", Some(place), Some(milliseconds)) => {
                let milliseconds = parse_u64(milliseconds)?;
                let timeout = (milliseconds > 0).then(|| Duration::from_millis(milliseconds));
                Some(Answer::Parked(parse_u64(place)?, timeout))
            }
            _ => None,
        }
    }

    /// Returns the encoded answer.
    pub fn encode(self) -> Vec<u8> {
        self.encode_with("")
    }

    /// The same, with [`spelled_words`] for a new place.
    pub(crate) fn encode_with(self, spelled: &str) -> Vec<u8> {
        let mut out = Vec::new();
        let mut reply = ReplyWriter::new(&mut out, RespVersion::Resp2);
        match self {
            Answer::Turn => reply.error("TURN"),
            Answer::Patience => reply.error("PATIENCE"),
            Answer::Gone => reply.error("GONE"),
            Answer::Parked(place, timeout) => {
                let milliseconds = timeout.map_or(0, |timeout| timeout.as_millis());
                reply.error_display(format_args!("PARKED {place} {milliseconds}{spelled}"));
            }
        }
        out
    }
}

/// Returns the arguments in which the request that waits differs from the one that was sent. They are ids of entries.
pub(crate) fn spelled_words(sent: Request<'_>, waits: Request<'_>) -> String {
    let pairs = sent.iter().zip(waits.iter()).enumerate();
    let changed = pairs.filter(|(_, (sent, waits))| sent != waits);
    let words = changed.map(|(index, (_, word))| format!(" {index}={}", word.escape_ascii()));
    words.collect()
}
