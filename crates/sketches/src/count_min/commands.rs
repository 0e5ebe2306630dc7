//! The `CMS.*` commands.

use coterie_types::command::{Call, Error, Outcome};

use super::CountMin;
use crate::command::{
    after, create, ensure, ensure_vacant, existing, integer, integer_in, pairs, probability,
    reply_counts, reply_each, rewrite, source, within,
};
use crate::draft::Draft;
use crate::grid::Grid;
use crate::sketch::Sketch;

const EXISTS: &str = "CMS: key already exists";

pub fn initbydim(call: &mut Call<'_, '_>) -> Outcome {
    ensure_vacant(call, EXISTS)?;
    let width = integer_in(call.request.arg(2), 1.., "CMS: invalid width")?;
    let depth = integer_in(call.request.arg(3), 1.., "CMS: invalid depth")?;
    init(call, width, depth)
}

pub fn initbyprob(call: &mut Call<'_, '_>) -> Outcome {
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
    let sketch = Sketch::new(CountMin { grid, total: 0 }).or(Err(Error::line(TOO_LARGE)))?;
    call.reply.ok();
    create(call, &sketch)
}

pub fn incrby(call: &mut Call<'_, '_>) -> Outcome {
    let (pairs, sketch) = (pairs(call.request)?, existing::<CountMin>(call)?);
    let (mut header, mut draft) = (sketch.header, Draft::new(sketch));
    call.reply.array(pairs.len());
    for (item, increment) in pairs {
        let increment = integer(increment, "CMS: Cannot parse number")?;
        let increment = within(increment, .., "CMS: Number cannot be negative")?;
        draft.allow(call.host, header.grid.work(item))?;
        match header.add(&mut draft, item, increment) {
            u32::MAX => call.reply.error("CMS: INCRBY overflow"),
            estimate => call.reply.integer(estimate.into()),
        }
    }
    call.writes.is_verbatim = true;
    draft.finish(call, &header)
}

pub fn query(call: &mut Call<'_, '_>) -> Outcome {
    let Sketch { header, array } = existing::<CountMin>(call)?;
    reply_each(call, |call, item| {
        call.host.allow_work(header.grid.work(item))?;
        call.reply.integer(header.estimate(array, item).into());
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
        call.host.allow_work(sketch.array.len())?;
        terms.push((sketch, weight));
    }
    call.reply.ok();
    rewrite(call, destination, |copy| {
        copy.set_to_sum(&terms)
            .ok_or(Error::line("CMS: MERGE overflow"))
    })
}

pub fn info(call: &mut Call<'_, '_>) -> Outcome {
    let CountMin { grid, total } = existing(call)?.header;
    let counts = [
        ("width", grid.width.into()),
        ("depth", grid.depth.into()),
        ("count", total),
    ];
    reply_counts(call.reply, &counts);
    Ok(())
}
