//! Puts edits of a node's files, flags and environment in force, on the node and in its cluster, by the rule in `history.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;

use coterie_base::audit::{Event, Kind, printable};
use coterie_base::lock::Mutex;
use coterie_cluster::topology::{Common, Entries, Topic};
use coterie_cluster::transport::endpoint::encode;
use coterie_config::Config;
use coterie_config::acl::{Directory, Principal, User};
use coterie_executor::CommandResult;
use coterie_executor::cluster::{ClusterView, Liveness, own_id};
use coterie_executor::consensus::agree_for_node;
use coterie_executor::metadata::agreed_value::{AgreedValue, Importance};
use coterie_executor::metadata::configured::Configured;
use coterie_executor::node::Node;
use coterie_feeds::regions::control;
use coterie_protocol::NodeId;
use xxhash_rust::xxh3::xxh3_64;

use super::agreed::entry_name;
use super::history::{Digest, Edit, History};
use super::item::{Item, Part, all_items, all_stated, by_user, merged, revokes};
use crate::acl;

/// The cluster's history of its members' files. A node that has always been alone stores no commands, and so needs one only
/// beside the users of a primary.
pub(crate) const FILE_HISTORY: AgreedValue<History<Item>> = AgreedValue {
    name: "file-history",
    importance: Importance::Expendable,
    if_damaged: "It is ignored",
    predates_checksum: false,
    side_file: None,
    encode,
    decode: |bytes| postcard::from_bytes(bytes).ok(),
    current: stored_history,
    // The edits themselves are further entries of the same amendment.
    apply: |_, _| (),
};

/// The items whose value in the node's files stands for a command, so that it is no edit.
#[derive(Default)]
struct Saved(Mutex<BTreeSet<Item>>);

fn saved_items(node: &Node) -> &Mutex<BTreeSet<Item>> {
    &node.extensions.get::<Saved>().0
}

pub(super) fn stored_history(node: &Node) -> History<Item> {
    let common = node.agreed.in_force();
    let entry = common.get(Topic::Setting, FILE_HISTORY.name.as_bytes());
    entry.and_then(FILE_HISTORY.decode).unwrap_or_default()
}

/// Returns the node's present settings and users.
pub(crate) fn present(node: &Node) -> Configured {
    let users = node.acl.users().into_iter();
    Configured {
        config: Config::clone(&node.config.load()),
        users: users.map(|(name, it)| (name, User::clone(&it))).collect(),
    }
}

/// Returns what the node's files said when it last read or wrote them.
pub fn files(node: &Node) -> Configured {
    let files = node.configured.lock().clone();
    files.unwrap_or_else(|| present(node))
}

/// Takes the new contents of a running node's files. `saved` has the values in force if a command has just written or loaded
/// them. Blocks on the disk.
pub(crate) fn note_files(node: &Node, next: Configured, saved: Option<Configured>) {
    let base = files(node);
    let is_saved =
        |item: &Item| (saved.as_ref()).is_some_and(|it| item.text(it) == item.text(&next));
    let items = BTreeSet::from_iter(all_items(&base).chain(all_items(&next)));
    let (saved, mut edited): (Vec<_>, Vec<_>) = items.into_iter().partition(is_saved);
    edited.retain(|it| it.text(&base) != it.text(&next));
    if !node.region.is_read_only() {
        apply_to_own_users(node, &next, &edited);
    }
    let mut all_saved = saved_items(node).lock();
    all_saved.retain(|it| edited.binary_search(it).is_err());
    all_saved.extend(saved);
    drop(all_saved);
    *node.configured.lock() = Some(next);
    anticipate(node);
    node.file_reports().due.notify_one();
    report_alone(node);
}

/// Puts the edits of users that the next report will make in force on this node, which may have no majority to report to.
/// Blocks on the disk.
pub fn anticipate(node: &Node) {
    if !node.agreed.is_begun() || node.region.is_read_only() {
        return;
    }
    let (files, (_, items)) = (files(node), draft_with(node, |_| false));
    merge_here(node, &files, &items, |_| true);
}

/// Gives parts of this node's users and roles their values in the files, all in one step.
fn merge_here(node: &Node, files: &Configured, items: &[Item], takes: impl Fn(&[u8]) -> bool) {
    let draft = |present: &Directory| {
        let edited = by_user(items).into_iter().filter(|(key, _)| takes(key));
        let changes = edited.map(|(key, parts)| {
            let user = present.get(Principal::of_key(key));
            let user = merged(user.as_deref(), files.users.get(key), &parts);
            (key.to_vec(), user)
        });
        Ok(changes.collect())
    };
    let Ok(()) = acl::change_users::<Infallible>(node, draft);
}

/// Compares a starting member's files with the entries that it had when it stopped. It may have saved them while it had no
/// majority to report to, and they must not undo the commands that it has missed since.
pub fn note_stored(node: &Node, stored: &Common) {
    let (files, nothing, mut saved) = (files(node), Common::default(), BTreeSet::new());
    for (name, value) in stored.since(&nothing, Topic::User) {
        let user = acl::agreed::decode(node, name, value);
        let changed = Part::changed(user.as_ref(), files.users.get(name));
        let equal = Part::ALL.into_iter().filter(|it| !changed.contains(it));
        saved.extend(equal.map(|part| Item::User(name.to_vec(), part)));
    }
    for (name, value) in stored.since(&nothing, Topic::Setting) {
        let equal = entry_name(name).filter(|name| files.config.entry(name) == value);
        saved.extend(equal.map(|name| Item::Setting(name.to_owned())));
    }
    *saved_items(node).lock() = saved;
}

/// Gives parts of users their values in the files, unless the cluster has an entry for the user. Blocks on the disk.
pub(super) fn apply_to_own_users(node: &Node, files: &Configured, items: &[Item]) {
    merge_here(node, files, items, |key| {
        // The consensus knows of an entry that is being put in force at this moment.
        let has = |common: &Common| common.get(Topic::User, key).is_some();
        let is_agreed = has(&node.agreed.in_force())
            || node
                .cluster()
                .is_some_and(|it| has(&it.agreed_topology().common));
        !is_agreed
    });
    if !items.is_empty()
        && let Err(error) = control::users::refresh(node)
    {
        tracing::error!(%error, "could not save the users, so the next start has those of the former primary again");
    }
}

/// Returns the entries that give items their values in the files.
pub(super) fn entries(node: &Node, files: &Configured, items: &[Item]) -> Entries {
    let mut entries = Entries::new();
    for item in items {
        if let Item::Setting(name) = item
            && files.config.text(name).is_some()
        {
            entries.insert(
                (Topic::Setting, name.clone().into()),
                files.config.entry(name),
            );
        }
    }
    for (name, parts) in by_user(items) {
        let user = node.acl.rules_of(name);
        entries.extend([
            match merged(user.as_deref(), files.users.get(name), &parts) {
                Some(user) => acl::agreed::entry(name, &user, b""),
                None => acl::agreed::deletion(name),
            },
        ]);
    }
    entries
}

/// Returns whether the node's files differ from those that it has last reported.
pub fn is_edited(node: &Node) -> bool {
    stored_history(node).is_edited(own_id(node.engine.log().id()), &all_stated(&files(node)))
}

/// Reports the node's files to its cluster, if that changes anything.
pub async fn report(node: &Node) -> CommandResult {
    if !node.agreed.is_begun() || draft(node).0.is_empty() {
        return Ok(());
    }
    let effective = agree_for_node(node, |node| Ok(draft(node))).await?;
    if !effective.is_empty() {
        let names = Vec::from_iter(effective.iter().map(Item::to_string)).join(", ");
        let event = Event::new(
            Kind::Settings,
            "edits of this node's configuration have taken effect",
        );
        node.audit
            .record(event.because(printable(names.split(' ').map(str::as_bytes))));
    }
    Ok(())
}

/// Lets edits replace the users that a standalone server has kept from its former primary. Blocks on the disk.
pub fn report_alone(node: &Node) {
    if !control::users::are_stored(node) {
        return;
    }
    let (own, files) = (own_id(node.engine.log().id()), files(node));
    let stored = FILE_HISTORY.read(&node.config.load_full().dir);
    let stored = stored.ok().flatten().unwrap_or_default();
    let mut history = stored.clone();
    let items = history.report(
        own,
        &all_stated(&files),
        &[own].into(),
        |_| false,
        |_| Edit::Other,
        |_| false,
    );
    if !node.region.is_read_only() {
        apply_to_own_users(node, &files, &items);
    }
    if history != stored
        && let Err(error) = FILE_HISTORY.save(node, history)
    {
        tracing::error!(%error, "could not write the file '{}', by which edits of users are noticed", FILE_HISTORY.name);
    }
}

/// Drafts a report. Returns the items that it changes, too.
fn draft(node: &Node) -> (Entries, Vec<Item>) {
    let view = ClusterView::of(node);
    draft_with(node, |id| view.peer(id).liveness == Liveness::Down)
}

fn draft_with(node: &Node, is_down: impl Fn(NodeId) -> bool + Copy) -> (Entries, Vec<Item>) {
    let own = own_id(node.engine.log().id());
    let topology = node.cluster().map(|it| it.agreed_topology());
    let Some(topology) = topology.filter(|it| it.members.contains_key(&own)) else {
        return Default::default();
    };
    let (files, mut history) = (files(node), history(node));
    // The start of this node is about to fail, and other members might not read the entries.
    if acl::check_version(node, &files.users).is_err() {
        return Default::default();
    }
    let saved = saved_items(node).lock().clone();
    let (stated, members) = (
        all_stated(&files),
        topology.members.keys().copied().collect(),
    );
    let kind = |item: &Item| match item {
        _ if saved.contains(item) => Edit::Saved,
        // Like any other permission, a role must outlast the edits that take it from its users.
        Item::User(name, _) if Principal::of_key(name).is_role() => Edit::Other,
        Item::User(name, part) => {
            let user = node.acl.rules_of(name);
            match revokes(user.as_deref(), files.users.get(name), *part) {
                true => Edit::Revocation,
                false => Edit::Other,
            }
        }
        Item::Setting(_) => Edit::Other,
    };
    let mut unhindered = history.clone();
    unhindered.report(own, &stated, &members, is_down, kind, |_| false);
    // A user's first entry takes all parts from this node, also an old password or a `nopass` that others have yet to confirm.
    let must_wait = |item: &Item| match item {
        Item::User(name, _) if node.agreed.in_force().get(Topic::User, name).is_none() => {
            Item::of_user(name)
                .iter()
                .any(|it| unhindered.differs(it, own))
        }
        _ => false,
    };
    let mut items = history.report(own, &stated, &members, is_down, kind, must_wait);
    // A standby has the users of its primary.
    items.retain(|it| matches!(it, Item::Setting(_)) || !node.region.is_read_only());
    let mut entries = entries(node, &files, &items);
    acl::agreed::add_roles(node, &node.agreed.in_force(), &mut entries);
    add_history(node, history, &mut entries);
    (entries, items)
}

/// Returns the history. It begins anew after a command that 0.1.11 has executed, whose order among the edits is unknown.
fn history(node: &Node) -> History<Item> {
    let history = stored_history(node);
    match history.entries {
        Some(digest) if digest != digest_of_entries(node) => History::default(),
        _ => history,
    }
}

/// Adds the history to a draft, if it has changed.
fn add_history(node: &Node, mut history: History<Item>, entries: &mut Entries) {
    history.entries = None;
    if history != stored_history(node) {
        entries.extend(FILE_HISTORY.entry(&history));
    }
}

/// Returns a digest of the agreed users and settings.
fn digest_of_entries(node: &Node) -> Digest {
    let (common, nothing, mut all) = (node.agreed.in_force(), Common::default(), BTreeMap::new());
    for topic in [Topic::User, Topic::Setting] {
        all.extend(
            common
                .since(&nothing, topic)
                .map(|(name, value)| ((topic, name), value)),
        );
    }
    all.retain(|(topic, name), _| {
        *topic == Topic::User || *topic == Topic::Setting && entry_name(name).is_some()
    });
    xxh3_64(&encode(&all)).to_le_bytes()
}

/// Adds to the draft of a command that it supersedes the edits that still wait for some members.
pub(crate) fn note_command(node: &Node, entries: &mut Entries) {
    let mut history = history(node);
    for ((topic, name), value) in &*entries {
        match topic {
            Topic::Setting => history.command(&Item::Setting(String::from_utf8_lossy(name).into())),
            Topic::User => {
                let user = node.acl.rules_of(name);
                let parts = Part::changed(
                    user.as_deref(),
                    acl::agreed::decode(node, name, value).as_ref(),
                );
                // A command that changes nothing confirms the whole user.
                for part in Part::ALL
                    .into_iter()
                    .filter(|it| parts.is_empty() || parts.contains(it))
                {
                    history.command(&Item::User(name.clone(), part));
                }
            }
            Topic::Library => {}
        }
    }
    add_history(node, history, entries);
}
