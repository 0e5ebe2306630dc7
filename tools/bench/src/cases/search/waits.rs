//! The longest wait of a client that writes and searches, while another one runs a slow query on the same index.

use std::{
    thread,
    time::{Duration, Instant},
};

use super::{
    Side,
    corpus::{self, Request, TEXT_INDEX, request},
    peers::Peers,
    recovery::load,
    targets::start,
};
use crate::{
    cases::Settings,
    control::Control,
    error::Result,
    interrupt,
    report::{Metric, Sample, compared, hint},
    server::Product,
    timeline::series::milliseconds,
};

pub const METRICS: &[Metric] = &[compared("longest wait ms", 1), hint("duration ms", 0)];
pub const WAITING: [&str; 2] = ["alone", "beside a slow query"];
/// The number of words in the slow query. It compares each with all terms of the index.
const FUZZY_WORDS: usize = 500;
/// How long the client runs alone.
const ALONE: Duration = Duration::from_secs(1);
/// Its pause between requests, which leaves the processor to the slow query.
const PAUSE: Duration = Duration::from_millis(1);

pub fn prepare(settings: &Settings) -> Result<Vec<Side>> {
    let peers = Peers::start(settings)?;
    let group = start(&settings.launcher, Product::Coterie, 1)?;
    load(&group, &[TEXT_INDEX], &corpus::text_writes(&peers)?)?;
    let terms = peers.file("term")?;
    let terms = String::from_utf8_lossy(&terms);
    let words = Vec::from_iter(
        terms
            .lines()
            .take(FUZZY_WORDS)
            .map(|it| format!("%%{it}%%")),
    );
    let slow = [request(
        "FT.SEARCH texts ? NOCONTENT TIMEOUT 0",
        &[words.join("|").as_bytes()],
    )];
    let port = group.servers()[0].port();
    let alone = move || {
        let began = Instant::now();
        longest_wait(port, || began.elapsed() >= ALONE)
    };
    let beside = move || {
        let mut control = group.servers()[0].control()?;
        thread::scope(|scope| {
            let query = scope.spawn(|| control.pipeline(&slow));
            let sample = longest_wait(port, || query.is_finished());
            query.join().expect("a request does not panic").and(sample)
        })
    };
    Ok(vec![
        Side::new(WAITING[0], alone),
        Side::new(WAITING[1], beside),
    ])
}

fn longest_wait(port: u16, is_over: impl Fn() -> bool) -> Result<Sample> {
    let (mut control, began) = (Control::connect(port)?, Instant::now());
    let mut longest = Duration::ZERO;
    for round in 0.. {
        let sent = Instant::now();
        control.pipeline(&write_and_search(round))?;
        longest = longest.max(sent.elapsed());
        if is_over() {
            break;
        }
        interrupt::check()?;
        thread::sleep(PAUSE);
    }
    Ok(vec![milliseconds(longest), milliseconds(began.elapsed())])
}

fn write_and_search(round: u64) -> [Request; 2] {
    let word = format!("word{round}");
    ["HSET text:new text ?", "FT.SEARCH texts ? NOCONTENT"]
        .map(|it| request(it, &[word.as_bytes()]))
}
