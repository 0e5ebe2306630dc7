//! Scripts and transactions like those of job queues and rate limiters. No key has a hash tag.

use std::iter::repeat_n;

use crate::{
    error::Result,
    group::Group,
    resp::write_command,
    workload::{Expected, Random, Template, Turns, Words, Workload},
};

/// A job as Sidekiq encodes it.
const JOB: &[u8] = br#"{"retry":true,"queue":"default","class":"MailJob","args":[4711,"welcome"],"jid":"5f1c9a7be3d24086a1b7c3e9","created_at":1760012345678,"enqueued_at":1760012345679}"#;
pub const QUEUE: &[u8] = b"queue:default";
const EVENTS: &[u8] = b"events";
const WAITING: &[u8] = b"bull:jobs:wait";
const META: &[u8] = b"bull:jobs:meta";
/// A queue is trimmed after this many jobs.
const TRIM_EVERY: usize = 1000;

/// Sidekiq's push, which counts as one operation.
pub const PUSH_MULTI: [(Words, Expected); 4] = [
    (&[b"MULTI"], Expected::Unconfirmed),
    (&[b"SADD", b"queues", b"default"], Expected::Queued),
    (&[b"LPUSH", QUEUE, JOB], Expected::Queued),
    (&[b"EXEC"], Expected::Answer),
];

pub fn push_multi() -> Turns {
    let push = PUSH_MULTI.map(|(words, expected)| (Template::new(words), expected));
    trimmed(QUEUE, &push)
}

/// Returns the same push as a script, which shows what a script costs apart from its calls.
pub fn push_script(group: &Group) -> Result<Turns> {
    const SCRIPT: &str = "
        redis.call('SADD', KEYS[1], ARGV[1])
        return redis.call('LPUSH', KEYS[2], ARGV[2])";
    let push = evalsha(group, SCRIPT, &[b"queues", QUEUE], &[b"default", JOB])?;
    Ok(trimmed(QUEUE, &[(push, Expected::Integer)]))
}

/// An entry is added and then delivered, which counts as one operation.
pub const STREAM: [(Words, Expected); 2] = [
    (
        &[b"XADD", EVENTS, b"MAXLEN", b"~", b"1000", b"*", b"job", JOB],
        Expected::Uncounted,
    ),
    (
        &[
            b"XREADGROUP",
            b"GROUP",
            b"all",
            b"one",
            b"COUNT",
            b"1",
            b"NOACK",
            b"STREAMS",
            EVENTS,
            b">",
        ],
        Expected::Answer,
    ),
];

pub fn stream(group: &Group) -> Result<Turns> {
    let mut control = group.servers()[0].control()?;
    control.integer(&[b"DEL", EVENTS])?;
    control.status(&[b"XGROUP", b"CREATE", EVENTS, b"all", b"$", b"MKSTREAM"])?;
    let requests = STREAM.map(|(words, expected)| Random::new(Template::new(words), 1, expected));
    Ok(Turns::new(requests.into()))
}

/// Every tenth connection pushes jobs, and the others wait for them. A job counts as one operation.
#[derive(Default)]
pub struct Workers {
    is_producer: bool,
}

impl Workload for Workers {
    fn next(&mut self, out: &mut Vec<u8>) -> Option<Expected> {
        let (words, expected): (Words, _) = match self.is_producer {
            true => (&[b"LPUSH", QUEUE, JOB], Expected::Integer),
            // A round ends when the workers have timed out.
            false => (&[b"BRPOP", QUEUE, b"0.1"], Expected::Uncounted),
        };
        write_command(out, words);
        Some(expected)
    }

    fn turn_to(&mut self, connection: usize) {
        self.is_producer = connection.is_multiple_of(10);
    }
}

pub fn add_job(group: &Group) -> Result<Turns> {
    const KEYS: Words = &[
        WAITING,
        b"bull:jobs:paused",
        META,
        b"bull:jobs:id",
        b"bull:jobs:completed",
        b"bull:jobs:delayed",
        b"bull:jobs:active",
        b"bull:jobs:events",
        b"bull:jobs:marker",
    ];
    const ARGUMENTS: Words = &[
        // MessagePack of ["bull:jobs:", "mail", 1760000000000].
        b"\x93\xaabull:jobs:\xa4mail\xcf\x00\x00\x01\x99\xc8\x2c\xc0\x00",
        br#"{"user":4711,"template":"welcome"}"#,
        // MessagePack of {"attempts": 0}.
        b"\x81\xa8attempts\x00",
    ];
    let mut control = group.servers()[0].control()?;
    control.integer(&[b"HSET", META, b"opts.maxLenEvents", b"10000"])?;
    let add = evalsha(group, include_str!("add_job.lua"), KEYS, ARGUMENTS)?;
    Ok(trimmed(WAITING, &[(add, Expected::Answer)]))
}

/// Returns calls of a fixed-window rate limiter for random users.
pub fn limiter(group: &Group) -> Result<Random> {
    const SCRIPT: &str = "
        local count = redis.call('INCR', KEYS[1])
        if count == 1 then redis.call('PEXPIRE', KEYS[1], ARGV[1]) end
        return {count, redis.call('PTTL', KEYS[1])}";
    const USERS: u64 = 10_000;
    // With a short window, a slower server would create a key in more of its calls.
    const WINDOW_MS: &[u8] = b"60000";
    let call = evalsha(group, SCRIPT, &[b"limit:000000000000"], &[WINDOW_MS])?;
    Ok(Random::new(call, USERS, Expected::Answer))
}

/// Loads a script wherever clients connect, and returns its call.
fn evalsha(group: &Group, script: &str, keys: Words, arguments: Words) -> Result<Template> {
    let mut digest = String::new();
    for server in group.writable() {
        let mut control = server.control()?;
        digest = control.text(&[b"SCRIPT", b"LOAD", script.as_bytes()])?;
    }
    let count = keys.len().to_string();
    let command: &[&[u8]] = &[b"EVALSHA", digest.as_bytes(), count.as_bytes()];
    Ok(Template::new(&[command, keys, arguments].concat()))
}

/// Repeats the requests that push one job, and now and then trims the queue, since no worker empties it.
fn trimmed(queue: &[u8], push: &[(Template, Expected)]) -> Turns {
    let trim = Template::new(&[b"LTRIM", queue, b"0", b"999"]);
    let trim = (trim, Expected::Unconfirmed);
    // As many requests as a push has, or the next transaction would be split between two connections.
    let trims = repeat_n(&trim, push.len());
    let requests = repeat_n(push, TRIM_EVERY).flatten().chain(trims);
    let requests = requests.map(|(template, expected)| Random::new(template.clone(), 1, *expected));
    Turns::new(requests.collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workload::Workload;

    #[test]
    fn trimming_splits_no_transaction_and_does_not_count() {
        let mut workload = push_multi();
        let mut operations = 0;
        for _ in 0..2 * (TRIM_EVERY + 1) {
            let mut batch = Vec::new();
            for _ in PUSH_MULTI {
                operations += workload.next(&mut batch).unwrap().operations();
            }
            let batch = String::from_utf8(batch).unwrap();
            let is_whole = batch.starts_with("*1\r\n$5\r\nMULTI") && batch.ends_with("EXEC\r\n");
            assert!(is_whole || batch.matches("LTRIM").count() == 4, "{batch}");
        }
        assert_eq!(operations, 2 * TRIM_EVERY as u64);
    }
}
