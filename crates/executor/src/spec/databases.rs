//! The databases for which a request needs permission.
//!
//! This is stricter than Valkey 9.1.0. Of the commands on all databases, that checks only `FLUSHALL`. It checks neither the
//! `CLUSTER` commands nor the source of `MOVE` and `COPY`.

use coterie_protocol::{DatabaseId, Request};

use super::{Categories, CommandSpec, Flags};

/// The databases that a command uses.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Databases {
    /// Unspecified. It uses the selected one if it has keys or works on data, and otherwise none.
    Unsaid,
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

impl CommandSpec {
    /// Returns whether it has keys, or works on data without naming them.
    pub fn uses_data(&self) -> bool {
        !self.key_specs.is_empty() && !self.flags.contains(Flags::PUBSUB)
            || self.flags.intersects(Flags::READONLY | Flags::WRITE)
            || self.categories.contains(Categories::KEYSPACE)
    }

    /// Returns the databases of a request, each with the place of the argument that names it, or else 0. A word that names
    /// none of the server's `count` databases is left for the command to refuse.
    pub(crate) fn databases_of(
        &self,
        request: Request<'_>,
        selected: DatabaseId,
        count: u32,
    ) -> Vec<(usize, u32)> {
        let named = |place| Some((place, number(request.get(place)?, count)?));
        let own = std::iter::once((0, u32::from(selected.0)));
        match self.databases {
            Databases::Unsaid if !self.uses_data() => Vec::new(),
            Databases::Unsaid | Databases::Selected => own.collect(),
            Databases::Selects => named(1).into_iter().collect(),
            Databases::Swaps => (1..=2).filter_map(named).collect(),
            Databases::Moves => own.chain(named(2)).collect(),
            Databases::Copies => {
                let follows_db = |it: &usize| request.arg(it - 1).eq_ignore_ascii_case(b"db");
                let places = (4..request.len()).filter(follows_db);
                own.chain(places.filter_map(named)).collect()
            }
            Databases::Configures if let Some(one) = named(2) => vec![one],
            Databases::Configures | Databases::All => (0..count).map(|it| (0, it)).collect(),
        }
    }
}

/// Takes every spelling that a command might, such as `+1`.
fn number(word: &[u8], count: u32) -> Option<u32> {
    let number = str::from_utf8(word).ok()?.parse::<i64>().ok()?;
    u32::try_from(number).ok().filter(|it| *it < count)
}
