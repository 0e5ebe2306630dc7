//! Reads the masters of a Redis Cluster and their slots from the text of `CLUSTER NODES`.

use coterie_config::Address;

/// Runs of slots, each from its first to its last, in ascending order.
pub(super) type Slots = Vec<(u16, u16)>;

/// A Redis Cluster as one of its nodes sees it.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(super) struct Shards {
    /// The masters that have slots, in the order of those.
    pub(super) masters: Vec<(Slots, Address)>,
    /// All nodes.
    pub(super) nodes: Vec<Address>,
    /// Whether the node that was asked takes or gives a slot.
    pub(super) is_moving: bool,
}

impl Shards {
    /// Reads the text of the node at `asked`, which may not know its own address.
    pub(super) fn read(text: &str, asked: &Address) -> Shards {
        let mut shards = Shards::default();
        for line in text.lines() {
            let words: Vec<&str> = line.split(' ').collect();
            let [_, address, flags, _, _, _, _, _, slots @ ..] = &words[..] else {
                continue;
            };
            let has = |flag| flags.split(',').any(|it| it == flag);
            let address = address.split('@').next().and_then(|it| it.rsplit_once(':'));
            let address = address.and_then(|(host, port)| Address::read(host, port));
            let Some(address) = address.or_else(|| has("myself").then(|| asked.clone())) else {
                continue;
            };
            shards.is_moving |= slots.iter().any(|word| word.starts_with('['));
            let slots: Slots = slots.iter().copied().filter_map(run_of_slots).collect();
            if has("master") && !slots.is_empty() {
                shards.masters.push((slots, address.clone()));
            }
            shards.nodes.push(address);
        }
        shards.masters.sort_by(|a, b| a.0.cmp(&b.0));
        shards
    }

    /// Returns the number of slots that have a master.
    pub(super) fn served(&self) -> usize {
        let runs = self.masters.iter().flat_map(|(slots, _)| slots);
        runs.map(|&(first, last)| (first..=last).len()).sum()
    }

    /// Returns whether the slots are divided in the same way, whichever nodes have them.
    pub(super) fn is_divided_as(&self, other: &Shards) -> bool {
        let theirs = other.masters.iter().map(|(slots, _)| slots);
        self.masters.iter().map(|(slots, _)| slots).eq(theirs)
    }
}

fn run_of_slots(word: &str) -> Option<(u16, u16)> {
    let (first, last) = word.split_once('-').unwrap_or((word, word));
    first.parse().ok().zip(last.parse().ok())
}
