//! Errors of a bench run, with texts for the user.

use std::{io, path::PathBuf};

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(
        "redis-server not found as {0:?}: install it (Debian: apt install redis-server) or give --redis-server PATH"
    )]
    RedisMissing(PathBuf),
    #[error("no Coterie binary at {0:?}: run `cargo build --release` first or give --coterie PATH")]
    CoterieMissing(PathBuf),
    #[error("{server} ended with {status} before it was ready; the end of its output:\n{output}")]
    Ended {
        server: String,
        status: String,
        output: String,
    },
    #[error("{server} did not answer within {seconds} s")]
    NotReady { server: String, seconds: u64 },
    #[error(
        "cannot run on CPU {cpus:?}: {source}; choose others with --server-cpu and --client-cpu, or --no-pin"
    )]
    Affinity { cpus: Vec<usize>, source: io::Error },
    #[error("the server answered with an error: {0}")]
    Refused(String),
    #[error("the server's reply is not the expected one: {0}")]
    WrongReply(String),
    #[error("the server closed a connection")]
    Closed,
    #[error("{what}: {source}")]
    Io { what: String, source: io::Error },
    #[error("the {nodes} servers did not become one group within {seconds} s: {state}")]
    NoGroup {
        nodes: usize,
        seconds: u64,
        state: String,
    },
    #[error("no scenario at {0:?}: run this in the repository, or give --scenarios DIR")]
    ScenarioMissing(PathBuf),
    #[error(
        "BullMQ not found: run `npm install --prefix DIR bullmq ioredis` and give --bullmq DIR"
    )]
    BullMqMissing,
    #[error("BullMQ failed: {0}")]
    BullMq(String),
    #[error("no program at {0:?}: run `cargo build --release --example embedded_speed` first")]
    ExampleMissing(PathBuf),
    #[error("the example embedded_speed failed: {0}")]
    Example(String),
    #[error(
        "tantivy and faiss not found: run `python3 -m venv DIR` and `DIR/bin/pip install -r tools/bench/requirements.txt`, and give --search-peers DIR"
    )]
    PeersMissing,
    #[error("the program with tantivy and faiss {0}")]
    Peers(String),
    #[error("fio failed: {0}")]
    Fio(String),
    #[error("making a certificate: {0}")]
    Certificate(#[from] rcgen::Error),
    #[error("setting up TLS: {0}")]
    Tls(#[from] rustls::Error),
    #[error("no case is named {0:?}; --list shows the names")]
    UnknownCase(String),
    #[error("no example that Redis can run contains {0:?}; tools/sweep/examples.txt lists them")]
    NoExample(String),
    #[error(
        "no row contains {0}; tools/bench/instructions.md lists them, and those of BullMQ need --bullmq"
    )]
    NoRow(String),
    #[error(
        "no library at {0:?}: run `cargo build --package coterie-slow-clock` with the profile of this program"
    )]
    SlowClockMissing(PathBuf),
    #[error("Valgrind failed: {0}")]
    Valgrind(String),
    #[error(
        "real-time scheduling was refused: run this as root, or give --no-pin for counts that vary more"
    )]
    RealTimeRefused,
    #[error("case {case}: {source}")]
    Case { case: String, source: Box<Error> },
    #[error("cannot write the page: {0}")]
    Page(String),
    #[error("interrupted")]
    Interrupted,
}

pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Adds to an I/O error what was being done when it occurred.
pub trait Context<T> {
    fn context(self, what: impl Into<String>) -> Result<T>;
}

impl<T, E: Into<io::Error>> Context<T> for Result<T, E> {
    fn context(self, what: impl Into<String>) -> Result<T> {
        self.map_err(|source| Error::Io {
            what: what.into(),
            source: source.into(),
        })
    }
}
