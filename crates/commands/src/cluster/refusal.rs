//! Errors for commands that operators of a Redis Cluster use. This cluster works differently, and the errors tell how.

use coterie_executor::{CommandError, CommandResult, Control};

/// Returns the explanation for a subcommand.
pub fn words(subcommand: &str) -> &'static str {
    match subcommand {
        "meet" => "a node joins when it is started with --join HOST:PORT of any member",
        "addslots" | "addslotsrange" | "delslots" | "delslotsrange" | "flushslots" | "setslot" => {
            "slots are assigned automatically, according to the weight and zone of each node; see COTERIE.NODE and \
             coterie-ctl cluster partitions"
        }
        "replicate" => {
            "every node holds replicas of partitions, according to the policy of each database; see COTERIE.POLICY"
        }
        "failover" => "failover is automatic; COTERIE.NODE DRAIN empties a node before maintenance",
        "forget" => "COTERIE.NODE REMOVE takes a node out of the cluster",
        "reset" => {
            "COTERIE.NODE DRAIN and REMOVE take a node out of the cluster; it can join one again with an empty directory"
        }
        "set-config-epoch" | "bumpepoch" => {
            "epochs advance automatically with each topology change; see COTERIE.TOPOLOGY"
        }
        // The only one left is `saveconfig`.
        _ => "every node saves the topology in its data directory automatically",
    }
}

/// Refuses any of these subcommands.
pub fn refuse(call: &mut Control<'_, '_>) -> CommandResult {
    let word = call.request.arg(1).to_ascii_lowercase();
    let subcommand = String::from_utf8_lossy(&word);
    Err(CommandError::err(format_args!(
        "CLUSTER {} is not supported: {}",
        subcommand.to_ascii_uppercase(),
        words(&subcommand)
    )))
}
