//! Executes a command in one partition on copies of other keys, which include the linked keys that it asks for.

use std::collections::BTreeMap;

use coterie_protocol::Request;

use super::command::Statement;
use super::coordinator::{Abort, Attempt};
use super::message::{Action, Extent, Invocation, Output};
use crate::engine::links::{Links, Needed};
use crate::store::intents::Changes;

/// A statement, a key of the partition that executes it, and its request for that partition.
pub(super) type Part<'s> = (&'s Statement, &'s [u8], Request<'s>);

impl Attempt {
    /// Executes parts in one round. Those that need linked keys follow, which keeps the order only if they are `of_one` statement.
    pub async fn run_parts(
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
        for (part, output) in parts.into_iter().zip(&mut outputs) {
            let Some(links) = output.missing_links() else {
                continue;
            };
            if !of_one || self.is_early() {
                return Err(Abort::Unlinked);
            }
            *output = self.run_on_copies(part, BTreeMap::new(), links).await?;
        }
        Ok(outputs)
    }

    /// The partitions of the copied keys then adopt the changes.
    pub async fn run_on_copies(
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
