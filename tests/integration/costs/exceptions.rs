//! The costs that are known to exceed their job. Even these may grow only linearly.

use std::collections::HashSet;

use coterie_harness::glob_match;

use super::limits::Count::{self, Allocated, Logged, Reserved, Unreserved};
use super::limits::Limits;
use super::meter::Costs;

struct Exception {
    /// Patterns for the labels of findings, in which `*` stands for any text.
    examples: &'static [&'static str],
    counts: &'static [Count],
    reason: &'static str,
}

const EXCEPTIONS: &[Exception] = &[
    Exception {
        examples: &["*: RENAME* no tag)"],
        counts: &[Logged, Allocated, Reserved],
        reason: "Each partition has its own history, so a value that moves to another is logged there.",
    },
    Exception {
        examples: &["string: MULTI ; INCR * (Follower*"],
        counts: &[Logged],
        reason: "The reply must survive a failover, and can't refer to a value in another partition.",
    },
    Exception {
        examples: &["list: LPOP @new $n (Follower*"],
        counts: &[Logged],
        reason: "The reply must survive a failover, and can't refer to over 1,024 elements.",
    },
    Exception {
        examples: &["array: ARRING @new *"],
        counts: &[Logged],
        reason: "Resizing a ring gives each element a new index, which takes linear time in Redis too.",
    },
    Exception {
        examples: &["time series: TS.ADD @a 1000 *"],
        counts: &[Logged],
        reason: "A sample in the past rewrites its compressed chunk, which CHUNK_SIZE bounds.",
    },
    Exception {
        examples: &[
            "json: JSON.FORGET @new $..id *",
            "json: JSON.NUMINCRBY @a $.map.*",
        ],
        counts: &[Unreserved],
        reason: "Applying an edit takes some hundred bytes for each match, which no replica reserves yet.",
    },
    Exception {
        examples: &["keys: MSET <<*", "scripts: MULTI ; <<*"],
        counts: &[Unreserved],
        reason: "Thousands of small writes take several times their request, not all of which is reserved yet.",
    },
    Exception {
        examples: &["items: ITEM.CALL_RO *"],
        counts: &[Unreserved],
        reason: "The first MiB of a Lua heap needs no reservation.",
    },
];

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
        let (value, strict) = (limits.value(count, large), limits.of(count, large));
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
        let (small, large) = (count.of(&limits.small), count.of(large));
        (value > limit)
            .then(|| format!("{count:?} is {small} and then {large}; the limit is {limit}"))
    }

    /// Returns a finding for each pattern that was not needed. Peaks of memory depend on the route and the timing, so
    /// only the full test has enough measurements to judge those.
    pub fn unneeded(&self, is_full: bool) -> impl Iterator<Item = String> {
        let is_judged = move |index: usize| is_full || EXCEPTIONS[index].counts.contains(&Logged);
        let unneeded = patterns().filter(move |it| is_judged(it.0) && !self.0.contains(it));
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
