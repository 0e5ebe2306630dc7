//! Passwords and users in files that change while the server runs, as those of a mounted Secret do.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use coterie_base::audit::{Event, Kind};
use coterie_base::offload::offload;
use coterie_base::text::word;
use coterie_config::Config;
use coterie_config::acl::DEFAULT_USER;
use coterie_config::acl::file::Users;
use coterie_executor::node::Node;

use super::{check_version, configured_users};
use crate::config::edits;

/// Interval at which the files are read.
const READ_EVERY: Duration = Duration::from_millis(500);

/// Gives the default user, if it is among these, the passwords of the password files, or else `requirepass` in place of
/// `nopass`. Blocks on the disk.
pub(super) fn set_passwords(config: &Config, users: &mut Users) -> Result<(), String> {
    if config.requirepass_file.is_none() && config.requirepass_second_file.is_some() {
        return Err("'requirepass-second-file' needs 'requirepass-file'".to_owned());
    }
    let Some(user) = users.get_mut(DEFAULT_USER) else {
        return Ok(());
    };
    let Some(path) = &config.requirepass_file else {
        if user.no_password {
            user.set_password(config.requirepass.expose().as_bytes());
        }
        return Ok(());
    };
    let first =
        read(path).map_err(|error| format!("'requirepass-file' {}: {error}", path.display()))?;
    if first.is_empty() {
        return Err(format!("'requirepass-file' {} is empty", path.display()));
    }
    user.set_password(&first);
    match config.requirepass_second_file.as_deref().map(read) {
        Some(Ok(second)) if !second.is_empty() => {
            let rule = [b">", &second[..]].concat();
            user.apply(&rule, false).map_err(|error| error.to_string())
        }
        Some(Err(error)) if error.kind() != ErrorKind::NotFound => {
            Err(format!("'requirepass-second-file': {error}"))
        }
        _ => Ok(()),
    }
}

/// Reads a file without its surrounding white space. A pipe or a device might never end, and can't be read twice.
fn read(path: &Path) -> io::Result<Vec<u8>> {
    match fs::metadata(path)?.is_file() {
        true => Ok(word(&fs::read(path)?).into_owned()),
        false => Err(io::Error::other("not a regular file")),
    }
}

/// Puts edits of the password files in force, and with `reload-aclfile` those of the `aclfile`.
pub async fn reload_users(node: Arc<Node>) {
    let config = node.config.load_full();
    let paths = [
        config.requirepass_file.clone(),
        config.requirepass_second_file.clone(),
        config.aclfile.clone().filter(|_| config.reload_aclfile),
    ];
    if paths.iter().all(Option::is_none) {
        return;
    }
    let (mut previous, mut handled) = (None, None);
    loop {
        let (paths, node) = (paths.clone(), node.clone());
        let found = Some(offload(move || paths.map(|it| read(&it?).ok())).await);
        // A file may be half written unless two readings agree.
        if found == previous && found != handled {
            if let Err(error) = offload(move || reload(&node)).await {
                tracing::warn!("the users could not be reloaded and are unchanged: {error}");
            }
            handled.clone_from(&found);
        }
        previous = found;
        tokio::time::sleep(READ_EVERY).await;
    }
}

fn reload(node: &Node) -> Result<(), String> {
    let base = edits::files(node);
    let mut next = base.clone();
    match base
        .config
        .aclfile
        .as_deref()
        .filter(|_| base.config.reload_aclfile)
        .map(read)
    {
        Some(Err(error)) => return Err(format!("'aclfile': {error}")),
        Some(Ok(text)) if text.is_empty() && base.users.len() > 1 => {
            return Err("'aclfile' is empty".to_owned());
        }
        Some(Ok(_)) => next.users = configured_users(&base.config)?,
        None => set_passwords(&base.config, &mut next.users)?,
    }
    let is_open = |users: &Users| {
        users
            .get(DEFAULT_USER)
            .is_some_and(|it| it.is_on && it.no_password)
    };
    if is_open(&next.users) && !is_open(&base.users) {
        return Err(
            "the default user would need no password. If that is intended, give it 'nopass' and run ACL LOAD".to_owned(),
        );
    }
    if next.users != base.users {
        check_version(node, &next.users)?;
        edits::note_files(node, next, None);
        let event = Event::new(Kind::Users, "the users were reloaded");
        node.audit.record(event.because("their files have changed"));
    }
    Ok(())
}
