//! The rule that orders edits of the members' files and commands, without I/O or clocks.
//!
//! Each member reports what its files say. An edit counts once, when the first member reports it. A value that the files
//! have had before can't be told from an old file, so it waits until all running members report it. A removal can't be told
//! from a missing file, and waits for all members. A revocation never waits.

use std::collections::{BTreeMap, BTreeSet};

use coterie_protocol::NodeId;
use serde::{Deserialize, Serialize};

/// A fingerprint of a value.
pub type Digest = [u8; 8];
/// The value that files state for an item, if any.
type Stated = Option<Digest>;

/// The values that the members' files have had, by item. It is stored, so its fields can't change.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct History<Item: Ord> {
    /// The members that have reported.
    members: BTreeSet<NodeId>,
    records: BTreeMap<Item, Record>,
    /// Stored while an upgrade from 0.1.11 was held: a digest of the agreed users and settings, which reveals its commands.
    pub entries: Option<Digest>,
}

#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
struct Record {
    /// The value of the last edit, or else of the first report.
    latest: Stated,
    /// The values that edits have replaced.
    earlier: BTreeSet<Digest>,
    /// The members whose files don't have `latest`.
    differing: BTreeMap<NodeId, Stated>,
    /// The edits that wait for further members.
    pending: BTreeMap<Stated, Pending>,
}

#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
enum Pending {
    Current,
    /// A command came after the first member's report.
    Superseded,
}

/// The kind of change by which a member's value of an item differs from its last report.
#[derive(Clone, Copy, PartialEq)]
pub enum Edit {
    /// The server has written it itself, so it stands for a command that has had its effect.
    Saved,
    /// It only shuts somebody out, which is the safe mistake if the file is an old one.
    Revocation,
    Other,
}

impl<Item: Ord> Default for History<Item> {
    fn default() -> Self {
        History {
            members: BTreeSet::new(),
            records: BTreeMap::new(),
            entries: None,
        }
    }
}

impl<Item: Ord + Clone> History<Item> {
    /// Notes the files of `node`, which is one of `members`. Returns the items whose value in these files takes effect now.
    /// An edit for which `must_wait` holds is not used up, and takes effect with a later report.
    pub fn report(
        &mut self,
        node: NodeId,
        files: &BTreeMap<Item, Digest>,
        members: &BTreeSet<NodeId>,
        is_down: impl Fn(NodeId) -> bool,
        kind: impl Fn(&Item) -> Edit,
        must_wait: impl Fn(&Item) -> bool,
    ) -> Vec<Item> {
        let is_first = self.members.is_empty();
        let is_known = !self.members.insert(node);
        self.members.retain(|id| members.contains(id));
        for (item, value) in files {
            let latest = is_first.then_some(*value);
            self.records.entry(item.clone()).or_insert(Record {
                latest,
                ..Record::default()
            });
        }
        let mut effective = Vec::new();
        for (item, record) in &mut self.records {
            let (before, value) = (record.of(node), files.get(item).copied());
            let is_edit = is_known && value != before;
            let is_new = value.is_some_and(|it| !record.earlier.contains(&it));
            record.earlier.extend(before.filter(|_| is_edit));
            record.differing.insert(node, value);
            // The files of a new member may be of any age, so they never take effect by themselves.
            let edit = is_edit.then(|| kind(item));
            if edit == Some(Edit::Saved) {
                record.pending.insert(value, Pending::Superseded);
            } else if edit == Some(Edit::Revocation) {
                record.pending.insert(value, Pending::Current);
            } else if is_edit || !is_known && is_new {
                record.pending.entry(value).or_insert(Pending::Current);
            }
            record.prune(members);
            let is_return = value.is_some() && !is_new;
            let is_confirmed = members.iter().all(|id| {
                self.members.contains(id) && record.of(*id) == value || is_return && is_down(*id)
            });
            if (is_edit && is_new || edit == Some(Edit::Revocation) || is_confirmed)
                && let Some(&pending) = record.pending.get(&value)
                && (pending == Pending::Superseded || !must_wait(item))
            {
                record.advance(value, &self.members);
                match pending {
                    Pending::Current => effective.push(item.clone()),
                    // The other members' files are older than the command, even if this one returns to them.
                    Pending::Superseded => record
                        .pending
                        .extend(record.differing.values().map(|it| (*it, pending))),
                }
            }
        }
        effective
    }

    /// Notes a command, which is later than all edits that members have reported.
    pub fn command(&mut self, item: &Item) {
        if let Some(record) = self.records.get_mut(item) {
            record
                .pending
                .values_mut()
                .for_each(|it| *it = Pending::Superseded);
        }
    }

    /// Returns whether a member has reported other files than these.
    pub fn is_edited(&self, node: NodeId, files: &BTreeMap<Item, Digest>) -> bool {
        let reported = self
            .records
            .iter()
            .filter_map(|(item, it)| Some((item, it.of(node)?)));
        self.members.contains(&node) && reported.ne(files.iter().map(|(item, it)| (item, *it)))
    }

    /// Returns whether a value is that of the last edit.
    pub(crate) fn is_latest(&self, item: &Item, value: Stated) -> bool {
        self.records.get(item).is_some_and(|it| it.latest == value)
    }

    /// Returns whether a member's files have another value than that of the last edit.
    pub fn differs(&self, item: &Item, node: NodeId) -> bool {
        self.records
            .get(item)
            .is_some_and(|it| it.differing.contains_key(&node))
    }

    /// Returns whether another member's files have a later value than this one.
    pub fn is_outdated(&self, item: &Item, value: Stated) -> bool {
        self.records.get(item).is_some_and(|it| {
            it.latest != value
                && !it.pending.contains_key(&value)
                && it.differing.len() < self.members.len()
        })
    }
}

impl Record {
    fn of(&self, node: NodeId) -> Stated {
        self.differing.get(&node).copied().unwrap_or(self.latest)
    }

    /// Makes a value the latest. Edits that still wait came before it.
    fn advance(&mut self, value: Stated, members: &BTreeSet<NodeId>) {
        self.differing = members.iter().map(|id| (*id, self.of(*id))).collect();
        self.earlier.extend(self.latest);
        self.latest = value;
        self.pending.clear();
        self.prune(members);
    }

    /// Drops former members, and edits that no member has any more.
    fn prune(&mut self, members: &BTreeSet<NodeId>) {
        self.differing
            .retain(|id, it| members.contains(id) && *it != self.latest);
        self.pending
            .retain(|value, _| self.differing.values().any(|it| it == value));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs steps on the members 1 to 3. `1a` is a report of the value `a`, `1-` of none, and `1as` of a saved one. It ends in
    /// `!` if it must take effect, and in `w` if it has to wait. `1ar` is a revocation. `c` is a command, `+4` adds a member, `-4`
    /// removes it and `~3` takes one down.
    fn run(steps: &str) {
        let id = |digit: u8| NodeId([digit; 20]);
        let (mut history, mut members) = (History::default(), BTreeSet::from(b"123".map(id)));
        let mut down = BTreeSet::new();
        for (index, step) in steps.split(' ').enumerate() {
            match *step.as_bytes() {
                [b'+', node] => assert!(members.insert(id(node))),
                [b'-', node] => assert!(members.remove(&id(node))),
                [b'~', node] => assert!(down.insert(id(node))),
                [node, value, ..] => {
                    let files = BTreeMap::from_iter((value != b'-').then_some(('x', [value; 8])));
                    let waits = |_: &char| step.ends_with('w');
                    let is_down = |it| down.contains(&it);
                    let kind = |_: &char| match step.as_bytes().get(2) {
                        Some(b's') => Edit::Saved,
                        Some(b'r') => Edit::Revocation,
                        _ => Edit::Other,
                    };
                    let effective =
                        history.report(id(node), &files, &members, is_down, kind, waits);
                    assert_eq!(
                        effective == ['x'],
                        step.ends_with('!'),
                        "step {index} of {steps}"
                    );
                    let once = history.clone();
                    assert!(
                        history
                            .report(id(node), &files, &members, is_down, kind, waits)
                            .is_empty()
                    );
                    assert!(history == once && !history.is_edited(id(node), &files));
                }
                _ => history.command(&'x'),
            }
        }
    }

    #[test]
    fn an_edit_counts_once() {
        run("1a 2a 3a c 1a 1b! c 2b 3b");
        run("1- 2- 3- c 2a! 1a 3a");
    }

    #[test]
    fn first_reports_keep_the_commands_from_before_an_upgrade() {
        run("c 1a 2a 3a 3b!");
        run("c 1a 2b 3-");
    }

    #[test]
    fn an_old_file_undoes_nothing() {
        run("1a 2a 3a 1b! 2b 3a 3b 3a 2a 3- 3b");
        run("1a 2a 3a 1b! 1d! 3b 2b");
        run("1a 2a 3a 1b! -1 +4 4a 2a 3a");
        run("1a 2- 3- -1 2- 3-");
    }

    #[test]
    fn a_rollback_or_removal_needs_all_members() {
        run("1a 2a 3a 1b! 2b 3b c 1a 2a 3a! 1- 2- 3-!");
        run("1a 2a 3a 1b! 1a!");
        run("1a 2a 3a 1- 2- -3 1-!");
        run("1a 2a 1- 2- 3-!");
        run("-2 -3 1a 1b! 1a! 1-!");
    }

    #[test]
    fn a_member_that_is_down_delays_a_removal_but_no_rollback() {
        run("1a 2a 3a 1b! 2b 3b ~3 1a 2a! 3b");
        run("1a 2a 3a ~3 1- 2-");
    }

    #[test]
    fn a_revocation_counts_at_once_and_only_once() {
        run("1a 2a 3a 1-r! c 2-r 3a 3-r");
        run("1a 2a 3a 1b! 2b 3b 1ar! 2b");
        run("1- 2- 3- c 1bs 1-r!");
        run("1a 2a 3a 1-r! 1a!");
        run("1a 2a 3a +4 4-r");
    }

    #[test]
    fn a_command_during_a_rollback_stays() {
        run("1a 2a 3a 1b! 2b 3b 1a c 2a 3a 1b 2b 3b!");
        run("1a 2a 3a 1- c 1a 1- 2- 3-!");
    }

    #[test]
    fn new_members_bring_a_value_once_others_confirm_it() {
        run("1a 2a 3a -1 +4 4b 2b!");
        run("1a 2a 3a -1 +4 4b c 2b 3b");
        run("1a 2a 3a +4 4b +5 5b -1 -2 4b -3 4b!");
    }

    #[test]
    fn an_edit_that_has_to_wait_is_not_used_up() {
        run("1a 2a 3a 1bw 2b! 3b");
        run("1a 2a 3a 1bw 2bw 3bw 1b! 2b");
        run("1a 2a 3a 1bw 2bw 3bw c 1b");
    }

    #[test]
    fn a_saved_value_is_no_edit() {
        run("1- 2- 3- c 1bs 1- 2- 3-");
        run("1a 2a 3a c 1bs c 1b 2b 3b 1as 2a 3a");
    }
}
