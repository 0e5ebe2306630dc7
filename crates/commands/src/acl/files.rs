//! Users in files: `aclfile`, which `ACL LOAD` reads and `ACL SAVE` writes, and the settings `user` and `role`.

use std::io;
use std::path::{Path, PathBuf};

use coterie_base::offload::{offload, try_offload};
use coterie_base::text::plain;
use coterie_config::acl::file::{Users, parse, parse_all};
use coterie_config::acl::{DEFAULT_USER, Dialect, Principal, User};
use coterie_config::{Config, replace_file};
use coterie_executor::admission::denial::dialect;
use coterie_executor::admission::region::check_primary;
use coterie_executor::node::Node;
use coterie_executor::{CommandError, Control, Deferred};
use coterie_feeds::regions::control::users::note_configured;
use coterie_protocol::internal::Capability;

use super::mounted::set_passwords;
use super::users::{all_channels, disconnect, is_new};
use super::{agreed, known_commands};
use crate::agreement::Proposer;
use crate::config::edits;

const NO_FILE: CommandError = CommandError::line(
    "ERR This Redis instance is not configured to use an ACL file. You may want to specify users via the ACL SETUSER \
     command and then issue a CONFIG REWRITE (assuming you have a Redis configuration file set) in order to store users \
     in the Redis configuration.",
);
const NOT_SAVED: &str =
    "There was an error trying to save the ACLs. Please check the server logs for more information";

/// Returns the users that a start with these settings has. Blocks on the disk.
///
/// # Errors
/// The users can't be loaded. The text contains all errors.
pub fn configured_users(config: &Config) -> Result<Users, String> {
    let mut users = match &config.aclfile {
        Some(_) if !config.user.is_empty() => return Err(both("user")),
        Some(_) if !config.role.is_empty() => return Err(both("role")),
        Some(path) => read(config, path)?,
        None => {
            let text = |kind: &str, lines: &[String]| {
                String::from_iter(lines.iter().map(|line| format!("{kind} {line}\n")))
            };
            let (users, roles) = (text("user", &config.user), text("role", &config.role));
            let texts = [
                ("setting 'user'", users.as_bytes()),
                ("setting 'role'", roles.as_bytes()),
            ];
            parse_all(known_commands(), &texts, all_channels(config))?
        }
    };
    let default = users.entry(DEFAULT_USER.to_vec());
    default.or_insert_with(|| User::everyone(known_commands()));
    set_passwords(config, &mut users)?;
    Ok(users)
}

fn both(kind: &str) -> String {
    format!(
        "{kind}s are defined by both the setting '{kind}' and 'aclfile': only one of them is allowed"
    )
}

/// Refuses the users of files if the node can still be rolled back to a release that could not read them.
///
/// # Errors
/// The text names the first such user or role.
pub fn check_version(node: &Node, users: &Users) -> Result<(), String> {
    // Unlike the cluster version, this is known at the start. It is raised just before that.
    let oldest = node.engine.log().format().version;
    match users.iter().find(|(key, user)| is_new(key, user)) {
        Some((key, _)) if !oldest.has(Capability::NewerRedis) => Err(format!(
            "The previous version of Coterie can't read the {}, because it lacks roles and the newest commands. Finalize \
             the upgrade first",
            Principal::of_key(key)
        )),
        _ => Ok(()),
    }
}

/// Returns the users that `ACL LOAD` puts in force. The default user is among them only if the file names it, and otherwise
/// stays as it is. Blocks on the disk.
fn users_to_load(node: &Node, path: &Path) -> Result<Users, String> {
    let config = node.config.load_full();
    let mut users = read(&config, path)?;
    check_version(node, &users)?;
    set_passwords(&config, &mut users).map(|()| users)
}

/// Replaces all users by those of the file, or changes nothing if it has errors. Blocks on the disk.
fn load(node: &Node, path: &Path) -> Result<(), String> {
    let _alone = (node.agreed.lone_change())
        .ok_or("Another node has just joined. Nothing was done, so repeat the command")?;
    let mut users = users_to_load(node, path)?;
    let default = users.entry(DEFAULT_USER.to_vec());
    default.or_insert_with(|| User::clone(&node.acl.default_account().user()));
    replace_users(node, users, dialect(node));
    note_aclfile(node);
    Ok(())
}

/// Notes the contents of the file, which a command has just saved or loaded, so that they count as no edit. Blocks on the disk.
fn note_aclfile(node: &Node) {
    note_configured(node);
    let mut files = edits::files(node);
    if let Ok(users) = configured_users(&files.config) {
        let mut saved = edits::present(node);
        let before = std::mem::replace(&mut saved.users, users.clone());
        // The password files are not part of it, and may have been edited a moment ago.
        if files.config.requirepass_file.is_some()
            && let Some((user, before)) = saved
                .users
                .get_mut(DEFAULT_USER)
                .zip(before.get(DEFAULT_USER))
        {
            user.copy_passwords(before);
        }
        files.users = users;
        edits::note_files(node, files, Some(saved));
    }
}

/// Replaces the users of this node, and disconnects the clients that have lost theirs.
pub(crate) fn replace_users(node: &Node, users: Users, dialect: Dialect) {
    let affected = node.acl.load(users, dialect);
    node.note_metadata();
    disconnect(node, &affected);
}

/// Replaces the users of the whole cluster by those of this node's file.
async fn load_everywhere(proposer: Proposer, path: PathBuf) -> Result<(), CommandError> {
    let node = proposer.node.clone();
    let users = try_offload(move || users_to_load(&node, &path)).await;
    let users = users
        .map_err(CommandError::err)?
        .map_err(CommandError::err)?;
    let draft = |node: &Node| {
        check_primary(node)?;
        let present = node.acl.users().into_keys();
        let gone = present.filter(|name| name != DEFAULT_USER && !users.contains_key(name));
        let new = users
            .iter()
            .map(|(name, user)| agreed::entry(name, user, b""));
        Ok((
            new.chain(gone.map(|name| agreed::deletion(&name)))
                .collect(),
            (),
        ))
    };
    proposer.agree(draft).await?;
    let node = proposer.node.clone();
    offload(move || note_aclfile(&node)).await;
    let _tried_again = edits::report(&proposer.node).await;
    Ok(())
}

/// Reads a file of users. Blocks on the disk.
fn read(config: &Config, path: &Path) -> Result<Users, String> {
    let shown = path.display();
    let text = std::fs::read(path).map_err(|error| {
        format!(
            "Error loading ACLs, opening file '{shown}': {}",
            Plain(error)
        )
    })?;
    let text =
        plain(&text).map_err(|error| format!("Error loading ACLs, file '{shown}': {error}"))?;
    parse(known_commands(), &shown.to_string(), &text, all_channels(config)).map_err(|errors| {
        format!("{errors}WARNING: ACL errors detected, no change to the previously active ACL rules was performed")
    })
}

/// Shows an I/O error without its number.
struct Plain(io::Error);

impl std::fmt::Display for Plain {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let text = self.0.to_string();
        formatter.write_str(text.split(" (os error").next().unwrap_or(&text))
    }
}

fn save(node: &Node, path: &Path) -> Result<(), String> {
    let path = path.canonicalize().unwrap_or_else(|_| path.to_owned());
    let path = std::path::absolute(&path).unwrap_or(path);
    replace_file(&path, &node.acl.text()).map_err(|error| {
        tracing::error!(path = %path.display(), %error, "could not save the users to aclfile");
        NOT_SAVED.to_owned()
    })?;
    note_aclfile(node);
    Ok(())
}

pub fn load_command(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    check_primary(call.node)?;
    if call.node.agreed.lone_change().is_some() {
        return with_file(call, load);
    }
    let path = call.node.config.load().aclfile.clone().ok_or(NO_FILE)?;
    Ok(call.defer_ok(load_everywhere(Proposer::of(call), path)))
}

pub fn save_command(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    with_file(call, save)
}

/// Runs work on the ACL file, on a thread that may block.
fn with_file(
    call: &mut Control<'_, '_>,
    work: fn(&Node, &Path) -> Result<(), String>,
) -> Result<Deferred, CommandError> {
    let path = call.node.config.load().aclfile.clone().ok_or(NO_FILE)?;
    let node = call.node.clone();
    Ok(call.defer_ok(async move {
        let own = node.clone();
        let worked = try_offload(move || work(&own, &path)).await;
        let _tried_again = edits::report(&node).await;
        worked
            .map_err(CommandError::err)?
            .map_err(CommandError::err)
    }))
}
