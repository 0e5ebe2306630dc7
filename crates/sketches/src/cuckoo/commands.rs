//! The `CF.*` commands.

use std::fmt::Display;
use std::ops::RangeInclusive;

use coterie_protocol::text::parse_i64;
use coterie_protocol::{ReplyWriter, Request, RespVersion};
use coterie_types::command::{Call, Error, Outcome};

use super::{Cuckoo, FREE, Reach, Settings};
use crate::command::{
    after, create, ensure, ensure_arity, existing, find, integer, integer_in, log, reply_count,
    reply_counts, rewrite, within,
};
use crate::draft::Draft;
use crate::filter::{
    self, CAPACITY_MAX, EXISTS, EXPANSION_MAX, Filter, HEADER_CURSOR, NOT_FOUND, UNKNOWN_ARGUMENT,
    find_leniently,
};
use crate::pages::Words;
use crate::patch;
use crate::sketch::{Header, Sketch};

/// The bytes that `CF.INFO` counts for a filter and for each table besides the buckets, as in Redis.
const REPORTED_FILTER_BYTES: u64 = 40;
const REPORTED_TABLE_BYTES: u64 = 16;
/// Redis' default for `cf-max-expansions`.
const REDIS_MAX_TABLES: u16 = 32;
/// As in Redis, a command that begins below the limit on tables may exceed it. This bounds the time that it takes.
const EXCESS_TABLES_MAX: u32 = 1024;

const BAD_CAPACITY: &str = "Bad capacity";
const BAD_CURSOR: &str = "Invalid position";
const CANNOT_CREATE: &str = "Couldn't create filter!";
const TOO_MANY_TABLES: &str = "Maximum expansions reached";

#[derive(Clone, Copy, PartialEq)]
enum Duplicates {
    Add,
    Skip,
}

/// The outcome for an item, with its number in replies.
#[derive(Clone, Copy, PartialEq)]
enum Addition {
    Added = 1,
    Present = 0,
    Full = -1,
}

impl Settings {
    fn capacities(self) -> RangeInclusive<u64> {
        2 * u64::from(self.bucket_size)..=CAPACITY_MAX
    }
}

pub fn reserve(call: &mut Call<'_, '_>, mut settings: Settings) -> Outcome {
    let options = call.request.skip(3);
    ensure_arity(options.len().is_multiple_of(2))?;
    let capacity = integer(call.request.arg(2), BAD_CAPACITY)?;
    read_option(
        options,
        "MAXITERATIONS",
        1..=u16::MAX,
        &mut settings.max_iterations,
    )?;
    read_option(
        options,
        "BUCKETSIZE",
        1..=u8::MAX,
        &mut settings.bucket_size,
    )?;
    read_option(
        options,
        "EXPANSION",
        0..=EXPANSION_MAX,
        &mut settings.expansion,
    )?;
    settings.capacity = within(
        capacity,
        settings.capacities(),
        "Capacity must be in the range [2 * BUCKETSIZE, 1073741824]",
    )?;
    ensure(find::<Cuckoo>(call)?.is_none(), EXISTS)?;
    create_filter(call, settings)?;
    call.reply.ok();
    Ok(())
}

fn read_option<T: TryFrom<i64> + PartialOrd + Display>(
    options: Request<'_>,
    name: &str,
    range: RangeInclusive<T>,
    value: &mut T,
) -> Outcome {
    let Some(rest) = after(options, name) else {
        return Ok(());
    };
    let error = match rest.get(0).and_then(parse_i64).map(T::try_from) {
        Some(Ok(number)) if range.contains(&number) => {
            *value = number;
            return Ok(());
        }
        Some(_) => format!(
            "{name}: value must be in the range [{}, {}]",
            range.start(),
            range.end()
        ),
        None => format!("Couldn't parse {name}"),
    };
    Err(Error::Line(error.into()))
}

fn create_filter(call: &mut Call<'_, '_>, settings: Settings) -> Outcome<Sketch<Cuckoo>> {
    let filter = Sketch::new(Cuckoo::new(settings)).or(Err(Error::line(CANNOT_CREATE)))?;
    create(call, &filter).map(|()| filter)
}

pub fn add(call: &mut Call<'_, '_>, settings: Settings) -> Outcome {
    add_one(call, settings, Duplicates::Add)
}

pub fn addnx(call: &mut Call<'_, '_>, settings: Settings) -> Outcome {
    add_one(call, settings, Duplicates::Skip)
}

pub fn insert(call: &mut Call<'_, '_>, settings: Settings) -> Outcome {
    add_listed(call, settings, Duplicates::Add)
}

pub fn insertnx(call: &mut Call<'_, '_>, settings: Settings) -> Outcome {
    add_listed(call, settings, Duplicates::Skip)
}

fn add_one(call: &mut Call<'_, '_>, settings: Settings, duplicates: Duplicates) -> Outcome {
    let items = call.request.skip(2);
    add_all(call, settings, items, duplicates, |reply, addition| {
        ensure(addition != Addition::Full, "Filter is full")?;
        reply.boolean(addition == Addition::Added);
        Ok(())
    })
}

fn add_listed(call: &mut Call<'_, '_>, mut settings: Settings, duplicates: Duplicates) -> Outcome {
    let (mut words, mut may_create) = (call.request.skip(2).iter(), true);
    let mut next = || words.next().ok_or(Error::Arity);
    loop {
        // Redis looks only at the first letter, and passes such abbreviations on to its replicas.
        match next()?.first().map(u8::to_ascii_uppercase) {
            Some(b'I') => break,
            Some(b'N') => may_create = false,
            Some(b'C') => {
                let error = "Capacity must be in the range [cf-bucket-size * 2, 1073741824]";
                settings.capacity = within(
                    integer(next()?, BAD_CAPACITY)?,
                    settings.capacities(),
                    error,
                )?;
            }
            _ => return Err(Error::line(UNKNOWN_ARGUMENT)),
        }
    }
    let items = call.request.skip(call.request.len() - words.len());
    ensure_arity(!items.is_empty())?;
    ensure(may_create || find::<Cuckoo>(call)?.is_some(), NOT_FOUND)?;
    call.reply.array(items.len());
    add_all(call, settings, items, duplicates, |reply, addition| {
        match (reply.version(), duplicates) {
            (RespVersion::Resp3, Duplicates::Add) => reply.boolean(addition == Addition::Added),
            _ => reply.integer(addition as i64),
        }
        Ok(())
    })
}

/// Adds items to the filter of the key, after creating it if necessary.
fn add_all(
    call: &mut Call<'_, '_>,
    settings: Settings,
    items: Request<'_>,
    duplicates: Duplicates,
    reply: impl Fn(&mut ReplyWriter<'_>, Addition) -> Outcome,
) -> Outcome {
    let found = find::<Cuckoo>(call)?;
    // A Redis replica would create the filter, or refuse the items, by its own settings.
    call.writes.is_verbatim = found.is_some_and(|it| it.header.tables < REDIS_MAX_TABLES);
    let filter = match found {
        Some(filter) => filter,
        None => &create_filter(call, settings)?,
    };
    ensure(
        u32::from(filter.header.tables) < settings.max_tables,
        TOO_MANY_TABLES,
    )?;
    let (mut header, mut draft) = (filter.header, Draft::new(filter));
    for item in items.iter() {
        ensure(
            u32::from(header.tables) < settings.max_tables + EXCESS_TABLES_MAX,
            TOO_MANY_TABLES,
        )?;
        draft.allow(call.host, header.work(item))?;
        let probe = Cuckoo::hash(item);
        let addition = if duplicates == Duplicates::Skip && header.contains(&draft, probe) {
            Addition::Present
        } else if header.add(&mut draft, probe, call.host)? {
            Addition::Added
        } else {
            Addition::Full
        };
        reply(call.reply, addition)?;
    }
    draft.finish(call, &header)
}

pub fn del(call: &mut Call<'_, '_>) -> Outcome {
    let filter = find_leniently::<Cuckoo>(call)?.ok_or(Error::line("Not found"))?;
    let (item, host) = (call.request.arg(2), call.host);
    host.allow_work(filter.header.work(item))?;
    let slot = filter.header.slot(&filter.array, Cuckoo::hash(item));
    call.reply.boolean(slot.is_some());
    let Some(slot) = slot else {
        return Ok(());
    };
    call.writes.is_verbatim = true;
    let header = filter.header.after_deletion();
    if !header.needs_compaction() {
        log(call, &filter.header, &header, |out| {
            patch::put_run(out, slot, &[FREE])
        });
        return Ok(());
    }
    rewrite(call, filter, |copy| {
        copy.array.set_byte(slot, FREE);
        let header = header.compacted(&mut copy.array, Reach::NewestTables, host)?;
        copy.set_header(header);
        Ok(())
    })
}

pub fn compact(call: &mut Call<'_, '_>) -> Outcome {
    let filter =
        find_leniently::<Cuckoo>(call)?.ok_or(Error::line("Cuckoo filter was not found"))?;
    let host = call.host;
    call.reply.ok();
    call.writes.is_verbatim = true;
    rewrite(call, filter, |copy| {
        let header = copy
            .header
            .compacted(&mut copy.array, Reach::AllTables, host)?;
        copy.set_header(header);
        Ok(())
    })
}

pub fn exists(call: &mut Call<'_, '_>) -> Outcome {
    filter::exists::<Cuckoo>(call)
}

pub fn mexists(call: &mut Call<'_, '_>) -> Outcome {
    filter::mexists::<Cuckoo>(call)
}

pub fn count(call: &mut Call<'_, '_>) -> Outcome {
    let (filter, item) = (find_leniently::<Cuckoo>(call)?, call.request.arg(2));
    call.host
        .allow_work(filter.map_or(0, |it| it.header.work(item)))?;
    let count = filter.map_or(0, |it| it.header.count(&it.array, Cuckoo::hash(item)));
    reply_count(call.reply, count as u64);
    Ok(())
}

pub fn info(call: &mut Call<'_, '_>) -> Outcome {
    let header = existing::<Cuckoo>(call)?.header;
    let overhead = REPORTED_FILTER_BYTES + u64::from(header.tables) * REPORTED_TABLE_BYTES;
    let counts = [
        ("Size", overhead + header.array_bytes() as u64),
        ("Number of buckets", header.buckets()),
        ("Number of filters", header.tables.into()),
        ("Number of items inserted", header.items),
        ("Number of items deleted", header.deletions),
        ("Bucket size", header.bucket_size.into()),
        ("Expansion rate", header.expansion.into()),
        ("Max iterations", header.max_iterations.into()),
    ];
    reply_counts(call.reply, &counts);
    Ok(())
}

pub fn debug(call: &mut Call<'_, '_>) -> Outcome {
    let header = existing::<Cuckoo>(call)?.header;
    call.reply.bulk_display(format_args!(
        "bktsize:{} buckets:{} items:{} deletes:{} filters:{} max_iterations:{} expansion:{}",
        header.bucket_size,
        header.buckets(),
        header.items,
        header.deletions,
        header.tables,
        header.max_iterations,
        header.expansion
    ));
    Ok(())
}

pub fn scandump(call: &mut Call<'_, '_>) -> Outcome {
    let cursor = integer_in(call.request.arg(2), 0.., BAD_CURSOR)?;
    let filter = existing::<Cuckoo>(call)?;
    let next = match cursor {
        _ if filter.header.items == 0 => None,
        0 => Some((HEADER_CURSOR, filter.header.header_chunk())),
        _ => filter::next_chunk(call, filter, cursor)?,
    };
    call.reply.array(2);
    call.reply.integer(next.as_ref().map_or(0, |it| it.0));
    match next {
        Some((_, chunk)) => call.reply.bulk(&chunk),
        None => call.reply.null(),
    }
    Ok(())
}

pub fn loadchunk(call: &mut Call<'_, '_>) -> Outcome {
    let (cursor, chunk) = (
        integer(call.request.arg(2), BAD_CURSOR)?,
        call.request.arg(3),
    );
    ensure(cursor != 0, BAD_CURSOR)?;
    if cursor == HEADER_CURSOR {
        ensure(find::<Cuckoo>(call)?.is_none(), EXISTS)?;
        ensure(chunk.len() == Cuckoo::HEADER_CHUNK_BYTES, "Invalid header")?;
        let filter = Cuckoo::read_header_chunk(chunk).or(Err(Error::line(CANNOT_CREATE)))?;
        create(call, &filter)?;
    } else {
        let header = &existing::<Cuckoo>(call)?.header;
        let rest = header.rest_after(cursor.saturating_sub(chunk.len() as i64));
        let rest = rest.filter(|it| (1..=it.len()).contains(&chunk.len()));
        let rest = rest.ok_or(Error::line("Couldn't load chunk!"))?;
        filter::load_chunk(call, header, rest.start, chunk)?;
    }
    call.reply.ok();
    Ok(())
}
