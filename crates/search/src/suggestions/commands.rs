//! `FT.SUGADD`, `FT.SUGGET`, `FT.SUGDEL` and `FT.SUGLEN`.

use coterie_protocol::text::parse_f64;
use coterie_types::command::{Call, Error, Outcome};

use super::edit::Edit;
use super::{Suggestions, TAG};
use crate::args::{self, Args};
use crate::error::at_most;

/// A fuzzy prefix takes time in the square of its length.
const PREFIX_BYTES_MAX: usize = 1024;
/// The nanoseconds for folding a byte.
const FOLD_WORK: usize = 20;

/// `TRIM` drops the suggestions whose score is less than the best one divided by this.
const TRIM_FACTOR: f64 = 10.0;

const INVALID_SCORE: Error = Error::line("ERR invalid score");

impl From<crate::Error> for Error {
    fn from(error: crate::Error) -> Error {
        Error::Line(format!("ERR {error}").into())
    }
}

/// `FT.SUGADD key string score [INCR] [PAYLOAD payload]`
pub fn add(call: &mut Call<'_, '_>) -> Outcome {
    let (key, text) = (call.request.arg(1), call.request.arg(2));
    let mut score = parse_f64(call.request.arg(3)).ok_or(INVALID_SCORE)? as f32;
    let options = Vec::from_iter(call.request.iter().skip(4));
    let (mut options, mut increments, mut payload) = (Args::new(&options), false, &[][..]);
    while let Some(option) = options.keyword() {
        match option.as_str() {
            "INCR" => increments = true,
            "PAYLOAD" => payload = options.value(&option)?,
            other => return Err(args::unknown(other).into()),
        }
    }
    call.host.allow_work(text.len() * FOLD_WORK)?;
    let suggestions = call.get::<Suggestions>(key)?;
    let known = suggestions.and_then(|it| it.by_text.get(text));
    if let Some(known) = known.filter(|_| increments) {
        score += known.score;
    }
    // As in Redis, only another payload replaces the old one.
    if let Some(known) = known.filter(|_| payload.is_empty()) {
        payload = known.payload();
    }
    let edit = Edit::set(text, score, payload).map_err(|_| INVALID_SCORE)?;
    match suggestions {
        // Redis ignores an empty string.
        _ if text.is_empty() => {}
        Some(_) => call.writes.edit(TAG, key, |out| edit.encode(out)),
        None => {
            let mut first = Suggestions::default();
            first.change(&edit);
            call.writes.put(key, &first);
        }
    }
    let is_new = known.is_none() && !text.is_empty();
    let before = suggestions.map_or(0, |it| it.by_text.len());
    call.reply.integer((before + usize::from(is_new)) as i64);
    Ok(())
}

/// `FT.SUGDEL key string`
pub fn delete(call: &mut Call<'_, '_>) -> Outcome {
    let (key, text) = (call.request.arg(1), call.request.arg(2));
    call.host.allow_work(text.len() * FOLD_WORK)?;
    let having = (call.get::<Suggestions>(key)?).filter(|it| it.by_text.get(text).is_some());
    match having.map(|it| it.by_text.len()) {
        None => {}
        Some(1) => call.writes.delete(key),
        Some(_) => (call.writes).edit(TAG, key, |out| Edit::Remove { text }.encode(out)),
    }
    call.reply.integer(having.is_some().into());
    Ok(())
}

/// `FT.SUGLEN key`
pub fn count(call: &mut Call<'_, '_>) -> Outcome {
    let suggestions = call.get::<Suggestions>(call.request.arg(1))?;
    (call.reply).integer(suggestions.map_or(0, |it| it.by_text.len()) as i64);
    Ok(())
}

/// `FT.SUGGET key prefix [FUZZY] [WITHSCORES] [WITHPAYLOADS] [MAX count] [TRIM] [OPTIMIZE]`
pub fn get(call: &mut Call<'_, '_>) -> Outcome {
    let (prefix, options) = (
        call.request.arg(2),
        Vec::from_iter(call.request.iter().skip(3)),
    );
    at_most(prefix.len(), PREFIX_BYTES_MAX, "The size of the prefix")?;
    let (mut options, mut count, mut trims) = (Args::new(&options), 5, false);
    let (mut is_fuzzy, mut with_scores, mut with_payloads) = (false, false, false);
    while let Some(option) = options.keyword() {
        match option.as_str() {
            "FUZZY" => is_fuzzy = true,
            "WITHSCORES" => with_scores = true,
            "WITHPAYLOADS" => with_payloads = true,
            "TRIM" => trims = true,
            // Redis ignores it, too.
            "OPTIMIZE" => {}
            "MAX" => count = options.count(&option)?,
            other => return Err(args::unknown(other).into()),
        }
    }
    let Some(suggestions) = call.get::<Suggestions>(call.request.arg(1))? else {
        call.reply.array(0);
        return Ok(());
    };
    let mut best = suggestions.best((prefix, is_fuzzy), count, call.host)?;
    if let Some(&(_, top)) = best.first().filter(|(_, top)| trims && *top > 0.0) {
        best.retain(|(_, score)| f64::from(*score) >= f64::from(top) / TRIM_FACTOR);
    }
    let parts = 1 + usize::from(with_scores) + usize::from(with_payloads);
    call.reply.array(best.len() * parts);
    for (text, score) in best {
        let entry = with_payloads
            .then(|| suggestions.by_text.get(text))
            .flatten();
        call.host
            .allow_work(text.len() + entry.map_or(0, |it| it.payload().len()))?;
        call.reply.bulk(text);
        if with_scores {
            call.reply.double(score.into());
        }
        match entry.map(|it| &it.payload) {
            Some(Some(payload)) => call.reply.bulk(payload),
            Some(None) => call.reply.null(),
            None => {}
        }
    }
    Ok(())
}
