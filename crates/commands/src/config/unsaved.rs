//! The settings, users and scripts that a node has in memory only, and that a restart carries over.
//!
//! This is a three-way merge, whose base is what the files said when the node last read or wrote them. A command's change
//! is kept unless the same setting or part of a user was edited in the files too. What the cluster has agreed is on disk already.

use std::collections::BTreeSet;

use coterie_cluster::topology::Topic;
use coterie_config::Config;
use coterie_config::acl::file::Users;
use coterie_config::acl::{Principal, User};
use coterie_executor::metadata::configured::Configured;
use coterie_executor::node::Node;
use coterie_lua::digest_of;
use serde::{Deserialize, Serialize};

use super::item::{Part, merged};

/// What a new start would lose. The program that reads it may be of another version, so fields keep their names and types.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Unsaved {
    /// Names, with values as `CONFIG GET` shows them.
    settings: Vec<(String, String)>,
    /// Keys of users and roles, with the rules unless it was deleted.
    users: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// Sources, and whether they came by `SCRIPT LOAD`.
    scripts: Vec<(Vec<u8>, bool)>,
    /// Descriptions of the settings and users for which the files override a command.
    #[serde(skip)]
    pub overridden: Vec<String>,
    /// Whether a restart has left this, so that it has the latest users.
    pub is_handed_over: bool,
}

impl Unsaved {
    /// Collects what a start with the files in `next` would lose. Without them, the files count as unchanged.
    pub fn of(node: &Node, next: Option<&Configured>) -> Unsaved {
        let mut unsaved = Unsaved {
            scripts: node.scripts.sources(),
            is_handed_over: true,
            ..Unsaved::default()
        };
        let base = node.configured.lock().clone();
        if let Some(base) = &base {
            let next = next.unwrap_or(base);
            unsaved.add_settings(node, &base.config, &next.config);
            unsaved.add_users(node, &base.users, &next.users);
        }
        unsaved
    }

    fn add_settings(&mut self, node: &Node, base: &Config, next: &Config) {
        let (now, agreed) = (node.config.load(), node.agreed.in_force());
        let changed = now.changed(base);
        let mut names = now.changed(next);
        names.retain(|name| {
            changed.contains(name) && agreed.get(Topic::Setting, name.as_bytes()).is_none()
        });
        for (name, value) in names.iter().flat_map(|name| now.get(name.as_bytes())) {
            if next.stated(&name) != base.stated(&name) {
                self.overridden.push(format!("setting '{name}'"));
            } else if next.set(&[(name.as_bytes(), value.as_bytes())]).is_ok() {
                self.settings.push((name.into_owned(), value));
            }
        }
    }

    fn add_users(&mut self, node: &Node, base: &Users, next: &Users) {
        let (users, agreed) = (node.acl.users(), node.agreed.in_force());
        for name in BTreeSet::from_iter(users.keys().chain(base.keys())) {
            let (user, in_file) = (users.get(name).map(|user| &**user), next.get(name));
            let rules = |user: Option<&User>| user.map(User::rules);
            if rules(user) == rules(base.get(name)) || agreed.get(Topic::User, name).is_some() {
                continue;
            }
            let [mut edited, changed] = [in_file, user].map(|it| Part::changed(base.get(name), it));
            // An edit must not open an account that a command has locked.
            if let Some((user, in_file)) = user.zip(in_file)
                && in_file.no_password
            {
                edited.retain(|part| {
                    *part == Part::Permissions || *part == Part::State && user.is_on
                });
            }
            let kept = merged(user, in_file, &edited);
            if Part::changed(user, kept.as_ref())
                .iter()
                .any(|it| changed.contains(it))
            {
                self.overridden.push(Principal::of_key(name).to_string());
            }
            if rules(kept.as_ref()) != rules(in_file) {
                self.users.push((name.clone(), rules(kept.as_ref())));
            }
        }
    }

    /// Returns the settings of the files with the unsaved ones applied.
    pub fn settings_over(&self, config: &Config) -> Config {
        let mut config = config.clone();
        for (name, value) in &self.settings {
            match config.set(&[(name.as_bytes(), value.as_bytes())]) {
                Ok(changed) => config = changed,
                Err(error) => {
                    tracing::error!(%error, "this version can't keep a setting across the restart")
                }
            }
        }
        config
    }

    /// Gives a starting node the users and scripts, and warns of what its files lack.
    pub fn restore(&self, node: &Node) {
        let known = node.acl.known();
        for (name, rules) in &self.users {
            let Some(rules) = rules else {
                node.acl.set(name, None);
                continue;
            };
            let user = User::of_rules(known, rules).unwrap_or_else(|| {
                tracing::error!(user = %name.escape_ascii(), "this version can't read a user's ACL rules, so the user is disabled");
                User::new(known, false)
            });
            node.acl.set(name, Some(user));
        }
        for (text, is_loaded) in &self.scripts {
            node.scripts.add(digest_of(text), text, *is_loaded);
        }
        let settings = self
            .settings
            .iter()
            .map(|(name, _)| format!("setting '{name}'"));
        let users = self
            .users
            .iter()
            .map(|(name, _)| Principal::of_key(name).to_string());
        let names = Vec::from_iter(settings.chain(users)).join(", ");
        if !names.is_empty() {
            tracing::warn!(
                "the restart preserved changes that are not saved to any file and would be lost in a shutdown or \
                 crash: {names}"
            );
        }
    }
}
