//! A server that answers the bench's GETs and SETs without doing anything: the cost of the sockets alone.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::{collections::HashMap, convert::Infallible};

use rustix::{buffer::spare_capacity, event::epoll};

use crate::workload::{Template, VALUE, value};

const LISTENER: u64 = 0;

/// Sizes of PING, GET and SET, which have one, two and three words, and their replies.
type Answers = [(usize, Vec<u8>); 3];

/// Serves on a port of the loopback address until the process is killed.
pub fn serve(port: u16) -> io::Result<Infallible> {
    let bulk = [format!("${VALUE}\r\n").as_bytes(), &value(VALUE), b"\r\n"].concat();
    let answers: Answers = [
        (Template::new(&[b"PING"]).size(), b"+PONG\r\n".to_vec()),
        (Template::get().size(), bulk),
        (Template::set(VALUE).size(), b"+OK\r\n".to_vec()),
    ];
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port))?;
    let poll = epoll::create(epoll::CreateFlags::CLOEXEC)?;
    epoll::add(
        &poll,
        &listener,
        epoll::EventData::new_u64(LISTENER),
        epoll::EventFlags::IN,
    )?;
    let (mut clients, mut last_id) = (HashMap::new(), LISTENER);
    let (mut events, mut out) = (Vec::with_capacity(256), Vec::new());
    loop {
        rustix::io::retry_on_intr(|| epoll::wait(&poll, spare_capacity(&mut events), None))?;
        for id in events.drain(..).map(|event| { event.data }.u64()) {
            if id == LISTENER {
                let (stream, _) = listener.accept()?;
                stream.set_nodelay(true)?;
                last_id += 1;
                epoll::add(
                    &poll,
                    &stream,
                    epoll::EventData::new_u64(last_id),
                    epoll::EventFlags::IN,
                )?;
                clients.insert(
                    last_id,
                    Client {
                        stream,
                        input: vec![0; 16 * 1024],
                        filled: 0,
                    },
                );
            } else if clients
                .get_mut(&id)
                .is_some_and(|client| client.answer(&answers, &mut out).is_none())
            {
                clients.remove(&id);
            }
        }
    }
}

struct Client {
    stream: TcpStream,
    input: Vec<u8>,
    filled: usize,
}

impl Client {
    /// Answers the requests that have arrived. Returns `None` if the connection is to be closed.
    fn answer(&mut self, answers: &Answers, out: &mut Vec<u8>) -> Option<()> {
        self.filled += self
            .stream
            .read(&mut self.input[self.filled..])
            .ok()
            .filter(|read| *read > 0)?;
        let mut at = 0;
        out.clear();
        while let [_, words, ..] = self.input[at..self.filled] {
            let (size, reply) = answers.get(usize::from(words.wrapping_sub(b'1')))?;
            if at + size > self.filled {
                break;
            }
            out.extend_from_slice(reply);
            at += size;
        }
        self.input.copy_within(at..self.filled, 0);
        self.filled -= at;
        self.stream.write_all(out).ok()
    }
}
