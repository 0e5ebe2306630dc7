//! `COTERIE.POLICY`: how each database is replicated.

use coterie_base::databases::Databases;
use coterie_cluster::topology::{Policy, Quorum};
use coterie_disk::wal::Durability;
use coterie_executor::admission::region::check_primary;
use coterie_executor::cluster::{ClusterView, Proposal};
use coterie_executor::{CommandError, CommandResult, Control, Deferred};
use coterie_feeds::regions::control::storage::latest;
use coterie_protocol::text::{parse_i64, parse_u64};
use coterie_protocol::{DatabaseId, ReplyWriter};

use super::conflicts;
use super::consistency::quorum;

/// Maximum number of replicas of a key.
const REPLICAS_MAX: u64 = 16;

const OVERTAKEN: CommandError = CommandError::line(
    "NOQUORUM This region may no longer be the primary, so the change may be lost. Repeat it at the primary",
);

const HELP: &[&str] = &[
    "GET <database>|DEFAULT",
    "    Return the replication policy of a database.",
    "    Reply: a policy map.",
    "SET <database>|DEFAULT <name> <value> [<name> <value> ...]",
    "    Change the policy of a database on all nodes. DEFAULT stands for all databases without",
    "    their own policy. The names are `consistency` (strict, or available for eventual",
    "    consistency), `replicas` (1 to 16), `write_quorum` and `read_quorum` (one, majority, all",
    "    or a number), `hinted_handoff` and `sloppy_quorum` (yes or no), and `durability`",
    "    (always, everysec, os, or default for each node's own setting). An eventually consistent",
    "    database also takes `conflicts` (last-write-wins, or siblings to keep concurrent values).",
    "    Reply: the epoch of the new topology.",
];

pub fn help(call: &mut Control<'_, '_>) -> CommandResult {
    crate::help::help(call.reply, "COTERIE.POLICY", HELP);
    Ok(())
}

pub fn get(call: &mut Control<'_, '_>) -> CommandResult {
    let database = database(call)?;
    let policy = of(call, database);
    let merges = policy.merges() || still_merges(call, database);
    let keeps = database.is_some_and(|it| call.node.keeps_siblings(it));
    call.reply.map(FIELDS + 1 + usize::from(keeps));
    write_fields(&policy, call.reply);
    call.reply.bulk(b"consistency");
    call.reply
        .bulk(if merges { b"available" } else { b"strict" });
    if keeps {
        conflicts::write_field(call.reply);
    }
    Ok(())
}

/// Returns whether a database is still eventually consistent in a partition of this node: a change to `strict` waits for all
/// replicas.
fn still_merges(call: &Control<'_, '_>, database: Option<DatabaseId>) -> bool {
    let store = call.node.engine.store();
    let Some(replication) = call
        .node
        .others()
        .filter(|_| store.has_eventual_databases())
    else {
        return false;
    };
    let routes = replication.routes();
    let has_default = |id: &DatabaseId| !routes.topology.policies.contains_key(id);
    let all = Databases::first(store.databases());
    let Some(database) = database.or_else(|| all.iter().find(has_default)) else {
        return false;
    };
    let mut merges = false;
    for id in store.ids().filter(|id| replication.holds(*id)) {
        (call.view()).look(id, database, &mut |subpartition| {
            merges |= subpartition.is_eventually_consistent()
        });
    }
    merges
}

pub fn set(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let before = call.node.region.state();
    check_primary(call.node)?;
    let proposed = propose(call)?;
    let Some(epoch) = before.filter(|it| it.link.is_some()).map(|it| it.epoch) else {
        return Ok(proposed);
    };
    // Unlike an amendment, a policy is agreed even after a seal. The standby may then take over without it.
    let node = call.node.clone();
    Ok(call.defer_encoded(async move {
        let reply = proposed.await;
        match reply.starts_with(b"-") || latest(&node).await.is_ok_and(|it| it.epoch == epoch) {
            true => Ok(reply),
            false => Err(OVERTAKEN),
        }
    }))
}

fn propose(call: &Control<'_, '_>) -> Result<Deferred, CommandError> {
    let database = database(call)?;
    let mut words: Vec<&[u8]> = call.request.iter().skip(3).collect();
    let kept = database.is_some_and(|it| call.node.keeps_siblings(it));
    let keeps = conflicts::take(&mut words)?.unwrap_or(kept);
    let policy = changed(of(call, database), &words)?;
    if keeps {
        conflicts::check(database, policy)?;
    }
    let proposal = match database {
        Some(database) if keeps != kept => return conflicts::switch(call, database, policy, keeps),
        Some(database) => Proposal::SetPolicy(database, policy),
        None => Proposal::SetDefaultPolicy(policy),
    };
    super::propose(call, proposal)
}

/// Returns the policy of a database, or the default one for `None`.
fn of(call: &Control<'_, '_>, database: Option<DatabaseId>) -> Policy {
    let topology = ClusterView::of(call.node).topology;
    database.map_or(topology.default_policy, |database| {
        topology.policy(database)
    })
}

/// Returns a policy after applying these changes.
pub(super) fn changed(mut policy: Policy, words: &[&[u8]]) -> Result<Policy, CommandError> {
    let (pairs, []) = words.as_chunks::<2>() else {
        return Err(CommandError::Syntax);
    };
    let mut pairs = pairs.to_vec();
    // Later words override earlier ones. But a reply of GET that is sent back must keep its levels.
    if pairs.len() == FIELDS + 1 {
        pairs.sort_by_key(|[name, _]| !name.eq_ignore_ascii_case(b"consistency"));
    }
    for [name, value] in pairs {
        let name = String::from_utf8_lossy(name).to_ascii_lowercase();
        match name.replace('-', "_").as_str() {
            "consistency" => policy = with_consistency(policy, value)?,
            "replicas" => policy.replicas = replicas(value)?,
            "write_quorum" => policy.write_quorum = quorum(value)?,
            "read_quorum" => policy.read_quorum = quorum(value)?,
            "hinted_handoff" => policy.hinted_handoff = switch(value)?,
            "sloppy_quorum" => policy.sloppy_quorum = switch(value)?,
            "durability" => policy.durability = durability(value)?,
            _ => return Err(CommandError::Syntax),
        }
    }
    Ok(policy)
}

/// Returns a policy with the levels that a word stands for.
fn with_consistency(policy: Policy, value: &[u8]) -> Result<Policy, CommandError> {
    let level = match value.to_ascii_lowercase().as_slice() {
        b"strict" => Quorum::Majority,
        b"available" => Quorum::Count(1),
        _ => {
            return Err(CommandError::line(
                "ERR consistency must be one of strict, available",
            ));
        }
    };
    Ok(Policy {
        read_quorum: level,
        write_quorum: level,
        sloppy_quorum: false,
        ..policy
    })
}

fn replicas(value: &[u8]) -> Result<u8, CommandError> {
    let number = parse_u64(value).filter(|number| (1..=REPLICAS_MAX).contains(number));
    number
        .and_then(|number| u8::try_from(number).ok())
        .ok_or_else(|| {
            CommandError::err(format_args!(
                "replicas must be a number from 1 to {REPLICAS_MAX}"
            ))
        })
}

fn durability(value: &[u8]) -> Result<Option<Durability>, CommandError> {
    let word = value.to_ascii_lowercase();
    let named = |durability: &Durability| durability.name().as_bytes() == word;
    match Durability::ALL.iter().find(|durability| named(durability)) {
        None if word != b"default" => Err(CommandError::line(
            "ERR durability must be one of always, everysec, os, default",
        )),
        found => Ok(found.copied()),
    }
}

fn switch(value: &[u8]) -> Result<bool, CommandError> {
    match value.to_ascii_lowercase().as_slice() {
        b"yes" => Ok(true),
        b"no" => Ok(false),
        _ => Err(CommandError::line("ERR argument must be 'yes' or 'no'")),
    }
}

/// Parses the database that a command concerns. `None` stands for all databases without a policy of their own.
fn database(call: &Control<'_, '_>) -> Result<Option<DatabaseId>, CommandError> {
    if call.request.arg(2).eq_ignore_ascii_case(b"default") {
        return Ok(None);
    }
    let number = parse_i64(call.request.arg(2)).ok_or(CommandError::NotInteger)?;
    u16::try_from(number)
        .ok()
        .filter(|number| u32::from(*number) < call.node.engine.store().databases())
        .map(|number| Some(DatabaseId(number)))
        .ok_or(CommandError::DatabaseOutOfRange)
}

/// Number of pairs that [`write_fields`] writes.
pub(super) const FIELDS: usize = 6;

/// Writes the fields of a policy, as names and values.
pub(super) fn write_fields(policy: &Policy, reply: &mut ReplyWriter<'_>) {
    reply.bulk(b"replicas");
    reply.integer(policy.replicas.into());
    reply.bulk(b"write_quorum");
    reply.bulk_display(policy.write_quorum);
    reply.bulk(b"read_quorum");
    reply.bulk_display(policy.read_quorum);
    reply.bulk(b"hinted_handoff");
    reply.bulk(super::yes_or_no(policy.hinted_handoff).as_bytes());
    reply.bulk(b"sloppy_quorum");
    reply.bulk(super::yes_or_no(policy.sloppy_quorum).as_bytes());
    reply.bulk(b"durability");
    let durability = policy.durability.map_or("default", Durability::name);
    reply.bulk(durability.as_bytes());
}
