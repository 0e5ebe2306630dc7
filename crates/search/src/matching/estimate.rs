//! Estimates the time of matching, from a few lookups.

use crate::index::{Index, Space};
use crate::phonetic::code_of;
use crate::query::{Branch, Query};
use crate::syntax::Node;

/// Prefixes are counted this far. Beyond it they are assumed to cover everything.
const COUNTED_MAX: usize = 512;
/// The operands that are looked up. A query with more is assumed to be long.
const OPERANDS_MAX: usize = 64;

/// The nanoseconds for a posting, a value in a range, a term that a pattern visits, and a hit.
const POSTING: usize = 8;
const VALUE: usize = 40;
const TERM: usize = 100;
const HIT: usize = 100;

impl Index {
    /// Returns roughly the nanoseconds that [`Index::find`] will take.
    pub fn estimate(&self, query: &Query) -> u64 {
        let branches = query
            .branches
            .iter()
            .map(|branch| self.estimate_branch(branch));
        branches.fold(0, usize::saturating_add) as u64
    }

    fn estimate_branch(&self, branch: &Branch) -> usize {
        let selection = &branch.selection;
        let is_filtered = !matches!(selection.root, Node::All);
        let mut operands = OPERANDS_MAX;
        let matching = match selection.nearest {
            Some(_) if !is_filtered => 0,
            _ => self.estimate_node(&selection.root, &mut operands),
        };
        let hits = branch
            .window
            .map_or(matching / POSTING, |window| window.end())
            .min(self.len());
        let vectors = selection
            .vectors
            .iter()
            .map(|vector| vector.estimate(self, is_filtered));
        vectors
            .fold(matching, usize::saturating_add)
            .saturating_add(hits * HIT)
    }

    fn estimate_node(&self, node: &Node, operands: &mut usize) -> usize {
        let everything = self.len() * POSTING;
        let Some(left) = operands.checked_sub(1) else {
            return everything + TERM;
        };
        *operands = left;
        let list = |space, text: &[u8]| {
            self.dictionary
                .get(space, text)
                .map_or(0, |term| term.live as usize)
                * POSTING
        };
        match node {
            Node::All => everything,
            Node::Nothing | Node::Near(_) => 0,
            Node::Word {
                text,
                stem,
                phonetic,
                ..
            } => {
                let listed = |stem: &[u8]| {
                    let terms = self.dictionary.inflections(stem);
                    terms.map(|term| term.live as usize).sum::<usize>() * POSTING
                };
                let by_stem = (stem.as_ref()).map_or(0, |it| list(Space::Words, it) + listed(it));
                let code = phonetic.then(|| code_of(text)).flatten();
                list(Space::Words, text).max(by_stem) + code.map_or(0, |it| listed(&it))
            }
            Node::Exact { space, text } => list(*space, text),
            Node::Pattern { space, pattern, .. } => {
                let terms = self
                    .dictionary
                    .scan(*space, pattern.prefix())
                    .take(COUNTED_MAX);
                let costs = terms
                    .map(|(text, term)| TERM + pattern.steps(text) + term.live as usize * VALUE);
                let (count, sum) = costs.fold((0, 0), |(count, sum), cost| (count + 1, sum + cost));
                if count < COUNTED_MAX {
                    sum
                } else {
                    sum + self.dictionary.len() * TERM + everything
                }
            }
            Node::Region { field, region } => VALUE * self.points[field].ranks(*region).len(),
            Node::Keys(keys) => keys.len() * TERM,
            Node::And(children, _) | Node::Or(children) => children
                .iter()
                .map(|child| self.estimate_node(child, operands))
                .fold(0, usize::saturating_add),
            Node::Not(child) | Node::Optional(child) => self
                .estimate_node(child, operands)
                .saturating_add(everything),
            Node::Weighted(_, child) => self.estimate_node(child, operands),
        }
    }
}
