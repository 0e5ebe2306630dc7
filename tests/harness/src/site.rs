//! Servers with an HTTP port, and a small client for it.

use std::io::{Read, Write};
use std::net::TcpStream;

use base64::prelude::{BASE64_STANDARD, Engine as _};

use crate::{Cluster, DEADLINE, Link, Options, Program, Server, Setup, free_port};

/// The HTTP port of a node, and the headers to send there.
#[derive(Clone)]
pub struct Site {
    pub port: u16,
    host: String,
    authorization: Option<String>,
}

/// An answer to a request.
#[derive(Debug)]
pub struct Answer {
    pub status: u16,
    /// Status line and headers.
    pub head: String,
    pub body: String,
}

/// Starts a server with an HTTP port and these flags.
pub fn server(flags: &[(&str, &str)]) -> (Server, Site) {
    let mut options = Options::new(Program::Subject);
    for (name, value) in flags {
        options = options.flag(name, value);
    }
    let port = free_port();
    let server = Server::start(options.flag("http-port", &port.to_string()));
    (server, Site::at(port))
}

/// Starts three nodes with HTTP ports and consoles that may write, in the zones a, b and c.
pub fn cluster(layout: &str, partitions: u16) -> (Cluster, Vec<Site>) {
    let setup = Setup::new(3, Link::Loopback).flag("partitions", &partitions.to_string());
    let mut cluster = Cluster::empty(setup.flag("layout", layout).flag("console-writes", "yes"));
    let mut sites = Vec::new();
    for (index, zone) in ["a", "b", "c"].into_iter().enumerate() {
        let port = free_port();
        let setup = cluster.setup_mut().clone().node_flag(index, "zone", zone);
        *cluster.setup_mut() = setup.node_flag(index, "http-port", &port.to_string());
        cluster.add();
        sites.push(Site::at(port));
    }
    cluster.wait_until_formed();
    (cluster, sites)
}

impl Site {
    pub fn at(port: u16) -> Self {
        Site {
            port,
            host: format!("127.0.0.1:{port}"),
            authorization: None,
        }
    }

    /// Sends another `Host` header to the same port on loopback.
    pub fn named(&self, host: &str) -> Self {
        let host = host.to_owned();
        Site {
            host,
            ..self.clone()
        }
    }

    pub fn authorized(&self, header: &str) -> Self {
        let authorization = Some(header.to_owned());
        Site {
            authorization,
            ..self.clone()
        }
    }

    pub fn as_user(&self, name: &str, password: &str) -> Self {
        let pair = BASE64_STANDARD.encode(format!("{name}:{password}"));
        self.authorized(&format!("Basic {pair}"))
    }

    pub fn connect(&self) -> TcpStream {
        let stream = TcpStream::connect(("127.0.0.1", self.port)).expect("the HTTP port");
        stream.set_read_timeout(Some(DEADLINE)).expect("a timeout");
        stream
    }

    pub fn get(&self, path: &str) -> Answer {
        self.request("GET", path)
    }

    pub fn request(&self, method: &str, path: &str) -> Answer {
        self.send(method, path, &[], "")
    }

    pub fn post(&self, path: &str, body: &serde_json::Value) -> Answer {
        self.send(
            "POST",
            path,
            &["Content-Type: application/json"],
            &body.to_string(),
        )
    }

    pub fn send(&self, method: &str, path: &str, headers: &[&str], body: &str) -> Answer {
        let mut request = format!("{method} {path} HTTP/1.1\r\nHost: {}\r\n", self.host);
        if let Some(header) = &self.authorization {
            request += &format!("Authorization: {header}\r\n");
        }
        request.extend(headers.iter().map(|it| format!("{it}\r\n")));
        request += &format!(
            "Connection: close\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        let (mut stream, mut text) = (self.connect(), String::new());
        stream.write_all(request.as_bytes()).expect("a request");
        stream.read_to_string(&mut text).expect("an answer");
        let (head, body) = text.split_once("\r\n\r\n").expect("a head");
        let status = head.split(' ').nth(1).and_then(|code| code.parse().ok());
        Answer {
            status: status.expect("a status"),
            head: head.to_owned(),
            body: body.to_owned(),
        }
    }

    /// Returns the body of an answer that must succeed.
    pub fn text(&self, path: &str) -> String {
        let answer = self.get(path);
        assert_eq!(answer.status, 200, "{path}: {answer:?}");
        answer.body
    }

    pub fn json(&self, path: &str) -> serde_json::Value {
        serde_json::from_str(&self.text(path)).expect("JSON")
    }

    /// Returns the value of the first sample that begins with a name and, if given, its labels.
    pub fn metric(&self, series: &str) -> Option<f64> {
        let text = self.text("/metrics");
        let mut rests = text.lines().filter_map(|line| line.strip_prefix(series));
        let rest = rests.find(|rest| rest.starts_with([' ', '{', ',']))?;
        rest.rsplit(' ').next()?.parse().ok()
    }
}
