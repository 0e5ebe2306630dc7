//! `/api/events`: what has changed in the cluster between samples.

use std::collections::VecDeque;
use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use coterie_cluster::topology::MemberState;
use coterie_executor::cluster::leads::leads;
use coterie_executor::cluster::{ClusterView, Liveness};
use coterie_executor::feeds::region::Role;
use coterie_executor::metadata::last_backup;
use coterie_executor::node::Node;
use coterie_protocol::NodeId;
use serde::{Deserialize, Serialize};

use super::nodes::Statuses;
use crate::http::Site;
use crate::http::refusal::Refusal;
use crate::http::visitor::Visitor;

/// Two members notice the same change within this time.
const NOTICED_WITHIN_MS: u64 = 5000;

/// A change, and when it was noticed.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Event {
    pub at_ms: u64,
    pub text: String,
    /// Whether partitions got a new leader, or the region another role.
    pub is_failover: bool,
    /// Whether it was copied from another member, and this node may yet notice it.
    #[serde(skip)]
    is_expected: bool,
}

impl Event {
    pub fn new(at_ms: u64, text: String, is_failover: bool) -> Event {
        Event {
            at_ms,
            text,
            is_failover,
            is_expected: false,
        }
    }

    /// Returns whether another member's event is about the same change.
    fn is_same_change(&self, other: &Event) -> bool {
        self.text == other.text && self.at_ms.abs_diff(other.at_ms) <= NOTICED_WITHIN_MS
    }

    /// Names the node that has noticed it, where the text speaks of that.
    pub fn for_others(&self, address: &str) -> Event {
        let mut event = self.clone();
        if let Some(rest) = self.text.strip_prefix("This node ") {
            event.text = format!("Node {address} {rest}");
        }
        event
    }
}

/// Adds an event that this node has noticed, unless it was already copied from another member, and keeps the latest.
pub fn add(own: &mut VecDeque<Event>, event: Event, limit: usize) {
    let mut copies = own.iter_mut().filter(|it| it.is_expected);
    match copies.find(|it| it.is_same_change(&event)) {
        Some(copy) => copy.is_expected = false,
        None => own.push_back(event),
    }
    own.drain(..own.len().saturating_sub(limit));
}

/// Adds the events of another member, except those that both have noticed, and keeps the latest.
pub fn merge(own: &mut VecDeque<Event>, mut others: Vec<Event>, started_ms: u64, limit: usize) {
    others.retain(|other| !own.iter().any(|it| it.is_same_change(other)));
    others
        .iter_mut()
        .for_each(|it| it.is_expected = it.at_ms >= started_ms);
    own.extend(others);
    own.make_contiguous().sort_by_key(|it| it.at_ms);
    own.drain(..own.len().saturating_sub(limit));
}

/// Remembers the last known state, to tell what differs from it.
#[derive(Default)]
pub struct Observer {
    view: Option<ClusterView>,
    /// By partition. An election does not erase the last leader.
    leaders: Vec<Option<NodeId>>,
    /// Also of members that don't answer at the moment.
    statuses: Statuses,
    /// `None` until the cluster is linked to another region.
    role: Option<Role>,
    backup_ms: Option<u64>,
}

impl Observer {
    /// Returns the changes that this node sees by itself.
    pub fn of_cluster(&mut self, view: &ClusterView) -> Vec<String> {
        match self.view.replace(view.clone()) {
            Some(before) => [members(&before, view), topology(&before, view)].concat(),
            None => vec!["This node started.".to_owned()],
        }
    }

    /// Describes the change of leaders, if there was one.
    pub fn of_leaders(&mut self, node: &Node, view: &ClusterView) -> Option<String> {
        let (leads, mut changed) = (leads(node, view), 0);
        self.leaders.resize(leads.len(), None);
        for (known, lead) in self.leaders.iter_mut().zip(leads) {
            if let Some(leader) = lead.leader {
                changed += usize::from(known.replace(leader).is_some_and(|it| it != leader));
            }
        }
        let all = self.leaders.len();
        (changed > 0).then(|| format!("{changed} of {all} partitions got a new leader."))
    }

    /// Describes the change of this region's role, if there was one.
    pub fn of_region(&mut self, node: &Node) -> Option<String> {
        let role = node.region.state()?.role;
        // The other roles are steps of a switchover, which may yet be abandoned.
        let is_settled = matches!(role, Role::Primary | Role::Standby | Role::Fenced);
        (is_settled && self.role.replace(role)? != role)
            .then(|| format!("This region's role is now {}.", role.name()))
    }

    /// Tells of a new backup.
    pub fn of_backups(&mut self, node: &Node) -> Option<String> {
        let time_ms = last_backup::time_ms(node);
        // A starting node may learn of an old backup after its first sample.
        let known_ms = self.backup_ms.get_or_insert(node.now_ms());
        let is_new = time_ms > *known_ms;
        *known_ms = time_ms.max(*known_ms);
        is_new.then(|| "A backup was completed.".to_owned())
    }

    /// Returns the changes that the members report.
    pub fn of_nodes(&mut self, view: &ClusterView, statuses: &Statuses) -> Vec<String> {
        let (members, mut events) = (&view.topology.members, Vec::new());
        self.statuses.retain(|id, _| members.contains_key(id));
        for (id, now) in statuses {
            let Some((before, member)) =
                self.statuses.insert(*id, now.clone()).zip(members.get(id))
            else {
                continue;
            };
            let mut tell = |what: &str| events.push(format!("Node {} {what}.", member.address));
            if before.run_id != now.run_id {
                tell(&format!("restarted with version {}", now.figures.version));
            }
            match (&before.log_failure, &now.log_failure) {
                (None, Some(reason)) => {
                    tell(&format!("can't write to its write-ahead log: {reason}"))
                }
                (Some(_), None) => tell("writes to its write-ahead log again"),
                _ => {}
            }
        }
        events
    }
}

fn members(before: &ClusterView, now: &ClusterView) -> Vec<String> {
    let (old, new) = (&before.topology.members, &now.topology.members);
    let removed = old.iter().filter(|(id, _)| !new.contains_key(id));
    let mut changes: Vec<_> = removed.map(|(_, member)| (member, "was removed")).collect();
    for (id, member) in new {
        let Some(earlier) = old.get(id) else {
            changes.push((member, "joined"));
            continue;
        };
        if earlier.state != member.state {
            let change = match member.state {
                MemberState::Normal => "is back in service",
                MemberState::Draining => "is being drained",
                MemberState::Replaced(_) => "is being replaced",
            };
            changes.push((member, change));
        }
        if before.peer(*id).liveness != now.peer(*id).liveness {
            let change = match now.peer(*id).liveness {
                Liveness::Up => "is up",
                Liveness::Suspect => "does not answer",
                Liveness::Down => "is down",
            };
            changes.push((member, change));
        }
    }
    let changes = changes.into_iter();
    changes
        .map(|(member, change)| format!("Node {} {change}.", member.address))
        .collect()
}

#[rustfmt::skip]
fn topology(before: &ClusterView, now: &ClusterView) -> Vec<String> {
    let (old, new) = (&before.topology, &now.topology);
    let changes = [
        (before.has_quorum && !now.has_quorum, "This node can't reach a majority."),
        (!before.has_quorum && now.has_quorum, "This node can reach a majority."),
        (before.moving() == 0 && now.moving() > 0, "Rebalancing began."),
        (before.moving() > 0 && now.moving() == 0, "Rebalancing ended."),
        (old.policies != new.policies || old.default_policy != new.default_policy, "A policy changed."),
        (old.common.revision != new.common.revision, "Users, functions or cluster-wide settings changed."),
    ];
    changes.iter().filter(|(has_happened, _)| *has_happened).map(|(_, text)| (*text).to_owned()).collect()
}

/// Returns the events, newest first.
pub async fn events(
    State(site): State<Arc<Site>>,
    visitor: Visitor,
) -> Result<Json<Vec<Event>>, Refusal> {
    visitor.check_right(&["COTERIE.TOPOLOGY"])?;
    Ok(Json(
        site.history.lock().events.iter().rev().cloned().collect(),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_listed_once_whichever_member_notices_it_first() {
        let backup = |at_ms| Event::new(at_ms, "A backup was completed.".to_owned(), false);
        let mut events = VecDeque::new();
        merge(&mut events, vec![backup(1000)], 500, 10);
        add(&mut events, backup(1300), 10);
        assert_eq!(events.len(), 1);
        add(&mut events, backup(3300), 10);
        merge(&mut events, vec![backup(1000), backup(5000)], 500, 10);
        assert_eq!(events.len(), 2, "this node has seen two backups");

        events.clear();
        merge(&mut events, vec![backup(1000)], 2000, 10);
        add(&mut events, backup(4000), 10);
        assert_eq!(events.len(), 2, "the first was before this node's start");
    }
}
