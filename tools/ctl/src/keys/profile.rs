//! Ranks keys by the load that `HOTKEYS` measures on all nodes at once, which works under any `maxmemory-policy`.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use coterie_protocol::Frame;
use coterie_protocol::text::glob::{self, Case};

use super::ranking::{Key, Ranking};
use crate::client::{Client, ClientError, Target};
use crate::cluster::survey::survey;
use crate::cluster::topology::{Topology, field, integer, list};

/// The most keys that `HOTKEYS` reports.
const KEYS_MAX: &str = "64";

/// What to measure, and which keys to keep.
pub struct Profile<'a> {
    /// The metric of `HOTKEYS START`, and the field of `HOTKEYS GET` that has its keys.
    pub metric: [&'static str; 2],
    pub seconds: u64,
    pub pattern: &'a str,
    pub top: usize,
}

impl Profile<'_> {
    /// Adds up the loads of all nodes, since followers answer reads too.
    pub fn rank(
        &self,
        target: &Target,
        client: &mut Client,
        topology: &Topology,
    ) -> Result<Ranking, ClientError> {
        // All nodes measure the same time, however few are asked at once.
        let started = survey(target, client, topology, |it| self.start(it))?;
        std::thread::sleep(Duration::from_secs(self.seconds));
        let reports = survey(target, client, topology, |it| self.report(it))?;
        let (mut ranking, mut loads) = (Ranking::default(), BTreeMap::<_, u64>::new());
        let down = || "it is down".to_owned();
        for ((member, started), report) in topology.members.iter().zip(started).zip(reports) {
            let started = started.ok_or_else(down).flatten();
            match started.and(report.ok_or_else(down).flatten()) {
                Ok(keys) => {
                    for (name, load) in keys {
                        *loads.entry(name).or_default() += load;
                    }
                }
                Err(error) => ranking.missing.push((member.id.clone(), error)),
            }
        }
        loads.retain(|name, _| glob::matches(self.pattern.as_bytes(), name, Case::Sensitive));
        ranking.measured = loads.len();
        let key = |(name, score)| Key {
            name,
            score,
            ..Key::default()
        };
        ranking.keys = loads.into_iter().map(key).collect();
        ranking.keys.sort_by_key(|key| Reverse(key.score));
        ranking.keys.truncate(self.top);
        Ok(ranking)
    }

    /// Starts a measurement that ends by itself, also if this program is interrupted.
    fn start(&self, client: &mut Client) -> Result<(), ClientError> {
        let seconds = self.seconds.to_string();
        let start = ["HOTKEYS", "START", "METRICS", "1", self.metric[0]];
        let limits = ["COUNT", KEYS_MAX, "DURATION", &seconds];
        client.call(&[&start[..], &limits].concat()).map(drop)
    }

    /// Returns the names and loads that a node has measured.
    fn report(&self, client: &mut Client) -> Result<Vec<(Vec<u8>, u64)>, ClientError> {
        let answer = client.call(&["HOTKEYS", "GET"])?;
        let report = list(&answer).and_then(<[Frame]>::first);
        let keys = report.and_then(|it| list(field(it, self.metric[1])?));
        let pair = |[name, load]: &[Frame; 2]| match name {
            Frame::BlobString { data, .. } => Some((data.clone(), integer(load)?.unsigned_abs())),
            _ => None,
        };
        let pairs = keys.and_then(|it| it.as_chunks::<2>().0.iter().map(pair).collect());
        pairs.ok_or_else(|| client.unexpected())
    }
}
