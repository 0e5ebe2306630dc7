//! Runs `peers.py`, which makes the data and measures tantivy and faiss.

use std::{
    cell::RefCell,
    fs,
    io::{BufRead, BufReader, Write},
    process::{ChildStdin, ChildStdout, Command, Stdio},
};

use tempfile::TempDir;

use crate::{
    cases::Settings,
    error::{Context, Error, Result},
    interrupt,
    proc::on_cpus,
    server::Process,
};

pub struct Peers {
    _process: Process,
    requests: ChildStdin,
    answers: RefCell<BufReader<ChildStdout>>,
    data: TempDir,
}

/// Returns the peers' versions, and thereby checks that they and WordNet are installed.
pub fn versions(settings: &Settings) -> Result<String> {
    Peers::start(settings)?.ask("versions")
}

impl Peers {
    /// Starts the program on the servers' processors.
    pub fn start(settings: &Settings) -> Result<Peers> {
        let (options, launcher) = (&settings.search, &settings.launcher);
        let environment = options.search_peers.as_ref().ok_or(Error::PeersMissing)?;
        let (python, data) = (environment.join("bin/python"), launcher.new_directory()?);
        let mut command = Command::new(&python);
        command.args(["-I", "-c", include_str!("peers.py")]);
        command.args([&options.wordnet, &environment.join("embeddings.f32")]);
        command
            .arg(data.path())
            .arg(options.search_scale.to_string());
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let child = on_cpus(launcher.cpus.as_deref(), || command.spawn())?;
        let mut child = child.context(format!("starting {python:?}"))?;
        Ok(Peers {
            requests: child.stdin.take().expect("it is piped"),
            answers: BufReader::new(child.stdout.take().expect("it is piped")).into(),
            _process: Process(child),
            data,
        })
    }

    pub fn ask(&self, request: &str) -> Result<String> {
        let mut answer = String::new();
        let read = writeln!(&self.requests, "{request}")
            .and_then(|()| self.answers.borrow_mut().read_line(&mut answer));
        interrupt::check()?;
        match read {
            Ok(1..) => Ok(answer.trim_end().to_owned()),
            _ => Err(Error::Peers("ended; its messages are above".into())),
        }
    }

    pub fn numbers<const N: usize>(&self, request: &str) -> Result<[f64; N]> {
        let answer = self.ask(request)?;
        let numbers = Vec::from_iter(answer.split(' ').map_while(|it| it.parse().ok()));
        (numbers.try_into()).map_err(|_| Error::Peers(format!("answered {answer:?}")))
    }

    /// Returns a file that the program has written.
    pub fn file(&self, name: &str) -> Result<Vec<u8>> {
        fs::read(self.data.path().join(name)).context(format!("reading the file {name:?}"))
    }
}
