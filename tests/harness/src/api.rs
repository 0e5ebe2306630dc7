//! Servers with an API port, and a small HTTP/1.1 client for it.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::{fmt, io};

use base64::prelude::{BASE64_STANDARD, Engine as _};

use crate::{Cluster, DEADLINE, Options, Program, Server, Setup, free_port};

/// Starts a server with these flags, and an API port that accepts commands in paths.
pub fn server(flags: &[(&str, &str)]) -> (Server, Api) {
    let api = Api::at(free_port());
    let mut options = Options::new(Program::Subject).flag("api-port", &api.port.to_string());
    for (name, value) in [("api-path-commands", "yes")].iter().chain(flags) {
        options = options.flag(name, value);
    }
    (Server::start(options), api)
}

/// Starts a cluster on loopback whose nodes have API ports.
pub fn cluster(mut setup: Setup) -> (Cluster, Vec<Api>) {
    let apis = Vec::from_iter((0..setup.nodes).map(|_| Api::at(free_port())));
    for (index, api) in apis.iter().enumerate() {
        setup = setup.node_flag(index, "api-port", &api.port.to_string());
    }
    (Cluster::start(setup), apis)
}

/// The API port of a node, and the headers to send there.
#[derive(Clone)]
pub struct Api {
    pub port: u16,
    headers: Vec<(String, String)>,
}

impl Api {
    pub fn at(port: u16) -> Api {
        let headers = vec![("host".to_owned(), format!("127.0.0.1:{port}"))];
        Api { port, headers }
    }

    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// Adds or replaces a header.
    pub fn with(&self, header: &str, value: &str) -> Api {
        let (mut api, header) = (self.clone(), header.to_ascii_lowercase());
        api.headers.retain(|(name, _)| *name != header);
        api.headers.push((header, value.to_owned()));
        api
    }

    pub fn as_user(&self, name: &str, password: &str) -> Api {
        let pair = BASE64_STANDARD.encode(format!("{name}:{password}"));
        self.with("authorization", &format!("Basic {pair}"))
    }

    pub fn get(&self, path: &str) -> Response {
        self.request("GET", path, b"")
    }

    pub fn delete(&self, path: &str) -> Response {
        self.request("DELETE", path, b"")
    }

    pub fn post(&self, path: &str, body: impl AsRef<[u8]>) -> Response {
        self.request("POST", path, body.as_ref())
    }

    pub fn put(&self, path: &str, body: impl AsRef<[u8]>) -> Response {
        self.request("PUT", path, body.as_ref())
    }

    /// Sends a request on a new connection.
    pub fn request(&self, method: &str, path: &str, body: &[u8]) -> Response {
        let mut connection = self.connect();
        connection.send(&self.encode(method, path, body));
        match method {
            "HEAD" => connection.read_head(),
            _ => connection.read(),
        }
    }

    /// Returns the bytes of a request. A body is declared as JSON unless a header says otherwise.
    pub fn encode(&self, method: &str, path: &str, body: &[u8]) -> Vec<u8> {
        let has = |header: &str| self.headers.iter().any(|(name, _)| name == header);
        let mut head = format!("{method} {path} HTTP/1.1\r\n");
        for (name, value) in &self.headers {
            head += &format!("{name}: {value}\r\n");
        }
        if !body.is_empty() && !has("content-type") {
            head += "content-type: application/json\r\n";
        }
        if !has("content-length") && !has("transfer-encoding") {
            head += &format!("content-length: {}\r\n", body.len());
        }
        [head.as_bytes(), b"\r\n", body].concat()
    }

    pub fn connect(&self) -> HttpConnection {
        let stream = TcpStream::connect(("127.0.0.1", self.port)).expect("the API port");
        stream.set_read_timeout(Some(DEADLINE)).expect("a timeout");
        HttpConnection(BufReader::new(stream))
    }
}

/// A connection that stays open between requests.
pub struct HttpConnection(BufReader<TcpStream>);

impl HttpConnection {
    pub fn send(&mut self, bytes: &[u8]) {
        self.0.get_mut().write_all(bytes).expect("the server reads");
    }

    /// Sends a request with the headers of `api`, and returns the response.
    pub fn post(&mut self, api: &Api, path: &str, body: &str) -> Response {
        self.send(&api.encode("POST", path, body.as_bytes()));
        self.read()
    }

    /// Reads a response, but leaves an event stream to [`read_chunk`](Self::read_chunk).
    pub fn read(&mut self) -> Response {
        let mut response = self.read_head();
        let length = response.header("content-length").unwrap_or("0");
        response.body = vec![0; length.parse().expect("a length")];
        self.0.read_exact(&mut response.body).expect("a body");
        if response.header("transfer-encoding").is_some()
            && response.header("content-type") != Some("text/event-stream")
        {
            let chunks =
                std::iter::repeat_with(|| self.read_bytes()).take_while(|it| !it.is_empty());
            response.body = Vec::from_iter(chunks).concat();
        }
        response
    }

    /// Reads the next chunk of a body, which is empty at its end.
    pub fn read_chunk(&mut self) -> String {
        String::from_utf8_lossy(&self.read_bytes()).into_owned()
    }

    fn read_bytes(&mut self) -> Vec<u8> {
        let length = usize::from_str_radix(self.read_line().trim(), 16).expect("a length");
        let mut chunk = vec![0; length + 2];
        self.0.read_exact(&mut chunk).expect("a chunk");
        chunk.truncate(length);
        chunk
    }

    /// Reads up to the end of these bytes, which must come.
    pub fn read_until(&mut self, end: &[u8]) {
        let mut read = Vec::new();
        while !read.ends_with(end) {
            let mut byte = [0];
            self.0
                .read_exact(&mut byte)
                .expect("the connection stays open");
            read.extend(byte);
        }
    }

    /// Ends the client's side of the connection.
    pub fn hang_up(&mut self) {
        self.0
            .get_ref()
            .shutdown(std::net::Shutdown::Write)
            .expect("it is open");
    }

    /// Returns all that arrives until the server closes the connection.
    pub fn read_to_end(&mut self) -> Vec<u8> {
        let mut rest = Vec::new();
        if let Err(error) = self.0.read_to_end(&mut rest) {
            assert_eq!(error.kind(), io::ErrorKind::ConnectionReset);
        }
        rest
    }

    fn read_head(&mut self) -> Response {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            head += &self.read_line();
        }
        let status = head.split(' ').nth(1).and_then(|code| code.parse().ok());
        Response {
            status: status.expect("a status"),
            head,
            body: Vec::new(),
        }
    }

    fn read_line(&mut self) -> String {
        let mut line = String::new();
        self.0.read_line(&mut line).expect("a line");
        assert!(!line.is_empty(), "the server has closed the connection");
        line
    }
}

/// A response to a request.
pub struct Response {
    pub status: u16,
    /// Status line and headers.
    pub head: String,
    pub body: Vec<u8>,
}

impl Response {
    pub fn header(&self, name: &str) -> Option<&str> {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(": "));
        Some(headers.find(|(it, _)| it.eq_ignore_ascii_case(name))?.1)
    }

    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    pub fn json(&self) -> serde_json::Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }

    /// Returns the JSON of a response that must have the status 200.
    #[track_caller]
    pub fn ok(&self) -> serde_json::Value {
        assert_eq!(self.status, 200, "{self:?}");
        self.json()
    }

    /// Asserts the status, and a part of the message.
    #[track_caller]
    pub fn expect_error(&self, status: u16, part: &str) {
        assert_eq!(self.status, status, "{self:?}");
        let has_part = self.json()["error"]
            .as_str()
            .is_some_and(|it| it.contains(part));
        assert!(has_part, "no '{part}' in {self:?}");
    }
}

impl fmt::Debug for Response {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}{:.2000}", self.head, self.text())
    }
}
