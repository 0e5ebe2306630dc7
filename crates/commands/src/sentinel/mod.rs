//! `SENTINEL`: every node answers as a sentinel would, so that programs configured for Sentinel find a node that is
//! alive. Any name of a master stands for the cluster.

mod describe;
pub(crate) mod port;
pub(crate) mod replica;
mod roles;
mod switch;
mod table;

use coterie_executor::cluster::endpoints::Endpoints;
use coterie_executor::cluster::{ClusterView, REMOVED};
use coterie_executor::{CommandError, CommandResult, Control};

use roles::{Instance, Roles};

pub use switch::announce_masters;
pub use table::COMMANDS;

/// The channel on which nodes announce a new master.
pub(crate) const SWITCH_MASTER: &str = "+switch-master";

const HELP: &[&str] = &[
    "CKQUORUM <master-name>",
    "    Tell whether this node reaches a majority of the members.",
    "GET-MASTER-ADDR-BY-NAME <master-name>",
    "    Tell the address of the node to connect to. Any name stands for this cluster.",
    "MASTER <master-name>",
    "    Describe that node.",
    "MASTERS",
    "    Describe it once for each name in the setting sentinel-master-name.",
    "MYID",
    "    Tell the id of this node.",
    "REPLICAS <master-name>",
    "    Describe the other members, which take reads and writes as well.",
    "SENTINELS <master-name>",
    "    Describe the members besides this node: each answers these questions.",
];

/// Returns this node's view and the roles in it. Fails on a node that was removed from its cluster.
fn look(call: &Control<'_, '_>) -> Result<(ClusterView, Roles), CommandError> {
    let view = ClusterView::of(call.node);
    let endpoints = Endpoints::of(call.node, &call.session.origin.client);
    let roles = Roles::of(&view, &endpoints);
    let roles = roles.filter(|_| !call.node.is_removed());
    Ok((view, roles.ok_or(CommandError::line(REMOVED))?))
}

fn master_address(call: &mut Control<'_, '_>) -> CommandResult {
    let (_, roles) = look(call)?;
    if roles.is_cut_off {
        // Predis gives up after a null, and asks the next sentinel only after this error.
        if replica::is_predis(&call.session.origin.client) {
            return Err(CommandError::line(
                "IDONTKNOW This node can't reach its cluster. Ask another sentinel",
            ));
        }
        call.reply.null_array();
    } else {
        call.reply.array(2);
        call.reply.bulk_display(roles.master.host);
        call.reply.bulk_display(roles.master.port);
    }
    Ok(())
}

fn master(call: &mut Control<'_, '_>) -> CommandResult {
    let (view, roles) = look(call)?;
    let name = call.request.arg(2);
    describe::master(call.reply, name, &roles, view.topology.epoch.0);
    Ok(())
}

fn masters(call: &mut Control<'_, '_>) -> CommandResult {
    let config = call.node.config.load();
    // A removed node lists none: redis-py goes on to the next sentinel then, but not after an error.
    let Ok((view, roles)) = look(call) else {
        call.reply.array(0);
        return Ok(());
    };
    call.reply.array(config.sentinel_master_name.len());
    for name in &config.sentinel_master_name {
        describe::master(call.reply, name.as_bytes(), &roles, view.topology.epoch.0);
    }
    Ok(())
}

fn replicas(call: &mut Control<'_, '_>) -> CommandResult {
    let (_, mut roles) = look(call)?;
    if replica::has_one_master(call.node) {
        // The others report the role of a master, for which clients would refuse them.
        roles.replicas.retain(|it| it.sentinel_port.is_some());
    }
    call.reply.array(roles.replicas.len());
    for replica in &roles.replicas {
        describe::replica(call.reply, replica, &roles.master);
    }
    Ok(())
}

fn sentinels(call: &mut Control<'_, '_>) -> CommandResult {
    let (view, roles) = look(call)?;
    let is_at_sentinel_port = call.session.origin.client.port_kind.is_sentinel;
    let as_sentinel = |it: &Instance| {
        let port = match is_at_sentinel_port {
            true => it.sentinel_port?,
            false => it.port,
        };
        Some(Instance { port, ..it.clone() })
    };
    let others = roles.all().filter(|it| it.id != view.own);
    let others: Vec<_> = others.filter_map(as_sentinel).collect();
    call.reply.array(others.len());
    for other in others {
        describe::sentinel(call.reply, &other);
    }
    Ok(())
}

fn my_id(call: &mut Control<'_, '_>) -> CommandResult {
    call.reply.bulk_display(ClusterView::of(call.node).own);
    Ok(())
}

fn check_quorum(call: &mut Control<'_, '_>) -> CommandResult {
    let (_, roles) = look(call)?;
    let usable = roles.all().filter(|it| !it.is_down).count();
    let majority = roles.majority();
    if usable < majority {
        let line = format!("NOQUORUM {usable} usable Sentinels. A majority is {majority}");
        return Err(CommandError::Line(line.into()));
    }
    let line = format!("OK {usable} usable Sentinels. A majority is {majority}");
    call.reply.simple(line);
    Ok(())
}

/// Refuses the subcommands that configure or steer a sentinel.
fn refuse(call: &mut Control<'_, '_>) -> CommandResult {
    let word = String::from_utf8_lossy(call.request.arg(1)).to_ascii_uppercase();
    Err(CommandError::err(format_args!(
        "SENTINEL {word} is not supported: the nodes monitor each other and fail over automatically. COTERIE.NODE \
         DRAIN empties a node before maintenance; SENTINEL HELP lists the supported subcommands"
    )))
}

fn help(call: &mut Control<'_, '_>) -> CommandResult {
    crate::help::help(call.reply, "SENTINEL", HELP);
    Ok(())
}
