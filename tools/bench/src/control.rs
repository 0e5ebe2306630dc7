//! A blocking connection for the commands before and after a measurement.

use std::{
    io::{Read, Write},
    net::{Ipv4Addr, TcpStream},
    time::{Duration, Instant},
};

use crate::{
    error::{Context, Error, Result},
    interrupt,
    resp::{Reply, element, elements_of, flatten, scan, write_command},
};

/// Time without an answer after which a server is considered dead.
pub const PATIENCE: Duration = Duration::from_secs(120);
pub const POLL: Duration = Duration::from_millis(5);

pub struct Control {
    stream: TcpStream,
    buffer: Vec<u8>,
}

impl Control {
    pub fn connect(port: u16) -> Result<Self> {
        let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).context("connecting")?;
        stream.set_read_timeout(Some(PATIENCE)).context("timeout")?;
        stream.set_nodelay(true).context("TCP_NODELAY")?;
        Ok(Self {
            stream,
            buffer: Vec::new(),
        })
    }

    /// Sends a command and converts its reply with `read`. An error reply becomes an error.
    fn call<T>(&mut self, args: &[&[u8]], read: impl FnOnce(&Reply<'_>) -> Option<T>) -> Result<T> {
        self.send(args)?;
        self.buffer.clear();
        loop {
            self.receive()?;
            if let Some((reply, _)) = scan(&self.buffer)? {
                if let Reply::Error(text) = reply {
                    return Err(Error::Refused(String::from_utf8_lossy(text).into_owned()));
                }
                let wrong = || {
                    let command = String::from_utf8_lossy(args[0]).into_owned();
                    Error::WrongReply(format!("{} to {command}", reply.describe()))
                };
                return read(&reply).ok_or_else(wrong);
            }
        }
    }

    fn receive(&mut self) -> Result<()> {
        let mut chunk = [0; 4096];
        let n = self.stream.read(&mut chunk).context("receiving")?;
        if n == 0 {
            return Err(Error::Closed);
        }
        self.buffer.extend_from_slice(&chunk[..n]);
        Ok(())
    }

    /// Sends a few encoded requests together, and returns the strings and numbers in each reply.
    pub fn pipeline(&mut self, requests: &[Vec<u8>]) -> Result<Vec<Vec<String>>> {
        self.stream
            .write_all(&requests.concat())
            .context("sending")?;
        self.buffer.clear();
        let mut replies = Vec::new();
        while replies.len() < requests.len() {
            match scan(&self.buffer)? {
                Some((_, len)) => replies.push(flatten(self.buffer.drain(..len).as_slice())),
                None => self.receive()?,
            }
        }
        replies.into_iter().collect()
    }

    /// Sends commands together, and returns the last string or number in each reply. Replies may be large and binary.
    pub fn last_scalars(&mut self, commands: &[Vec<Vec<u8>>]) -> Result<Vec<Vec<u8>>> {
        let mut requests = Vec::new();
        for command in commands {
            write_command(
                &mut requests,
                &Vec::from_iter(command.iter().map(Vec::as_slice)),
            );
        }
        self.stream.write_all(&requests).context("sending")?;
        self.buffer.clear();
        let (mut scalars, mut at, mut refusal) = (vec![Vec::new(); commands.len()], 0, None);
        for last in &mut scalars {
            let mut missing = 1;
            while missing > 0 {
                let Some((part, len)) = element(&self.buffer[at..])? else {
                    self.receive()?;
                    continue;
                };
                (at, missing) = (at + len, missing - 1 + elements_of(&part));
                match part {
                    Reply::Error(text) if refusal.is_none() => {
                        refusal = Some(Error::Refused(String::from_utf8_lossy(text).into()));
                    }
                    Reply::Status(bytes) | Reply::Bulk(bytes) => bytes.clone_into(last),
                    Reply::Integer(n) => *last = n.to_string().into(),
                    _ => {}
                }
            }
        }
        refusal.map_or(Ok(scalars), Err)
    }

    /// Sends a command without waiting for its reply.
    pub fn send(&mut self, args: &[&[u8]]) -> Result<()> {
        let mut request = Vec::new();
        write_command(&mut request, args);
        self.stream.write_all(&request).context("sending")
    }

    /// Executes a command, and drops its reply as it arrives, unless it is an error.
    pub fn discard(&mut self, args: &[&[u8]]) -> Result<()> {
        const END: &[u8] = b"+PONG\r\n";
        self.send(args)?;
        self.send(&[b"PING"])?;
        self.buffer.clear();
        let mut chunk = vec![0; 256 * 1024];
        while !self.buffer.ends_with(END) {
            let n = self.stream.read(&mut chunk).context("receiving")?;
            match &chunk[..n] {
                [] => return Err(Error::Closed),
                [b'-', text @ ..] if self.buffer.is_empty() => {
                    return Err(Error::Refused(String::from_utf8_lossy(text).into_owned()));
                }
                read => self
                    .buffer
                    .extend_from_slice(&read[n.saturating_sub(END.len())..]),
            }
        }
        Ok(())
    }

    /// Executes a command whose reply is a status.
    pub fn status(&mut self, args: &[&[u8]]) -> Result<()> {
        self.call(args, |reply| {
            matches!(reply, Reply::Status(_)).then_some(())
        })
    }

    /// Executes a command whose reply is a number.
    pub fn integer(&mut self, args: &[&[u8]]) -> Result<i64> {
        self.call(args, |reply| match reply {
            Reply::Integer(n) => Some(*n),
            _ => None,
        })
    }

    /// Fetches a string value, and returns its length.
    pub fn get_len(&mut self, key: &[u8]) -> Result<usize> {
        self.call(&[b"GET", key], |reply| match reply {
            Reply::Bulk(bytes) => Some(bytes.len()),
            _ => None,
        })
    }

    /// Returns the number in a string value; 0 if the key does not exist.
    pub fn number(&mut self, key: &[u8]) -> Result<i64> {
        self.call(&[b"GET", key], |reply| match reply {
            Reply::Bulk(bytes) => std::str::from_utf8(bytes).ok()?.parse().ok(),
            Reply::Null => Some(0),
            _ => None,
        })
    }

    /// Executes a command whose reply is a text, such as INFO.
    pub fn text(&mut self, args: &[&[u8]]) -> Result<String> {
        self.call(args, |reply| match reply {
            Reply::Bulk(bytes) | Reply::Status(bytes) => {
                Some(String::from_utf8_lossy(bytes).into_owned())
            }
            _ => None,
        })
    }

    /// Asks the server, as a Sentinel, for the port of the master.
    pub fn sentinel_master(&mut self) -> Result<u16> {
        self.port(&[b"SENTINEL", b"GET-MASTER-ADDR-BY-NAME", b"mymaster"])
    }

    /// Executes a command whose reply is an array that ends with a port.
    pub fn port(&mut self, args: &[&[u8]]) -> Result<u16> {
        self.call(args, |_| Some(()))?;
        let reply = String::from_utf8_lossy(&self.buffer);
        let port = reply.lines().last().and_then(|line| line.parse().ok());
        port.ok_or_else(|| Error::WrongReply(format!("{reply:?} names no port")))
    }

    /// Returns a field of INFO's section `persistence`.
    fn persistence(&mut self, field: &str) -> Result<String> {
        let info = self.text(&[b"INFO", b"persistence"])?;
        info.lines()
            .find_map(|line| {
                line.strip_prefix(field)?
                    .strip_prefix(':')
                    .map(str::to_owned)
            })
            .ok_or_else(|| Error::WrongReply(format!("INFO persistence has no {field}")))
    }

    /// Returns whether vectors wait to be linked, or values to be freed.
    pub(crate) fn has_background_work(&mut self) -> Result<bool> {
        const COUNTS: [&str; 3] = [
            "search_unlinked_vectors",
            "maintenance_pending_keys",
            "lazyfree_pending_objects",
        ];
        let info = self.text(&[b"INFO", b"everything"])?;
        let mut fields = info.lines().filter_map(|it| it.split_once(':'));
        Ok(fields.any(|(name, count)| COUNTS.contains(&name) && count != "0"))
    }

    /// Returns the allocated bytes, once no checkpoint holds any.
    pub(crate) fn used_memory(&mut self) -> Result<f64> {
        self.wait_for_zero("aof_rewrite_in_progress")?;
        self.wait_for_zero("rdb_bgsave_in_progress")?;
        let info = self.text(&[b"INFO", b"memory"])?;
        let bytes = info
            .lines()
            .find_map(|it| it.strip_prefix("used_memory:")?.parse().ok());
        bytes.ok_or_else(|| Error::WrongReply("INFO memory has no used_memory".into()))
    }

    /// Waits until `field` of INFO persistence is 0.
    pub(crate) fn wait_for_zero(&mut self, field: &str) -> Result<()> {
        let deadline = Instant::now() + PATIENCE;
        while self.persistence(field)? != "0" {
            interrupt::check()?;
            if Instant::now() > deadline {
                return Err(Error::WrongReply(format!("{field} stays 1")));
            }
            std::thread::sleep(POLL);
        }
        Ok(())
    }

    /// Takes a snapshot (Coterie: a checkpoint) in the background and waits for its success.
    pub fn background_save(&mut self) -> Result<()> {
        // Its BGSAVE would write an RDB file as well.
        if self
            .text(&[b"INFO", b"server"])?
            .contains("coterie_version:")
        {
            return self.rewrite_append_only_file();
        }
        // The server may have begun one by itself.
        while let Err(error) = self.status(&[b"BGSAVE"]) {
            if !error.to_string().contains("already in progress") {
                return Err(error);
            }
            self.wait_for_zero("rdb_bgsave_in_progress")?;
        }
        self.wait_for_zero("rdb_bgsave_in_progress")?;
        match self.persistence("rdb_last_bgsave_status")?.as_str() {
            "ok" => Ok(()),
            other => Err(Error::WrongReply(format!(
                "rdb_last_bgsave_status is {other}"
            ))),
        }
    }

    /// Makes Redis rewrite its append-only file, or Coterie write a checkpoint, and waits for its success.
    pub fn rewrite_append_only_file(&mut self) -> Result<()> {
        self.status(&[b"BGREWRITEAOF"])?;
        self.wait_for_zero("aof_rewrite_scheduled")?;
        self.wait_for_zero("aof_rewrite_in_progress")?;
        match self.persistence("aof_last_bgrewrite_status")?.as_str() {
            "ok" => Ok(()),
            other => Err(Error::WrongReply(format!(
                "aof_last_bgrewrite_status is {other}"
            ))),
        }
    }
}
