//! An HTTP proxy in front of the S3 server, which injects faults into chosen requests.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread;

use coterie_harness::free_port;

#[derive(Clone, Copy)]
pub enum Fault {
    /// Answers in the server's place, with a status and an error code, which a space and a message may follow.
    Error(u16, &'static str),
    /// Neither forwards nor answers.
    Silence,
    /// Forwards the request, and closes the connection after this many bytes of the answer.
    CutAnswer(u64),
}

pub struct Relay {
    pub port: u16,
    is_stopped: Arc<AtomicBool>,
}

impl Relay {
    /// `choose` gets the head of each request, and may hold it up.
    pub fn start(
        server: u16,
        choose: impl Fn(&str) -> Option<Fault> + Send + Sync + 'static,
    ) -> Relay {
        let (port, is_stopped) = (free_port(), Arc::new(AtomicBool::new(false)));
        let listener = TcpListener::bind(("127.0.0.1", port)).expect("a port");
        let (choose, stop) = (Arc::new(choose), is_stopped.clone());
        thread::spawn(move || {
            for client in listener.incoming().take_while(|_| !stop.load(SeqCst)) {
                let choose = choose.clone();
                thread::spawn(move || serve(client?, server, &*choose));
            }
        });
        Relay { port, is_stopped }
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.is_stopped.store(true, SeqCst);
        let _wakes_the_listener = TcpStream::connect(("127.0.0.1", self.port));
    }
}

/// Serves one request. Each answer closes its connection, so it needs no parsing.
fn serve(
    mut client: TcpStream,
    server: u16,
    choose: &dyn Fn(&str) -> Option<Fault>,
) -> io::Result<()> {
    let (head, body) = read_request(&client)?;
    let limit = match choose(&head) {
        None => u64::MAX,
        Some(Fault::CutAnswer(bytes)) => bytes,
        Some(Fault::Silence) => return client.read(&mut [0]).map(drop),
        Some(Fault::Error(status, code)) => {
            let head = format!("HTTP/1.1 {status} Error\r\nConnection: close\r\n\r\n");
            let (code, message) = code.split_once(' ').unwrap_or((code, "Injected"));
            return write!(
                client,
                "{head}<Error><Code>{code}</Code><Message>{message}</Message></Error>"
            );
        }
    };
    let mut server = TcpStream::connect(("127.0.0.1", server))?;
    server.write_all(&[head.as_bytes(), b"Connection: close\r\n\r\n", &body].concat())?;
    let mut answer = Vec::new();
    server.read_to_end(&mut answer)?;
    io::copy(&mut answer.take(limit), &mut client).map(drop)
}

/// Returns the head without its empty line, and the body.
fn read_request(client: &TcpStream) -> io::Result<(String, Vec<u8>)> {
    let (mut reader, mut head, mut length) = (BufReader::new(client), String::new(), 0);
    for line in reader.by_ref().lines() {
        let line = line?;
        if line.is_empty() {
            break;
        }
        if let Some(number) = line.strip_prefix("content-length: ") {
            length = number.parse().expect("a length");
        }
        head += &format!("{line}\r\n");
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body)?;
    Ok((head, body))
}
