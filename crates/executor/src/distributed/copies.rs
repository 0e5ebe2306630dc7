//! Executes a command in one partition on copies of other keys, which include the linked keys that it asks for.

use std::collections::{BTreeMap, BTreeSet};

use coterie_engine::links::{Links, Needed};
use coterie_protocol::{OwnedRequest, PartitionId, ReplyWriter, Request};
use coterie_store::linearizable::intents::Changes;

use super::command::Statement;
use super::coordinator::{Abort, Attempt};
use super::message::{Action, Extent, Invocation, Output, body};
use crate::CommandError;
use crate::reply::error_line;

/// A statement, a key of the partition that executes it, and its request for that partition.
pub(super) type Part<'s> = (&'s Statement, &'s [u8], Request<'s>);

impl Attempt {
    /// Executes parts in one round. Those that need linked keys follow, which keeps the order only if they are `of_one` statement.
    pub(crate) async fn run_parts(
        &mut self,
        parts: Vec<Part<'_>>,
        of_one: bool,
    ) -> Result<Vec<Output>, Abort> {
        let actions = Vec::from_iter(
            parts
                .iter()
                .map(|it| (it.1, it.0.run(it.2, Changes::new()))),
        );
        let mut outputs = self.step(actions, false).await?;
        let unlinked = Vec::from_iter(
            (parts.into_iter().zip(&mut outputs))
                .filter_map(|(part, output)| Some((part, output.missing_links()?, output))),
        );
        let Some(&((statement, ..), ..)) = unlinked.first() else {
            return Ok(outputs);
        };
        if !of_one {
            return Err(Abort::Unlinked);
        }
        let linked = BTreeSet::from_iter(
            unlinked
                .iter()
                .flat_map(|it| it.1.keys())
                .map(Vec::as_slice),
        );
        if unlinked.len() > 1 && statement.keys().any(|key| linked.contains(key)) {
            let mut replies = BTreeMap::new();
            for ((_, key, request), _, output) in unlinked {
                output.reply.clear();
                ReplyWriter::new(&mut output.reply, statement.resp)
                    .array(statement.spec.keys.of(request).len());
                replies.insert(self.courier.partition_of(key), &mut output.reply);
            }
            self.run_in_order(statement, replies).await?;
        } else {
            for (part, links, output) in unlinked {
                *output = self.run_on_copies(part, BTreeMap::new(), links).await?;
            }
        }
        Ok(outputs)
    }

    /// Executes the parts of some partitions in the order of the statement's keys, because those link to each other. Appends
    /// the result of each key to the reply of its part.
    async fn run_in_order(
        &mut self,
        statement: &Statement,
        mut replies: BTreeMap<PartitionId, &mut Vec<u8>>,
    ) -> Result<(), Abort> {
        let words = Vec::from_iter(statement.request.request().iter());
        let by_key = words[1..].chunks(statement.spec.keys.step());
        let mut by_key = Vec::from_iter(by_key.map(|it| (self.courier.partition_of(it[0]), it)));
        by_key.retain(|it| replies.contains_key(&it.0));
        let runs = Vec::from_iter(by_key.chunk_by(|one, next| one.0 == next.0));
        for run in runs {
            let mut request = OwnedRequest::new(&words[..1]);
            run.iter()
                .flat_map(|it| it.1)
                .for_each(|word| request.push(word));
            let part = (statement, request.request().arg(1), request.request());
            let output = self
                .run_on_copies(part, BTreeMap::new(), Links::new())
                .await?;
            if let Some(line) = error_line(&output.reply) {
                // The earlier changes are staged, so the whole transaction has to end.
                return Err(CommandError::Stopped(line.to_vec()).into());
            }
            replies
                .entry(run[0].0)
                .and_modify(|it| it.extend_from_slice(body(&output.reply)));
        }
        Ok(())
    }

    /// The partitions of the copied keys then adopt the changes.
    pub(crate) async fn run_on_copies(
        &mut self,
        (statement, host, request): Part<'_>,
        copied: BTreeMap<&[u8], Extent>,
        mut links: Links,
    ) -> Result<Output, Abort> {
        loop {
            let mut keys = copied.clone();
            for (key, needed) in &links {
                keys.entry(key).or_insert(match needed {
                    Needed::Head => Extent::Outline(Vec::new()),
                    Needed::Whole => Extent::Whole(statement.database),
                });
            }
            let copies = self.copy_for(host, keys).await?;
            let invocation = Invocation::new(statement.database, statement.resp, request);
            let action = match links.is_empty() {
                true => Action::Run(invocation, copies),
                false => Action::RunLinked(invocation, copies, links.clone()),
            };
            let mut output = self.step(vec![(host, action)], false).await?.swap_remove(0);
            match output.missing_links() {
                Some(missing) => links.extend(missing),
                None => return self.adopt(statement, &mut output).await.map(|()| output),
            }
        }
    }

    async fn adopt(&mut self, statement: &Statement, output: &mut Output) -> Result<(), Abort> {
        let mut events = BTreeMap::<_, Vec<_>>::new();
        for event in output.events.drain(..) {
            events.entry(event.key.clone()).or_default().push(event);
        }
        let changed = Vec::from_iter(output.changes.keys().cloned());
        let mut adoptions = Vec::new();
        // The events of the command's own keys keep their order.
        for key in statement.keys().chain(changed.iter().map(Vec::as_slice)) {
            if let Some(changes) = output.changes.remove_entry(key) {
                adoptions.push((
                    key,
                    Action::Adopt([changes].into(), events.remove(key).unwrap_or_default()),
                ));
            }
        }
        self.step(adoptions, false).await.map(drop)
    }
}
