//! Restores some keys into a cluster that is in use, and touches nothing else.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::time::UNIX_EPOCH;

use clap::Args;
use coterie_protocol::DatabaseId;

use super::chain::{Chain, each_partition, visit};
use super::destination::Destination;
use super::error::BackupError;
use super::restore::{Restored, warn_of_split};
use crate::client::Target;
use crate::output::escaped;

/// Options that choose keys.
#[derive(Args)]
#[group(conflicts_with_all = ["users", "no_policies", "no_settings"])]
#[command(group(clap::ArgGroup::new("only").multiple(true)))]
pub struct Subset {
    /// Restore only this key, replacing it in a target that may be in use; can be repeated
    #[arg(long, value_name = "KEY", group = "only")]
    only_key: Vec<OsString>,
    /// The same for all keys of the backup that begin with this text, which is no pattern
    #[arg(long, value_name = "PREFIX", group = "only")]
    only_prefix: Vec<OsString>,
    /// Database of those keys, if it is not 0
    #[arg(long, value_name = "NUMBER", requires = "only")]
    database: Option<u16>,
}

/// A key or a prefix, and whether it has matched a key that was restored.
struct Wanted<'a> {
    text: &'a [u8],
    is_prefix: bool,
    is_found: bool,
}

impl Wanted<'_> {
    fn matches(&self, key: &[u8]) -> bool {
        key == self.text || self.is_prefix && key.starts_with(self.text)
    }
}

impl Subset {
    pub fn is_chosen(&self) -> bool {
        !self.only_key.is_empty() || !self.only_prefix.is_empty()
    }

    fn wanted(&self) -> Vec<Wanted<'_>> {
        let keys = self.only_key.iter().map(|it| (it, false));
        let all = keys.chain(self.only_prefix.iter().map(|it| (it, true)));
        all.map(|(text, is_prefix)| Wanted {
            text: text.as_bytes(),
            is_prefix,
            is_found: false,
        })
        .collect()
    }

    pub fn restore(
        &self,
        target: &Target,
        chain: &Chain,
        until_ms: Option<u64>,
    ) -> Result<Restored, BackupError> {
        let mut destination = Destination::find_live(target)?;
        // Whether a transaction on these keys was committed may show only in other partitions.
        let (_, cut) = chain.check(until_ms)?;
        let may_split = warn_of_split(chain, until_ms, &cut);
        let database = DatabaseId(self.database.unwrap_or_default());
        let (mut wanted, mut keys, mut expired) = (self.wanted(), 0, 0);
        let written = each_partition(
            "partitions written",
            chain.partitions(),
            |partition, progress| {
                let rebuilt = chain.rebuild(partition, until_ms, Some(&cut), progress)?;
                visit(&rebuilt, |own, entry| {
                    if own != database || !wanted.iter().any(|it| it.matches(entry.key())) {
                        return Ok(());
                    }
                    // Restoring it would only delete the key that has its name now.
                    let now_ms = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
                    if entry.is_expired(now_ms) || entry.is_lapsed(now_ms) {
                        expired += 1;
                        return Ok(());
                    }
                    wanted
                        .iter_mut()
                        .for_each(|it| it.is_found |= it.matches(entry.key()));
                    keys += 1;
                    destination.add_entry(database, entry, progress)
                })?;
                destination.flush()
            },
        );
        written.map_err(|error| BackupError::SubsetGivenUp(error.into()))?;
        if expired > 0 {
            eprintln!("{expired} of the keys have expired since, and are not restored.");
        }
        wanted.retain(|it| !it.is_found);
        for it in &wanted {
            eprintln!("Nothing was restored for \"{}\".", escaped(it.text));
        }
        match keys {
            0 => Err(BackupError::NoSuchKeys(database.0)),
            _ => Ok(Restored {
                keys,
                is_doubtful: may_split || !wanted.is_empty(),
                ..Restored::default()
            }),
        }
    }
}
