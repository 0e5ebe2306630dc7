//! The cost sweep: every data command must cost as much as its job. `tools/sweep/README.md` is the manual.

mod cache;
mod coverage;
mod exceptions;
mod hand_offs;
mod limits;
mod meter;
mod multipliers;
mod spread;

use std::collections::BTreeSet;
use std::time::Duration;

use coterie_sweep::{Example, Fixture, Growth, Variables, fixtures};

use cache::Cache;
use exceptions::Exceptions;
use limits::{Count, Limits};
use meter::{Costs, Meter, Route};

/// The smaller of the two sizes.
const ELEMENTS: usize = 200;
/// The fixtures that even the quick test repeats with a common hash tag.
const ALWAYS_TAGGED: [&str; 2] = ["keys", "sorted set"];
/// Background work can only add to a count, so the lowest of several measurements is the request's own. While one is
/// above its limit, the next follows after these pauses, in milliseconds.
const PAUSES_MS: [u64; 7] = [0, 10, 10, 30, 100, 300, 1000];

#[test]
fn costs_follow_the_job() {
    if coterie_harness::cold::is_requested() {
        // Reading a cold value costs as much as the value.
        return;
    }
    let variables = ["FILTER", "ELEMENTS", "LAYOUT"].map(|it| format!("COTERIE_SWEEP_{it}"));
    let variables = variables.map(|name| std::env::var(name).ok());
    let [filter, elements, layout] = variables.each_ref().map(Option::as_deref);
    let elements = elements.map_or(ELEMENTS, |it| it.parse().expect("a number of elements"));
    let meter = Meter::start(layout.unwrap_or("single"), cache::maxmemory(10 * elements));
    let mut sweep = Sweep {
        cache: Cache::new(meter.connect(), 10 * elements),
        meter,
        elements,
        exceptions: Exceptions::default(),
        findings: BTreeSet::new(),
    };
    let fixtures = fixtures(filter.unwrap_or_default());
    assert!(!fixtures.is_empty(), "no example matches {filter:?}");
    for fixture in &fixtures {
        sweep.check_fixture(fixture, false);
        if is_full() || ALWAYS_TAGGED.contains(&fixture.name) {
            sweep.check_fixture(fixture, true);
        }
    }
    let mut findings = Vec::from_iter(sweep.findings);
    findings.extend(sweep.meter.excess_memory());
    if variables.iter().all(Option::is_none) {
        findings.extend(sweep.exceptions.unneeded(is_full()));
    }
    if cfg!(all(debug_assertions, feature = "jemalloc")) && !sweep.meter.counts_allocations() {
        findings.push("This server does not count its allocations.".into());
    }
    assert!(findings.is_empty(), "\n{}", findings.join("\n"));
}

struct Sweep {
    meter: Meter,
    cache: Cache,
    elements: usize,
    exceptions: Exceptions,
    findings: BTreeSet<String>,
}

impl Sweep {
    fn check_fixture(&mut self, fixture: &Fixture, is_tagged: bool) {
        let runs = Vec::from_iter(fixture.examples.iter().flat_map(|example| {
            (routes(example, is_tagged).into_iter()).map(move |route| (example, route))
        }));
        self.cache.make_room();
        self.meter.checkpoint();
        let mut variables = Variables::new(self.elements, is_tagged);
        self.meter.load(fixture, &variables);
        let small = Vec::from_iter(runs.iter().map(|(example, route)| {
            (self.meter).measure(example, *route, variables.next_run(), Duration::ZERO)
        }));
        variables.elements *= 10;
        self.meter.load(fixture, &variables);
        self.cache.fill();
        let mut evicted = self.meter.evicted_keys();
        for ((example, route), small) in runs.into_iter().zip(small) {
            let keys = if is_tagged { "one tag" } else { "no tag" };
            let label = format!("{} ({route:?}, {keys})", fixture.label(example));
            let found = small.and_then(|it| self.check(&label, example, route, it, &mut variables));
            let mut found = found.unwrap_or_else(|error| vec![error]);
            let before = std::mem::replace(&mut evicted, self.meter.evicted_keys());
            if evicted > before {
                found.push(format!("evicted {} keys", evicted - before));
            }
            (self.findings).extend(found.iter().map(|it| format!("{label}: {it}")));
        }
    }

    /// Runs an example at the larger size, and returns its findings.
    fn check(
        &mut self,
        label: &str,
        example: &Example,
        route: Route,
        small: Costs,
        variables: &mut Variables,
    ) -> Result<Vec<String>, String> {
        let limits = Limits {
            example,
            small,
            elements: variables.elements,
        };
        let mut measure = |pause_ms| {
            let pause = Duration::from_millis(pause_ms);
            self.meter
                .measure(example, route, variables.next_run(), pause)
        };
        let mut large = measure(0)?;
        // Once the test fails in any case, a long list of findings should not take long.
        let patience = if self.findings.len() < 5 {
            PAUSES_MS.len()
        } else {
            2
        };
        let mut pauses = PAUSES_MS.into_iter().take(patience);
        let mut found = loop {
            let judge = |count| self.exceptions.judge(label, count, &limits, &large);
            let found = Vec::from_iter(Count::ALL.into_iter().filter_map(judge));
            match pauses.next() {
                Some(pause_ms) if !found.is_empty() => large = large.lowest(measure(pause_ms)?),
                _ => break found,
            }
        };
        if std::env::var_os("COTERIE_SWEEP_VERBOSE").is_some() {
            println!("{label}\n  {small:?}\n  {large:?}");
        }
        found.extend(limits.overstatement(&large));
        Ok(found)
    }
}

/// Returns the routes of an example. A write through a follower also runs at the leader, so one is enough to be quick.
fn routes(example: &Example, is_tagged: bool) -> Vec<Route> {
    let quick = if is_tagged {
        Route::Leader
    } else {
        Route::Follower
    };
    let mut routes = if is_full() {
        vec![Route::Leader, Route::Follower]
    } else {
        vec![quick]
    };
    // A transaction must be able to undo a change, which must not take a copy of the value.
    let is_small_change = example.is_cheap() && example.change == Growth::Constant;
    if !is_tagged && is_small_change && !example.request.contains(" ; ") {
        routes.push(Route::Transaction);
    }
    routes
}

fn is_full() -> bool {
    std::env::var_os("COTERIE_SWEEP_FULL").is_some()
}
