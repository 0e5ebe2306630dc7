//! One side of a comparison: a Redis, a Redis Cluster or Coterie. It is asked in RESP2, with commands that all of them have.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use coterie_protocol::{Frame, Slot};
use coterie_rdb::functions;

use super::CompareError;
use crate::backup::nodes::PAUSE;
use crate::client::{Client, ClientError, Target};
use crate::cluster::info::Info;
use crate::cluster::topology::{integer, list, text};

/// Time limit for each answer.
const ANSWERED_WITHIN: Duration = Duration::from_secs(60);
/// Size of the requests that are sent before any answer is read. They must fit the socket's buffer.
const PIPELINE_BYTES: usize = 16 << 10;
/// Errors of a server that is loading, busy or without a leader for the moment.
const PASSING: [&str; 5] = ["CLUSTERDOWN", "NOQUORUM", "TRYAGAIN", "LOADING", "BUSY "];
/// Time for which commands are repeated that meet those.
const REPEATED_FOR: Duration = Duration::from_secs(30);
const SLOTS: usize = 16384;

pub type Command<'a> = Vec<&'a [u8]>;

pub struct Side {
    pub address: String,
    /// The servers that have the keys between them.
    masters: Vec<Client>,
    /// The master of each slot; empty if one server answers for all.
    slots: Vec<Option<usize>>,
    /// The databases that have keys.
    pub databases: BTreeSet<u32>,
    /// The `run_id` of each master.
    pub runs: BTreeSet<String>,
    /// Whether it has the database that was selected last.
    pub has_database: bool,
    pub is_coterie: bool,
    /// Whether it has `PEXPIRETIME`, which came with Redis 7.0.
    pub tells_times: bool,
}

impl Side {
    pub fn find(target: &Target) -> Result<Side, CompareError> {
        let address = target.address.clone();
        let named = |error| CompareError::at(&address, error);
        let mut client = connect(target).map_err(named)?;
        let info = Info::read(&text_of(&mut client, &["INFO"]).map_err(named)?);
        let major = info.text("redis_version").split('.').next();
        let mut side = Side {
            address: address.clone(),
            masters: vec![client],
            slots: Vec::new(),
            databases: BTreeSet::new(),
            runs: BTreeSet::new(),
            has_database: true,
            is_coterie: info.get("coterie_version").is_some(),
            tells_times: major.and_then(|it| it.parse::<u32>().ok()) >= Some(7),
        };
        let is_cluster = info.number("cluster_enabled") == 1;
        side.meet(target, is_cluster).map_err(named)?;
        if !is_cluster && info.get("cluster_layout").is_some() {
            side.probe_databases().map_err(named)?;
        }
        Ok(side)
    }

    /// Finds the databases of a cluster that poses as standalone. `INFO` lists only those with keys on the given node.
    fn probe_databases(&mut self) -> Result<(), ClientError> {
        let client = &mut self.masters[0];
        for database in 0..=u32::from(u16::MAX) {
            match client.call(&["SELECT", &database.to_string()]) {
                Err(ClientError::Refused(_)) => break,
                selected => selected?,
            };
            if integer(&client.call(&["DBSIZE"])?) != Some(0) {
                self.databases.insert(database);
            }
        }
        client.call(&["SELECT", "0"]).map(drop)
    }

    /// Finds the masters and their databases.
    fn meet(&mut self, target: &Target, is_cluster: bool) -> Result<(), ClientError> {
        let mut given = None;
        if is_cluster {
            let mut client = self.masters.remove(0);
            self.slots = vec![None; SLOTS];
            for line in text_of(&mut client, &["CLUSTER", "NODES"])?.lines() {
                self.meet_master(line, target)?;
            }
            if self.slots.contains(&None) {
                return Err(ClientError::Refused("some slots have no master".to_owned()));
            }
            given = (self.is_coterie && !redirects(&mut client)?).then_some(client);
        }
        for master in &mut self.masters {
            let info = text_of(master, &["INFO"])?;
            self.runs
                .extend(Info::read(&info).get("run_id").map(str::to_owned));
            let number = |line: &str| {
                line.strip_prefix("db")?
                    .split_once(':')?
                    .0
                    .parse::<u32>()
                    .ok()
            };
            self.databases.extend(info.lines().filter_map(number));
        }
        // Each node of such a cluster scans and counts all keys.
        if let Some(client) = given {
            (self.masters, self.slots) = (vec![client], Vec::new());
        }
        Ok(())
    }

    /// Connects to the node in a line of `CLUSTER NODES` if it has slots.
    fn meet_master(&mut self, line: &str, target: &Target) -> Result<(), ClientError> {
        let words: Vec<&str> = line.split(' ').collect();
        let range = |word: &&str| {
            let (first, last) = word.split_once('-').unwrap_or((word, word));
            Some(first.parse::<usize>().ok()?..=last.parse().ok()?)
        };
        let ranges: Vec<_> = words.iter().skip(8).filter_map(range).collect();
        if ranges.is_empty() {
            return Ok(());
        }
        let address = match words[2].contains("myself") {
            true => target.address.clone(),
            false => words[1].split(['@', ',']).next().unwrap_or("").to_owned(),
        };
        for range in ranges {
            let slots = self.slots.get_mut(range).unwrap_or_default();
            slots.fill(Some(self.masters.len()));
        }
        let target = Target {
            address,
            ..target.clone()
        };
        self.masters.push(connect(&target)?);
        Ok(())
    }

    pub fn error(&self, error: ClientError) -> CompareError {
        CompareError::at(&self.address, error)
    }

    pub fn unexpected(&self) -> CompareError {
        CompareError::Unexpected(self.address.clone())
    }

    pub fn masters(&self) -> usize {
        self.masters.len()
    }

    /// Selects a database, in ascending order. One that the side does not have counts as empty.
    pub fn select(&mut self, database: u32) -> Result<(), CompareError> {
        self.has_database = true;
        for master in (0..self.masters()).filter(|_| database > 0) {
            match self.masters[master].call(&["SELECT", &database.to_string()]) {
                Ok(_) => {}
                Err(ClientError::Refused(_)) if !self.databases.contains(&database) => {
                    self.has_database = false;
                }
                Err(error) => return Err(self.error(error)),
            }
        }
        Ok(())
    }

    /// Returns `INFO replication` of each master.
    pub fn replication(&mut self) -> Result<Vec<Info>, CompareError> {
        let ask = |master| Ok(Info::read(&text_of(master, &["INFO", "replication"])?));
        let all: Result<_, ClientError> = self.masters.iter_mut().map(ask).collect();
        all.map_err(|error| self.error(error))
    }

    /// Returns the number of keys in the selected database.
    pub fn count(&mut self) -> Result<u64, CompareError> {
        if !self.has_database {
            return Ok(0);
        }
        let mut count = 0;
        for master in 0..self.masters() {
            let answers = self.ask(master, &[vec![b"DBSIZE"]])?;
            count += answers
                .first()
                .and_then(integer)
                .ok_or_else(|| self.unexpected())? as u64;
        }
        Ok(count)
    }

    /// Returns the next keys of a master, and moves the cursor. That is `0` at the beginning and at the end.
    pub fn scan(
        &mut self,
        master: usize,
        cursor: &mut String,
    ) -> Result<Vec<Vec<u8>>, CompareError> {
        let answers = self.ask(
            master,
            &[vec![b"SCAN", cursor.as_bytes(), b"COUNT", b"500"]],
        )?;
        let Some([next, keys]) = answers.first().and_then(list) else {
            return Err(self.unexpected());
        };
        let (next, keys) = text(next)
            .zip(list(keys))
            .ok_or_else(|| self.unexpected())?;
        *cursor = next;
        // For a while after a failover, a node also lists keys of its former slots.
        let is_own = |key: &Vec<u8>| {
            let owner = self.slots.get(usize::from(Slot::of(key).number()));
            owner.is_none_or(|it| *it == Some(master))
        };
        Ok(keys
            .iter()
            .cloned()
            .filter_map(bytes)
            .filter(is_own)
            .collect())
    }

    /// Returns up to this many different keys, chosen by chance.
    pub fn sample(&mut self, count: usize) -> Result<Vec<Vec<u8>>, CompareError> {
        let commands = vec![vec![&b"RANDOMKEY"[..]]; count.div_ceil(self.masters())];
        let mut keys = BTreeSet::new();
        for master in 0..self.masters() {
            keys.extend(self.ask(master, &commands)?.into_iter().filter_map(bytes));
        }
        Ok(keys.into_iter().collect())
    }

    /// Returns the code of its libraries.
    pub fn libraries(&mut self) -> Result<BTreeSet<Vec<u8>>, CompareError> {
        if !self.tells_times {
            return Ok(BTreeSet::new());
        }
        let dump = self
            .ask(0, &[vec![b"FUNCTION", b"DUMP"]])?
            .pop()
            .and_then(bytes);
        let codes = dump.and_then(|dump| functions::decode(&dump).ok());
        Ok(codes
            .ok_or_else(|| self.unexpected())?
            .into_iter()
            .collect())
    }

    /// Sends each command to the master of its first argument. Returns the answers in their order.
    pub fn ask_about_keys(&mut self, commands: &[Command<'_>]) -> Result<Vec<Frame>, CompareError> {
        let master_of = |command: &Command<'_>| {
            let master = self.slots.get(usize::from(Slot::of(command[1]).number()));
            master.copied().flatten().unwrap_or(0)
        };
        let masters: Vec<usize> = commands.iter().map(master_of).collect();
        let mut answers = vec![Frame::Null; commands.len()];
        for master in 0..self.masters() {
            let places = (0..commands.len()).filter(|place| masters[*place] == master);
            let own: Vec<_> = places.clone().map(|it| commands[it].clone()).collect();
            for (place, answer) in places.zip(self.ask(master, &own)?) {
                answers[place] = answer;
            }
        }
        Ok(answers)
    }

    /// Sends commands to a master. Fails if it refuses one, except for a key whose type has changed meanwhile.
    fn ask(
        &mut self,
        master: usize,
        mut commands: &[Command<'_>],
    ) -> Result<Vec<Frame>, CompareError> {
        let mut answers = Vec::new();
        while !commands.is_empty() {
            let mut total = 0;
            let fitting = commands.iter().take_while(|words| {
                total += words.iter().map(|word| word.len() + 8).sum::<usize>();
                total <= PIPELINE_BYTES
            });
            let (now, later) = commands.split_at(fitting.count().max(1));
            let answered = call_patiently(&mut self.masters[master], now);
            answers.extend(answered.map_err(|error| self.error(error))?);
            commands = later;
        }
        for answer in &answers {
            if let Frame::SimpleError { data, .. } = answer
                && !data.starts_with("WRONGTYPE")
            {
                return Err(self.error(ClientError::Refused(data.clone())));
            }
        }
        Ok(answers)
    }
}

fn call_patiently(
    client: &mut Client,
    commands: &[Command<'_>],
) -> Result<Vec<Frame>, ClientError> {
    let is_passing = |answer: &Frame| match answer {
        Frame::SimpleError { data, .. } => PASSING.iter().any(|code| data.starts_with(code)),
        _ => false,
    };
    let began = Instant::now();
    loop {
        let answers = client.call_all(commands)?;
        if !answers.iter().any(is_passing) || began.elapsed() > REPEATED_FOR {
            return Ok(answers);
        }
        std::thread::sleep(PAUSE);
    }
}

pub fn bytes(frame: Frame) -> Option<Vec<u8>> {
    match frame {
        Frame::BlobString { data, .. } => Some(data),
        _ => None,
    }
}

fn connect(target: &Target) -> Result<Client, ClientError> {
    let mut client = Client::connect_resp2(target, ANSWERED_WITHIN)?;
    // Reading all keys should not make them look used. Servers before Redis 7.2 refuse this.
    client.call_all(&[vec![b"CLIENT", b"NO-TOUCH", b"ON"]])?;
    Ok(client)
}

fn text_of(client: &mut Client, words: &[&str]) -> Result<String, ClientError> {
    text(&client.call(words)?).ok_or_else(|| client.unexpected())
}

/// Returns whether a Coterie node answers only for its own slots.
fn redirects(client: &mut Client) -> Result<bool, ClientError> {
    let answer = client.call(&["CONFIG", "GET", "redirect"])?;
    let value = list(&answer).and_then(|words| text(words.last()?));
    Ok(value.as_deref() == Some("moved"))
}
