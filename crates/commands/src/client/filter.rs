//! The filters by which `CLIENT LIST` and `CLIENT KILL` select connections.

use std::iter::Peekable;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use coterie_config::acl::Account;
use coterie_executor::clients::Client;
use coterie_executor::node::Node;
use coterie_executor::session::client_info::flags;
use coterie_executor::spec::{Argument, one_of};
use coterie_executor::{CommandError, Control};
use coterie_protocol::text::parse_i64;

use super::ClientType;

/// Letters that Valkey has for clients. Some of them are never set here.
const FLAG_LETTERS: &[u8] = b"ABEIMNOPRSTUbcdeirtux";

/// A property that a client has or lacks.
enum Property<'a> {
    /// In ascending order.
    Ids(Vec<u64>),
    Type(ClientType),
    User(Arc<Account>),
    Address(&'a [u8]),
    LocalAddress(&'a [u8]),
    Ip(&'a [u8]),
    Name(&'a [u8]),
    LibraryName(&'a [u8]),
    LibraryVersion(&'a [u8]),
    Database(usize),
    Flags(&'a [u8]),
    Capabilities(&'a [u8]),
    /// At least this many seconds.
    Age(u64),
    /// At least this many seconds.
    Idle(u64),
}

/// Conditions that a client must meet, all of them.
pub struct Filter<'a> {
    /// Properties, and whether a client must have or lack each.
    conditions: Vec<(Property<'a>, bool)>,
    skip_me: bool,
}

impl<'a> Filter<'a> {
    /// Creates a filter that names an address, which may be the caller's own.
    pub(crate) fn of_address(address: &'a [u8]) -> Self {
        Filter {
            conditions: vec![(Property::Address(address), true)],
            skip_me: false,
        }
    }

    /// Reads filters. `skip_me` holds unless they have `SKIPME`. Of a repeated filter, the last one holds,
    /// but every `NOT-ID` spares its clients.
    pub fn parse(
        node: &Node,
        words: impl Iterator<Item = &'a [u8]>,
        mut skip_me: bool,
    ) -> Result<Self, CommandError> {
        let mut conditions: Vec<(Property<'a>, bool)> = Vec::new();
        let mut words = words.peekable();
        while let Some(option) = words.next() {
            let value = words.next().ok_or(CommandError::Syntax)?;
            match option.to_ascii_uppercase().as_slice() {
                b"SKIPME" if value.eq_ignore_ascii_case(b"yes") => skip_me = true,
                b"SKIPME" if value.eq_ignore_ascii_case(b"no") => skip_me = false,
                option => {
                    let (property, has) = condition(node, option, value, &mut words)?;
                    let kind = (std::mem::discriminant(&property), has);
                    if has || !matches!(property, Property::Ids(_)) {
                        conditions.retain(|(old, has)| (std::mem::discriminant(old), *has) != kind);
                    }
                    conditions.push((property, has));
                }
            }
        }
        Ok(Filter {
            conditions,
            skip_me,
        })
    }

    /// Returns whether it has an id or an address, which stands for another connection at another node.
    pub fn is_local(&self) -> bool {
        self.conditions.iter().any(|it| {
            matches!(
                it,
                (Property::Ids(_), _) | (Property::Address(_) | Property::LocalAddress(_), true)
            )
        })
    }

    /// Returns the clients that meet the conditions, by ascending id.
    pub fn select(&self, call: &Control<'_, '_>) -> Vec<Arc<Client>> {
        // Earlier commands of this batch may have changed the caller's own properties.
        call.session.publish(call.now_ms);
        let registry = &call.node.clients;
        let ids = self.conditions.iter().find_map(|it| match it {
            (Property::Ids(ids), true) => Some(ids),
            _ => None,
        });
        let mut clients = match ids {
            Some(ids) => ids.iter().filter_map(|id| registry.get(*id)).collect(),
            None => registry.all(),
        };
        clients.retain(|client| {
            let is_met = |(it, has): &(Property<'_>, bool)| it.is_of(client, call.now_ms) == *has;
            let is_skipped = self.skip_me && client.id == call.session.origin.client.id;
            !is_skipped && self.conditions.iter().all(is_met)
        });
        clients
    }
}

/// Reads one filter, whose name is in upper case. Ids go on in `rest`.
fn condition<'a>(
    node: &Node,
    option: &[u8],
    value: &'a [u8],
    rest: &mut Peekable<impl Iterator<Item = &'a [u8]>>,
) -> Result<(Property<'a>, bool), CommandError> {
    let negated = option.strip_prefix(b"NOT-");
    let has = negated.is_none();
    let filter = |negative| if has { "provided" } else { negative };
    let property = match negated.unwrap_or(option) {
        b"ID" => Property::Ids(ids(value, rest)?),
        b"TYPE" => Property::Type(ClientType::parse(value)?),
        b"USER" => Property::User(account(node, value)?),
        b"ADDR" => Property::Address(value),
        b"LADDR" => Property::LocalAddress(value),
        b"IP" => Property::Ip(value),
        b"NAME" => Property::Name(value),
        b"LIB-NAME" => Property::LibraryName(value),
        b"LIB-VER" => Property::LibraryVersion(value),
        b"DB" => Property::Database(database(node, if has { "DB" } else { "NOT-DB" }, value)?),
        b"FLAGS" => Property::Flags(letters(value, FLAG_LETTERS, "flags", filter("NOT-FLAGS"))?),
        b"CAPA" => Property::Capabilities(letters(value, b"r", "capa", filter("NOT-CAPA"))?),
        b"MAXAGE" if has => Property::Age(seconds("maxage", value)?),
        b"IDLE" if has => Property::Idle(seconds("idle", value)?),
        _ => return Err(CommandError::Syntax),
    };
    Ok((property, has))
}

fn ids<'a>(
    first: &'a [u8],
    rest: &mut Peekable<impl Iterator<Item = &'a [u8]>>,
) -> Result<Vec<u64>, CommandError> {
    let more = std::iter::from_fn(|| rest.next_if(|word| parse_i64(word).is_some()));
    let id = |word| u64::try_from(parse_i64(word)?).ok().filter(|id| *id > 0);
    let ids: Option<Vec<u64>> = std::iter::once(first).chain(more).map(id).collect();
    let mut ids = ids.ok_or_else(|| CommandError::err("client-id should be greater than 0"))?;
    ids.sort_unstable();
    ids.dedup();
    Ok(ids)
}

fn account(node: &Node, name: &[u8]) -> Result<Arc<Account>, CommandError> {
    let account = node.acl.get(name);
    account.ok_or_else(|| CommandError::quoting("ERR No such user '", name, "'"))
}

fn integer(name: &str, value: &[u8]) -> Result<i64, CommandError> {
    parse_i64(value)
        .ok_or_else(|| CommandError::err(format_args!("{name} is not an integer or out of range")))
}

fn seconds(name: &str, value: &[u8]) -> Result<u64, CommandError> {
    let seconds = u64::try_from(integer(name, value)?).ok();
    (seconds.filter(|seconds| *seconds > 0))
        .ok_or_else(|| CommandError::err(format_args!("{name} should be greater than 0")))
}

fn database(node: &Node, name: &str, value: &[u8]) -> Result<usize, CommandError> {
    let last = node.config.load().databases as usize - 1;
    let number = usize::try_from(integer(name, value)?).ok();
    number.filter(|number| *number <= last).ok_or_else(|| {
        CommandError::err(format_args!("{name} number should be between 0 and {last}"))
    })
}

fn letters<'a>(
    value: &'a [u8],
    known: &[u8],
    what: &str,
    filter: &str,
) -> Result<&'a [u8], CommandError> {
    if value.iter().all(|letter| known.contains(letter)) {
        return Ok(value);
    }
    let text = format!("ERR Unknown {what} found in the {filter} filter: ");
    Err(CommandError::quoting(&text, value, ""))
}

impl Property<'_> {
    fn is_of(&self, client: &Client, now_ms: u64) -> bool {
        let seconds_since = |then_ms: u64| now_ms.saturating_sub(then_ms) / 1000;
        // An empty text stands for none, and no filter selects that.
        let is_named = |name: &[u8], wanted: &[u8]| !name.is_empty() && name == wanted;
        match self {
            Property::Ids(ids) => ids.binary_search(&client.id).is_ok(),
            Property::Type(kind) => *kind == ClientType::of(client),
            Property::User(user) => client.is_user(user),
            Property::Address(address) => *address == client.address.as_bytes(),
            Property::LocalAddress(address) => *address == client.local_address.as_bytes(),
            Property::Ip(ip) => (client.address.rsplit_once(':'))
                .is_some_and(|(own, _)| *ip == own.trim_matches(['[', ']']).as_bytes()),
            Property::Name(name) => is_named(&client.details.lock().name, name),
            Property::LibraryName(name) => is_named(&client.details.lock().library_name, name),
            Property::LibraryVersion(name) => {
                is_named(&client.details.lock().library_version, name)
            }
            Property::Database(number) => *number == usize::from(client.details.lock().database.0),
            Property::Flags(letters) => {
                let mode = client.tracking.lock().clone();
                let details = client.details.lock().clone();
                let own = flags(client, &details, mode.as_ref());
                letters.iter().all(|letter| own.as_bytes().contains(letter))
            }
            Property::Capabilities(letters) => {
                letters.is_empty() || client.details.lock().follows_redirects
            }
            Property::Age(seconds) => seconds_since(client.connected_ms) >= *seconds,
            Property::Idle(seconds) => seconds_since(client.active_ms.load(Relaxed)) >= *seconds,
        }
    }
}

const fn later(name: &'static str, kind: &'static str, token: &'static str) -> Argument {
    Argument::new(name, kind).after(token).optional()
}

/// The filters that came after Redis 7.0, for `COMMAND DOCS`.
pub const LATER_FILTERS: Argument = one_of(
    "filter",
    &[
        later("maxage", "integer", "MAXAGE"),
        later("idle", "integer", "IDLE"),
        later("name", "string", "NAME"),
        later("flags", "string", "FLAGS"),
        later("lib-name", "string", "LIB-NAME"),
        later("lib-ver", "string", "LIB-VER"),
        later("db", "integer", "DB"),
        later("capa", "string", "CAPA"),
        later("ip", "string", "IP"),
    ],
)
.since("7.4.0")
.zero_or_more();
