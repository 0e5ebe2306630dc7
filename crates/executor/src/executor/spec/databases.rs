//! The databases for which a request needs permission.
//!
//! [`CommandSpec`] is released and can get no further field, so the commands whose flags don't tell are named here.

use coterie_protocol::{DatabaseId, Request};

use super::{Categories, CommandSpec, Flags};

/// The databases that a command uses.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reach {
    None,
    Selected,
    /// The one that its argument selects.
    Selects,
    /// Those that its first two arguments name.
    Swaps,
    /// The selected one, and the one that its second argument names.
    Moves,
    /// The selected one, and those that its option `DB` names.
    Copies,
    /// The one that the argument of its subcommand names; all for any other word.
    Configures,
    All,
}

impl Reach {
    pub fn of(spec: &CommandSpec) -> Reach {
        let is_about_keys = !spec.key_specs.is_empty() && !spec.flags.contains(Flags::PUBSUB);
        let uses_data = spec.flags.intersects(Flags::READONLY | Flags::WRITE)
            || spec.categories.contains(Categories::KEYSPACE);
        match spec.name {
            "select" => Reach::Selects,
            "swapdb" => Reach::Swaps,
            "move" => Reach::Moves,
            "copy" => Reach::Copies,
            "coterie.policy|set" => Reach::Configures,
            "cluster|countkeysinslot" | "cluster|getkeysinslot" | "cluster|slot-stats" => {
                Reach::Selected
            }
            // These can replace or copy all data.
            "flushall" | "debug" | "replicaof" | "slaveof" | "sync" | "psync" => Reach::All,
            // These show the keys and values in other clients' requests.
            "monitor" | "slowlog|get" | "commandlog|get" | "hotkeys|get" => Reach::All,
            name if name.starts_with("coterie.") && spec.flags.contains(Flags::ADMIN) => Reach::All,
            _ if is_about_keys || uses_data => Reach::Selected,
            _ => Reach::None,
        }
    }

    /// Returns the databases of a request, each with the place of the argument that names it, or else 0. A word that names
    /// none of the server's `count` databases is left for the command to refuse.
    pub fn databases(
        self,
        request: Request<'_>,
        selected: DatabaseId,
        count: u32,
    ) -> Vec<(usize, u32)> {
        let named = |place| Some((place, number(request.get(place)?, count)?));
        let own = std::iter::once((0, u32::from(selected.0)));
        match self {
            Reach::None => Vec::new(),
            Reach::Selected => own.collect(),
            Reach::Selects => named(1).into_iter().collect(),
            Reach::Swaps => (1..=2).filter_map(named).collect(),
            Reach::Moves => own.chain(named(2)).collect(),
            Reach::Copies => {
                let follows_db = |it: &usize| request.arg(it - 1).eq_ignore_ascii_case(b"db");
                let places = (4..request.len()).filter(follows_db);
                own.chain(places.filter_map(named)).collect()
            }
            Reach::Configures if let Some(one) = named(2) => vec![one],
            Reach::Configures | Reach::All => (0..count).map(|it| (0, it)).collect(),
        }
    }
}

/// Takes every spelling that a command might, such as `+1`.
fn number(word: &[u8], count: u32) -> Option<u32> {
    let number = str::from_utf8(word).ok()?.parse::<i64>().ok()?;
    u32::try_from(number).ok().filter(|it| *it < count)
}
