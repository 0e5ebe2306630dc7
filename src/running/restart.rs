//! Restarts a node that is its process' own program (`COTERIE.NODE RESTART`), with what it has in memory only.

use std::convert::Infallible;
use std::io;

use coterie_commands::config::unsaved::Unsaved;
use coterie_config::{Config, service};
use coterie_executor::node::Node;

use super::{NodeError, Prepared, Temporary, configured, preflight};

/// Prepares a node with settings from the command line of this process. The node takes over what [`start_again`] has
/// left, and accepts requests to restart.
pub fn prepare(config: Config) -> Result<Prepared, NodeError> {
    let unsaved = handed_over(&config).map_err(|error| {
        NodeError::Users(format!(
            "the users saved before the restart can't be read: {error}"
        ))
    })?;
    let prepared = Prepared::with(configured(config)?, &unsaved, None)?;
    prepared.node.allow_restart(Box::new(|node| {
        let obstacle = preflight::check(node).err()?;
        Some(obstacle.to_string().replace(['\r', '\n'], " "))
    }));
    Ok(prepared)
}

/// Checks settings, and the files, addresses and data directory that they name. Returns their warnings.
///
/// # Errors
/// A node would not start with them.
pub fn check_config(mut config: Config) -> Result<Vec<String>, Box<dyn std::error::Error>> {
    let _temporary = Temporary::for_server(&mut config)?;
    let configured = configured(config)?;
    preflight::check_start(&configured)?;
    Ok(super::warnings(&configured))
}

fn handed_over(config: &Config) -> io::Result<Unsaved> {
    match service::take_handover(config)?.as_slice() {
        [] => Ok(Unsaved::default()),
        bytes => Ok(serde_json::from_slice(bytes)?),
    }
}

/// Replaces the process of a stopped node as [`service::start_again`] does, and hands its unsaved changes over.
///
/// # Errors
/// The program can't be executed.
pub fn start_again(node: &Node) -> io::Result<Infallible> {
    let config = node.config.load();
    let unsaved = Unsaved::of(node, preflight::reread(&config).ok().as_ref());
    if !unsaved.overridden.is_empty() {
        let names = unsaved.overridden.join(", ");
        tracing::warn!(
            "edits to the configuration files override changes made at run time: {names}"
        );
    }
    service::start_again_with(&config, &serde_json::to_vec(&unsaved)?)
}
