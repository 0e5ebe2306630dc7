//! The time until the first queries are answered after a restart or a failover, with and without indexes.

use std::time::Instant;

use super::{
    Side,
    corpus::{self, Request, TEXT_INDEX, VECTOR_INDEX, request},
    peers::Peers,
    targets::start,
};
use crate::{
    cases::{Settings, send_all},
    control::{PATIENCE, POLL},
    error::{Error, Result},
    group::{COPIES, Group},
    interrupt,
    report::{Metric, Sample, compared},
    server::{Launcher, Product, Server},
    timeline::series::milliseconds,
    workload::{Listed, VALUE},
};

pub const METRICS: &[Metric] = &[compared("wait ms", 1)];

pub fn restart(settings: &Settings) -> Result<Vec<Side>> {
    prepare(settings, 1, Loaded::restart)
}

pub fn failover(settings: &Settings) -> Result<Vec<Side>> {
    prepare(settings, COPIES, Loaded::fail_over)
}

fn prepare(
    settings: &Settings,
    nodes: usize,
    round: fn(&mut Loaded) -> Result<Sample>,
) -> Result<Vec<Side>> {
    let peers = Peers::start(settings)?;
    let mut writes = corpus::text_writes(&peers)?;
    writes.extend(corpus::vector_writes(&peers)?);
    let reads = ["HGET text:0 text", "HGET vector:0 vector"].map(|it| request(it, &[]));
    let queries = [
        corpus::text_queries(&peers, "term")?,
        corpus::vector_queries(&peers, 10)?,
    ];
    let queries = queries.map(|mut it| it.swap_remove(0));
    let mut sides = Vec::new();
    for (label, indexes, reads) in [
        ("without indexes", &[][..], reads),
        ("with indexes", &[TEXT_INDEX, VECTOR_INDEX], queries),
    ] {
        let group = start(&settings.launcher, Product::Coterie, nodes)?;
        load(&group, indexes, &writes)?;
        // A follower might answer the reads alone, before there is a new leader.
        let probe = [&[request("SET probe 1", &[])][..], &reads].concat();
        let mut loaded = Loaded {
            launcher: settings.launcher.with_default_layout(),
            expected: heads(&group.servers()[0], &probe)?,
            group,
            probe,
        };
        sides.push(Side::new(label, move || round(&mut loaded)));
    }
    Ok(sides)
}

pub fn load(group: &Group, indexes: &[&str], writes: &[Request]) -> Result<()> {
    let leader = group.leader_first()?[0];
    for index in indexes {
        leader.control()?.pipeline(&[request(index, &[])])?;
    }
    send_all(leader, Listed(writes.iter()))?;
    group.settle(VALUE)?;
    group.wait_until_idle()?;
    for server in group.servers() {
        let mut control = server.control()?;
        control.background_save()?;
        // Indexes are saved after the checkpoint, and only this command waits for them.
        control.status(&[b"SAVE"])?;
    }
    Ok(())
}

/// Returns the first part of each reply, which for a query is its total.
fn heads(server: &Server, requests: &[Request]) -> Result<Vec<String>> {
    let replies = server.control()?.pipeline(requests)?.into_iter();
    Ok(replies.filter_map(|it| it.into_iter().next()).collect())
}

struct Loaded {
    launcher: Launcher,
    group: Group,
    probe: Vec<Request>,
    expected: Vec<String>,
}

impl Loaded {
    fn restart(&mut self) -> Result<Sample> {
        self.group.server_mut(0).kill();
        let began = Instant::now();
        self.launcher.start_again(self.group.server_mut(0))?;
        let sample = self.await_answer(0, began);
        // Its background work must not slow the other contender.
        self.group.server_mut(0).kill();
        sample
    }

    fn fail_over(&mut self) -> Result<Sample> {
        let port = self.group.sentinel_master()?;
        let leader = self.group.servers().iter().position(|it| it.port() == port);
        let leader = leader.ok_or_else(|| Error::WrongReply(format!("no node has port {port}")))?;
        let began = Instant::now();
        self.group.server_mut(leader).kill();
        let sample = self.await_answer((leader + 1) % COPIES, began)?;
        self.launcher.start_again(self.group.server_mut(leader))?;
        self.group.wait_until_complete()?;
        self.group.settle(VALUE)?;
        self.group.wait_until_idle()?;
        Ok(sample)
    }

    /// Repeats the probe while it is refused. Its first answer must be the one from before the failure.
    fn await_answer(&self, server: usize, began: Instant) -> Result<Sample> {
        loop {
            match heads(&self.group.servers()[server], &self.probe) {
                Ok(found) if found == self.expected => {
                    return Ok(vec![milliseconds(began.elapsed())]);
                }
                Ok(found) => {
                    return Err(Error::WrongReply(format!(
                        "{found:?}, not {:?}",
                        self.expected
                    )));
                }
                Err(Error::Refused(_)) if began.elapsed() < PATIENCE => std::thread::sleep(POLL),
                Err(error) => return Err(error),
            }
            interrupt::check()?;
        }
    }
}
