//! `/api/audit`: the latest audit events of all members.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use coterie_cluster::transport::endpoint::{Endpoint, Endpoints};
use coterie_executor::cluster::ClusterView;
use coterie_executor::node::Node;
use futures_util::future::join_all;
use serde_json::{Value, json};

use super::survey::{ask, large_json_reply};
use crate::http::Site;
use crate::http::refusal::Refusal;
use crate::http::visitor::Visitor;

const EVENTS: Endpoint<(), Value> = large_json_reply("audit events");

pub fn register(endpoints: &Endpoints, node: &Arc<Node>) {
    endpoints.serve(&EVENTS, node, |node, _, ()| async move {
        Some(events_of(&node))
    });
}

fn events_of(node: &Node) -> Value {
    let events = node.audit.history().into_iter().map(|(at_ms, it)| {
        json!({
            "atMs": at_ms,
            "kind": it.kind.name(),
            "message": it.message,
            "reason": it.reason,
            "user": it.user,
            "client": it.client,
            "command": it.command,
            "database": it.database,
            "error": it.error,
        })
    });
    events.collect()
}

/// Returns each member with its events, or with the reason why they are missing.
pub async fn audit(
    State(site): State<Arc<Site>>,
    visitor: Visitor,
) -> Result<Json<Vec<Value>>, Refusal> {
    // The events show the rules of users and the values of settings.
    for command in [
        &["ACL", "LOG"][..],
        &["ACL", "LIST"],
        &["CONFIG", "GET", "*"],
    ] {
        visitor.check_right(command)?;
    }
    let (node, view) = (&site.node, &ClusterView::of(&site.node));
    let answers = view.topology.members.iter().map(|(id, member)| async move {
        let address = member.address.to_string();
        match ask(node, view, *id, &EVENTS, &(), async {
            Some(events_of(node))
        })
        .await
        {
            Some(Ok(events)) => json!({ "address": address, "events": events }),
            Some(Err(failure)) => json!({ "address": address, "failure": failure }),
            None => json!({ "address": address, "failure": "it is down" }),
        }
    });
    Ok(Json(join_all(Vec::from_iter(answers)).await))
}
