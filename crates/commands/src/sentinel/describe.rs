//! The fields by which Sentinel describes a master, a replica and another sentinel. All values are strings.

use std::fmt::Display;

use coterie_protocol::ReplyWriter;

use super::roles::{Instance, Roles};

/// Name and value of a field.
type Field<'a> = (&'static str, &'a dyn Display);

/// Writes the master under this name.
pub fn master(reply: &mut ReplyWriter<'_>, name: &[u8], roles: &Roles, epoch: u64) {
    let others = roles.replicas.len();
    let instance = Instance {
        is_down: roles.master.is_down || roles.is_cut_off,
        ..roles.master.clone()
    };
    let own: &[Field<'_>] = &[
        ("info-refresh", &0),
        ("role-reported", &"master"),
        ("role-reported-time", &0),
        ("config-epoch", &epoch),
        ("num-slaves", &others),
        ("num-other-sentinels", &others),
        ("quorum", &roles.majority()),
        ("failover-timeout", &180_000),
        ("parallel-syncs", &1),
    ];
    write(reply, name, "master", &instance, own);
}

/// Writes a replica of the master. One that leaves is shown as down, so that clients keep away from it.
pub fn replica(reply: &mut ReplyWriter<'_>, replica: &Instance, master: &Instance) {
    let instance = Instance {
        is_down: replica.is_avoided(),
        ..replica.clone()
    };
    let link = if instance.is_down { "err" } else { "ok" };
    let own: &[Field<'_>] = &[
        ("info-refresh", &0),
        ("role-reported", &"slave"),
        ("role-reported-time", &0),
        ("master-link-down-time", &0),
        ("master-link-status", &link),
        ("master-host", &master.host),
        ("master-port", &master.port),
        ("slave-priority", &100),
        ("slave-repl-offset", &0),
        ("replica-announced", &1),
    ];
    let name = replica.name();
    write(reply, name.as_bytes(), "slave", &instance, own);
}

/// Writes another sentinel.
pub fn sentinel(reply: &mut ReplyWriter<'_>, instance: &Instance) {
    let own: &[Field<'_>] = &[
        ("last-hello-message", &0),
        ("voted-leader", &"?"),
        ("voted-leader-epoch", &0),
    ];
    let name = instance.id.to_string();
    write(reply, name.as_bytes(), "sentinel", instance, own);
}

/// Writes the fields that all roles have, then those of this role. Timers of Sentinel have no counterpart here: ages
/// are 0, and limits are Sentinel's defaults.
fn write(
    reply: &mut ReplyWriter<'_>,
    name: &[u8],
    role: &str,
    instance: &Instance,
    own: &[Field<'_>],
) {
    let flags = match instance.is_down {
        true => format!("s_down,{role},disconnected"),
        false => role.to_owned(),
    };
    let common: &[Field<'_>] = &[
        ("ip", &instance.host),
        ("port", &instance.port),
        ("runid", &instance.id),
        ("flags", &flags),
        ("link-pending-commands", &0),
        ("link-refcount", &1),
        ("last-ping-sent", &0),
        ("last-ok-ping-reply", &0),
        ("last-ping-reply", &0),
        ("down-after-milliseconds", &30_000),
    ];
    // rueidis looks for this field, and not at the flags.
    let down: Option<Field<'_>> = instance.is_down.then_some(("s-down-time", &0));
    reply.map(1 + common.len() + down.iter().len() + own.len());
    reply.bulk(b"name");
    reply.bulk(name);
    for (name, value) in common.iter().chain(&down).chain(own) {
        reply.bulk(name.as_bytes());
        reply.bulk_display(value);
    }
}
