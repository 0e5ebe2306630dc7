//! Finalizes an upgrade in two phases: all members give up going back, and then they agree on the new cluster version.
//!
//! `crates/executor/docs/upgrades.md` explains the rules.

mod member;
mod rule;

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use coterie_base::cluster_version::ClusterVersion;
use coterie_base::lock::Mutex;
use coterie_base::version::DATA_FORMAT;
use coterie_cluster::topology::version::Finalized;
use tokio::time::{Instant, sleep};

use crate::feeds::region::Role;
use crate::metadata::version::VERSION;
use crate::node::Node;
use crate::{CommandError, CommandResult, consensus};
pub use member::register;
use member::{HOLD_FILE, Step, others, take_everywhere};
use rule::Linked;
pub use rule::{Obstacle, Progress};

const NEWEST: ClusterVersion = ClusterVersion::NEWEST;
const OLDEST: ClusterVersion = ClusterVersion::OLDEST_WRITTEN;
const CHECK_EVERY: Duration = Duration::from_millis(500);
/// Time after the start for which an older version waits for all members, one of which may have created the cluster.
const MEMBERS_WITHIN: Duration = Duration::from_secs(10);
/// Time that a standby is given to prepare.
const STANDBY_WITHIN: Duration = Duration::from_secs(10);

/// The latest state of all members, in this cluster and in the linked one.
#[derive(Default)]
struct Sides {
    own: Mutex<Option<Progress>>,
    other: Mutex<Option<Progress>>,
    /// The id of a link whose last answer came from an outdated cluster. It stays while that does not answer.
    outdated_link: Mutex<Option<u64>>,
}

/// Returns what this cluster tells the linked one.
pub fn own_side(node: &Node) -> Progress {
    let (version, surveyed) = (
        node.engine.cluster_version(),
        *node.extensions.get::<Sides>().own.lock(),
    );
    surveyed
        .filter(|_| version < NEWEST)
        .unwrap_or(Progress::at(version))
}

/// Notes what the cluster at the other end of a link has told; `None` if it has not answered.
pub fn note_other_side(node: &Node, link: Option<u64>, progress: Option<Progress>) {
    let sides = node.extensions.get::<Sides>();
    *sides.other.lock() = progress;
    if let Some(progress) = progress {
        *sides.outdated_link.lock() = link.filter(|_| progress.prepared < OLDEST.format());
    }
}

/// Checks that a cluster which has told this can be the standby of this one.
pub fn check_standby(node: &Node, standby: Option<Progress>) -> CommandResult {
    let version = node.engine.cluster_version();
    let remedy = match standby.unwrap_or(Progress::UNKNOWN) {
        it if it.running < version.format() => "Upgrade and start all of its nodes first",
        // It would follow this cluster's version, and could no longer go back.
        it if it.prepared < version.format() => "Its upgrade is held, so finalize that first",
        _ => return Ok(()),
    };
    Err(CommandError::err(format_args!(
        "The cluster that would be the standby could not read data of version {version}. {remedy}"
    )))
}

/// Returns whether the linked cluster is known to run a version that could not read what this build writes, or may go back to one.
pub fn is_other_side_outdated(node: &Node) -> bool {
    let outdated = *node.extensions.get::<Sides>().outdated_link.lock();
    let present = || Some(node.region.state()?.link.as_ref()?.id);
    outdated.is_some() && outdated == present()
}

fn linked(node: &Node) -> Linked {
    let other = node
        .extensions
        .get::<Sides>()
        .other
        .lock()
        .unwrap_or(Progress::UNKNOWN);
    match node.region.state().filter(|it| it.link.is_some()) {
        None => Linked::None,
        Some(region) if region.role == Role::Standby => Linked::Primary(other),
        Some(_) => Linked::Standby(other),
    }
}

/// Gives a new cluster this version, since it has none to go back to, or the last release if it has the hold file. Blocks on
/// the disk.
pub fn begin_cluster(node: &Node) -> io::Result<()> {
    let own = member::take(node, Step::Report)?;
    if own.created < DATA_FORMAT || own.prepared == DATA_FORMAT {
        return Ok(());
    }
    let version = if node.config.load().dir.join(HOLD_FILE).try_exists()? {
        OLDEST
    } else {
        member::take(node, Step::Prepare(DATA_FORMAT))?;
        NEWEST
    };
    let created = version;
    VERSION.save(node, Some(Finalized { version, created }))
}

/// Asks all members. Returns the state of those that answer, and whether the upgrade may be finalized.
pub async fn survey(
    node: &Arc<Node>,
    is_ordered: bool,
) -> Result<(Progress, Result<(), Obstacle>), Obstacle> {
    let is_member = node.agreed.is_begun() || node.is_detached.load(Relaxed);
    if node.is_removed() || is_member && node.replication().is_none() {
        return Err(Obstacle::Detached);
    }
    let (own, answered) = take_everywhere(node, &others(node), Step::Report).await?;
    *node.extensions.get::<Sides>().own.lock() = answered.is_ok().then_some(own);
    Ok((
        own,
        answered.and(rule::may_prepare(own, linked(node), is_ordered)),
    ))
}

/// Finalizes the upgrade on the order of an operator.
pub async fn finalize(node: &Arc<Node>) -> CommandResult {
    let verdict = survey(node, true).await.and_then(|it| it.1);
    verdict.map_err(CommandError::err)?;
    // Any other code would say that nothing was done (I3).
    prepare_and_commit(node).await.map_err(|cause| {
        let line = format!(
            "NOQUORUM Some nodes may no longer be able to roll back, so repeat the command: {cause}"
        );
        CommandError::Line(line.into())
    })
}

/// Raises the version of older data, and completes an upgrade that the primary, or an interrupted order, has begun to finalize.
pub async fn finalize_when_ready(node: Arc<Node>) {
    let (began, mut logged) = (Instant::now(), String::new());
    while node.engine.cluster_version() < NEWEST {
        let failure = advance(&node, began).await.err();
        if let Some(reason) = failure.filter(|it| *it != logged) {
            tracing::info!("the upgrade to {NEWEST} is not finalized: {reason}");
            logged = reason;
        }
        sleep(CHECK_EVERY).await;
    }
}

/// Takes the steps that need no order. Returns why the upgrade is not finalized.
async fn advance(node: &Arc<Node>, began: Instant) -> Result<(), String> {
    let (own, verdict) = survey(node, false).await.map_err(|it| it.to_string())?;
    let awaits_members =
        matches!(verdict, Err(Obstacle::Silent(_))) && began.elapsed() < MEMBERS_WITHIN;
    if own.prepared < DATA_FORMAT && !awaits_members {
        raise_older_version(node, own)
            .await
            .map_err(|it| it.to_string())?;
    }
    verdict.map_err(|it| it.to_string())?;
    prepare_and_commit(node).await.map_err(|it| it.to_string())
}

/// Agrees on the oldest written version in place of an older one. Every node that takes part has raised its directory to it
/// at the start, so this needs neither an order nor all members.
async fn raise_older_version(node: &Arc<Node>, own: Progress) -> CommandResult {
    let is_older = |agreed: Option<Finalized>| agreed.is_none_or(|it| it.version < OLDEST);
    if !is_older((VERSION.current)(node)) {
        return Ok(());
    }
    let raise = |agreed: &mut Option<Finalized>| {
        if is_older(*agreed) {
            *agreed = Some(raised(*agreed, own, OLDEST));
        }
        Ok(())
    };
    consensus::change(node, &VERSION, raise).await.map(drop)
}

fn raised(agreed: Option<Finalized>, own: Progress, version: ClusterVersion) -> Finalized {
    let created = agreed
        .map(|it| it.created)
        .or(ClusterVersion::of_format(own.created));
    // A program of that version stops at an entry that names a later one.
    let created = created.map_or(version, |it| it.min(version));
    Finalized { version, created }
}

async fn prepare_and_commit(node: &Arc<Node>) -> CommandResult {
    let members = others(node);
    let prepared = take_everywhere(node, &members, Step::Prepare(DATA_FORMAT)).await;
    let own = prepared.and_then(|(own, outcome)| outcome.map(|()| own));
    let own = own.map_err(CommandError::err)?;
    if node.engine.cluster_version() == NEWEST {
        return Ok(());
    }
    *node.extensions.get::<Sides>().own.lock() = Some(own);
    let began = Instant::now();
    while rule::may_commit(linked(node)).is_err() && began.elapsed() < STANDBY_WITHIN {
        sleep(CHECK_EVERY).await;
    }
    let raise = |agreed: &mut Option<Finalized>| {
        rule::may_commit(linked(node)).map_err(CommandError::err)?;
        if others(node).iter().any(|id| !members.contains(id)) {
            return Err(CommandError::err("A node has joined meanwhile"));
        }
        *agreed = Some(raised(*agreed, own, NEWEST));
        Ok(())
    };
    consensus::change(node, &VERSION, raise).await?;
    tracing::info!("the upgrade to {NEWEST} is finalized, and can no longer be rolled back");
    Ok(())
}
