//! Commands on the server itself: time, saving, checkpoints, shutdown, monitoring.

mod picture;
mod shutdown;
mod table;

use std::sync::atomic::Ordering::Relaxed;

use coterie_config::redis_files;
use coterie_engine::CheckpointError;
use coterie_executor::messaging::monitor::Monitor;
use coterie_executor::node::checkpoints::start_checkpoint;
use coterie_executor::{CommandError, CommandResult, Control, Deferred};
use coterie_feeds::redis_replication::outbound::save::{self, Claim};
use coterie_protocol::text::parse_i64;

use crate::sentinel::replica::ReplicaRole;
use shutdown::shutdown;

pub use table::COMMANDS;

fn time(call: &mut Control<'_, '_>) -> CommandResult {
    let micros = call.node.now_micros();
    call.reply.array(2);
    call.reply.bulk_display(micros / 1_000_000);
    call.reply.bulk_display(micros % 1_000_000);
    Ok(())
}

fn last_save(call: &mut Control<'_, '_>) -> CommandResult {
    let last_ms = save::status(call.node).last_ms(call.node);
    call.reply.integer((last_ms / 1000) as i64);
    Ok(())
}

fn save(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let node = call.node.clone();
    Ok(call.defer_ok(async move {
        let claim = Claim::now(&node).map_err(CommandError::err)?;
        claim.start().await.map_err(CommandError::err)
    }))
}

fn background_save(call: &mut Control<'_, '_>) -> CommandResult {
    let scheduled = call.request.get(1);
    if call.request.len() > 2
        || scheduled.is_some_and(|word| !word.eq_ignore_ascii_case(b"schedule"))
    {
        return Err(CommandError::Syntax);
    }
    save::destination(call.node).map_err(CommandError::err)?;
    // The outcome is logged, and `INFO` shows it.
    drop(Claim::now(call.node).map_err(CommandError::err)?.start());
    call.reply.simple("Background saving started");
    Ok(())
}

/// `BGREWRITEAOF`: makes a checkpoint, so that the log before it can be deleted, which is the purpose of this command.
/// A checkpoint that is already running keeps the log since its start, so another one follows it.
fn rewrite_log(call: &mut Control<'_, '_>) -> CommandResult {
    // A backup script would go on copying it.
    if let Some(path) = redis_files::stale_log(&call.node.config.load()) {
        return Err(CommandError::err(format_args!(
            "Coterie does not update Redis' append-only file {}. Move it away, and use BGSAVE for backups",
            path.display()
        )));
    }
    match start_checkpoint(call.node) {
        Ok(_) => call
            .reply
            .simple("Background append only file rewriting started"),
        Err(CheckpointError::UnderWay) => {
            call.node.checkpoint_scheduled.store(true, Relaxed);
            call.reply
                .simple("Background append only file rewriting scheduled");
        }
        Err(error) => return Err(CommandError::err(error)),
    }
    Ok(())
}

/// `ROLE`.
fn role(call: &mut Control<'_, '_>) -> CommandResult {
    let kind = call.session.origin.client.port_kind;
    if kind.is_sentinel {
        crate::sentinel::port::role(call);
    } else if !crate::replicaof::report::write_role(call.node, call.reply) {
        match ReplicaRole::for_client(call.node, &call.session.origin.client) {
            Some(role) => role.write(call.reply),
            None => crate::psync::report::role(call.node, call.reply),
        }
    }
    Ok(())
}

/// `MONITOR`: shows every command executed from now on. A second `MONITOR` gets no reply, as in Redis.
fn monitor(call: &mut Control<'_, '_>) -> CommandResult {
    if call.transaction.is_some() || call.session.queue.is_some() {
        return Err(CommandError::line(
            "ERR MONITOR isn't allowed for DENY BLOCKING client",
        ));
    }
    if !call.session.monitor {
        call.session.monitor = true;
        call.session.monitoring = Some(Monitor::start(call.node));
        call.reply.ok();
    }
    Ok(())
}

/// `LOLWUT [VERSION n] [number …]`: the version chooses the picture, as in Redis. The numbers are ignored.
fn lolwut(call: &mut Control<'_, '_>) -> CommandResult {
    let has_version =
        call.request.len() >= 3 && call.request.arg(1).eq_ignore_ascii_case(b"version");
    let version = if has_version {
        let number = call.request.arg(2);
        Some(parse_i64(number).ok_or(CommandError::NotInteger)?)
    } else {
        None
    };
    let mut text = picture::families(version);
    text.push_str(&format!(
        "Coterie {} (Redis ver. {})\n",
        env!("CARGO_PKG_VERSION"),
        call.node.config.load().redis_version
    ));
    call.reply.verbatim("txt", text.as_bytes());
    Ok(())
}
