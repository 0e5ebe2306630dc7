//! The messages of `COTERIE.REGION PEER`. Each carries its sender's state, so any of them makes up for a lost one.

use std::net::IpAddr;

use coterie_config::Address;
use coterie_executor::cluster::ClusterView;
use coterie_executor::cluster::endpoints::Endpoints;
use coterie_executor::cluster::ports::PortKind;
use coterie_executor::feeds::region::transitions::Report;
use coterie_executor::feeds::region::{Link, Region};
use coterie_executor::node::Node;
use coterie_executor::upgrade::{self, Progress};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::metadata::{Fingerprint, Metadata};
use crate::changes::history_id;
use crate::regions::summary::{Summary, standby_status};

/// The version of the encoding, which is an argument of the command.
pub(super) const VERSION: &[u8] = b"1";

#[derive(Serialize, Deserialize)]
pub(super) enum Question {
    /// Asks to become the standby.
    Attach { is_empty: bool, shape: Shape },
    /// Asks only for the state.
    State,
    /// Asks for the metadata, unless it has this fingerprint.
    Metadata(Fingerprint),
    /// Asks the primary to stop writing, and then for its metadata as above.
    Seal(Fingerprint),
    /// Asks the standby to answer once it has all that is committed now.
    CatchUp,
    /// Says that the standby has ended the link.
    Detach,
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Answer {
    pub sender: Sender,
    /// Whether the node reaches a majority of its cluster. Otherwise, what it says may be stale.
    pub has_quorum: bool,
    pub link: Option<Link>,
    pub metadata: Option<Metadata>,
}

/// The settings that both sides must share, as names and values.
#[derive(Serialize, Deserialize)]
pub(super) struct Shape(pub [(String, String); 3]);

impl Shape {
    pub(super) fn of(node: &Node) -> Shape {
        let (store, is_tls) = (node.engine.store(), node.config.load().tls_replication);
        Shape([
            ("partitions".into(), store.layout().count().to_string()),
            ("databases".into(), store.databases().to_string()),
            (
                "tls-replication".into(),
                if is_tls { "yes" } else { "no" }.into(),
            ),
        ])
    }
}

/// The side that sends a message.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Sender {
    /// The ID of its history.
    pub id: u64,
    pub report: Report,
    /// Why it can't reach the receiver or apply its changes; empty if it can.
    pub error: String,
    /// It follows the whole message, where versions before 0.1.12 neither send nor expect it.
    #[serde(skip)]
    pub upgrade: Option<Progress>,
}

impl Sender {
    pub(super) fn of(node: &Node, region: &Region) -> Sender {
        let status = standby_status(node, region);
        let complete = status.filter(|it| it.is_complete && it.applied_until_ms > 0);
        Sender {
            id: history_id(node),
            report: Report {
                applied_until_ms: complete.map(|it| it.applied_until_ms),
                addresses: addresses(node),
                ..region.report()
            },
            error: Summary::of(node).error.unwrap_or_default(),
            upgrade: Some(upgrade::own_side(node)),
        }
    }

    /// Drops invalid addresses, and replaces those that only the sender's machine can use by its `host`.
    pub(super) fn seen_at(&mut self, host: &str) {
        let is_local = |host: &str| host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        self.report.addresses.retain_mut(|address| {
            if is_local(&address.host) && !is_local(host) {
                host.clone_into(&mut address.host);
            }
            Address::read(&address.host, &address.port.to_string()).is_some()
        });
    }
}

/// Returns the addresses at which another region reaches the members.
fn addresses(node: &Node) -> Vec<Address> {
    let kind = match node.config.load().tls_replication {
        true => PortKind::TLS,
        false => PortKind::PLAIN,
    };
    let (endpoints, topology) = (Endpoints::at(node, kind), ClusterView::of(node).topology);
    let members = topology.members.iter().take(Link::ADDRESSES_MAX);
    let addresses = members.map(|(id, member)| Address {
        host: endpoints.host(member),
        port: endpoints.port(*id, member),
    });
    addresses.collect()
}

/// Decodes a message and the [`Sender::upgrade`] behind it.
pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<(T, Option<Progress>)> {
    let (message, rest) = postcard::take_from_bytes(bytes).ok()?;
    Some((message, postcard::from_bytes(rest).unwrap_or_default()))
}
