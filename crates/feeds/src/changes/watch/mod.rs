//! Watches: the feed of one database as events, within a user's permissions. `docs/guides/watch.md` describes them.
//!
//! A snapshot restarts with a reset if, within a large key, the watch changes its stream, node or leader, its database is flushed
//! or swapped, or the key's changes take over half of `max-working-memory`.

mod access;
mod effects;
mod items;
pub(super) mod kept;
pub mod poll;

use std::sync::Arc;
use std::time::Duration;

use coterie_base::offload::offload;
use coterie_config::acl::Account;
use coterie_executor::CommandError;
use coterie_executor::clients::{Charge, Client};
use coterie_executor::node::Node;
use coterie_protocol::DatabaseId;
use coterie_protocol::watch::{NOW, Page, SNAPSHOT};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{ChangesError, Cursor, Keys, Scope, Start, Subscription, Token};
use access::Readable;
pub use access::{COMMAND, admit_key};
pub(crate) use items::for_each_event;
use items::{Converted, Pending};
pub use kept::hand_over;

/// Interval at which an idle watch gets a new cursor, and its permissions are checked.
pub const HEARTBEAT: Duration = Duration::from_secs(5);
/// Largest batch that is converted on the caller's thread.
const INLINE_BYTES: usize = 16 << 10;
/// The bits of a cursor's label that don't depend on permissions.
const SELECTION_BITS: u32 = 0xff;
/// A cursor may end with this and a tag, which tells its page from others with the same token.
const TAG_SEPARATOR: char = '.';

/// The keys that a client asks for, and its user.
#[derive(Clone)]
pub struct Selection {
    pub database: DatabaseId,
    pub keys: Keys,
    /// `None` for a client that may do everything.
    pub account: Option<Arc<Account>>,
}

impl Selection {
    /// Identifies the keys whose events have led to a cursor.
    fn label(&self, readable: &Readable) -> u32 {
        let (is_one, name): (bool, &[u8]) = match &self.keys {
            Keys::All => (false, b""),
            Keys::Prefix(prefix) => (false, prefix),
            Keys::One(key) => (true, key),
        };
        let asked = xxh3_64_with_seed(name, 2 * u64::from(self.database.0) + u64::from(is_one));
        let allowed = xxh3_64_with_seed(&readable.rules(), asked);
        (asked as u32 & SELECTION_BITS) | (allowed as u32 & !SELECTION_BITS)
    }

    fn is(&self, other: &Selection) -> bool {
        let account = |it: &Selection| it.account.as_ref().map(Arc::as_ptr);
        (self.database, &self.keys, account(self)) == (other.database, &other.keys, account(other))
    }

    fn scope(&self) -> Scope {
        Scope {
            database: Some(self.database),
            keys: self.keys.clone(),
            ..Scope::default()
        }
    }
}

/// Reads the feed only on demand, so a slow client holds at most one batch and one page.
pub struct Watcher {
    node: Arc<Node>,
    selection: Selection,
    subscription: Subscription,
    label: u32,
    /// The number of partitions that may have its keys.
    partitions: usize,
    unconverted: Option<Pending>,
    is_caught_up: bool,
    /// The memory of `unconverted`, and of its sources on any node.
    charge: Charge,
}

impl Watcher {
    /// Begins at `now`, at `snapshot`, or after a cursor.
    pub async fn open(
        node: &Arc<Node>,
        selection: Selection,
        cursor: &[u8],
    ) -> Result<Watcher, CommandError> {
        let mut label = selection.label(&Readable::of(node, &selection)?);
        let start = match str::from_utf8(cursor).unwrap_or_default() {
            word if word.eq_ignore_ascii_case(NOW) => Start::Now,
            word if word.eq_ignore_ascii_case(SNAPSHOT) => Start::Snapshot,
            text => {
                let text = text.split_once(TAG_SEPARATOR).map_or(text, |it| it.0);
                let token: Token = text.parse().map_err(refusal)?;
                if token.label() & SELECTION_BITS != label & SELECTION_BITS {
                    return Err(CommandError::line(
                        "ERR This cursor belongs to a watch of other keys or another database. Begin with 'snapshot' or 'now'.",
                    ));
                }
                label = token.label();
                Start::Token(token)
            }
        };
        let subscription = Subscription::open(node, selection.scope(), start, HEARTBEAT).await;
        Ok(Watcher {
            node: node.clone(),
            subscription: subscription.map_err(refusal)?,
            label,
            partitions: selection.scope().partitions(node.engine.store()).len(),
            selection,
            unconverted: None,
            is_caught_up: false,
            charge: Charge::default(),
        })
    }

    /// Has its memory count against a client's from now on.
    pub fn charge_to(&mut self, client: &Arc<Client>) {
        self.charge = Charge::new(client, self.charge.bytes());
    }

    fn update_charge(&mut self) {
        let unconverted = self
            .unconverted
            .as_ref()
            .map_or(0, |it| it.batch.items.len());
        self.charge
            .set(unconverted + self.subscription.held_bytes());
    }

    /// Returns the next page, which may have no events. The watcher must be dropped if this fails or is cancelled.
    pub async fn next(&mut self) -> Result<Page, CommandError> {
        loop {
            self.wait().await?;
            let readable = self.check_permissions()?;
            let Some(pending) = self.unconverted.take() else {
                continue;
            };
            let (is_complete, layout) = (self.is_complete(), self.node.engine.store().layout());
            self.is_caught_up = is_complete && pending.batch.heartbeat_ms.is_some();
            let is_small = pending.batch.items.len() <= INLINE_BYTES;
            let convert = move || items::convert(pending, layout, &readable, is_complete);
            let converted = match is_small {
                true => convert(),
                false => offload(convert).await,
            };
            let events = match converted.map_err(refusal)? {
                Converted::All(events) => events,
                Converted::Part(events, rest) => {
                    self.is_caught_up = false;
                    self.unconverted = Some(rest);
                    events
                }
                Converted::TooMany => {
                    self.subscription.reset();
                    continue;
                }
            };
            self.update_charge();
            return Ok(Page::new(
                self.cursor().token(self.label).to_string(),
                events,
            ));
        }
    }

    /// Returns the cursor after the last page.
    fn cursor(&self) -> &Cursor {
        let rest = self.unconverted.as_ref();
        rest.map_or(self.subscription.cursor(), |it| &it.cursor)
    }

    /// Returns whether no snapshot is under way or still to come.
    fn is_complete(&self) -> bool {
        let cursor = self.subscription.cursor();
        !cursor.is_copying() && cursor.iter().count() >= self.partitions
    }

    /// Waits for the batch of the next page. It may be cancelled.
    async fn wait(&mut self) -> Result<(), CommandError> {
        if self.unconverted.is_none() {
            self.check_permissions()?;
            let cursor = self.subscription.cursor().clone();
            let batch = match self.subscription.next().await {
                // The reason names the key, which may not be one of this user's.
                Err(ChangesError::Unreadable(_))
                    if !matches!(self.check_permissions()?, Readable::All) =>
                {
                    Err(ChangesError::Unreadable(
                        "a value on disk is unreadable".to_owned(),
                    ))
                }
                batch => batch,
            };
            self.unconverted = Some(Pending {
                batch: batch.map_err(refusal)?,
                cursor,
                delivered: 0,
            });
            self.update_charge();
        }
        Ok(())
    }

    /// Starts over if the user's key patterns have changed, since the client lacks some keys and must drop others.
    fn check_permissions(&mut self) -> Result<Readable, CommandError> {
        let readable = Readable::of(&self.node, &self.selection)?;
        let label = self.selection.label(&readable);
        if label != self.label {
            (self.label, self.unconverted) = (label, None);
            self.subscription.reset();
        }
        Ok(readable)
    }
}

fn refusal(error: ChangesError) -> CommandError {
    CommandError::Line(format!("{} {error}", error.code()).into())
}
