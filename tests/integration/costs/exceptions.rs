//! The costs that are known to exceed their job. Even these may grow only linearly.

use std::collections::HashSet;

use coterie_harness::glob_match;

use super::limits::Count::{self, Logged};
use super::limits::Limits;
use super::meter::Costs;

struct Exception {
    /// Patterns for the labels of findings, in which `*` stands for any text.
    examples: &'static [&'static str],
    counts: &'static [Count],
    reason: &'static str,
}

const EXCEPTIONS: &[Exception] = &[Exception {
    examples: &["*: RENAME* no tag)"],
    counts: &[Logged, Count::Allocated, Count::Reserved],
    reason: "Each partition has its own history, so a value that moves to another is logged there.",
}];

/// The patterns that have been needed so far, with the index of their exception.
#[derive(Default)]
pub struct Exceptions(HashSet<(usize, &'static str)>);

impl Exceptions {
    /// Returns a finding if a count is too high.
    pub fn judge(
        &mut self,
        label: &str,
        count: Count,
        limits: &Limits<'_>,
        large: &Costs,
    ) -> Option<String> {
        let (value, strict) = (count.of(large), limits.of(count, large));
        let mut limit = strict;
        for (index, pattern) in patterns() {
            // A count near its limit still needs its exception, or noise would decide.
            if value > strict - count.allowance() / 2
                && EXCEPTIONS[index].counts.contains(&count)
                && glob_match(pattern.as_bytes(), label.as_bytes())
            {
                self.0.insert((index, pattern));
                limit = strict + limits.linear(count);
            }
        }
        let small = count.of(&limits.small);
        (value > limit).then(|| format!("{count:?} grows from {small} to {value}, above {limit}"))
    }

    pub fn unneeded(&self) -> impl Iterator<Item = String> {
        let unneeded = patterns().filter(|it| !self.0.contains(it));
        unneeded.map(|(index, pattern)| {
            let reason = EXCEPTIONS[index].reason;
            format!("{pattern} no longer needs the exception \"{reason}\"")
        })
    }
}

fn patterns() -> impl Iterator<Item = (usize, &'static str)> {
    let all = EXCEPTIONS.iter().enumerate();
    all.flat_map(|(index, it)| it.examples.iter().map(move |pattern| (index, *pattern)))
}
