//! A scripted master: it sends a given snapshot and stream, and answers other commands from a table.

use std::collections::HashMap;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

use coterie_harness::{Connection, Protocol, Reply, wait_until};

use super::flat;

#[derive(Default)]
struct State {
    replies: HashMap<String, Vec<u8>>,
    replica: Option<TcpStream>,
    sent: usize,
    acknowledged: Option<usize>,
}

pub struct Source {
    pub port: u16,
    state: Arc<Mutex<State>>,
}

impl Source {
    pub fn start(snapshot: &[u8]) -> Source {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let head = format!(
            "+FULLRESYNC {} 0\r\n${}\r\n",
            "a".repeat(40),
            snapshot.len()
        );
        let mut state = State::default();
        (state.replies).insert("0 PSYNC ? -1".into(), [head.as_bytes(), snapshot].concat());
        let state = Arc::new(Mutex::new(state));
        let shared = state.clone();
        thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                let state = shared.clone();
                thread::spawn(move || serve(socket, &state));
            }
        });
        Source { port, state }
    }

    /// Sets the reply to a command, which follows its database. In the reply, `[` and `]` enclose an array, `:` begins an
    /// integer, and `""` is empty.
    pub fn answer(&self, command: &str, reply: &str) {
        let reply = resp(&mut reply.split_whitespace()).unwrap();
        self.state
            .lock()
            .unwrap()
            .replies
            .insert(command.into(), reply.into());
    }

    /// Makes a server its replica, and waits for the full synchronization.
    pub fn attach(&self, client: &mut Connection) {
        client.expect_ok(&format!("REPLICAOF 127.0.0.1 {}", self.port));
        self.wait();
    }

    /// Continues the stream, and waits until the replica has applied it.
    pub fn send(&self, bytes: &[u8]) {
        self.write(bytes);
        self.wait();
    }

    /// Continues the stream.
    pub fn write(&self, bytes: &[u8]) {
        let mut state = self.state.lock().unwrap();
        state.sent += bytes.len();
        state.replica.as_mut().unwrap().write_all(bytes).unwrap();
    }

    fn wait(&self) {
        wait_until("the replica acknowledges the stream", || {
            let state = self.state.lock().unwrap();
            state.acknowledged == Some(state.sent)
        });
    }
}

fn resp<'a>(words: &mut impl Iterator<Item = &'a str>) -> Option<String> {
    Some(match words.next()? {
        "]" => return None,
        "[" => {
            let items = Vec::from_iter(std::iter::from_fn(|| resp(words)));
            format!("*{}\r\n{}", items.len(), items.concat())
        }
        word if word.starts_with([':', '-']) => format!("{word}\r\n"),
        word => format!("+{}\r\n", word.trim_matches('"')),
    })
}

fn serve(mut socket: TcpStream, state: &Mutex<State>) -> Option<()> {
    let (mut input, mut database) = (Vec::new(), "0".to_owned());
    loop {
        let Some((request, length)) = Reply::decode(Protocol::Resp2, &input).ok()? else {
            let mut more = [0; 4096];
            let count = socket.read(&mut more).ok().filter(|it| *it > 0)?;
            input.extend(&more[..count]);
            continue;
        };
        input.drain(..length);
        let (line, mut state) = (flat(&request), state.lock().unwrap());
        if let Some(offset) = line.strip_prefix("REPLCONF ACK ") {
            (state.acknowledged, state.replica) = (offset.parse().ok(), socket.try_clone().ok());
            continue;
        }
        let reply = state.replies.get(&format!("{database} {line}")).cloned();
        drop(state);
        if let Some(number) = line.strip_prefix("SELECT ") {
            number.clone_into(&mut database);
        }
        socket
            .write_all(reply.as_deref().unwrap_or(b"-ERR unknown command\r\n"))
            .ok()?;
    }
}
