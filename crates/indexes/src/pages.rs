//! The cursors that keep only keys, and load the rows of one page at a time.
//!
//! Each page is a query of its own, for its keys alone. So a cursor holds no snapshot, and outlives a change of leader. It returns
//! each document once, as that is at the time, unless it no longer matches (Q4).

use std::collections::VecDeque;
use std::sync::Arc;

use coterie_config::OnTimeout;
use coterie_executor::node::Node;
use coterie_executor::session::Origin;
use coterie_executor::{CommandError, CommandResult, Control};
use coterie_protocol::text::parse_u64;
use coterie_protocol::{OwnedRequest, ReplyWriter, Request};
use coterie_search::{Command, Definition, Query, Results, Settings};
use hashbrown::HashSet;

use crate::cluster::Inquiry;
use crate::live::LiveIndex;
use crate::query::{ask_under_locks, deadline_of, prepare};
use crate::question::{Answers, MALFORMED, Question, settings};
use crate::refusal;

/// The question for the keys that an aggregation matches. Its arguments follow.
pub const MATCHING: &[u8] = b"matching";
/// The question for the rows of some keys. Their number, the keys and those arguments follow.
pub const PAGE: &[u8] = b"page";
/// The question for those of some keys that still match, with the same words.
pub const REMAINING: &[u8] = b"remaining";
/// The most keys in one question.
const KEYS_MAX: usize = 4096;

/// Replaces an aggregation by the question for its keys, if its cursor can do with those.
pub async fn for_keys(node: &Node, inquiry: Inquiry) -> Result<Inquiry, CommandError> {
    let has_pages = matches!(&*inquiry.question, Question::Rows(it) if it.is_loaded_in_pages())
        // A page can't tell the rows of a missing leader from documents that are gone.
        && node.config.load().search_on_timeout != OnTimeout::Return;
    if !has_pages {
        return Ok(inquiry);
    }
    let mut words = OwnedRequest::new(&[MATCHING]);
    (inquiry.words.request().iter().skip(1)).for_each(|word| words.push(word));
    prepare(node, inquiry.index, words.into()).await
}

pub fn parse_matching(
    arguments: &[&[u8]],
    definition: &Arc<Definition>,
    settings: &Settings,
) -> Result<Box<Query>, CommandError> {
    let query = Query::parse(Command::Aggregate, arguments, definition, settings);
    let query = Some(query.map_err(refusal)?).filter(Query::is_loaded_in_pages);
    query.map(Box::new).ok_or(MALFORMED)
}

pub fn parse_page(
    arguments: &[&[u8]],
    definition: &Arc<Definition>,
    settings: &Settings,
) -> Result<Box<Query>, CommandError> {
    let (count, rest) = arguments.split_first().ok_or(MALFORMED)?;
    let parts = parse_u64(count).and_then(|it| rest.split_at_checked(it.try_into().ok()?));
    let (keys, arguments) = parts.ok_or(MALFORMED)?;
    let mut query = parse_matching(arguments, definition, settings)?;
    query.restrict_to(keys);
    Ok(query)
}

/// The matches of an aggregation that its client has yet to read.
pub struct Unread {
    keys: VecDeque<Vec<u8>>,
    key_bytes: usize,
    /// The number of matches at the beginning.
    total: u64,
    /// The arguments of the aggregation.
    arguments: OwnedRequest,
}

/// The rows of the first unread keys.
#[derive(Default)]
pub struct Page {
    /// `None` before the first answer.
    results: Option<Results>,
    rows: usize,
    /// The number of keys that it has read or passed over.
    keys: usize,
    /// The number of keys after those in the open question.
    asked: usize,
    /// Whether some keys of the last answer had no row.
    is_short: bool,
    /// Whether it is too large for a thread that other clients share.
    pub is_large: bool,
}

impl Unread {
    /// Takes the answer to a question, with its words and its query.
    pub fn new(keys: Vec<Vec<u8>>, words: Request<'_>, query: &Query) -> Unread {
        let mut arguments = OwnedRequest::from(words.skip(1));
        // The default may change before the last page.
        arguments.push(b"DIALECT");
        arguments.push(query.dialect().to_string().as_bytes());
        Unread {
            key_bytes: keys.iter().map(Vec::len).sum(),
            total: keys.len() as u64,
            keys: keys.into(),
            arguments,
        }
    }

    pub fn bytes(&self) -> usize {
        self.keys.capacity() * size_of::<Vec<u8>>()
            + self.key_bytes
            + self.arguments.allocated_bytes()
    }

    /// Loads this many rows, or all that remain. They stay unread until they are [written](Self::write).
    pub async fn load(
        &mut self,
        (node, origin): (&Arc<Node>, &Origin),
        index: &Arc<LiveIndex>,
        count: usize,
    ) -> Result<Page, CommandError> {
        let mut page = Page::default();
        while let Some(words) = self.next_question(&mut page, count) {
            if page.results.is_some() {
                tokio::task::yield_now().await;
            }
            let inquiry = prepare(node, index.clone(), words.into()).await?;
            let answers = inquiry.ask(node, origin).await?;
            self.add(&mut page, node, &inquiry.question, answers)?;
        }
        Ok(page)
    }

    /// The same in a transaction or a script (Q5).
    pub(crate) fn load_under_locks(
        &mut self,
        call: &mut Control<'_, '_>,
        index: &Arc<LiveIndex>,
        count: usize,
    ) -> Result<Page, CommandError> {
        let (node, mut page) = (call.node, Page::default());
        while let Some(words) = self.next_question(&mut page, count) {
            let question =
                Question::parse(words.request(), &index.definition, settings(node, index));
            let question = Arc::new(question?);
            let deadline = deadline_of(&question, &node.config.load());
            let answers = ask_under_locks(call, index.clone(), question.clone(), deadline)?;
            self.add(&mut page, node, &question, answers)?;
        }
        Ok(page)
    }

    /// Asks for as many further keys as a page lacks rows. A page that is not full would end the cursor.
    fn next_question(&self, page: &mut Page, count: usize) -> Option<OwnedRequest> {
        let (lacking, left) = (count.saturating_sub(page.rows), self.keys.len() - page.keys);
        if lacking.min(left) == 0 && page.results.is_some() {
            return None;
        }
        // Many documents may be gone, and a question for each would take too long.
        let (name, wanted) = match page.is_short {
            true => (REMAINING, KEYS_MAX),
            false => (PAGE, lacking.min(KEYS_MAX)),
        };
        page.asked = wanted.min(left);
        let mut words = OwnedRequest::new(&[name, page.asked.to_string().as_bytes()]);
        (self.keys.range(page.keys..).take(page.asked)).for_each(|key| words.push(key));
        (self.arguments.request().iter()).for_each(|word| words.push(word));
        Some(words)
    }

    fn add(
        &mut self,
        page: &mut Page,
        node: &Node,
        question: &Question,
        answers: Answers,
    ) -> CommandResult {
        let Question::Rows(query) = question else {
            let remaining = HashSet::<_>::from_iter(answers.whole()?.names);
            let asked = &mut self.keys.make_contiguous()[page.keys..][..page.asked];
            // The others come first, and are passed over.
            asked.sort_by_cached_key(|it| remaining.contains(it));
            page.keys += asked.partition_point(|it| !remaining.contains(it));
            page.is_short = remaining.is_empty();
            return Ok(());
        };
        page.add_rows(node, query, answers)
    }

    /// Writes a page as [`Results::write_page`] does, and forgets its keys unless the reply has no room for it.
    pub fn write(
        &mut self,
        page: Page,
        count: usize,
        id: u64,
        reply: &mut ReplyWriter<'_>,
    ) -> bool {
        let mut results = page.results.expect("a loaded page has an answer");
        results.set_total(if self.keys.is_empty() { 0 } else { self.total });
        let remains = results.write_page(count, id, reply);
        if !reply.has_overflowed() {
            let read = self.keys.drain(..page.keys);
            self.key_bytes -= read.map(|it| it.len()).sum::<usize>();
        }
        remains
    }
}

impl Page {
    fn add_rows(&mut self, node: &Node, query: &Query, answers: Answers) -> CommandResult {
        self.is_large |= answers.are_large || self.results.is_some();
        let pool = node.engine.working_memory();
        // The nodes have run all steps, so this only merges a few thousand rows.
        let more = query.finish(answers.whole()?.partials, pool, &|| false);
        let more = more.map_err(refusal)?;
        let rows = more.sizes().count();
        self.is_short = rows < self.asked;
        self.rows += rows;
        self.keys += self.asked;
        match &mut self.results {
            Some(results) => results.append(more).map_err(refusal)?,
            None => self.results = Some(more),
        }
        Ok(())
    }
}
