//! `/api/findings`: what `coterie-ctl doctor` would say.

use std::sync::Arc;
use std::time::SystemTime;

use axum::Json;
use axum::extract::State;
use coterie_cluster::doctor::info::Info;
use coterie_cluster::doctor::topology::Topology;
use coterie_cluster::doctor::{self, Facts, Finding};
use coterie_cluster::transport::endpoint::released::{self, Route};
use coterie_commands::config::sources;
use coterie_commands::report::{Topic, tier, without_data};
use coterie_commands::{cluster_info, write_topology};
use coterie_engine::backup::UNFINISHED_RESTORE;
use coterie_executor::cluster::ClusterView;
use coterie_executor::node::Node;
use coterie_executor::telemetry::key_count::count_cold;
use coterie_protocol::{DatabaseId, ReplyWriter, RespVersion, frame};
use serde_json::Value;

use super::survey::{Report, survey};
use crate::http::Site;
use crate::http::refusal::Refusal;
use crate::http::visitor::Visitor;

/// Returns the findings, the worst first. They tell of settings and of the default user.
pub async fn findings(
    State(site): State<Arc<Site>>,
    visitor: Visitor,
) -> Result<Json<Value>, Refusal> {
    visitor.check_right(&["COTERIE.TOPOLOGY"])?;
    visitor.check_right(&["INFO"])?;
    visitor.check_right(&["CONFIG", "GET", "*"])?;
    visitor.check_right(&["ACL", "GETUSER", "default"])?;
    let (view, asked) = (ClusterView::of(&site.node), SystemTime::now());
    let mut answers = survey::<Facts>(&site.node, &view).await;
    for facts in answers.iter_mut().flatten().flatten() {
        facts.compare_clock(asked, SystemTime::now());
    }
    let findings = doctor::examine(&topology(&view), &answers);
    Ok(Json(findings.iter().map(Finding::as_json).collect()))
}

fn topology(view: &ClusterView) -> Topology {
    let mut reply = Vec::new();
    write_topology(view, &mut ReplyWriter::new(&mut reply, RespVersion::Resp3));
    let decoded = frame::decode(&reply).ok().flatten();
    let topology = decoded.and_then(|(reply, _)| Topology::read(&reply));
    topology.expect("this node's own reply to COTERIE.TOPOLOGY")
}

impl Report for Facts {
    const ROUTE: Route = released::FACTS;

    fn gather(node: &Node) -> Self {
        use Topic::{Clients, Memory, Persistence, Replication, Server, Stats};
        let mut fields = without_data(
            node,
            &[Server, Clients, Memory, Persistence, Stats, Replication],
        );
        fields.extend(tier::of_files(node));
        fields.extend(count_cold(node).into_iter().flat_map(tier::of_keys));
        let fields = fields
            .iter()
            .map(|it| (format!("{}{}", it.name, it.label), it.value.to_string()));
        let config = sources::in_force(node);
        let settings = doctor::settings()
            .into_iter()
            .flat_map(|name| config.get(name.as_bytes()));
        let default = node.acl.default_account();
        let user = default.user();
        let settings = settings.map(|(name, value)| (name.into_owned(), value));
        Facts {
            server: fields.collect(),
            cluster: Info::read(&cluster_info(node)),
            settings: Some(settings.collect()),
            sources: Some(sources::all(node)),
            lets_anyone_in: Some(user.is_on && user.no_password),
            is_restoring: has_restore_marker(node),
            clock_ahead_ms: None,
        }
    }
}

fn has_restore_marker(node: &Node) -> bool {
    let (store, key) = (node.engine.store(), UNFINISHED_RESTORE.as_bytes());
    let home = store.partition_of(key);
    let leads = node
        .others()
        .is_none_or(|it| it.linearizable.leaders.is_ready(home));
    leads
        && store.lock_briefly(home).is_some_and(|mut partition| {
            partition.show(partition.mode_of(DatabaseId::DEFAULT));
            !partition.lacks(key) && partition.find(DatabaseId::DEFAULT, key, 0).is_some()
        })
}
