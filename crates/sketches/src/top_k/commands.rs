//! The `TOPK.*` commands.

use std::cmp::Reverse;

use coterie_types::command::{Call, Error, Outcome};

use super::{Decay, TopK, fingerprint};
use crate::command::{
    PROBE_NS, create, double, ensure, ensure_arity, ensure_vacant, existing, integer_in, pairs,
    reply_double, reply_each,
};
use crate::draft::Draft;
use crate::grid::Grid;
use crate::sketch::Sketch;

const DEFAULT_GRID: Grid = Grid { width: 8, depth: 7 };
const DEFAULT_DECAY: f64 = 0.9;
const INCREMENT_MAX: u32 = 100_000;

const BAD_DECAY: &str = "TopK: invalid decay value. must be '<= 1' & '> 0'";
/// Redis has these spaces too.
const BAD_INCREMENT: &str = "TopK: increment must be an integer greater or equal to 0                            and smaller or equal to 100,000";
const TOO_LARGE: &str = "ERR Insufficient memory to create topk data structure";

pub fn reserve(call: &mut Call<'_, '_>) -> Outcome {
    let request = call.request;
    ensure_arity(matches!(request.len(), 3 | 6))?;
    ensure_vacant(call, "TopK: key already exists")?;
    let k = integer_in(request.arg(2), 1.., "TopK: invalid k")?;
    let mut header = TopK::new(k, DEFAULT_GRID, DEFAULT_DECAY);
    if request.len() == 6 {
        header.grid.width = integer_in(request.arg(3), 1.., "TopK: invalid width")?;
        header.grid.depth = integer_in(request.arg(4), 1.., "TopK: invalid depth")?;
        ensure(header.grid.is_valid(), "TopK: invalid depth")?;
        header.decay = double(request.arg(5), BAD_DECAY)?;
        ensure(header.decay > 0.0 && header.decay <= 1.0, BAD_DECAY)?;
    }
    call.reply.ok();
    create(call, &Sketch::new(header).or(Err(Error::line(TOO_LARGE)))?)
}

pub fn add(call: &mut Call<'_, '_>) -> Outcome {
    let items = call.request.skip(2);
    call.reply.array(items.len());
    add_all(call, items.iter().map(|it| (it, 1)))
}

/// As in Redis, the items before an invalid increment count, and the error is the last element of the reply.
pub fn incrby(call: &mut Call<'_, '_>) -> Outcome {
    let pairs = pairs(call.request)?;
    let (mark, given, mut valid) = (call.reply.begin_array(), pairs.len(), 0);
    let increment = |text| integer_in(text, ..=INCREMENT_MAX, BAD_INCREMENT).ok();
    let items = pairs.map_while(|(item, text)| Some((item, increment(text)?)));
    add_all(call, items.inspect(|_| valid += 1))?;
    if valid < given {
        call.reply.error(BAD_INCREMENT);
    }
    call.reply.end_array(mark, given.min(valid + 1));
    Ok(())
}

fn add_all<'i>(call: &mut Call<'_, '_>, items: impl Iterator<Item = (&'i [u8], u32)>) -> Outcome {
    let list = existing::<TopK>(call)?;
    let (mut header, mut draft) = (list.header, Draft::new(list));
    let mut decay = Decay::new(header.decay, call.host.random());
    for (item, count) in items {
        let draws = header.grid.depth as usize * decay.draws_max(count);
        draft.allow(call.host, header.work(item) + draws * PROBE_NS)?;
        match header.add(&mut draft, (item, count), &mut decay, call.host)? {
            Some(expelled) => call.reply.bulk(&expelled),
            None => call.reply.null(),
        }
    }
    call.writes.is_verbatim = true;
    draft.finish(call, &header)
}

pub fn query(call: &mut Call<'_, '_>) -> Outcome {
    let Sketch { header, array } = existing::<TopK>(call)?;
    reply_each(call, |call, item| {
        call.host.allow_work(header.work(item))?;
        call.reply
            .boolean(header.rank(array, item, fingerprint(item)).is_some());
        Ok(())
    })
}

pub fn count(call: &mut Call<'_, '_>) -> Outcome {
    let Sketch { header, array } = existing::<TopK>(call)?;
    reply_each(call, |call, item| {
        call.host.allow_work(header.work(item))?;
        call.reply.integer(header.estimate(array, item).into());
        Ok(())
    })
}

pub fn list(call: &mut Call<'_, '_>) -> Outcome {
    ensure_arity(call.request.len() <= 3)?;
    let option = call.request.get(2);
    let is_known = |word: &[u8]| {
        b"WITHCOUNT"
            .get(..word.len())
            .is_some_and(|it| it.eq_ignore_ascii_case(word))
    };
    ensure(option.is_none_or(is_known), "WITHCOUNT keyword expected")?;
    let Sketch { header, array } = existing::<TopK>(call)?;
    call.host.allow_work(header.heap_work())?;
    let mut entries = Vec::new();
    for entry in header.entries(array).filter(|it| it.0.count > 0) {
        call.host.reserve(2 * size_of_val(&entry) + entry.1.len())?;
        entries.push(entry);
    }
    entries.sort_by_key(|it| Reverse(it.0.count));
    call.reply
        .array(entries.len() * if option.is_some() { 2 } else { 1 });
    for (cell, name) in entries {
        call.reply.bulk(&name);
        if option.is_some() {
            call.reply.integer(cell.count.into());
        }
    }
    Ok(())
}

pub fn info(call: &mut Call<'_, '_>) -> Outcome {
    let TopK { k, grid, decay, .. } = existing(call)?.header;
    call.reply.map(4);
    for (name, number) in [("k", k), ("width", grid.width), ("depth", grid.depth)] {
        call.reply.simple(name);
        call.reply.integer(number.into());
    }
    call.reply.simple("decay");
    reply_double(call.reply, decay);
    Ok(())
}
