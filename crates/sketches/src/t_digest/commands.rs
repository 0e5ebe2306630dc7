//! The `TDIGEST.*` commands.

use coterie_protocol::Request;
use coterie_types::command::{Call, Error, Outcome};

use super::distribution::Distribution;
use super::{CENTROID_NS, Centroid, TDigest};
use crate::command::{
    self, after, double, ensure, ensure_arity, existing, find, integer, reply_counts, reply_double,
    reply_each, source, within,
};
use crate::draft::Draft;
use crate::sketch::Sketch;

const DEFAULT_COMPRESSION: u32 = 100;
/// The bytes that `TDIGEST.INFO` counts besides the centroids, as in Redis.
const REPORTED_HEADER_BYTES: usize = 80;
/// The ranks that replies have for a value before all observations, and for any value if there are none.
const RANK_BEFORE_ALL: i64 = -1;
const RANK_IN_EMPTY: i64 = -2;

const TOO_LARGE: &str = "ERR T-Digest: allocation failed";
const WRONG_KEYWORD: &str = "ERR T-Digest: wrong keyword";

fn compression(options: Request<'_>) -> Outcome<Option<u32>> {
    let Some(rest) = after(options, "COMPRESSION") else {
        return Ok(None);
    };
    let number = integer(
        rest.get(0).ok_or(Error::Arity)?,
        "ERR T-Digest: error parsing compression parameter",
    )?;
    ensure(
        number > 0,
        "ERR T-Digest: compression parameter needs to be a positive integer",
    )?;
    within(number, .., TOO_LARGE).map(Some)
}

/// Gives the first key an empty digest, if there is room for a full one.
fn create_digest(call: &mut Call<'_, '_>, compression: u32) -> Outcome<Sketch<TDigest>> {
    let digest = Sketch::new(TDigest::new(compression)).or(Err(Error::line(TOO_LARGE)))?;
    call.host
        .allow_memory(digest.header.capacity() * size_of::<Centroid>())?;
    command::create(call, &digest).map(|()| digest)
}

pub fn create(call: &mut Call<'_, '_>) -> Outcome {
    let options = call.request.skip(2);
    ensure_arity(matches!(options.len(), 0 | 2))?;
    ensure(
        find::<TDigest>(call)?.is_none(),
        "ERR T-Digest: key already exists",
    )?;
    let compression = compression(options)?;
    ensure(options.is_empty() || compression.is_some(), WRONG_KEYWORD)?;
    create_digest(call, compression.unwrap_or(DEFAULT_COMPRESSION))?;
    call.reply.ok();
    Ok(())
}

pub fn reset(call: &mut Call<'_, '_>) -> Outcome {
    let digest = existing::<TDigest>(call)?;
    call.reply.ok();
    call.writes.is_verbatim = true;
    Draft::new(digest).finish(call, &TDigest::new(digest.header.compression))
}

pub fn add(call: &mut Call<'_, '_>) -> Outcome {
    let digest = existing::<TDigest>(call)?;
    let (mut header, mut draft) = (digest.header, Draft::new(digest));
    for value in call.request.skip(2).iter() {
        draft.allow(call.host, CENTROID_NS)?;
        let mean = double(value, "ERR T-Digest: error parsing val parameter")?;
        ensure(
            mean.is_finite(),
            "ERR T-Digest: val parameter needs to be a finite number",
        )?;
        header.add(&mut draft, Centroid { mean, weight: 1.0 }, call.host)?;
    }
    call.reply.ok();
    call.writes.is_verbatim = true;
    draft.finish(call, &header)
}

pub fn merge(call: &mut Call<'_, '_>) -> Outcome {
    let destination = find::<TDigest>(call)?;
    let count = integer(call.request.arg(2), "ERR T-Digest: error parsing numkeys")?;
    let count: usize = within(
        count,
        1..,
        "ERR T-Digest: numkeys needs to be a positive integer",
    )?;
    let rest = call.request.skip(3);
    ensure_arity(count <= rest.len())?;
    let options = rest.skip(count);
    let (compression, overrides) = (compression(options)?, after(options, "OVERRIDE").is_some());
    ensure(
        options.is_empty() || compression.is_some() || overrides,
        WRONG_KEYWORD,
    )?;
    let sources = rest
        .iter()
        .take(count)
        .map(|key| source::<TDigest>(call, key));
    let sources = sources.collect::<Outcome<Vec<_>>>()?;

    let kept = destination.filter(|_| !overrides);
    let highest = sources
        .iter()
        .map(|it| it.header.compression)
        .fold(1, u32::max);
    let inherited = kept.map_or(highest, |it| it.header.compression);
    let digest = create_digest(call, compression.unwrap_or(inherited))?;
    let (mut header, mut draft) = (digest.header, Draft::new(&digest));
    for source in kept.into_iter().chain(sources) {
        header.compress(&mut draft, call.host)?;
        source.header.allow_merging(call.host)?;
        for centroid in source.header.merged_centroids(&source.array) {
            draft.allow(call.host, CENTROID_NS)?;
            header.add(&mut draft, centroid, call.host)?;
        }
    }
    call.reply.ok();
    draft.finish(call, &header)
}

pub fn min(call: &mut Call<'_, '_>) -> Outcome {
    let header = existing::<TDigest>(call)?.header;
    reply_estimate(call, (header.weight() > 0).then_some(header.min))
}

pub fn max(call: &mut Call<'_, '_>) -> Outcome {
    let header = existing::<TDigest>(call)?.header;
    reply_estimate(call, (header.weight() > 0).then_some(header.max))
}

/// An empty digest has no estimates.
fn reply_estimate(call: &mut Call<'_, '_>, estimate: Option<f64>) -> Outcome {
    reply_double(call.reply, estimate.unwrap_or(f64::NAN));
    Ok(())
}

fn distribution(call: &Call<'_, '_>) -> Outcome<Option<Distribution>> {
    let digest = existing::<TDigest>(call)?;
    digest.header.allow_merging(call.host)?;
    call.host.allow_work(call.request.len() * CENTROID_NS)?;
    Ok(Distribution::of(digest))
}

pub fn quantile(call: &mut Call<'_, '_>) -> Outcome {
    let distribution = distribution(call)?;
    reply_each(call, |call, text| {
        let fraction = double(text, "ERR T-Digest: error parsing quantile")?;
        ensure(
            (0.0..=1.0).contains(&fraction),
            "ERR T-Digest: quantile should be in [0,1]",
        )?;
        reply_estimate(call, distribution.as_ref().map(|it| it.quantile(fraction)))
    })
}

pub fn cdf(call: &mut Call<'_, '_>) -> Outcome {
    let distribution = distribution(call)?;
    reply_each(call, |call, text| {
        let value = double(text, "ERR T-Digest: error parsing cdf")?;
        reply_estimate(call, distribution.as_ref().map(|it| it.cdf(value)))
    })
}

pub fn trimmed_mean(call: &mut Call<'_, '_>) -> Outcome {
    let distribution = distribution(call)?;
    let low = double(
        call.request.arg(2),
        "ERR T-Digest: error parsing low_cut_percentile",
    )?;
    let high = double(
        call.request.arg(3),
        "ERR T-Digest: error parsing high_cut_percentile",
    )?;
    ensure(
        [low, high].iter().all(|it| (0.0..=1.0).contains(it)),
        "ERR T-Digest: low_cut_percentile and high_cut_percentile should be in [0,1]",
    )?;
    ensure(
        low < high,
        "ERR T-Digest: low_cut_percentile should be lower than high_cut_percentile",
    )?;
    reply_estimate(call, distribution.map(|it| it.trimmed_mean(low, high)))
}

pub fn rank(call: &mut Call<'_, '_>) -> Outcome {
    reply_ranks(call, |it, value| match value < it.min {
        true => RANK_BEFORE_ALL,
        false => (it.cdf(value) * it.total - 0.5).ceil() as i64,
    })
}

pub fn revrank(call: &mut Call<'_, '_>) -> Outcome {
    reply_ranks(call, |it, value| match value > it.max {
        true => RANK_BEFORE_ALL,
        false => (it.total - (it.cdf(value) * it.total).round()) as i64,
    })
}

fn reply_ranks(call: &mut Call<'_, '_>, rank: fn(&Distribution, f64) -> i64) -> Outcome {
    let distribution = distribution(call)?;
    reply_each(call, |call, text| {
        let value = double(text, "ERR T-Digest: error parsing value")?;
        call.reply.integer(
            distribution
                .as_ref()
                .map_or(RANK_IN_EMPTY, |it| rank(it, value)),
        );
        Ok(())
    })
}

pub fn byrank(call: &mut Call<'_, '_>) -> Outcome {
    reply_values(call, |it, rank| match rank {
        _ if rank >= it.total => f64::INFINITY,
        _ => it.quantile(rank / it.total),
    })
}

pub fn byrevrank(call: &mut Call<'_, '_>) -> Outcome {
    reply_values(call, |it, rank| match rank {
        0.0 => it.max,
        _ if rank >= it.total => f64::NEG_INFINITY,
        _ => it.quantile((it.total - rank - 1.0) / it.total),
    })
}

fn reply_values(call: &mut Call<'_, '_>, value: fn(&Distribution, f64) -> f64) -> Outcome {
    let distribution = distribution(call)?;
    reply_each(call, |call, text| {
        let rank = integer(text, "ERR T-Digest: error parsing rank")?;
        ensure(rank >= 0, "ERR T-Digest: rank needs to be non negative")?;
        reply_estimate(call, distribution.as_ref().map(|it| value(it, rank as f64)))
    })
}

pub fn info(call: &mut Call<'_, '_>) -> Outcome {
    let header = existing::<TDigest>(call)?.header;
    let bytes = REPORTED_HEADER_BYTES + header.capacity() * size_of::<Centroid>();
    let counts = [
        ("Compression", header.compression.into()),
        ("Capacity", header.capacity() as u64),
        ("Merged nodes", header.merged.into()),
        ("Unmerged nodes", header.buffered.into()),
        ("Merged weight", header.merged_weight),
        ("Unmerged weight", header.buffered_weight),
        ("Observations", header.weight()),
        ("Total compressions", header.compressions),
        ("Memory usage", bytes as u64),
    ];
    reply_counts(call.reply, &counts);
    Ok(())
}
