//! `VSIM`.

use coterie_protocol::RespVersion;
use coterie_protocol::text::parse_f64;
use coterie_types::command::{Call, Error, Host, Outcome};
use coterie_vector::Code;

use super::arguments::{Arguments, invalid, mismatch, project};
use super::{ITEM_WORK, reply_attributes, reply_number, reply_text, score, set_of};
use crate::filter::Filter;
use crate::query::{Hit, Query};
use crate::set::VectorSet;
use crate::shape::EF;

const DEFAULT_COUNT: usize = 10;
const DEFAULT_EF: usize = 100;
/// A compiled expression takes many times the memory of its text.
const FILTER_BYTES_MAX: usize = 1 << 20;

/// The parts of the reply beside the names.
#[derive(Default)]
struct Extras {
    scores: bool,
    attributes: bool,
}

pub fn vsim(call: &mut Call<'_, '_>) -> Outcome {
    let Some(set) = set_of(call)? else {
        call.reply.array(0);
        return Ok(());
    };
    let mut arguments = Arguments(call.request.skip(2));
    let mut query = Query {
        set,
        host: call.host,
        origin: origin(set, &mut arguments, call.host)?,
        count: DEFAULT_COUNT,
        ef: DEFAULT_EF,
        distance_max: f32::INFINITY,
        filter: None,
        effort: None,
        is_exact: false,
    };
    let extras = read_options(arguments, &mut query)?;
    reply(call, query.run()?, extras)
}

fn origin(set: &VectorSet, arguments: &mut Arguments<'_>, host: &dyn Host) -> Outcome<Code> {
    let quantizer = set.shape.quantizer;
    if let Some(name) = arguments.option("ELE") {
        let (member, _) = set
            .elements
            .entry(name)
            .ok_or(Error::line("ERR element not found in set"))?;
        // Redis normalizes the rounded vector again, which shows in the scores.
        return Ok(quantizer.encode(&quantizer.decode(member.code())));
    }
    let mut vector = arguments.vector(host)?;
    if vector.len() != quantizer.dimensions || set.inputs() == Some(vector.len()) {
        let projection = set
            .projection
            .as_ref()
            .ok_or_else(|| mismatch(set, &vector))?;
        vector = project(projection, &vector, host)?;
    }
    Ok(quantizer.encode(&vector))
}

fn read_options<'a>(mut arguments: Arguments<'a>, query: &mut Query<'a>) -> Outcome<Extras> {
    let mut extras = Extras::default();
    while !arguments.0.is_empty() {
        if arguments.flag("WITHSCORES") {
            extras.scores = true;
        } else if arguments.flag("WITHATTRIBS") {
            extras.attributes = true;
        } else if arguments.flag("TRUTH") {
            query.is_exact = true;
        } else if let Some(count) = arguments.integer("COUNT", 1..)? {
            query.count = count;
        } else if let Some(ef) = arguments.integer("EF", EF)? {
            query.ef = ef;
        } else if let Some(effort) = arguments.integer("FILTER-EF", 1..)? {
            query.effort = Some(effort);
        } else if let Some(text) = arguments.option("EPSILON") {
            let epsilon = parse_f64(text)
                .filter(|it| *it > 0.0)
                .ok_or_else(|| invalid("EPSILON"))?;
            query.distance_max = 2.0 * epsilon as f32;
        } else if let Some(text) = arguments.option("FILTER") {
            query.filter = Some(filter(text, query.host)?);
        } else if !arguments.flag("NOTHREAD") {
            return Err(Error::line("ERR syntax error in VSIM command"));
        }
    }
    Ok(extras)
}

fn filter<'a>(text: &'a [u8], host: &dyn Host) -> Outcome<Filter<'a>> {
    if text.len() > FILTER_BYTES_MAX {
        let line = format!("ERR the FILTER expression exceeds {FILTER_BYTES_MAX} bytes");
        return Err(Error::Line(line.into()));
    }
    host.allow_work(text.len() / 2 * ITEM_WORK)?;
    Filter::parse(text).map_err(|near| {
        Error::Line(
            format!(
                "ERR syntax error in FILTER expression near: {}",
                String::from_utf8_lossy(near)
            )
            .into(),
        )
    })
}

fn reply(call: &mut Call<'_, '_>, hits: Vec<Hit>, extras: Extras) -> Outcome {
    let per_name = usize::from(extras.scores) + usize::from(extras.attributes);
    let is_map = per_name > 0 && call.reply.version() == RespVersion::Resp3;
    match is_map {
        true => call.reply.map(hits.len()),
        false => call.reply.array(hits.len() * (1 + per_name)),
    }
    for Hit { distance, element } in hits {
        reply_text(call, element.0.name())?;
        if is_map && per_name > 1 {
            call.reply.array(per_name);
        }
        if extras.scores {
            reply_number(call, score(distance));
        }
        if extras.attributes {
            reply_attributes(call, &element.1)?;
        }
    }
    Ok(())
}
