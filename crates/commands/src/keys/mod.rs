//! Commands on keys of any type, such as `DEL`, `RENAME` and `COPY`, and on whole databases.

mod table;
mod transfer;

use std::collections::BTreeSet;

use coterie_base::events::EventClasses;
use coterie_executor::error::MOVING;
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_protocol::DatabaseId;
use coterie_protocol::text::parse_i64;
use coterie_store::effect::{Effect, Kind, StringEncoding};
use coterie_store::element_effect;

use crate::value::kind_name;
use transfer::{copy_value, move_value};

pub use table::COMMANDS;

/// `DEL` and `UNLINK`, which do the same: the memory of large values is always freed in the background.
fn del(call: &mut Call<'_, '_>) -> CommandResult {
    let mut deleted = 0;
    for key in call.request.iter().skip(1) {
        let is_here = call.transaction.peek(call.database, key).is_some();
        // In an eventually consistent database, missing keys are deleted too: another replica may have them already.
        if is_here || call.transaction.is_eventually_consistent() {
            call.transaction
                .apply(call.database, &Effect::Delete { key });
        }
        if is_here {
            call.notify(EventClasses::GENERIC, "del", key);
        }
        deleted += i64::from(is_here);
    }
    call.reply.integer(deleted);
    Ok(())
}

/// `EXISTS`: a key counts as often as it is named.
fn exists(call: &mut Call<'_, '_>) -> CommandResult {
    let keys = call.request.iter().skip(1);
    let found = keys.filter(|key| call.transaction.peek(call.database, key).is_some());
    let found = found.count();
    call.reply.integer(found as i64);
    Ok(())
}

fn touch(call: &mut Call<'_, '_>) -> CommandResult {
    let keys = call.request.iter().skip(1);
    let found = keys.filter(|key| call.transaction.touch(call.database, key));
    let found = found.count();
    call.reply.integer(found as i64);
    Ok(())
}

fn kind(call: &mut Call<'_, '_>) -> CommandResult {
    let found = call.transaction.peek(call.database, call.request.arg(1));
    call.reply.simple(found.map_or("none", kind_name));
    Ok(())
}

fn rename(call: &mut Call<'_, '_>) -> CommandResult {
    if rename_key(call, true)? {
        call.reply.ok();
    }
    Ok(())
}

fn renamenx(call: &mut Call<'_, '_>) -> CommandResult {
    let renamed = rename_key(call, false)?;
    call.reply.integer(renamed.into());
    Ok(())
}

/// Renames a key. Another key with the new name is replaced only if `replace` is set. Returns whether the key was
/// renamed; for a key renamed to itself, `RENAME` returns true and `RENAMENX` false.
fn rename_key(call: &mut Call<'_, '_>, replace: bool) -> Result<bool, CommandError> {
    let (from, to) = (call.request.arg(1), call.request.arg(2));
    let database = call.database;
    if call.transaction.get(database, from).is_none() {
        return Err(CommandError::NoSuchKey);
    }
    if from == to {
        return Ok(replace);
    }
    let replaces = call.transaction.get(database, to).is_some();
    if !replace && replaces {
        return Ok(false);
    }
    let relinked = coterie_modules::host::prepare_rename(call, from, to)?;
    call.transaction.note_change(from);
    let old = call.transaction.overwritten_kind(database, to);
    // The value replaces what `to` had, and gets its own edits there.
    let relinked = relinked
        .iter()
        .filter(|it| it.0 != to)
        .map(|(key, write)| (if key == from { to } else { key }, write));
    move_value(call, from, (database, to))?;
    coterie_modules::writes::change(call, relinked)?;
    if replaces {
        call.notify(EventClasses::NEW, "new", to);
    }
    call.notify(EventClasses::GENERIC, "rename_from", from);
    call.notify(EventClasses::GENERIC, "rename_to", to);
    call.transaction.notify_overwritten(database, to, old);
    Ok(true)
}

fn copy(call: &mut Call<'_, '_>) -> CommandResult {
    let (from, to) = (call.request.arg(1), call.request.arg(2));
    let CopyOptions { database, replace } = CopyOptions::parse(call)?;
    if database == call.database && from == to {
        return Err(same_object());
    }
    if call.transaction.get(call.database, from).is_none() {
        call.notify(EventClasses::MISS, "keymiss", from);
        call.reply.integer(0);
        return Ok(());
    }
    let replaces = call.transaction.get(database, to).is_some();
    if !replace && replaces {
        call.reply.integer(0);
        return Ok(());
    }
    let old = call.transaction.overwritten_kind(database, to);
    copy_value(call, from, (database, to))?;
    let transaction = &mut *call.transaction;
    if replaces {
        transaction.notify(database, EventClasses::NEW, "new", to);
    }
    transaction.notify(database, EventClasses::GENERIC, "copy_to", to);
    transaction.notify_overwritten(database, to, old);
    call.reply.integer(1);
    Ok(())
}

struct CopyOptions {
    database: DatabaseId,
    replace: bool,
}

impl CopyOptions {
    fn parse(call: &Call<'_, '_>) -> Result<Self, CommandError> {
        let mut options = CopyOptions {
            database: call.database,
            replace: false,
        };
        let mut words = call.request.iter().skip(3);
        while let Some(word) = words.next() {
            if word.eq_ignore_ascii_case(b"replace") {
                options.replace = true;
            } else if word.eq_ignore_ascii_case(b"db")
                && let Some(number) = words.next()
            {
                options.database = database(call, parse_i32(number)?)?;
            } else {
                return Err(CommandError::Syntax);
            }
        }
        Ok(options)
    }
}

/// `MOVE`: moves a key to another database. Both databases get a change to the same key.
fn move_key(call: &mut Call<'_, '_>) -> CommandResult {
    let key = call.request.arg(1);
    let replace = match call.request.len() {
        3 => false,
        4 if call.request.arg(3).eq_ignore_ascii_case(b"replace") => true,
        _ => return Err(CommandError::Arity("move".into())),
    };
    let target = database(call, parse_i32(call.request.arg(2))?)?;
    if target == call.database {
        return Err(same_object());
    }
    if call.transaction.get(call.database, key).is_none() {
        call.reply.integer(0);
        return Ok(());
    }
    if call.transaction.get(target, key).is_some() && !replace {
        call.reply.integer(0);
        return Ok(());
    }
    let old = call.transaction.overwritten_kind(target, key);
    move_value(call, key, (target, key))?;
    call.notify(EventClasses::GENERIC, "move_from", key);
    call.transaction
        .notify(target, EventClasses::GENERIC, "move_to", key);
    call.transaction.notify_overwritten(target, key, old);
    call.reply.integer(1);
    Ok(())
}

/// Copy of a key's value and expiry, which can be stored under another name.
pub(crate) struct Copied {
    pub value: Value,
    pub expire_at: Option<u64>,
}

/// Elements with their values and, for hash fields, their expiry.
type Elements = Vec<(Vec<u8>, Vec<u8>, Option<u64>)>;

/// Names of attributes with their values.
type Pairs = Vec<(Vec<u8>, Vec<u8>)>;

pub(crate) enum Value {
    String(Vec<u8>, StringEncoding),
    /// Elements, and the attributes of a stream.
    Collection(Kind, Elements, Pairs),
    /// An encoded module value.
    Module(coterie_store::value::module::Tag, Vec<u8>),
}

impl Copied {
    /// Returns the effects that give a key this value and expiry, whatever it held before.
    pub fn effects<'a>(&'a self, key: &'a [u8]) -> impl Iterator<Item = Effect<'a>> {
        let (expire_at, mut rest) = (self.expire_at, None);
        let first = match &self.value {
            Value::String(value, encoding) => Effect::Put {
                key,
                value,
                encoding: *encoding,
                expire_at,
            },
            Value::Module(tag, value) => Effect::ModulePut {
                tag: *tag,
                key,
                value,
                expire_at,
            },
            Value::Collection(kind, elements, attributes) => {
                let sets = elements.iter().map(move |(element, value, at)| {
                    element_effect(*kind, key, (element, value, *at))
                });
                let attributes = attributes
                    .iter()
                    .map(move |(name, value)| Effect::AttributeSet { key, name, value });
                let expires = expire_at.map(|at| Effect::ExpireAt { key, at: Some(at) });
                rest = Some(sets.chain(attributes).chain(expires));
                Effect::Delete { key }
            }
        };
        std::iter::once(first).chain(rest.into_iter().flatten())
    }
}

fn swapdb(call: &mut Call<'_, '_>) -> CommandResult {
    let number = |index: usize, which: &str| {
        parse_i32(call.request.arg(index))
            .map_err(|_| CommandError::err(format_args!("invalid {which} DB index")))
    };
    let (first, second) = (number(1, "first")?, number(2, "second")?);
    let (first, second) = (database(call, first)?, database(call, second)?);
    let transaction = &call.transaction;
    if transaction.is_confined()
        || !transaction.has_database(first)
        || !transaction.has_database(second)
    {
        return Err(CommandError::line(
            "ERR In a cluster, SWAPDB needs 'layout single' and two linearizable databases",
        ));
    }
    if first != second {
        call.transaction
            .apply_everywhere(first, &Effect::Swap { with: second });
    }
    call.reply.ok();
    Ok(())
}

fn flushdb(call: &mut Call<'_, '_>) -> CommandResult {
    check_flush_mode(call)?;
    let selected = call.database;
    clear(call, |database| database == selected)
}

fn flushall(call: &mut Call<'_, '_>) -> CommandResult {
    check_flush_mode(call)?;
    clear(call, |_| true)
}

/// Checks the option of `FLUSHDB` and `FLUSHALL`. `ASYNC` and `SYNC` make no difference: memory is always freed in the
/// background.
fn check_flush_mode(call: &Call<'_, '_>) -> CommandResult {
    match call.request.len() {
        1 => Ok(()),
        2 if call.request[1].eq_ignore_ascii_case(b"async") => Ok(()),
        2 if call.request[1].eq_ignore_ascii_case(b"sync") => Ok(()),
        _ => Err(CommandError::Syntax),
    }
}

/// Empties the selected databases. Those that are empty already need no log record.
fn clear(call: &mut Call<'_, '_>, wanted: impl Fn(DatabaseId) -> bool) -> CommandResult {
    let mut eventual_databases = call
        .transaction
        .partitions()
        .flat_map(|it| it.eventual_databases().iter());
    let is_elsewhere = call.transaction.is_confined() || eventual_databases.any(&wanted);
    drop(eventual_databases);
    if call.transaction.is_of_several() && is_elsewhere {
        return Err(CommandError::line(
            "ERR In a cluster, a transaction can only flush linearizable databases, and needs 'layout single' for that",
        ));
    } else if is_elsewhere && call.transaction.group().is_some() {
        // A database is about to become linearizable.
        return Err(MOVING);
    }
    let mut used = BTreeSet::new();
    for partition in call.transaction.partitions() {
        let has_keys = |database| {
            let keyspace = partition.keyspace(database);
            keyspace.is_some_and(|keyspace| !keyspace.is_empty())
        };
        used.extend(
            partition
                .databases()
                .filter(|database| wanted(*database) && has_keys(*database)),
        );
    }
    let bytes = used.len() * Effect::encoded_bytes_max(0, 0);
    let room = match call.transaction.is_of_several() {
        true => call.transaction.reserve(bytes),
        false => call.node.engine.log().room_for_deletes(bytes),
    };
    room.map_err(|error| CommandError::NoRoom(error, bytes))?;
    call.transaction.note_cleared();
    for database in used {
        call.transaction.apply_everywhere(database, &Effect::Clear);
    }
    call.reply.ok();
    Ok(())
}

/// Returns the database with this number, or an error if there is none.
fn database(call: &Call<'_, '_>, number: i32) -> Result<DatabaseId, CommandError> {
    let database = u16::try_from(number)
        .ok()
        .filter(|number| u32::from(*number) < call.transaction.databases())
        .map(DatabaseId)
        .ok_or(CommandError::DatabaseOutOfRange)?;
    if call.transaction.has_database(database) {
        Ok(database)
    } else {
        Err(MIXED_MODES)
    }
}

/// Refusal of a request that concerns both a linearizable and an eventually consistent database.
const MIXED_MODES: CommandError = CommandError::line(
    "ERR A command can't use both an eventually consistent database and a linearizable one (see COTERIE.POLICY). \
     Use DUMP and RESTORE",
);

fn parse_i32(argument: &[u8]) -> Result<i32, CommandError> {
    let number = parse_i64(argument).ok_or(CommandError::NotInteger)?;
    i32::try_from(number).map_err(|_| {
        CommandError::line(
            "ERR value is out of range, value must between -2147483648 and 2147483647",
        )
    })
}

fn same_object() -> CommandError {
    CommandError::line("ERR source and destination objects are the same")
}
