//! Applies a command of the source whose keys are in several partitions of this cluster, in steps.
//!
//! That is safe because no client writes meanwhile, and because a master sends only commands that have succeeded.

use std::collections::BTreeMap;

use coterie_executor::spec::{Categories, CommandSpec, KeyFlags};
use coterie_executor::{Call, CommandResult};
use coterie_protocol::text::parse_u64;
use coterie_protocol::{OwnedRequest, Request, frame};

use super::WHOLE;
use super::apply::{Applier, Repeat};
use super::trouble::Trouble;

/// Replies with the expiry of a key, or 0, and its value; with nothing if it is missing.
pub fn whole(call: &mut Call<'_, '_>) -> CommandResult {
    let loader = call.loader();
    match call.transaction.peek(call.database, call.request.arg(1)) {
        None => call.reply.array(0),
        Some(entry) => {
            loader.load_whole(entry)?;
            call.reply.array(2);
            call.reply
                .bulk(entry.expire_at().unwrap_or(0).to_string().as_bytes());
            call.reply.bulk(&coterie_rdb::encode_exact(entry));
        }
    }
    Ok(())
}

/// Applies the command. Those that move elements, or one value, have a short way.
pub(crate) async fn apply(
    applier: &Applier<'_>,
    database: u64,
    spec: &CommandSpec,
    request: Request<'_>,
) -> Result<(), Trouble> {
    let steps = Steps { applier, database };
    let name = request.name().to_ascii_lowercase();
    let arguments: Vec<&[u8]> = request.iter().skip(1).collect();
    let takes_elements = (spec.key_specs.first()).is_some_and(|it| it.flags == KeyFlags::TAKES)
        && spec
            .categories
            .intersects(Categories::LIST | Categories::SET | Categories::SORTED_SET);
    if takes_elements
        || spec.categories.contains(Categories::TIMESERIES)
        || name.starts_with(b"rename") && steps.is_series(request.arg(1)).await?
    {
        // These need a distributed transaction: a copy would cost far more than the elements, and rules name their keys.
        return steps
            .run(&Vec::from_iter(request.iter()), Repeat::Plain)
            .await
            .map(drop);
    }
    match (&name[..], &arguments[..]) {
        (b"rename" | b"renamenx", [from, to]) => {
            steps.write(to, &steps.read(from).await?).await?;
            steps.run(&[b"DEL", from], Repeat::Any).await.map(drop)
        }
        (b"copy", [from, to, options @ ..]) => {
            let named = options.iter().rev().find_map(|word| parse_u64(word));
            let database = named.unwrap_or(database);
            let value = steps.read(from).await?;
            Steps { applier, database }.write(to, &value).await
        }
        _ => steps.with_stand_ins(spec, request).await,
    }
}

/// Executes single commands in one database.
struct Steps<'a> {
    applier: &'a Applier<'a>,
    database: u64,
}

impl Steps<'_> {
    async fn run(&self, words: &[&[u8]], repeat: Repeat) -> Result<Vec<u8>, Trouble> {
        let requests = vec![OwnedRequest::new(words)];
        let replies = self.applier.perform(self.database, requests, repeat).await;
        Ok(replies?.pop().unwrap_or_default())
    }

    async fn is_series(&self, key: &[u8]) -> Result<bool, Trouble> {
        Ok(self.run(&[b"TYPE", key], Repeat::Any).await? == b"+TSDB-TYPE\r\n")
    }

    /// Returns the reply of [`whole`].
    async fn read(&self, key: &[u8]) -> Result<Vec<u8>, Trouble> {
        self.run(&[WHOLE.as_bytes(), key], Repeat::Any).await
    }

    /// Makes a key what [`Steps::read`] has returned.
    async fn write(&self, key: &[u8], value: &[u8]) -> Result<(), Trouble> {
        let parts = frame::elements(value).unwrap_or_default();
        let words: Vec<&[u8]> = match parts.into_iter().filter_map(string).collect::<Vec<_>>()[..] {
            [expiry, payload] => vec![b"RESTORE", key, expiry, payload, b"REPLACE", b"ABSTTL"],
            _ => vec![b"DEL", key],
        };
        self.run(&words, Repeat::Any).await.map(drop)
    }

    /// Copies the keys into the partition of the first one, executes the command there, and copies back what it changed.
    async fn with_stand_ins(
        &self,
        spec: &CommandSpec,
        request: Request<'_>,
    ) -> Result<(), Trouble> {
        let store = self.applier.node.engine.store();
        let home = store.partition_of(spec.keys.of(request).next().unwrap_or_default());
        let mut tags = (0_u32..).map(|number| format!("{{{number}}}"));
        let tag = tags.find(|tag| store.partition_of(tag.as_bytes()) == home);
        let prefix = format!(
            "{}coterie:following:{:x}",
            tag.unwrap_or_default(),
            rand::random::<u64>()
        );
        let is_away = |index: &usize| store.partition_of(request.arg(*index)) != home;
        let places: Vec<usize> = spec.keys.positions(request).filter(is_away).collect();
        let stand_ins: BTreeMap<&[u8], Vec<u8>> = (places.iter())
            .map(|&index| (request.arg(index), format!("{prefix}:{index}").into_bytes()))
            .collect();
        let mut before = Vec::new();
        for (key, stand_in) in &stand_ins {
            let value = self.read(key).await?;
            self.write(stand_in, &value).await?;
            before.push(value);
        }
        let mut words: Vec<&[u8]> = request.iter().collect();
        for index in places {
            words[index] = &stand_ins[request.arg(index)];
        }
        self.run(&words, Repeat::Plain).await?;
        for ((key, stand_in), before) in stand_ins.iter().zip(before) {
            let after = self.read(stand_in).await?;
            if after != before {
                self.write(key, &after).await?;
            }
            self.run(&[b"DEL", stand_in], Repeat::Any).await?;
        }
        Ok(())
    }
}

/// Returns the bytes of an encoded string; `None` for a null.
fn string(reply: &[u8]) -> Option<&[u8]> {
    let start = reply.iter().position(|byte| *byte == b'\n')? + 1;
    reply[start..].strip_suffix(b"\r\n")
}
