//! `/api/session`: who uses the console, and what they can do on this node.

use std::ops::Range;
use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use coterie_config::acl::{Access, AccessRequest};
use coterie_executor::Flags;
use coterie_executor::cluster::ports::PortKind;
use coterie_executor::feeds::region::Role;
use coterie_executor::spec::Databases;
use coterie_executor::table::{self, Command};
use coterie_protocol::OwnedRequest;
use serde_json::{Value, json};

use super::replies::{SHOWN_BYTES, text};
use crate::http::Site;
use crate::http::visitor::Visitor;

/// A command without arguments. A user who may not run this can't run it on any key.
struct Bare(&'static Command);

impl AccessRequest for Bare {
    fn command(&self) -> usize {
        self.0.index
    }

    fn is_always_allowed(&self) -> bool {
        self.0.spec.flags.contains(Flags::NO_AUTH)
    }

    fn first_argument(&self) -> Option<&[u8]> {
        None
    }

    fn argument(&self, _place: usize) -> &[u8] {
        b""
    }

    fn keys(&self) -> Vec<(usize, Access)> {
        Vec::new()
    }

    fn reads_any_key(&self) -> bool {
        false
    }

    fn channels(&self) -> (Range<usize>, bool) {
        (0..0, false)
    }

    fn databases(&self) -> Option<Vec<(usize, u32)>> {
        (self.0.spec.databases != Databases::All).then(Vec::new)
    }
}

/// Names the commands that the user lacks, so that the console need not find them by refusals, which enter `ACL LOG`.
pub async fn session(State(site): State<Arc<Site>>, visitor: Visitor) -> Json<Value> {
    let (config, account) = (site.node.config.load(), visitor.account());
    let (allowed, denied): (Vec<_>, Vec<_>) =
        (table::all().iter()).partition(|it| account.check(&Bare(it)).is_ok());
    let databases = site.node.engine.store().databases();
    let may_select = |it: &u32| visitor.may_run(&OwnedRequest::new(&["SELECT", &it.to_string()]));
    // Every connection begins in database 0.
    let denied_databases =
        (1..databases).filter(|it| !account.is_unrestricted() && !may_select(it));
    Json(json!({
        "user": text(account.name(), SHOWN_BYTES),
        "hasLoggedIn": visitor.has_logged_in(),
        "deniedCommands": Value::from_iter(denied.iter().map(|it| it.spec.name)),
        "deniedDatabases": Value::from_iter(denied_databases),
        "isUnrestricted": account.is_unrestricted(),
        "hasWriteCommands": allowed.iter().any(|it| it.spec.flags.contains(Flags::WRITE)),
        "mayWrite": config.console_writes,
        "isStandby": site.node.region.is_standby(),
        "isFenced": site.node.region.state().is_some_and(|it| it.role == Role::Fenced),
        "databases": databases,
        "partitions": site.node.engine.store().layout().count(),
        "apiHasTls": PortKind::api(&config).is_tls,
        "apiPort": (config.api_port != 0).then_some(config.api_port),
    }))
}
