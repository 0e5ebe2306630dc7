//! Observes a cluster (state, digests, logs) and administers it with `coterie-ctl`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

use super::Cluster;
use crate::common::quoting::encode_command;
use crate::common::reply::Reply;
use crate::common::wait::DEADLINE;

/// Number of slots of a cluster.
const SLOTS: usize = 16384;

impl Cluster {
    /// Returns the id that a node has in the cluster.
    pub fn node_id(&self, index: usize) -> String {
        self.client(index).run("CLUSTER MYID").text()
    }

    /// Returns a field of `CLUSTER INFO`; `None` if the node doesn't answer or has no such field.
    pub fn cluster_info(&self, index: usize, field: &str) -> Option<String> {
        let mut client = self.try_client(index).ok()?;
        let reply = client.try_call(&["CLUSTER", "INFO"]).ok()?;
        let text = String::from_utf8_lossy(reply.bytes()?).into_owned();
        let prefix = format!("{field}:");
        let value = text.lines().find_map(|line| line.strip_prefix(&prefix))?;
        Some(value.to_owned())
    }

    /// Waits until every running node knows `members` nodes, considers all of them alive and the cluster ok, and sees
    /// no partition move.
    pub fn wait_until_settled(&self, members: usize) {
        let members = members.to_string();
        for index in self.running() {
            for (field, wanted) in [
                ("cluster_known_nodes", members.as_str()),
                ("cluster_state", "ok"),
                ("cluster_moving_partitions", "0"),
            ] {
                self.eventually(|| match self.cluster_info(index, field) {
                    Some(value) if value == wanted => Ok(()),
                    other => Err(format!("node {index}: {field} is {other:?}, not {wanted}")),
                });
            }
            self.eventually(|| match self.nodes_of(index) {
                Some(nodes) if !nodes.contains("fail") => Ok(()),
                other => Err(format!("node {index} thinks that some are down: {other:?}")),
            });
        }
    }

    /// Waits until the replicas of all partitions merge some database, or none.
    pub fn wait_until_merging(&self, merges: bool) {
        let wanted = if merges { self.setup.partitions() } else { 0 };
        self.wait_for_statistic("merging_partitions", wanted..=wanted);
    }

    /// Waits until each running node leads its share of the partitions.
    pub fn wait_until_all_lead(&self) {
        let share = self.setup.partitions() / self.running().len();
        self.wait_for_statistic("led_partitions", share..=share + 1);
    }

    /// Returns a number from a node's `INFO stats`.
    pub fn statistic(&self, index: usize, name: &str) -> Option<usize> {
        let stats = self.client(index).run("INFO stats").text();
        let number = |line: &str| line.strip_prefix(name)?.strip_prefix(':')?.parse().ok();
        stats.lines().find_map(number)
    }

    fn wait_for_statistic(&self, name: &str, wanted: RangeInclusive<usize>) {
        for index in self.running() {
            self.eventually(|| match self.statistic(index, name) {
                Some(found) if wanted.contains(&found) => Ok(()),
                other => Err(format!(
                    "node {index}: {name} is {other:?}, not in {wanted:?}"
                )),
            });
        }
    }

    /// Waits until every other running node considers this one down.
    pub fn wait_until_seen_down(&self, down: usize) {
        for index in self.running().into_iter().filter(|&at| at != down) {
            self.eventually(|| match self.sees_down(index, down) {
                Some(true) => Ok(()),
                _ => Err(format!("node {index} thinks that node {down} is up")),
            });
        }
    }

    /// Whether a node considers another one down; `None` if it doesn't answer or doesn't know the other one.
    pub fn sees_down(&self, index: usize, other: usize) -> Option<bool> {
        let nodes = self.nodes_of(index)?;
        let line = self.line_of(&nodes, other)?;
        // `fail?` is only a suspicion, and doesn't count.
        let flags = line.split(' ').nth(2)?;
        Some(flags.split(',').any(|flag| flag == "fail"))
    }

    /// Returns the id of a node, dead or alive, as node `through` knows it.
    pub fn id_of(&self, node: usize, through: usize) -> String {
        let nodes = self.nodes_of(through).expect("it answers");
        let line = self.line_of(&nodes, node);
        let line = line.unwrap_or_else(|| panic!("node {node} isn't in CLUSTER NODES:\n{nodes}"));
        line.split(' ').next().unwrap_or_default().to_owned()
    }

    fn nodes_of(&self, index: usize) -> Option<String> {
        let mut client = self.try_client(index).ok()?;
        let reply = client.try_call(&["CLUSTER", "NODES"]).ok()?;
        Some(String::from_utf8_lossy(reply.bytes()?).into_owned())
    }

    fn line_of<'a>(&self, nodes: &'a str, node: usize) -> Option<&'a str> {
        let address = format!(" {}@", self.address(node));
        nodes.lines().find(|line| line.contains(&address))
    }

    /// Polls `check` until it succeeds; panics with its last error when that takes too long.
    pub fn eventually(&self, mut check: impl FnMut() -> Result<(), String>) {
        let started = Instant::now();
        while let Err(why) = check() {
            assert!(started.elapsed() < DEADLINE, "gave up waiting: {why}");
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Returns a digest for each partition. Those of partitions that the node has no replica of are meaningless.
    ///
    /// # Errors
    /// The node doesn't answer, or not with digests.
    pub fn try_digests(&self, index: usize) -> io::Result<Vec<String>> {
        let mut client = self.try_client(index)?;
        let mut requests = Vec::new();
        for partition in 0..self.setup.partitions() {
            let number = partition.to_string();
            requests.extend(encode_command(&["DEBUG", "CLUSTER-DIGEST", &number]));
        }
        client.send(&requests)?;
        let digest = |reply| match reply {
            Reply::Bulk(digest) => Ok(String::from_utf8_lossy(&digest).into_owned()),
            other => Err(io::Error::other(format!("DEBUG CLUSTER-DIGEST: {other}"))),
        };
        (0..self.setup.partitions())
            .map(|_| client.read_raw().and_then(|(reply, _)| digest(reply)))
            .collect()
    }

    /// Returns the nodes that hold each partition, according to `CLUSTER SLOTS` at node `through`.
    ///
    /// # Errors
    /// The node doesn't answer, or names nodes that this cluster doesn't have.
    pub fn try_holders(&self, through: usize) -> io::Result<Vec<BTreeSet<usize>>> {
        let slots = self.try_client(through)?.try_call(&["CLUSTER", "SLOTS"])?;
        let unexpected = || io::Error::other(format!("CLUSTER SLOTS: {slots}"));
        let mut holders = vec![BTreeSet::new(); self.setup.partitions()];
        let width = SLOTS / holders.len();
        for range in slots.items() {
            let range = range.items();
            let number = |at: usize| range.get(at).and_then(Reply::integer);
            let (first, last) = number(0).zip(number(1)).ok_or_else(unexpected)?;
            for node in &range[2..] {
                let port = node.items().get(1).and_then(Reply::integer);
                let ip = node.items().first().map(Reply::text);
                let found = (0..self.len()).find(|&index| {
                    let address = self.address(index);
                    Some(address.ip().to_string()) == ip && Some(address.port().into()) == port
                });
                let found = found.ok_or_else(unexpected)?;
                let partitions = first as usize / width..=last as usize / width;
                for held in holders.get_mut(partitions).ok_or_else(unexpected)? {
                    held.insert(found);
                }
            }
        }
        Ok(holders)
    }

    /// Waits until every partition has all its replicas on running nodes, with equal digests.
    pub fn wait_until_replicas_agree(&self, members: usize) {
        let replicas = self.setup.replicas.min(members);
        self.eventually(|| self.agreement(replicas));
    }

    fn agreement(&self, replicas: usize) -> Result<(), String> {
        let mut digests = BTreeMap::new();
        for index in self.running() {
            let all = self.try_digests(index);
            digests.insert(index, all.map_err(|e| format!("node {index}: {e}"))?);
        }
        let first = self.running()[0];
        let holders = self.try_holders(first);
        let holders = holders.map_err(|e| format!("node {first}: {e}"))?;
        for (partition, holders) in holders.iter().enumerate() {
            let held: Vec<_> = holders
                .iter()
                .filter_map(|holder| Some((holder, &digests.get(holder)?[partition])))
                .collect();
            let equal = held.iter().all(|(_, digest)| *digest == held[0].1);
            if held.len() != replicas || !equal {
                return Err(format!(
                    "partition {partition} of {holders:?} should have {replicas} equal replicas: {held:?}"
                ));
            }
        }
        Ok(())
    }

    /// Returns a command that runs `coterie-ctl`.
    pub fn ctl_command() -> Command {
        let program = std::env::var_os("COTERIE_TEST_CTL").map_or_else(
            || PathBuf::from(env!("CARGO_BIN_EXE_coterie")).with_file_name("coterie-ctl"),
            PathBuf::from,
        );
        assert!(
            program.exists(),
            "{} isn't there: cargo build --workspace makes it",
            program.display()
        );
        Command::new(program)
    }

    /// Runs `coterie-ctl` on the host of a node, connected to that node's client address.
    pub fn ctl(&self, index: usize, words: &[&str]) -> Output {
        let mut command = Self::ctl_command();
        command.args(words);
        command.args(["--address", &self.address(index).to_string()]);
        command.stdin(Stdio::null());
        self.run_beside(index, move || command.output())
            .expect("coterie-ctl runs")
    }

    /// As [`ctl`](Self::ctl), but panics if the program fails. Returns its output.
    pub fn operate(&self, index: usize, words: &[&str]) -> String {
        let output = self.ctl(index, words);
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(
            output.status.success(),
            "coterie-ctl {}: {}\n{text}{}",
            words.join(" "),
            output.status,
            String::from_utf8_lossy(&output.stderr)
        );
        text
    }

    pub(super) fn log_path(&self, index: usize) -> PathBuf {
        self.temporary.path().join(format!("node{index}.log"))
    }

    /// Waits until three or more nodes of a new cluster vote on the topology, so that it outlasts its first node.
    pub(super) fn wait_until_several_vote(&self) {
        for index in self.running() {
            self.wait_for_log(index, &["nodes vote on the topology"]);
        }
    }

    /// Returns everything that a node has logged, including before restarts.
    pub fn log(&self, index: usize) -> String {
        let log = fs::read(self.log_path(index)).unwrap_or_default();
        String::from_utf8_lossy(&log).into_owned()
    }

    /// Waits until one line of a node's log contains all of these words, given in lower case, in any letter case.
    pub fn wait_for_log(&self, index: usize, words: &[&str]) {
        self.eventually(|| {
            let found = self.log(index).lines().any(|line| {
                let line = line.to_lowercase();
                words.iter().all(|word| line.contains(word))
            });
            let missing = || format!("node {index} has logged nothing with {words:?}");
            if found { Ok(()) } else { Err(missing()) }
        });
    }

    /// Returns the last lines of a node's log.
    pub fn log_tail(&self, index: usize) -> String {
        const LINES: usize = 30;
        let log = self.log(index);
        let lines: Vec<_> = log.lines().collect();
        let tail = lines[lines.len().saturating_sub(LINES)..].join("\n");
        format!("--- log of node {index}\n{tail}\n---")
    }

    /// Returns the last lines of all logs.
    pub fn logs(&self) -> String {
        let tails: Vec<_> = (0..self.len()).map(|index| self.log_tail(index)).collect();
        tails.join("\n")
    }
}
