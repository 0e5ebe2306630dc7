//! The values in force, and their sources: `COTERIE.CONFIG SOURCES`.

use std::collections::BTreeSet;

use coterie_cluster::doctor::sources::{OTHER_NODE, PRIMARY, Sourced};
use coterie_config::acl::{DEFAULT_USER, PasswordHash, Principal, User};
use coterie_config::{Config, Durability, Redirect, Secret, Source, log_durability};
use coterie_executor::cluster::{is_cluster, own_id};
use coterie_executor::metadata::configured::Configured;
use coterie_executor::node::Node;

use super::agreed::{PASSWORD, entry_name};
use super::edits::{self, stored_history};
use super::item::{Item, Part};

/// The source of a value that follows from the topology, from another setting or from the machine.
const DERIVED: &str = "derived";

/// Returns the settings as they are in force. `Node::config` has those of the files with the commands and the cluster's
/// entries applied, but some of them only give the first value to state that is kept elsewhere.
pub fn in_force(node: &Node) -> Config {
    let mut config = Config::clone(&node.config.load());
    config.redirect = match config.redirects() {
        true => Redirect::Moved,
        false => Redirect::Proxy,
    };
    config.cluster_enabled = is_cluster(node);
    if let Some(topology) = node.cluster().map(|it| it.agreed_topology()) {
        let policy = topology.default_policy;
        let mut levels = [Durability::Always, Durability::Everysec, Durability::Os].into_iter();
        let level = levels.find(|it| Some(log_durability(*it)) == policy.durability);
        config.durability = level.unwrap_or(config.durability);
        config.replicas = policy.replicas;
        (config.write_quorum, config.read_quorum) = (policy.write_quorum, policy.read_quorum);
        (config.hinted_handoff, config.sloppy_quorum) =
            (policy.hinted_handoff, policy.sloppy_quorum);
        if topology.has_grown() {
            config.layout = topology.configured_layout();
            config.leader_zone = topology.leader_zone().unwrap_or_default().to_owned();
        }
        if let Some(own) = topology.members.get(&own_id(node.engine.log().id())) {
            (config.zone, config.weight) = (own.zone.clone(), own.weight);
        }
    }
    // Other nodes' passwords arrive as hashes, and can't be shown.
    let configured = node
        .configured
        .lock()
        .as_ref()
        .map(|it| it.config.requirepass.clone());
    let user = node.acl.default_account().user();
    let mut known = [config.requirepass.clone()].into_iter().chain(configured);
    config.requirepass = known.find(|it| has_password(&user, it)).unwrap_or_default();
    config
}

pub fn has_password(user: &User, password: &Secret) -> bool {
    let hash = PasswordHash::of(password.expose().as_bytes());
    user.passwords().any(|it| it.matches(&hash))
}

/// Returns all settings and the parts of all users, each with its source.
pub fn all(node: &Node) -> Vec<Sourced> {
    let (files, set, history) = (
        edits::files(node),
        edits::present(node),
        stored_history(node),
    );
    let now = Configured {
        config: in_force(node),
        users: set.users.clone(),
    };
    // The default user stands for `requirepass`, unless another setting makes that void.
    let is_void = !files.config.requirepass.is_empty()
        && (files.users.get(DEFAULT_USER))
            .is_some_and(|it| !has_password(it, &files.config.requirepass));
    let settings =
        Config::names().filter(|it| !["user", "role"].contains(it) && (*it != PASSWORD || is_void));
    let users = BTreeSet::from_iter(files.users.keys().chain(now.users.keys()));
    let users = users.into_iter().flat_map(|name| Item::of_user(name));
    // A role has nothing but permissions.
    let users = users.filter(|item| {
        !matches!(item, Item::User(key, Part::State | Part::Passwords) if Principal::of_key(key).is_role())
    });
    let describe = |item: Item| {
        let source = match &item {
            _ if item.text(&now) == item.text(&files) => source_in_files(&item, &files).as_str(),
            _ if item.text(&now) != item.text(&set) => DERIVED,
            Item::User(..) if node.region.is_read_only() => PRIMARY,
            _ if history.is_latest(&item, item.stated(&set))
                && item.stated(&set) != item.stated(&files) =>
            {
                OTHER_NODE
            }
            Item::Setting(name) if set.config.source(name) != Source::Command => DERIVED,
            _ => Source::Command.as_str(),
        };
        let (is_cluster_wide, is_secret) = match &item {
            Item::Setting(name) => (
                entry_name(name.as_bytes()).is_some(),
                Config::is_secret(name.as_bytes()),
            ),
            Item::User(_, part) => (true, *part == Part::Passwords),
        };
        Sourced {
            name: item.to_string(),
            value: shown(&item, &now),
            source: source.to_owned(),
            configured: shown(&item, &files),
            is_stated: item.stated(&files).is_some(),
            is_cluster_wide,
            is_secret,
        }
    };
    settings
        .map(|it| Item::Setting(it.to_owned()))
        .chain(users)
        .map(describe)
        .collect()
}

/// Returns a value, or a digest in place of a secret.
fn shown(item: &Item, all: &Configured) -> String {
    let Some(text) = item.text(all) else {
        return "absent".to_owned();
    };
    match item {
        Item::User(_, Part::Passwords) => PasswordHash::of(&text).to_string(),
        Item::Setting(name) if Config::is_secret(name.as_bytes()) => {
            PasswordHash::of(&text).to_string()
        }
        _ => String::from_utf8_lossy(&text).into_owned(),
    }
}

fn source_in_files(item: &Item, files: &Configured) -> Source {
    let config = &files.config;
    let (name, part) = match item {
        Item::Setting(name) => return config.source(name),
        Item::User(name, part) => (name, *part),
    };
    let is_requirepass = name == DEFAULT_USER && part == Part::Passwords;
    let mut lines = config
        .user
        .iter()
        .filter_map(|line| line.split_whitespace().next());
    if name == DEFAULT_USER && item.stated(files).is_none() {
        Source::Default
    } else if is_requirepass && config.requirepass_file.is_some() {
        Source::File
    } else if is_requirepass
        && (files.users.get(name)).is_some_and(|it| has_password(it, &config.requirepass))
    {
        config.source(PASSWORD)
    } else if config.aclfile.is_some() {
        Source::File
    } else if Principal::of_key(name).is_role() {
        config.source("role")
    } else if lines.any(|it| it.as_bytes() == name) {
        config.source("user")
    } else {
        config.source(PASSWORD)
    }
}
