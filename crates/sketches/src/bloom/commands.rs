//! The `BF.*` commands.

use std::borrow::Cow;

use coterie_protocol::{Request, RespVersion};
use coterie_types::command::{Call, Error, Outcome};

use super::{Addition, Bloom, Settings};
use crate::command::{
    after, create, double, ensure, ensure_arity, existing, find, integer, integer_in, probability,
    reply_count, within,
};
use crate::draft::Draft;
use crate::filter::{
    self, CAPACITY_MAX, EXISTS, EXPANSION_MAX, Filter, HEADER_CURSOR, NOT_FOUND, UNKNOWN_ARGUMENT,
};
use crate::sketch::{Header, Sketch};

/// The bytes that `BF.INFO` counts for a filter and for each layer besides the bits, as in Redis.
const REPORTED_FILTER_BYTES: u64 = 32;
const REPORTED_LAYER_BYTES: u64 = 64;

pub fn reserve(call: &mut Call<'_, '_>, settings: &dyn Fn() -> Settings) -> Outcome {
    let mut settings = settings();
    let (request, options) = (call.request, call.request.skip(4));
    ensure_arity(options.len() <= 3)?;
    double(request.arg(2), "ERR bad error rate")?;
    settings.error_rate = probability(
        request.arg(2),
        "ERR error rate must be in the range (0.000000, 1.000000)",
    )?;
    let capacity = integer(request.arg(3), "ERR bad capacity")?;
    settings.capacity = within(
        capacity,
        1..=CAPACITY_MAX,
        "ERR capacity must be in the range [1, 1073741824]",
    )?;
    let may_scale = after(options, "NONSCALING").is_none();
    if let Some(rest) = after(options, "EXPANSION") {
        ensure(!rest.is_empty(), "ERR no expansion")?;
        let expansion = integer(rest.arg(0), "ERR bad expansion")?;
        ensure(
            may_scale || expansion == 0,
            "Nonscaling filters cannot expand",
        )?;
        settings.expansion = within(
            expansion,
            ..=EXPANSION_MAX,
            "ERR expansion must be in the range [0, 32768]",
        )?;
    }
    ensure(find::<Bloom>(call)?.is_none(), EXISTS)?;
    create_filter(call, Bloom::new(settings, may_scale))?;
    call.reply.ok();
    Ok(())
}

fn create_filter(call: &mut Call<'_, '_>, header: Bloom) -> Outcome<Sketch<Bloom>> {
    let filter = Sketch::new(header).or(Err(Error::line("ERR could not create filter")))?;
    create(call, &filter).map(|()| filter)
}

/// Returns the filter of the key, after creating it if necessary.
#[inline]
fn open<'a>(
    call: &mut Call<'a, '_>,
    settings: impl FnOnce() -> Settings,
    may_scale: bool,
) -> Outcome<Cow<'a, Sketch<Bloom>>> {
    let found = find(call)?;
    // A Redis replica would create the filter by its own settings.
    call.writes.is_verbatim = found.is_some();
    match found {
        Some(filter) => Ok(Cow::Borrowed(filter)),
        None => create_filter(call, Bloom::new(settings(), may_scale)).map(Cow::Owned),
    }
}

impl Addition {
    fn is_new(self) -> Result<bool, &'static str> {
        match self {
            Addition::Added => Ok(true),
            Addition::Present => Ok(false),
            Addition::Full => Err("ERR non scaling filter is full"),
            Addition::CannotGrow => Err("ERR problem inserting into filter"),
        }
    }
}

pub fn add(call: &mut Call<'_, '_>, settings: &dyn Fn() -> Settings) -> Outcome {
    let (filter, item) = (open(call, settings, true)?, call.request.arg(2));
    let (mut header, mut draft) = (Cow::Borrowed(&filter.header), Draft::new(&filter));
    draft.allow(call.host, header.work(item))?;
    let addition = Bloom::add(&mut header, &mut draft, item);
    call.reply.boolean(addition.is_new().map_err(Error::line)?);
    draft.finish(call, &header)
}

pub fn madd(call: &mut Call<'_, '_>, settings: &dyn Fn() -> Settings) -> Outcome {
    let filter = open(call, settings, true)?;
    add_all(call, &filter, call.request.skip(2))
}

pub fn insert(call: &mut Call<'_, '_>, settings: &dyn Fn() -> Settings) -> Outcome {
    let mut settings = settings();
    let (mut may_create, mut may_scale) = (true, true);
    let mut words = call.request.skip(2).iter();
    let mut next = || words.next().ok_or(Error::Arity);
    loop {
        // Redis looks at no more letters than these, and passes such abbreviations on to its replicas.
        let word = next()?;
        match [0, 1, 2].map(|it| word.get(it).map(u8::to_ascii_uppercase)) {
            [Some(b'I'), ..] => break,
            [Some(b'C'), ..] => {
                settings.capacity = integer_in(next()?, 1..=CAPACITY_MAX, "Bad capacity")?
            }
            [Some(b'E'), Some(b'R'), _] => {
                settings.error_rate = probability(next()?, "Bad error rate")?
            }
            [Some(b'E'), ..] => {
                settings.expansion = integer_in(next()?, ..=EXPANSION_MAX, "Bad expansion")?
            }
            [Some(b'N'), _, Some(b'C')] => may_create = false,
            [Some(b'N'), ..] => may_scale = false,
            _ => return Err(Error::line(UNKNOWN_ARGUMENT)),
        }
    }
    let items = call.request.skip(call.request.len() - words.len());
    ensure_arity(!items.is_empty())?;
    ensure(may_create || find::<Bloom>(call)?.is_some(), NOT_FOUND)?;
    let filter = open(call, || settings, may_scale)?;
    add_all(call, &filter, items)
}

/// Adds items until the filter is full, and replies for each one that was tried.
fn add_all(call: &mut Call<'_, '_>, filter: &Sketch<Bloom>, items: Request<'_>) -> Outcome {
    let (mut header, mut draft) = (Cow::Borrowed(&filter.header), Draft::new(filter));
    let (mark, mut tried) = (call.reply.begin_array(), 0);
    for item in items.iter() {
        draft.allow(call.host, header.work(item))?;
        let addition = Bloom::add(&mut header, &mut draft, item);
        match addition.is_new() {
            Ok(is_new) => call.reply.boolean(is_new),
            Err(error) => call.reply.error(error),
        }
        tried += 1;
        if addition == Addition::Full {
            break;
        }
    }
    call.reply.end_array(mark, tried);
    draft.finish(call, &header)
}

pub fn exists(call: &mut Call<'_, '_>) -> Outcome {
    filter::exists::<Bloom>(call)
}

pub fn mexists(call: &mut Call<'_, '_>) -> Outcome {
    filter::mexists::<Bloom>(call)
}

pub fn card(call: &mut Call<'_, '_>) -> Outcome {
    let items = find::<Bloom>(call)?.map_or(0, |it| it.header.items(&it.array));
    reply_count(call.reply, items);
    Ok(())
}

pub fn info(call: &mut Call<'_, '_>) -> Outcome {
    ensure_arity(call.request.len() <= 3)?;
    let Sketch { header, array } = existing::<Bloom>(call)?;
    let size = REPORTED_FILTER_BYTES + header.total(|it| REPORTED_LAYER_BYTES + it.bytes() as u64);
    let mut rows = vec![
        ("CAPACITY", "Capacity", Some(header.total(|it| it.capacity))),
        ("SIZE", "Size", Some(size)),
        (
            "FILTERS",
            "Number of filters",
            Some(header.layers.len() as u64),
        ),
        (
            "ITEMS",
            "Number of items inserted",
            Some(header.items(array)),
        ),
        (
            "EXPANSION",
            "Expansion rate",
            header.scales.then_some(header.expansion.into()),
        ),
    ];
    let wanted = call.request.get(2);
    rows.retain(|row| wanted.is_none_or(|it| it.eq_ignore_ascii_case(row.0.as_bytes())));
    ensure(!rows.is_empty(), "Invalid information value")?;
    let has_names = wanted.is_none() || call.reply.version() == RespVersion::Resp3;
    match has_names {
        true => call.reply.map(rows.len()),
        false => call.reply.array(rows.len()),
    }
    for (_, name, count) in rows {
        if has_names {
            call.reply.simple(name);
        }
        match count {
            Some(count) => reply_count(call.reply, count),
            None => call.reply.null(),
        }
    }
    Ok(())
}

pub fn debug(call: &mut Call<'_, '_>) -> Outcome {
    let Sketch { header, array } = existing::<Bloom>(call)?;
    call.reply.array(1 + header.layers.len());
    call.reply
        .bulk_display(format_args!("size:{}", header.items(array)));
    for layer in &header.layers {
        call.reply.bulk_display(format_args!(
            "bytes:{} bits:{} hashes:{} hashwidth:64 capacity:{} size:{} ratio:{}",
            layer.bytes(),
            layer.bits,
            layer.hashes,
            layer.capacity,
            layer.items(array),
            six_digits(layer.error_rate)
        ));
    }
    Ok(())
}

/// Formats a probability like C's `%g`.
fn six_digits(probability: f64) -> String {
    let text = format!("{probability:.5e}");
    let rounded = text.parse().unwrap_or(probability);
    match text.split_once("e-") {
        Some((digits, exponent)) if rounded < 1e-4 => {
            format!("{}e-{exponent:0>2}", digits.trim_end_matches(['0', '.']))
        }
        _ => rounded.to_string(),
    }
}

pub fn scandump(call: &mut Call<'_, '_>) -> Outcome {
    let filter = existing::<Bloom>(call)?;
    let (cursor, chunk) = match integer(call.request.arg(2), "Second argument must be numeric")? {
        0 => (HEADER_CURSOR, filter.header.header_chunk(&filter.array)),
        cursor => filter::next_chunk(call, filter, cursor)?.unwrap_or_default(),
    };
    call.reply.array(2);
    call.reply.integer(cursor);
    call.reply.bulk(&chunk);
    Ok(())
}

pub fn loadchunk(call: &mut Call<'_, '_>) -> Outcome {
    const BAD_DATA: &str = "ERR received bad data";
    let cursor = integer(call.request.arg(2), "ERR Second argument must be numeric")?;
    let chunk = call.request.arg(3);
    if let Some(Sketch { header, .. }) = find::<Bloom>(call)? {
        ensure(cursor > 0 && cursor >= chunk.len() as i64, BAD_DATA)?;
        let rest = header.rest_after(cursor - chunk.len() as i64);
        let rest = rest.ok_or(Error::line("ERR invalid offset - no link found"))?;
        ensure(
            chunk.len() <= rest.len(),
            "ERR invalid chunk - Too big for current filter",
        )?;
        filter::load_chunk(call, header, rest.start, chunk)?;
    } else {
        ensure(cursor == HEADER_CURSOR, Bloom::MISSING)?;
        let filter = Bloom::read_header_chunk(chunk).or(Err(Error::line(BAD_DATA)))?;
        create(call, &filter)?;
    }
    call.reply.ok();
    Ok(())
}
