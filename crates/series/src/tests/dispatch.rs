//! Runs commands by their name, and answers queries by label with a scan.

use coterie_base::working_memory::{Consumer, MemoryPool};
use coterie_protocol::{OwnedRequest, ReplyWriter};
use coterie_types::command::{Call, Error, Handler, Outcome};
use coterie_types::testing::Database;

use crate::query::{Kind, Query};
use crate::{Series, SeriesType, commands};

/// Returns the encoded reply.
pub fn dispatch(database: &mut Database, arguments: &[Vec<u8>]) -> Outcome<Vec<u8>> {
    coterie_types::register(&SeriesType);
    let (handler, length_min): (Handler, usize) = match &arguments[0].to_ascii_uppercase()[..] {
        b"TS.ADD" => (commands::add, 4),
        b"TS.ALTER" => (commands::alter, 2),
        b"TS.CREATE" => (commands::create, 2),
        b"TS.CREATERULE" => (commands::createrule, 5),
        b"TS.DECRBY" => (commands::decrby, 3),
        b"TS.DEL" => (commands::del, 4),
        b"TS.DELETERULE" => (commands::deleterule, 3),
        b"TS.GET" => (commands::get, 2),
        b"TS.INCRBY" => (commands::incrby, 3),
        b"TS.INFO" => (commands::info, 2),
        b"TS.MADD" => (commands::madd, 4),
        b"TS.NRANGE" => (commands::nrange, 5),
        b"TS.NREVRANGE" => (commands::nrevrange, 5),
        b"TS.READ" => (read, 3),
        b"TS.RANGE" => (commands::range, 4),
        b"TS.REVRANGE" => (commands::revrange, 4),
        b"TS.MGET" => return query(database, Kind::Get, arguments),
        b"TS.MRANGE" => return query(database, Kind::Range, arguments),
        b"TS.MREVRANGE" => return query(database, Kind::ReverseRange, arguments),
        b"TS.QUERYINDEX" => return query(database, Kind::Keys, arguments),
        b"TS.QUERYLABELS" => return query(database, Kind::Labels, arguments),
        b"RENAME" => {
            let reply = database.run(prepare_rename, arguments)?;
            let value = database.values.remove(&arguments[1]).unwrap();
            database.values.insert(arguments[2].clone(), value);
            return Ok(reply);
        }
        _ => return Err(Error::line("ERR unknown command")),
    };
    arguments.get(length_min - 1).ok_or(Error::Arity)?;
    database.run(handler, arguments)
}

/// In place of waiting, it replies with the request that would be repeated.
fn read(call: &mut Call<'_, '_>) -> Outcome {
    if let Some(unanswered) = commands::read(call)? {
        let words = Vec::from_iter(unanswered.request.request().iter());
        call.reply.bulk(&words.join(&b' '));
    }
    Ok(())
}

fn prepare_rename(call: &mut Call<'_, '_>) -> Outcome {
    let (from, to) = (call.request.arg(1), call.request.arg(2));
    call.reply.ok();
    call.host
        .get(from)?
        .ok_or(Error::line("ERR no such key"))?
        .prepare_rename(call, from, to)
}

fn query(database: &Database, kind: Kind, arguments: &[Vec<u8>]) -> Outcome<Vec<u8>> {
    let query = Query::parse(kind, OwnedRequest::new(arguments).request())?;
    let (mut rows, mut out) = (Vec::new(), Vec::new());
    for (key, value) in database.values.iter().rev() {
        let series: &Series = value.downcast().unwrap();
        if query.matches(series) {
            for (label, values) in query.required() {
                assert!(
                    series
                        .labels()
                        .any(|it| it.0 == label && values.contains(&it.1.to_vec()))
                );
            }
            let source = query
                .latest_source(series)
                .and_then(|it| database.values.get(it)?.downcast());
            rows.push(query.row(key, series, source, database)?);
        }
    }
    let mut memory = MemoryPool::unlimited().reservation(Consumer::Query);
    query.reply(
        &rows,
        &mut memory,
        &mut ReplyWriter::new(&mut out, database.version),
    )?;
    Ok(out)
}
