//! The `CMS.*` commands.

use coterie_protocol::Request;
use coterie_types::command::{Call, Error, Outcome};

use super::{CELL_BYTES, CountMin, USUAL_CELL_BYTES};
use crate::command::{
    after, create, ensure, ensure_arity, ensure_vacant, existing, integer, integer_in, pairs,
    probability, reply_count, reply_counts, reply_each, rewrite, source, within,
};
use crate::draft::Draft;
use crate::grid::Grid;
use crate::sketch::Sketch;

const EXISTS: &str = "CMS: key already exists";
const OVERFLOW: &str = "CMS: INCRBY overflow";

/// Tells whether the server reports itself as Redis 8.12 or later. Ordinary increments don't ask.
pub type IsNewer<'f> = &'f dyn Fn() -> bool;

pub fn initbydim(call: &mut Call<'_, '_>) -> Outcome {
    ensure_arity(matches!(call.request.len(), 4 | 6))?;
    ensure_vacant(call, EXISTS)?;
    let width = integer_in(call.request.arg(2), 1.., "CMS: invalid width")?;
    let depth = integer_in(call.request.arg(3), 1.., "CMS: invalid depth")?;
    init(call, width, depth)
}

pub fn initbyprob(call: &mut Call<'_, '_>) -> Outcome {
    ensure_arity(matches!(call.request.len(), 4 | 6))?;
    ensure_vacant(call, EXISTS)?;
    let error = probability(call.request.arg(2), "CMS: invalid overestimation value")?;
    let failure = probability(call.request.arg(3), "CMS: invalid prob value")?;
    init(
        call,
        (2.0 / error).ceil() as i64,
        (-failure.log2()).ceil() as i64,
    )
}

fn init(call: &mut Call<'_, '_>, width: i64, depth: i64) -> Outcome {
    const TOO_LARGE: &str = "CMS: invalid init arguments";
    let grid = Grid {
        width: within(width, .., TOO_LARGE)?,
        depth: within(depth, .., TOO_LARGE)?,
    };
    let header = CountMin {
        grid,
        cell_bytes: cell_size(call.request.skip(4))?,
        total: 0,
    };
    let sketch = Sketch::new(header).or(Err(Error::line(TOO_LARGE)))?;
    call.reply.ok();
    create(call, &sketch)
}

fn cell_size(options: Request<'_>) -> Outcome<u8> {
    const INVALID: &str = "CMS: CELL_SIZE must be 1, 2, 4 or 8";
    let Some(keyword) = options.get(0) else {
        return Ok(USUAL_CELL_BYTES);
    };
    ensure(
        keyword.eq_ignore_ascii_case(b"CELL_SIZE"),
        "CMS: unknown argument",
    )?;
    let size = integer_in(options.arg(1), .., INVALID)?;
    ensure(CELL_BYTES.contains(&size), INVALID).map(|()| size)
}

/// A sketch that Redis 8.8 could have behaves as there, except that a newer version may lower its counts.
pub fn incrby(call: &mut Call<'_, '_>, is_newer: IsNewer<'_>) -> Outcome {
    add_all(call, true, is_newer)
}

/// The `CMS.INCRBY` of Redis 8.12, in which no counter saturates.
pub fn checked_incrby(call: &mut Call<'_, '_>) -> Outcome {
    add_all(call, false, &|| true)
}

fn add_all(call: &mut Call<'_, '_>, may_saturate: bool, is_newer: IsNewer<'_>) -> Outcome {
    let (pairs, sketch) = (pairs(call.request)?, existing::<CountMin>(call)?);
    let (mut header, mut draft) = (sketch.header, Draft::new(sketch));
    let is_usual = header.has_usual_cells();
    // Whether every version of Redis has the same result.
    let mut is_portable = true;
    call.reply.array(pairs.len());
    for (item, increment) in pairs {
        let increment = integer(increment, "CMS: Cannot parse number")?;
        if increment < 0 {
            ensure(!is_usual || is_newer(), "CMS: Number cannot be negative")?;
            ensure(increment > i64::MIN, "CMS: invalid increment")?;
            is_portable = false;
        }
        draft.allow(call.host, header.grid.work(item))?;
        let saturates = may_saturate && is_usual && increment >= 0;
        if !saturates && !header.has_room(&draft, item, increment) {
            call.reply.error(match increment {
                ..0 => "CMS: INCRBY underflow",
                _ => OVERFLOW,
            });
            is_portable = false;
            continue;
        }
        let (estimate, is_exact) = header.add(&mut draft, item, increment);
        is_portable &= is_exact;
        match saturates && estimate == header.cell_max() {
            true => call.reply.error(OVERFLOW),
            false => reply_count(call.reply, estimate),
        }
    }
    // Only Redis 8.12 and later can have a sketch with other cells.
    call.writes.is_verbatim = is_portable || !is_usual;
    draft.finish(call, &header)
}

pub fn query(call: &mut Call<'_, '_>) -> Outcome {
    let Sketch { header, array } = existing::<CountMin>(call)?;
    reply_each(call, |call, item| {
        call.host.allow_work(header.grid.work(item))?;
        reply_count(call.reply, header.estimate(array, item));
        Ok(())
    })
}

pub fn merge(call: &mut Call<'_, '_>) -> Outcome {
    let destination = existing::<CountMin>(call)?;
    let count = integer(call.request.arg(2), "CMS: invalid numkeys")?;
    let count: usize = within(count, 1.., "CMS: Number of keys must be positive")?;
    let rest = call.request.skip(3);
    let weights = after(rest, "WEIGHTS");
    match weights {
        None => ensure(rest.len() == count, "CMS: wrong number of keys")?,
        Some(weights) => ensure(
            weights.len() == count && rest.len() == 2 * count + 1,
            "CMS: wrong number of keys/weights",
        )?,
    }
    let mut terms = Vec::new();
    for index in 0..count {
        let weight = weights.map_or(Ok(1), |it| {
            integer(it.arg(index), "CMS: invalid weight value")
        })?;
        let sketch = source::<CountMin>(call, rest.arg(index))?;
        ensure(
            sketch.header.grid == destination.header.grid,
            "CMS: width/depth is not equal",
        )?;
        ensure(
            sketch.header.cell_bytes == destination.header.cell_bytes,
            "CMS: cell size is not equal",
        )?;
        call.host.allow_work(sketch.array.len())?;
        terms.push((sketch, weight));
    }
    call.reply.ok();
    rewrite(call, destination, |copy| {
        copy.set_to_sum(&terms)
            .ok_or(Error::line("CMS: MERGE overflow"))
    })
}

pub fn info(call: &mut Call<'_, '_>, is_newer: IsNewer<'_>) -> Outcome {
    let header = existing::<CountMin>(call)?.header;
    let counts = [
        ("width", header.grid.width.into()),
        ("depth", header.grid.depth.into()),
        ("count", header.total),
        ("cell_size", header.cell_bytes.into()),
    ];
    let hides_size = header.has_usual_cells() && !is_newer();
    reply_counts(
        call.reply,
        &counts[..counts.len() - usize::from(hides_size)],
    );
    Ok(())
}
