//! The commands that describe a set or one of its elements.

use coterie_types::command::{Call, Error, Outcome};
use coterie_vector::Quantization;

use super::arguments::{Arguments, invalid};
use super::{ITEM_WORK, element_of, reply_attributes, reply_number, reply_text, score, set_of};

pub fn vcard(call: &mut Call<'_, '_>) -> Outcome {
    let count = set_of(call)?.map_or(0, |it| it.elements.len());
    call.reply.integer(count as i64);
    Ok(())
}

pub fn vdim(call: &mut Call<'_, '_>) -> Outcome {
    let set = set_of(call)?.ok_or(Error::line("ERR key does not exist"))?;
    call.reply.integer(set.shape.quantizer.dimensions as i64);
    Ok(())
}

pub fn vinfo(call: &mut Call<'_, '_>) -> Outcome {
    let Some(set) = set_of(call)? else {
        call.reply.null_array();
        return Ok(());
    };
    let numbers = [
        ("hnsw-m", set.shape.m),
        ("vector-dim", set.shape.quantizer.dimensions),
        ("projection-input-dim", set.inputs().unwrap_or(0)),
        ("size", set.elements.len()),
        ("max-level", set.graph.top_level(set, call.host)?),
        ("attributes-count", set.attributed),
        // Redis numbers the sets of one process, which means nothing across replicas.
        ("vset-uid", 0),
        // A dump numbers the nodes by rank.
        ("hnsw-max-node-uid", set.elements.len()),
    ];
    call.reply.map(1 + numbers.len());
    call.reply.simple("quant-type");
    call.reply.simple(name_of(set.shape.quantizer.quantization));
    for (name, number) in numbers {
        call.reply.simple(name);
        call.reply.integer(number as i64);
    }
    Ok(())
}

pub fn vismember(call: &mut Call<'_, '_>) -> Outcome {
    let exists = element_of(call)?.is_some();
    call.reply.boolean(exists);
    Ok(())
}

pub fn vgetattr(call: &mut Call<'_, '_>) -> Outcome {
    let attributes = element_of(call)?.map_or(&None, |(_, element)| &element.1);
    reply_attributes(call, attributes)
}

pub fn vemb(call: &mut Call<'_, '_>) -> Outcome {
    let options = call.request.skip(3);
    if !options.iter().all(|it| it.eq_ignore_ascii_case(b"RAW")) {
        return Err(invalid("option"));
    }
    let Some((set, (member, _))) = element_of(call)? else {
        call.reply.null();
        return Ok(());
    };
    let (quantizer, code) = (set.shape.quantizer, member.code());
    if options.is_empty() {
        call.host.allow_work(quantizer.dimensions * ITEM_WORK)?;
        call.reply.array(quantizer.dimensions);
        quantizer
            .decode(code)
            .into_iter()
            .for_each(|it| reply_number(call, it));
        return Ok(());
    }
    let has_range = quantizer.quantization == Quantization::Int8;
    call.reply.array(3 + usize::from(has_range));
    call.reply.simple(name_of(quantizer.quantization));
    call.reply.bulk(&code.bytes);
    reply_number(call, code.norm);
    if has_range {
        reply_number(call, code.range);
    }
    Ok(())
}

pub fn vlinks(call: &mut Call<'_, '_>) -> Outcome {
    let mut options = Arguments(call.request.skip(3));
    let with_scores = options.flag("WITHSCORES");
    if !options.0.is_empty() {
        return Err(Error::Arity);
    }
    let Some((set, (member, _))) = element_of(call)? else {
        call.reply.null();
        return Ok(());
    };
    let layers = set.graph.neighbors(set, member, call.host)?;
    call.reply.array(layers.len());
    for neighbors in layers.iter().rev() {
        match with_scores {
            true => call.reply.map(neighbors.len()),
            false => call.reply.array(neighbors.len()),
        }
        for neighbor in neighbors {
            reply_text(call, &neighbor.name)?;
            if with_scores {
                reply_number(
                    call,
                    score(set.shape.quantizer.distance(member.code(), &neighbor.code)) as f32,
                );
            }
        }
    }
    Ok(())
}

fn name_of(quantization: Quantization) -> &'static str {
    match quantization {
        Quantization::Float32 => "f32",
        Quantization::Int8 => "int8",
        Quantization::Binary => "bin",
    }
}
