//! Trimming: the options that `XADD` and `XTRIM` share, the number of entries to remove, and `XTRIM` itself.

use std::ops::Bound;

use coterie_base::events::EventClasses;
use coterie_config::Config;
use coterie_executor::cold::pages::{Direction, is_short};
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_protocol::Request;
use coterie_protocol::text::parse_i64;
use coterie_store::{Fields, Paged, StreamId};

use super::change::Change;
use super::id::{GivenId, id, new_id};
use super::idempotence::Sender;
use super::nodes::{Limits, Node, Seen};
use super::references::References;
use super::removal::Removal;
use super::stream;
use super::whole::Whole;

/// Maximum number of nodes that one command removes without `LIMIT`.
const NODES_FREED_MAX: u64 = 100;
/// Maximum number of entries that one command removes without `LIMIT` if the size of nodes is unlimited.
const LIMIT_WITHOUT_NODES: u64 = 10_000;
const LIMIT_MAX: u64 = 1_000_000;
/// Number of entries of a first node that are read before they may go, so that the next commands need not look.
const AHEAD: usize = 128;

/// Entries that trimming keeps.
#[derive(Clone, Copy)]
pub enum Keep {
    /// `MAXLEN`: this number of the newest entries.
    Length(u64),
    /// `MINID`: entries with this id or a higher one.
    From(StreamId),
}

/// Trimming options.
#[derive(Clone, Copy)]
pub struct Trim {
    pub keep: Keep,
    pub references: References,
    /// `~`: only whole nodes are removed, and at most `limit` entries.
    is_approximate: bool,
    /// Whether `~` or `=` is given. Redis turns the first into the second for its replicas, and leaves `LIMIT` in.
    takes_limit: bool,
    limit: Option<u64>,
}

/// The options of `XADD` and `XTRIM`.
#[derive(Default)]
pub struct Options<'a> {
    /// How to trim the stream; `None` to leave it as it is.
    pub trim: Option<Trim>,
    /// `NOMKSTREAM`: a missing stream is not created.
    pub must_exist: bool,
    /// `IDMP` or `IDMPAUTO`.
    pub sender: Option<Sender<'a>>,
    /// Id of the new entry; `None` for `*`.
    pub id: Option<GivenId>,
    /// Position of the id among the arguments; past the last one if it is missing.
    pub id_at: usize,
}

impl<'a> Options<'a> {
    /// Parses the arguments after the key: all of them for `XTRIM`, those up to the id for `XADD`.
    ///
    /// # Errors
    /// The arguments are invalid. The texts are those of Redis.
    pub fn parse(request: Request<'a>, is_add: bool) -> Result<Self, CommandError> {
        let mut options = Options::default();
        let (mut limit, mut references) = (None, None);
        let mut at = 2;
        while at < request.len() {
            let word = request.arg(at);
            let has_more = at + 1 < request.len();
            let is = |name: &str| word.eq_ignore_ascii_case(name.as_bytes());
            if is_add && word.first() == Some(&b'*') && matches!(word.get(1), None | Some(0)) {
                break;
            } else if has_more && (is("maxlen") || is("minid")) {
                if options.trim.is_some() {
                    return Err(CommandError::line(
                        "ERR syntax error, MAXLEN and MINID options at the same time are not compatible",
                    ));
                }
                let (trim, next) = parse_trim(request, at)?;
                options.trim = Some(trim);
                at = next;
            } else if has_more && is("limit") {
                limit = Some(parse_limit(request.arg(at + 1))?);
                at += 2;
            } else if is_add && is("nomkstream") {
                options.must_exist = true;
                at += 1;
            } else if let (None, Some(given)) = (references, References::of(word)) {
                references = Some(given);
                at += 1;
            } else if is_add && let Some((sender, next)) = Sender::parse(request, at)? {
                if options.sender.replace(sender).is_some() {
                    return Err(CommandError::line(
                        "ERR syntax error, IDMP/IDMPAUTO specified multiple times",
                    ));
                }
                at = next;
            } else if is_add {
                options.id = Some(new_id(word)?);
                break;
            } else {
                return Err(CommandError::Syntax);
            }
        }
        options.id_at = at;
        if let Some(trim) = &mut options.trim {
            trim.references = references.unwrap_or_default();
        }
        options.set_limit(limit, is_add)?;
        Ok(options)
    }

    fn set_limit(&mut self, limit: Option<u64>, is_add: bool) -> Result<(), CommandError> {
        let Some(trim) = &mut self.trim else {
            if limit.is_some_and(|limit| limit > 0) {
                return Err(CommandError::line(
                    "ERR syntax error, LIMIT cannot be used without specifying a trimming strategy",
                ));
            }
            if !is_add {
                return Err(CommandError::line(
                    "ERR syntax error, XTRIM must be called with a trimming strategy",
                ));
            }
            return match limit {
                Some(_) => Err(LIMIT_WITHOUT_TILDE),
                None => Ok(()),
            };
        };
        if limit.is_some() && !trim.takes_limit {
            return Err(LIMIT_WITHOUT_TILDE);
        }
        trim.limit = limit;
        Ok(())
    }
}

const LIMIT_WITHOUT_TILDE: CommandError =
    CommandError::line("ERR syntax error, LIMIT cannot be used without the special ~ option");

fn parse_limit(text: &[u8]) -> Result<u64, CommandError> {
    let limit = parse_i64(text).ok_or(CommandError::NotInteger)?;
    u64::try_from(limit).map_err(|_| CommandError::line("ERR The LIMIT argument must be >= 0."))
}

/// Parses `MAXLEN` or `MINID` at this position with its operator and value. Also returns the position of the next
/// argument.
fn parse_trim(request: Request<'_>, at: usize) -> Result<(Trim, usize), CommandError> {
    let mut value_at = at + 1;
    let mut is_approximate = false;
    if at + 2 < request.len() {
        let operator = super::c_text(request.arg(value_at));
        is_approximate = operator == b"~";
        value_at += usize::from(operator == b"~" || operator == b"=");
    }
    let value = request.arg(value_at);
    let keep = if request.arg(at).eq_ignore_ascii_case(b"maxlen") {
        let length = parse_i64(value).ok_or(CommandError::NotInteger)?;
        let length = u64::try_from(length)
            .map_err(|_| CommandError::line("ERR The MAXLEN argument must be >= 0."))?;
        Keep::Length(length)
    } else {
        Keep::From(id(value)?)
    };
    let trim = Trim {
        keep,
        references: References::Keep,
        is_approximate,
        takes_limit: value_at > at + 1,
        limit: None,
    };
    Ok((trim, value_at + 1))
}

impl Whole<'_> {
    /// Returns how many entries to remove from the start.
    pub fn count(&self, trim: &Trim, config: &Config) -> Result<usize, CommandError> {
        let count = match trim.keep {
            Keep::Length(length) => (self.len() as u64).saturating_sub(length) as usize,
            Keep::From(id) => {
                let below = Bound::Excluded(id);
                let there = self.stream.map_or(Ok(0..0), |it| {
                    self.loader.indices(it, Bound::Unbounded, below)
                })?;
                there.len() + usize::from(self.added.is_some_and(|(added, _)| added < id))
            }
        };
        let limit = trim
            .limit
            .unwrap_or_else(|| match config.stream_node_max_entries {
                _ if !trim.is_approximate => 0,
                0 => LIMIT_WITHOUT_NODES,
                entries => entries.saturating_mul(NODES_FREED_MAX).min(LIMIT_MAX),
            });
        let most = match usize::try_from(limit) {
            Ok(limit) if limit > 0 => count.min(limit),
            _ => count,
        };
        // With regard to groups, Redis looks at each entry, and so does not keep nodes whole.
        if !trim.is_approximate
            || trim.references != References::Keep
            || most == 0
            || most == self.len()
        {
            return Ok(most);
        }
        let read = 0..most + AHEAD + 1;
        match self.stream.and_then(Paged::cold_blocks) {
            // Nobody knows where nodes end in a damaged page, which a trim must be able to remove.
            Some(blocks) if blocks.cold_at(read.clone()).any(|it| it.is_lost()) => return Ok(most),
            Some(blocks) if !is_short(blocks, read.clone()) => self.load(0..1)?,
            _ => self.load(read)?,
        }
        self.count_in_nodes(most, config)
    }

    /// Returns how many of the first `most` entries are in whole nodes.
    fn count_in_nodes(&self, most: usize, config: &Config) -> Result<usize, CommandError> {
        let limits = Limits::of(config);
        let (Some(stream), Some(first)) = (self.stream, self.entry(0)) else {
            return Ok(0);
        };
        let before = Seen::recall(limits, &first, self);
        if most < before.len() {
            before.remember();
            return Ok(0);
        }
        let mut node = Node::first(before, first);
        let (known, mut whole, mut seen) = (node.len(), 0, before);
        let mut indices = known..=most + AHEAD;
        let mut add = |(id, fields): (StreamId, Fields<'_>)| {
            let index = indices.next()?;
            let fits = node.add(id, &fields);
            if index > most && (whole > 0 || !fits) {
                return None;
            } else if !fits {
                node = Node::new(limits, (id, fields));
                whole = index;
            } else if whole == 0 && index < stream.len() {
                seen = node.seen(before);
            }
            Some(())
        };
        let (read, mut goes_on) = (known..most + AHEAD + 1, true);
        self.loader
            .search(stream, read, Direction::Forward, |part, within| {
                goes_on = part.entries(within).try_for_each(&mut add).is_some();
                Ok(goes_on)
            })?;
        if goes_on && let Some(added) = self.added() {
            add(added);
        }
        seen.remember();
        Ok(whole)
    }

    /// Removes the first `count` entries.
    pub fn trim(&self, count: usize, change: &mut Change) {
        if count < self.len() {
            change.trim(self.id(count).unwrap_or_default());
            return;
        }
        // All entries are removed.
        let last = self.len().checked_sub(1).and_then(|last| self.id(last));
        let Some(last) = last else {
            return;
        };
        change.trim(last.next().unwrap_or(last));
        if last == StreamId::MAX {
            change.delete(last);
        }
    }
}

/// `XTRIM`: removes the oldest entries, down to a length or up to an id.
pub fn xtrim(call: &mut Call<'_, '_>) -> CommandResult {
    let options = Options::parse(call.request, false)?;
    let key = call.request.arg(1);
    let config = call.node.config.load();
    let merges = call.transaction.is_eventually_consistent();
    let loader = call.loader();
    let found = stream(call.transaction, call.database, key)?;
    let (Some(stream), Some(trim)) = (found, options.trim) else {
        call.reply.integer(0);
        return Ok(());
    };
    let whole = Whole {
        stream: Some(stream),
        added: None,
        loader,
    };
    let removal = Removal::choose(&whole, &trim, &config, merges, call.offload_policy)?;
    let count = removal.count();
    if count > 0 {
        let mut change = Change::new(call.node);
        change.mark(&whole.mark());
        removal.make(&whole, &mut change);
        change.make(call, key)?;
        call.notify(EventClasses::STREAM, "xtrim", key);
    }
    call.reply.integer(count as i64);
    Ok(())
}
