//! Questions to a source on a second connection: which masters it has, how far they are, and whom they follow.

use std::sync::Arc;
use std::time::Duration;

use coterie_config::Address;
use coterie_executor::cluster::ClusterView;
use coterie_executor::node::Node;
use coterie_protocol::Slot;
use tokio::time::Instant;

use super::connection::{Answer, Connection, Patience};
use super::shards::Shards;
use super::stream::Change;
use super::trouble::{Trouble, shown};
use crate::redis_replication::dialect::{self, AutoCreate, Dialect};
use crate::redis_replication::valkey_json;

const ANSWERED_WITHIN: Duration = Duration::from_secs(2);
/// Number of digits at the start of a replication id that name the node or cluster which made it.
const MAKER_DIGITS: usize = 16;
/// Length of the longest chain of followers that is checked for a circle.
const LINEAGE_MAX: usize = 16;

/// The end of a master's stream at one moment.
#[derive(Clone)]
pub struct Sample {
    /// The replication id that the offset belongs to.
    pub(crate) id: String,
    pub(crate) offset: u64,
    /// All that the master did before this time of its clock is before the offset; Unix milliseconds.
    pub(crate) time_ms: Option<u64>,
    /// The same by this node's clock: a moment before the question was sent.
    pub(crate) asked: Instant,
    /// See [`coterie_executor::feeds::inbound::LinkProgress::lineage`].
    pub(crate) lineage: Vec<String>,
    /// The address of its own master, if it is a replica whose link is down.
    pub(crate) lost_master: Option<String>,
}

/// Keeps an eye on one master.
pub struct Lookout {
    node: Arc<Node>,
    address: Address,
    connection: Option<Connection>,
    /// The Redis Cluster that the master is part of, and its index among the masters.
    shard: Option<(Shards, usize)>,
    /// Whether the master has valkey-json; `None` until that matters.
    pub(crate) has_valkey_json: Option<bool>,
    /// The master's dialect since its snapshot; `None` until it has been asked.
    pub(super) dialect: Option<Dialect>,
    /// Whether the stream has been interrupted since then, so that another version may be sending it.
    pub(super) may_have_restarted: bool,
}

impl Lookout {
    pub fn new(node: &Arc<Node>, address: Address) -> Self {
        Lookout {
            node: node.clone(),
            address,
            connection: None,
            shard: None,
            has_valkey_json: None,
            dialect: None,
            may_have_restarted: false,
        }
    }

    /// Returns where the master was last seen.
    pub(crate) fn address(&self) -> &Address {
        &self.address
    }

    /// Returns whether the master is one of a Redis Cluster.
    pub(crate) fn is_shard(&self) -> bool {
        self.shard.is_some()
    }

    /// Returns whether the slot of a key is among those that the master is followed for.
    pub(crate) fn serves(&self, key: &[u8]) -> bool {
        self.shard.as_ref().is_none_or(|(shards, index)| {
            let (slot, mut runs) = (Slot::of(key).number(), shards.masters[*index].0.iter());
            runs.any(|(first, last)| (*first..=*last).contains(&slot))
        })
    }

    async fn ask(&mut self, words: &[&str]) -> Result<Answer, Trouble> {
        // A connection whose answer is late or dropped would give it to the next question.
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => Connection::open(self.node.config.load_full(), &self.address).await?,
        };
        connection.patience = Patience::Fixed(ANSWERED_WITHIN);
        let answer = connection.ask(words).await?;
        if let Err(line) = &answer
            && ["NOAUTH", "LOADING", "BUSY", "DENIED"]
                .iter()
                .any(|it| line.starts_with(it))
        {
            return Err(connection.refused(words[0], line));
        }
        self.connection = Some(connection);
        Ok(answer)
    }

    /// Finds out which modules and settings the master has, if the effect of a change depends on that.
    pub(super) async fn learn_dialect(&mut self, changes: &[Change]) -> Result<(), Trouble> {
        let depends = |change: &Change| valkey_json::translate(change.1.request()).is_some();
        if self.has_valkey_json.is_none() && changes.iter().any(depends) {
            // Redis' module has the name `ReJSON`.
            let greeting = self.ask(&["HELLO", "2"]).await?;
            self.has_valkey_json = Some(greeting.is_ok_and(|it| it.contains("\nname\njson\n")));
        }
        // A change of the setting is not in the stream, so it is read again behind the writes that can't tell its value.
        let has_setting = (self.dialect).is_some_and(|it| it.auto_create != AutoCreate::Absent);
        let is_due = |change: &Change| match self.dialect.is_none() || self.may_have_restarted {
            true => dialect::matters_to(change.1.request()),
            false => has_setting && dialect::may_be_ambiguous(change.1.request()),
        };
        if changes.iter().any(is_due) {
            let earlier = self.dialect;
            self.read_dialect().await?;
            if earlier.is_some() && earlier != self.dialect {
                return Err(Trouble::Anew(format!(
                    "{} has changed its modules or 'json-auto-create-deep-paths'",
                    self.address
                )));
            }
        }
        Ok(())
    }

    /// Asks for the dialect that the master has now.
    pub(super) async fn read_dialect(&mut self) -> Result<(), Trouble> {
        let greeting = self.ask(&["HELLO", "2"]).await?;
        let mut dialect = Dialect::of_greeting(&greeting.unwrap_or_default());
        if dialect.auto_create == AutoCreate::Unknown {
            let setting = self
                .ask(&["CONFIG", "GET", "json-auto-create-deep-paths"])
                .await?;
            dialect.auto_create = match setting.as_deref().map(|it| it.lines().nth(1)) {
                Ok(Some("yes")) => AutoCreate::On,
                Ok(Some("no")) => AutoCreate::Off,
                // A managed service may hide the setting.
                _ => AutoCreate::Unknown,
            };
        }
        (self.dialect, self.may_have_restarted) = (Some(dialect), false);
        Ok(())
    }

    /// Returns whether the master is known to have executed increments of time series.
    pub(super) async fn has_increments(&mut self) -> bool {
        let names = |text: &str| text.contains("_ts.incrby:") || text.contains("_ts.decrby:");
        matches!(self.ask(&["INFO", "commandstats"]).await, Ok(Ok(text)) if names(&text))
    }

    /// Returns a lookout for each master whose stream is needed for all data of this server.
    pub(crate) async fn masters(&mut self) -> Result<Vec<Lookout>, Trouble> {
        let alone = vec![Lookout::new(&self.node, self.address.clone())];
        // Each node of a Coterie cluster sends all of its data.
        let server = self.ask(&["INFO", "server"]).await?;
        if server.is_ok_and(|text| text.contains("coterie_version:")) {
            return Ok(alone);
        }
        let shards = match self.ask(&["CLUSTER", "NODES"]).await? {
            Ok(text) => Shards::read(&text, &self.address),
            Err(line) => {
                // `HELLO` needs no right.
                let greeting = self.ask(&["HELLO", "2"]).await?;
                return match greeting.is_ok_and(|text| text.lines().any(|it| it == "cluster")) {
                    true => Err(self.broken(&format!(
                        "is part of a cluster, but refuses CLUSTER NODES: {line}"
                    ))),
                    false => Ok(alone),
                };
            }
        };
        if shards.masters.is_empty() {
            return Err(self.broken("is part of a cluster in which no master has slots"));
        }
        let lookout = |(index, (_, address)): (usize, &(_, Address))| Lookout {
            shard: Some((shards.clone(), index)),
            ..Lookout::new(&self.node, address.clone())
        };
        Ok(shards.masters.iter().enumerate().map(lookout).collect())
    }

    /// Does what [`Lookout::masters`] does. If the server is lost, asks these others of its Redis Cluster in turn.
    pub(crate) async fn masters_or(&mut self, others: &[Address]) -> Result<Vec<Lookout>, Trouble> {
        let lost = match self.masters().await {
            Ok(masters) => return Ok(masters),
            Err(lost) => lost,
        };
        for other in others.iter().filter(|it| **it != self.address) {
            if let Ok(masters) = Lookout::new(&self.node, other.clone()).masters().await
                && masters.iter().all(Lookout::is_shard)
            {
                return Ok(masters);
            }
        }
        Err(lost)
    }

    fn broken(&self, what: &str) -> Trouble {
        Trouble::Broken(format!("{} {what}", self.address))
    }

    /// Finds the node that has the master's slots now. Returns whether it is another one than before.
    pub(crate) async fn locate(&mut self) -> Result<bool, Trouble> {
        let Some((known, index)) = self.shard.clone() else {
            return Ok(false);
        };
        let mut seen = self.shards().await;
        for other in known.nodes.iter().filter(|it| **it != self.address) {
            if seen
                .as_ref()
                .is_some_and(|it| it.served() >= known.served())
            {
                break;
            }
            seen = Lookout::new(&self.node, other.clone()).shards().await;
        }
        // In the middle of a failover, a node may know no master for some slots.
        let Some(seen) = seen.filter(|it| it.served() >= known.served()) else {
            return Ok(false);
        };
        if seen.is_moving || !seen.is_divided_as(&known) {
            return Err(resharded());
        }
        let address = seen.masters[index].1.clone();
        self.shard = Some((seen, index));
        let has_moved = address != self.address;
        if has_moved {
            (self.address, self.connection) = (address, None);
        }
        Ok(has_moved)
    }

    async fn shards(&mut self) -> Option<Shards> {
        let text = self.ask(&["CLUSTER", "NODES"]).await.ok()?.ok()?;
        Some(Shards::read(&text, &self.address))
    }

    /// Asks for the end of the master's stream; `None` if the user may not.
    pub async fn sample(&mut self) -> Result<Option<Sample>, Trouble> {
        let asked = Instant::now();
        let time = self.ask(&["TIME"]).await?.ok();
        let Ok(info) = self.ask(&["INFO", "replication"]).await? else {
            return Ok(None);
        };
        let field = |name: &str| {
            let mut values = info.lines().filter_map(|line| line.strip_prefix(name));
            values.find_map(|rest| rest.strip_prefix(':'))
        };
        let id = field("master_replid").unwrap_or_default().to_owned();
        let further = field("master_lineage").unwrap_or_default().split(' ');
        let ids = std::iter::once(id.as_str()).chain(further);
        let lineage: Vec<String> = ids.filter_map(maker).take(LINEAGE_MAX).collect();
        lineage.iter().try_for_each(|id| self.check_circle(id))?;
        let offset = field("master_repl_offset").and_then(|text| text.parse().ok());
        let time_ms = time.as_deref().and_then(milliseconds);
        let is_cut_off =
            field("role") == Some("slave") && field("master_link_status") != Some("up");
        let lost_master = is_cut_off.then(|| {
            let [host, port] = ["master_host", "master_port"].map(|it| field(it).unwrap_or("?"));
            shown(format!("{host}:{port}").as_bytes())
        });
        Ok(offset.map(|offset| Sample {
            id,
            offset,
            time_ms,
            asked,
            lineage,
            lost_master,
        }))
    }

    /// Checks that a replication id was not made here. The id of our outbound replication begins with that of the cluster, or
    /// with that of its node if that had no cluster yet.
    pub(crate) fn check_circle(&self, id: &str) -> Result<(), Trouble> {
        let view = ClusterView::of(&self.node);
        let cluster = Some(view.topology.cluster).filter(|it| it.0 != 0);
        let nodes = view.topology.members.keys().chain([&view.own]);
        let mut own = (nodes.map(ToString::to_string)).chain(cluster.map(|it| it.to_string()));
        match own.any(|own| maker(&own) == maker(id)) {
            true => Err(self.circle()),
            false => Ok(()),
        }
    }

    fn circle(&self) -> Trouble {
        Trouble::Stop(format!(
            "{} is this server, a node of its cluster, or a replica of it. Send REPLICAOF NO ONE to a replica first",
            self.address
        ))
    }
}

/// Returns the failure for slots that move between masters, whose streams have no common order.
pub(crate) fn resharded() -> Trouble {
    Trouble::Anew(
        "the source Redis Cluster is migrating slots; wait until that has finished".to_owned(),
    )
}

fn maker(id: &str) -> Option<String> {
    id.get(..MAKER_DIGITS).map(str::to_owned)
}

/// Reads the reply to `TIME`.
fn milliseconds(reply: &str) -> Option<u64> {
    let mut numbers = reply.lines().filter_map(|line| line.parse::<u64>().ok());
    let seconds = numbers.next()?.checked_mul(1000)?;
    seconds.checked_add(numbers.next()? / 1000)
}
