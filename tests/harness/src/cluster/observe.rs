//! Observes a cluster (state, digests, logs) and administers it with `coterie-ctl`.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

use super::Cluster;
use super::setup::{Detection, FAILURE_TIMEOUT};
use crate::connection::Connection;
use crate::programs::built;
use crate::quoting::encode_command;
use crate::reply::Reply;
use crate::wait::{DEADLINE, back_off, wait_until};

/// Pause between two checks of a condition.
const POLL: Range<Duration> = Duration::from_millis(20)..Duration::from_millis(200);
/// Number of slots of a cluster.
const SLOTS: usize = 16384;

impl Cluster {
    /// Returns the id that a node has in the cluster.
    pub fn node_id(&self, index: usize) -> String {
        self.client(index).run("CLUSTER MYID").text()
    }

    /// Returns the text of `CLUSTER INFO`, or that of `INFO cluster` if the cluster presents itself as one Redis.
    fn cluster_report(&self, index: usize) -> Option<String> {
        let mut client = self.try_client(index).ok()?;
        let reply = match client.try_call(&["CLUSTER", "INFO"]).ok()? {
            reply if reply.is_error("ERR This instance") => {
                client.try_call(&["INFO", "cluster"]).ok()?
            }
            reply => reply,
        };
        Some(String::from_utf8_lossy(reply.bytes()?).into_owned())
    }

    /// Returns a field of that report; `None` if the node doesn't answer or has no such field.
    pub fn cluster_info(&self, index: usize, field: &str) -> Option<String> {
        let text = self.cluster_report(index)?;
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

    /// Waits until a new cluster is complete, outlasts its first node, and has no handover left to make.
    pub fn wait_until_formed(&self) {
        // A node beyond the number of replicas has no partition until the next rebalancing plan.
        (0..self.len()).for_each(|node| self.eventually(|| self.check_balance(node)));
        self.wait_until_settled(self.len());
        // Only the log tells it, unless a filter hides that line.
        if self.len() >= 3 && std::env::var_os("COTERIE_LOG").is_none() {
            (0..self.len())
                .for_each(|node| self.wait_for_log(node, &["nodes vote on the topology"]));
        }
        if self.len() >= 2 {
            if self.is_single(0) {
                self.wait_for_layout("single");
            }
            self.wait_until_all_lead();
        }
    }

    /// Waits until a node's health check passes.
    pub fn wait_until_healthy(&self, index: usize) {
        self.eventually(|| match self.cluster_info(index, "coterie_not_ready") {
            Some(reasons) if reasons.is_empty() => Ok(()),
            reasons => Err(format!("node {index} is not ready: {reasons:?}")),
        });
    }

    /// Returns whether a node reports the single layout.
    pub fn is_single(&self, through: usize) -> bool {
        self.cluster_info(through, "cluster_layout").as_deref() == Some("single")
    }

    /// Waits until every running node reports this effective layout, with partitions and leaders in place.
    pub fn wait_for_layout(&self, layout: &str) {
        for node in self.running() {
            self.eventually(|| {
                let told = self.cluster_report(node).unwrap_or_default();
                let has = |line: &str| told.lines().any(|it| it == line);
                match has(&format!("cluster_layout:{layout}")) && has("cluster_layout_state:stable")
                {
                    true => Ok(()),
                    false => Err(format!("node {node} is not {layout} yet: {told}")),
                }
            });
        }
    }

    /// Checks that each node has its share of the replicas, and of the first ones.
    fn check_balance(&self, through: usize) -> Result<(), String> {
        let holders = self.try_holders(through).map_err(|e| e.to_string())?;
        let replicas = holders[0].len();
        let has_share = |node, among: usize| {
            let held = holders.iter().filter(|it| it[..among].contains(&node));
            held.count() >= holders.len() * among / self.len()
        };
        let is_balanced = holders.iter().all(|it| it.len() == replicas)
            && (0..self.len()).all(|node| has_share(node, 1) && has_share(node, replicas));
        (is_balanced
            || replicas == self.setup.replicas().min(self.len()) && self.is_single(through))
        .then_some(())
        .ok_or_else(|| format!("the replicas are {holders:?}"))
    }

    /// Waits until the replicas of all partitions merge some database, or none.
    pub fn wait_for_eventual_mode(&self, merges: bool) {
        let wanted = if merges { self.setup.partitions() } else { 0 };
        for node in self.running() {
            self.eventually(|| match self.statistic(node, "merging_partitions") {
                Some(found) if found == wanted => Ok(()),
                found => Err(format!(
                    "node {node} merges {found:?} partitions, not {wanted}"
                )),
            });
            // A replica takes writes by itself only once it knows that a majority has switched.
            let mut client = self.client(node);
            self.eventually(|| match client.run("DEBUG SWITCHING").integer() {
                Some(count @ 1..) => Err(format!("node {node} still switches {count} partitions")),
                _ => Ok(()),
            });
        }
    }

    /// Waits until each running node leads as many partitions as it is the first live replica of.
    pub fn wait_until_all_lead(&self) {
        let running = self.running();
        self.eventually(|| {
            let holders = self.try_holders(running[0]).map_err(|e| e.to_string())?;
            running.iter().try_for_each(|&node| {
                let share = holders
                    .iter()
                    .filter(|it| it.first() == Some(&node))
                    .count();
                match self.statistic(node, "led_partitions") {
                    Some(led) if led == share => Ok(()),
                    led => Err(format!("node {node} leads {led:?} partitions, not {share}")),
                }
            })
        });
    }

    /// Returns the leader of the first partition, and so of all in the single layout.
    pub fn only_leader(&self) -> usize {
        self.wait_until_all_lead();
        self.try_holders(self.running()[0]).expect("it answers")[0][0]
    }

    /// Returns a number from a node's `INFO stats`.
    pub fn statistic(&self, index: usize, name: &str) -> Option<usize> {
        let stats = self.client(index).run("INFO stats").text();
        let number = |line: &str| line.strip_prefix(name)?.strip_prefix(':')?.parse().ok();
        stats.lines().find_map(number)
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

    /// Waits until `WAIT` finds exactly one replica with the last write of a client.
    pub fn wait_for_one_replica(&self, client: &mut Connection) {
        self.eventually(|| match client.run("WAIT 2 200") {
            Reply::Integer(1) => Ok(()),
            Reply::Integer(0) => Err("no replica has confirmed yet".to_owned()),
            other => panic!("{other}"),
        });
    }

    /// Changes a policy, and waits until every node knows it.
    pub fn set_policy(&self, database: &str, words: &str) {
        let reply = self
            .client(0)
            .run(&format!("COTERIE.POLICY SET {database} {words}"));
        let Reply::Integer(epoch) = reply else {
            panic!("{words}: {reply}");
        };
        self.eventually(|| {
            for node in self.running() {
                let seen = self.cluster_info(node, "cluster_topology_epoch");
                let seen: Option<i64> = seen.and_then(|seen| seen.parse().ok());
                if seen < Some(epoch) {
                    return Err(format!("node {node} is of epoch {seen:?}"));
                }
            }
            Ok(())
        });
    }

    /// Changes the failure detection of a running cluster, and waits until all nodes go by it.
    pub fn set_detection(&self, detection: Detection) {
        let timeout = detection.timeout().as_millis().to_string();
        let reply = self
            .client(0)
            .call(&["CONFIG", "SET", FAILURE_TIMEOUT, &timeout]);
        assert!(reply.is_ok(), "{reply}");
        for mut client in self.running().into_iter().map(|node| self.client(node)) {
            wait_until("the setting is in force", || {
                client.call(&["CONFIG", "GET", FAILURE_TIMEOUT]).items()[1].text() == timeout
            });
        }
    }

    /// Polls `check` until it succeeds; panics with its last error when that takes too long.
    pub fn eventually(&self, mut check: impl FnMut() -> Result<(), String>) {
        let started = Instant::now();
        while let Err(why) = check() {
            assert!(started.elapsed() < DEADLINE, "gave up waiting: {why}");
            back_off(started, POLL);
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

    /// Returns the nodes that hold each partition, in the order of `CLUSTER SLOTS` at node `through`.
    ///
    /// # Errors
    /// The node doesn't answer, or names nodes that this cluster doesn't have.
    pub fn try_holders(&self, through: usize) -> io::Result<Vec<Vec<usize>>> {
        let slots = self.try_client(through)?.try_call(&["CLUSTER", "SLOTS"])?;
        let unexpected = || io::Error::other(format!("CLUSTER SLOTS: {slots}"));
        let mut holders = vec![Vec::new(); self.setup.partitions()];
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
                    // A partition may be listed in several ranges.
                    if !held.contains(&found) {
                        held.push(found);
                    }
                }
            }
        }
        Ok(holders)
    }

    /// Waits until every partition has all its replicas on running nodes, with equal digests.
    pub fn wait_until_replicas_agree(&self, members: usize) {
        let replicas = self.setup.replicas().min(members);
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
        let program = std::env::var_os("COTERIE_TEST_CTL");
        Command::new(program.map_or_else(|| built("coterie-ctl"), PathBuf::from))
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
