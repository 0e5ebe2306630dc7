//! `CONFIG`: settings of the running server.

pub(crate) mod agreed;
pub mod edits;
mod history;
mod item;
pub(crate) mod reset;
pub mod sources;
mod table;
pub mod unsaved;

use coterie_base::events::EventClasses;
use coterie_base::offload::try_offload;
use coterie_config::acl::DEFAULT_USER;
use coterie_config::{Config, RewriteError, descriptors, service};
use coterie_engine::tiering::{TierRefusal, TierSettings};
use coterie_executor::admission::region::check_primary;
use coterie_executor::node::Node;
use coterie_executor::telemetry::statistics::Baseline;
use coterie_executor::{CommandError, CommandResult, Control, Deferred};
use coterie_feeds::regions::control::users::note_configured;

use crate::acl::configured_users;
use crate::help;
use crate::report::totals::Totals;

pub use table::COMMANDS;

fn get(call: &mut Control<'_, '_>) -> CommandResult {
    let mut config = sources::in_force(call.node);
    // As in Redis, since backup scripts look for the RDB file there.
    if let Ok(dir) = std::path::absolute(config.snapshot_directory()) {
        config.dir = dir;
    }
    // The `A` of Redis 7.0 has no arrays.
    if config.redis_version.is_before_7_2()
        && EventClasses::ALL - config.notify_keyspace_events == EventClasses::ARRAY
    {
        config.notify_keyspace_events |= EventClasses::ALL;
    }
    let mut found: Vec<(std::borrow::Cow<'static, str>, String)> = Vec::new();
    for pattern in call.request.iter().skip(2) {
        for (name, value) in config.get(pattern) {
            // A linear search is enough, because the table of settings bounds the list.
            let known =
                |(other, _): &(std::borrow::Cow<'_, str>, _)| other.eq_ignore_ascii_case(&name);
            if !found.iter().any(known) {
                found.push((name, value));
            }
        }
    }
    call.reply.map(found.len());
    for (name, value) in found {
        call.reply.bulk(name.as_bytes());
        call.reply.bulk(value.as_bytes());
    }
    Ok(())
}

fn set(call: &mut Control<'_, '_>) -> Result<Option<Deferred>, CommandError> {
    if !call.request.len().is_multiple_of(2) {
        return Err(CommandError::Syntax);
    }
    let arguments: Vec<&[u8]> = call.request.iter().skip(2).collect();
    let (pairs, _) = arguments.as_chunks::<2>();
    let pairs: Vec<(&[u8], &[u8])> = pairs.iter().map(|[name, value]| (*name, *value)).collect();
    set_pairs(call, &pairs)
}

fn set_pairs(
    call: &mut Control<'_, '_>,
    pairs: &[(&[u8], &[u8])],
) -> Result<Option<Deferred>, CommandError> {
    check_tier_off(call, pairs)?;
    let has_password =
        (pairs.iter()).any(|it| Config::cluster_wide(it.0) == Some(agreed::PASSWORD));
    if has_password {
        check_primary(call.node)?;
    }
    // Even the path in force has the files read again, as in Redis.
    let mut names = pairs.iter().map(|(name, _)| name.to_ascii_lowercase());
    let tls_setting = names.find(|name| name.starts_with(b"tls-"));
    let renewal = call.node.certificates.get().zip(tls_setting);
    let is_cluster_wide = |(name, _): &(&[u8], _)| Config::cluster_wide(name).is_some();
    let alone = call.node.agreed.lone_change();
    if alone.is_none() && pairs.iter().any(is_cluster_wide) {
        if renewal.is_some() {
            // Certificates are checked as they take effect, which is too late to undo an agreement.
            return Err(CommandError::line(
                "ERR CONFIG SET failed - TLS settings and cluster-wide settings can't be changed in one command",
            ));
        }
        return agreed::set(call, pairs).map(Some);
    }
    if renewal.is_some() && call.transaction.is_none() {
        call.session.offload_policy.allow_files()?;
    }
    call.node.change_config(|current| {
        let config = changed(current, pairs)?;
        // Last, because it takes effect.
        if let Some((certificates, name)) = &renewal {
            certificates.configure(&config).map_err(|error| {
                CommandError::err(format_args!(
                    "CONFIG SET failed (possibly related to argument '{}') - Unable to update TLS configuration: \
                     {error}",
                    name.escape_ascii()
                ))
            })?;
        }
        Ok::<_, CommandError>(config)
    })?;
    if has_password {
        restore_password(call.node);
    }
    call.reply.ok();
    Ok(None)
}

/// Puts `requirepass` in force if it was set to the value that it had, and the default user has lost that password since.
fn restore_password(node: &Node) {
    let password = node.config.load().requirepass.clone();
    if !password.is_empty() && !sources::has_password(&node.acl.default_account().user(), &password)
    {
        node.acl.set_default_password(password.expose().as_bytes());
        node.note_metadata();
    }
}

/// Checks that all data fits in memory if these settings turn the disk tier off.
fn check_tier_off(call: &mut Control<'_, '_>, pairs: &[(&[u8], &[u8])]) -> CommandResult {
    let current = call.node.config.load_full();
    let next = current.set(pairs).map_err(CommandError::err)?;
    if !current.disk_tier || next.disk_tier {
        return Ok(());
    }
    if call.transaction.is_some() {
        return Err(refused_tier(TierRefusal::InTransaction));
    }
    // The check waits for the lock of each partition.
    call.session.offload_policy.allow_files()?;
    let overhead = call.node.steady_overhead();
    (call.node.engine.check_fit(&next, overhead)).map_err(refused_tier)
}

fn refused_tier(refusal: TierRefusal) -> CommandError {
    CommandError::err(format_args!(
        "CONFIG SET failed (possibly related to argument 'disk-tier') - {refusal}"
    ))
}

/// Returns the settings with new values, if the process can work with them.
fn changed(current: &Config, pairs: &[(&[u8], &[u8])]) -> Result<Config, CommandError> {
    let config = current.set(pairs).map_err(CommandError::err)?;
    TierSettings::of(&config).check().map_err(refused_tier)?;
    if config.maxclients != current.maxclients {
        descriptors::allow_clients(&config).map_err(|few| {
            CommandError::err(format_args!(
                "CONFIG SET failed (possibly related to argument 'maxclients') - The operating system is \
                 not able to handle the specified number of clients, try with {}",
                few.clients
            ))
        })?;
    }
    Ok(config)
}

fn reset_statistics(call: &mut Control<'_, '_>) -> CommandResult {
    let totals = Totals::gather(call.node, call.view(), call.now_ms);
    let (link_input, link_output) = call.node.link_bytes();
    call.node.feeds.reset_counters();
    call.node.engine.working_memory().reset_peak();
    call.node.statistics.reset(Baseline {
        expired: totals.expired,
        expired_fields: totals.expired_fields,
        evicted_scripts: call.node.scripts.evicted(),
        reclaimed: call.node.engine.reclaimed().1,
        link_input,
        link_output,
    });
    call.node.slot_loads.reset();
    call.reply.ok();
    Ok(())
}

fn rewrite(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let node = call.node.clone();
    Ok(call.defer_ok(async move {
        let own = node.clone();
        let written = try_offload(move || write_file(&own)).await;
        let _tried_again = edits::report(&node).await;
        written
            .map_err(|error| CommandError::err(format_args!("Rewriting config file: {error}")))?
            .map_err(CommandError::err)
    }))
}

/// Rewrites the configuration file, and notes what the next start will read. Blocks on the disk.
fn write_file(node: &Node) -> Result<(), RewriteError> {
    let saved = edits::present(node);
    node.rewrite_config()?;
    // Flags and the environment override what was written.
    let config = match node.can_restart() {
        true => service::reload_settings(&saved.config).ok(),
        false => node.config_to_write().ok(),
    };
    let mut files = edits::files(node);
    files.config = config.unwrap_or(files.config);
    if saved.config.aclfile.is_none() {
        note_configured(node);
        files.users = configured_users(&files.config).unwrap_or(files.users);
    } else if let Ok(next) = configured_users(&files.config)
        && let Some((user, next)) = (files.users.get_mut(DEFAULT_USER)).zip(next.get(DEFAULT_USER))
        && sources::has_password(next, &files.config.requirepass)
    {
        // The rest of the `aclfile` may have edits that wait for `ACL LOAD`.
        user.copy_passwords(next);
    }
    edits::note_files(node, files, Some(saved));
    Ok(())
}

fn help(call: &mut Control<'_, '_>) -> CommandResult {
    help::help(
        call.reply,
        "CONFIG",
        &[
            "GET <pattern> [<pattern> ...]",
            "    List the settings whose names match a pattern, with their values.",
            "SET <name> <value> [<name> <value> ...]",
            "    Change settings, all of them or none.",
            "RESETSTAT",
            "    Set the counters of INFO back to zero.",
            "REWRITE",
            "    Write the settings in force to the configuration file.",
        ],
    );
    Ok(())
}
