//! The state of the link to the other region as operators see it, on either side.

use coterie_executor::feeds::region::{Region, Role};
use coterie_executor::feeds::region_link::LinkStatus;
use coterie_executor::node::Node;

/// Time without an answer from the standby after which a primary takes the link for down.
const SILENT_MS: u64 = 5000;

const STALLED: &str = "no changes arrive: check that all partitions of both sides have leaders";
/// Time for which all reports must deny a complete copy. A node of the standby that has just started knows of none.
const INCOMPLETE_MS: u64 = 1000;

/// Returns the status of a standby's link, unless that is still about an earlier one.
pub(crate) fn standby_status(node: &Node, region: &Region) -> Option<LinkStatus> {
    let link = region
        .link
        .as_ref()
        .filter(|_| region.role == Role::Standby)?;
    Some(node.region_link.status()).filter(|it| it.pairing == Some((link.id, region.generation)))
}

pub struct Summary {
    /// The name of the role, or `none`.
    pub role: &'static str,
    pub generation: u64,
    /// A node of the other side, if there is one.
    pub peer: Option<String>,
    pub is_up: bool,
    /// `None` until the standby is known to have a complete copy.
    pub lag_ms: Option<u64>,
    /// `None` except on a standby.
    pub copied_partitions: Option<u16>,
    pub error: Option<String>,
    /// Why the other side can't reach this one or apply its changes.
    pub peer_error: Option<String>,
}

impl Summary {
    pub fn of(node: &Node) -> Summary {
        let (region, contact) = (
            node.region.state().unwrap_or_default(),
            node.region.contact(),
        );
        let stream = standby_status(node, &region);
        let age_ms = |time_ms| node.now_ms().saturating_sub(time_ms);
        let is_complete =
            contact.complete_ms > 0 && contact.heard_ms < contact.complete_ms + INCOMPLETE_MS;
        let (is_heard, lag_ms) = match &stream {
            Some(stream) => (stream.is_up, stream.lag_ms.filter(|_| stream.is_complete)),
            None if region.role == Role::Standby => (false, None),
            None => (
                age_ms(contact.heard_ms) < SILENT_MS && contact.peer_error.is_empty(),
                (region.has_standby && is_complete).then(|| age_ms(contact.applied_until_ms)),
            ),
        };
        let is_stalled = stream.is_some() && !is_heard && lag_ms >= Some(SILENT_MS);
        let link = region.link.as_ref();
        let present = |error: &str| (link.is_some() && !error.is_empty()).then(|| error.to_owned());
        let peer = link.and_then(|it| contact.address.as_ref().or(it.peer.first()));
        Summary {
            role: match (region.role, link) {
                (Role::Primary, None) => "none",
                (role, _) => role.name(),
            },
            generation: region.generation,
            peer: peer.map(ToString::to_string),
            is_up: link.is_some() && is_heard && contact.error.is_empty(),
            lag_ms,
            copied_partitions: stream.as_ref().map(|it| it.copied_partitions),
            error: present(&contact.error)
                .or(stream.filter(|it| !it.is_up).and_then(|it| it.error))
                .or(is_stalled.then(|| STALLED.to_owned())),
            peer_error: present(&contact.peer_error),
        }
    }
}
