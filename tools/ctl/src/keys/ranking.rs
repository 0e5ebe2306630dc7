//! Walks through all keys, asks a number of each, and keeps those with the highest.

use std::cmp::Reverse;
use std::time::{Duration, Instant};

use coterie_protocol::Frame;

use crate::client::{Client, ClientError};
use crate::cluster::progress::Progress;
use crate::cluster::topology::{integer, list, text};

/// Number of keys that one `SCAN` is asked for, and so of the questions that are sent at once.
const BATCH: &str = "500";
/// Time from one sign of progress to the next. Work that is shorter shows none.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// Which keys to rank, and how.
pub struct Search<'a> {
    /// The command that tells a key's number, without the key. It must not count as a use of the key.
    pub command: [&'static str; 2],
    pub pattern: &'a str,
    /// The only database to look at; `None` for all.
    pub database: Option<u16>,
    /// Number of keys to keep.
    pub top: usize,
    /// Whether values may be on disk. Counting the elements of a collection would load it.
    pub has_disk_tier: bool,
}

/// A key among the highest.
#[derive(Default)]
pub struct Key {
    pub name: Vec<u8>,
    /// `None` if the measure does not tell databases apart.
    pub database: Option<u16>,
    pub score: u64,
    /// Its type; `None` if it is gone by the end of the walk.
    pub kind: Option<String>,
    /// Bytes of a string, or elements of a collection.
    pub length: Option<i64>,
    /// Index of the connection that found it.
    pub share: usize,
}

/// Result of a search.
#[derive(Default)]
pub struct Ranking {
    /// The highest keys, in descending order.
    pub keys: Vec<Key>,
    /// Number of keys that were compared.
    pub measured: usize,
    /// Number of keys about which a node answered with an error.
    pub skipped: usize,
    /// The last of these errors.
    pub last_error: Option<String>,
    /// The nodes that have not measured, each with the reason.
    pub missing: Vec<(String, String)>,
}

impl Search<'_> {
    /// Ranks the keys of these connections, each of which has its own share of them. For a while after a failover, a node
    /// also lists keys of its former slots, so `share_of` tells to which connection a key belongs.
    pub fn rank(
        &self,
        clients: &mut [Client],
        share_of: impl Fn(&[u8]) -> Option<usize>,
    ) -> Result<Ranking, ClientError> {
        let mut parts = Vec::new();
        for (share, client) in clients.iter_mut().enumerate() {
            let sizes = self.sizes(client)?.into_iter();
            parts.extend(sizes.map(|(database, size)| (share, database, size)));
        }
        let total = parts.iter().map(|(.., size)| size).sum();
        let (mut progress, mut shown) = (Progress::of("keys"), Instant::now());
        let mut ranking = Ranking::default();
        let walked = parts.into_iter().try_for_each(|(share, database, _)| {
            scan(
                &mut clients[share],
                database,
                self.pattern,
                |client, names| {
                    let own = names.iter().filter(|it| share_of(it) == Some(share));
                    let names = Vec::from_iter(own.copied());
                    self.measure(client, (share, database), &names, &mut ranking)?;
                    if shown.elapsed() >= PROGRESS_INTERVAL {
                        progress.show(ranking.measured + ranking.skipped, total);
                        shown = Instant::now();
                    }
                    Ok(())
                },
            )
        });
        progress.end();
        walked?;
        for key in &mut ranking.keys {
            describe(&mut clients[key.share], key, self.has_disk_tier)?;
        }
        Ok(ranking)
    }

    /// Returns the databases to look at that have keys, each with their number.
    fn sizes(&self, client: &mut Client) -> Result<Vec<(u16, usize)>, ClientError> {
        let mut sizes = Vec::new();
        for database in self.database.map_or(0..=u16::MAX, |only| only..=only) {
            match select(client, database) {
                // The end of the databases.
                Err(ClientError::Refused(error))
                    if self.database.is_none() && error.contains("out of range") =>
                {
                    break;
                }
                selected => selected?,
            }
            let size = integer(&client.call(&["DBSIZE"])?).ok_or_else(|| client.unexpected())?;
            if size > 0 {
                sizes.push((database, size as usize));
            }
        }
        Ok(sizes)
    }

    /// Asks for the numbers of these keys, and enters them into the ranking.
    fn measure(
        &self,
        client: &mut Client,
        (share, database): (usize, u16),
        names: &[&[u8]],
        ranking: &mut Ranking,
    ) -> Result<(), ClientError> {
        let [command, subcommand] = self.command.map(str::as_bytes);
        let questions = names.iter().map(|name| vec![command, subcommand, *name]);
        let answers = client.call_all(&questions.collect::<Vec<_>>())?;
        for (name, answer) in names.iter().zip(answers) {
            match answer {
                Frame::Number { data, .. } => {
                    ranking.measured += 1;
                    ranking.keys.push(Key {
                        name: name.to_vec(),
                        database: Some(database),
                        score: data.unsigned_abs(),
                        kind: None,
                        length: None,
                        share,
                    });
                }
                Frame::SimpleError { data, .. } => {
                    ranking.skipped += 1;
                    ranking.last_error = Some(data);
                }
                // The key is gone.
                _ => {}
            }
        }
        ranking.keys.sort_by_key(|key| Reverse(key.score));
        ranking.keys.truncate(self.top);
        Ok(())
    }
}

fn select(client: &mut Client, database: u16) -> Result<(), ClientError> {
    client.call(&["SELECT", &database.to_string()]).map(drop)
}

/// Visits the names of a database's keys that match a pattern, a batch at a time.
fn scan(
    client: &mut Client,
    database: u16,
    pattern: &str,
    mut visit: impl FnMut(&mut Client, &[&[u8]]) -> Result<(), ClientError>,
) -> Result<(), ClientError> {
    select(client, database)?;
    let mut cursor = "0".to_owned();
    loop {
        let answer = client.call(&["SCAN", &cursor, "MATCH", pattern, "COUNT", BATCH])?;
        let (next, names) = read_batch(&answer).ok_or_else(|| client.unexpected())?;
        visit(client, &names)?;
        if next == "0" {
            return Ok(());
        }
        cursor = next;
    }
}

/// Returns the cursor and the names in an answer to `SCAN`.
pub fn read_batch(answer: &Frame) -> Option<(String, Vec<&[u8]>)> {
    let [cursor, names] = list(answer)? else {
        return None;
    };
    let names = list(names)?.iter().map(|name| match name {
        Frame::BlobString { data, .. } => Some(data.as_slice()),
        _ => None,
    });
    Some((text(cursor)?, names.collect::<Option<_>>()?))
}

/// Asks for the type and the length of a key. They stay unknown if it has changed or can't be read any more.
fn describe(client: &mut Client, key: &mut Key, has_disk_tier: bool) -> Result<(), ClientError> {
    key.database.map_or(Ok(()), |it| select(client, it))?;
    // Asking for the length would otherwise count as a use.
    let no_touch = ["CLIENT", "NO-TOUCH", "ON"].map(str::as_bytes).to_vec();
    let answers = client.call_all(&[no_touch, vec![b"TYPE", &key.name]])?;
    let Some(Frame::SimpleString { data: kind, .. }) = answers.last() else {
        return Ok(());
    };
    let (kind, command) = match kind.as_slice() {
        b"string" => ("string", "STRLEN"),
        b"list" => ("list", "LLEN"),
        b"hash" => ("hash", "HLEN"),
        b"set" => ("set", "SCARD"),
        b"zset" => ("zset", "ZCARD"),
        b"stream" => ("stream", "XLEN"),
        b"none" => return Ok(()),
        // A module value has no length.
        other => {
            key.kind = Some(String::from_utf8_lossy(other).into_owned());
            return Ok(());
        }
    };
    key.kind = Some(kind.to_owned());
    if kind == "string" || !has_disk_tier {
        let answers = client.call_all(&[vec![command.as_bytes(), &key.name]])?;
        key.length = answers.first().and_then(integer);
    }
    Ok(())
}
