//! Picks the page's figures from the outcomes of its cases, and formats them as rows.

use super::{ALWAYS, MEMORY, Run, STANDBY_LAG, TIER};
use crate::{
    cases::bullmq,
    error::{Error, Result},
    report::number,
};

pub type Row = Vec<String>;

const PRODUCTS: [&str; 3] = ["Coterie", "Redis", "Valkey"];
const RATE: &str = "ops/s";
const SERVER_CPU: &str = "server CPU us/op";
const GROUP_CPU: &str = "CPU us/op";

impl Run {
    pub(super) fn figure(&self, case: &str, label: &str, metric: &str) -> Result<f64> {
        let outcome = self.outcomes.iter().find(|it| it.case == case);
        outcome
            .and_then(|it| it.median(label, metric))
            .ok_or_else(|| Error::Page(format!("case {case} has no {metric:?} of {label:?}")))
    }

    fn figures(&self, case: &str, labels: [impl AsRef<str>; 3], metric: &str) -> Result<[f64; 3]> {
        let [a, b, c] = labels.map(|label| self.figure(case, label.as_ref(), metric));
        Ok([a?, b?, c?])
    }

    /// Returns a product's name with the version that was measured.
    fn versioned(&self, name: &str, program: &str) -> String {
        // The lines are like `Redis server v=8.8.0 sha=…` and `coterie 0.1.10 (commit …)`.
        let line = self.facts.iter().find(|(it, _)| it == program);
        let is_version = |word: &&str| word.starts_with(|c: char| c.is_ascii_digit());
        let version = line.and_then(|(_, it)| it.split([' ', '=']).find(is_version));
        version.map_or(name.to_owned(), |version| format!("{name} {version}"))
    }

    /// Returns the headings of the columns of [`compared`].
    pub(super) fn compared_header(&self, first: &str) -> Row {
        vec![
            first.to_owned(),
            self.versioned("Coterie", "coterie"),
            self.versioned("Redis", "redis-server"),
            self.versioned("Valkey", "valkey-server"),
            "Ratio".to_owned(),
        ]
    }

    /// Returns the comparison and the rate.
    pub(super) fn one_node(&self, case: &str, title: &str) -> Result<Row> {
        let durability = if case == ALWAYS { "always" } else { "everysec" };
        let labels = PRODUCTS.map(|it| format!("{it}, {durability}"));
        let rate = self.figure(case, &labels[0], RATE)?;
        let cpu = self.figures(case, labels, SERVER_CPU)?;
        Ok([compared(title, cpu), vec![rounded(rate)]].concat())
    }

    /// Returns the ratio of one node to peers without persistence.
    pub(super) fn against_volatile(&self, case: &str) -> Result<String> {
        let coterie = self.figure(case, "Coterie, everysec", SERVER_CPU)?;
        let volatile = |peer| self.figure(case, &format!("{peer}, no persistence"), SERVER_CPU);
        Ok(ratio([coterie, volatile("Redis")?, volatile("Valkey")?]))
    }

    /// Returns the comparison, the ratio through a follower, and the rate.
    pub(super) fn three_nodes(&self, case: &str, title: &str) -> Result<Row> {
        const LEADER: &str = "Coterie x3, at the master";
        let labels = [LEADER, "Redis x3, no WAIT", "Valkey x3, no WAIT"];
        let cpu = self.figures(case, labels, GROUP_CPU)?;
        let forwarded = self.figure(case, "Coterie x3, at another node", GROUP_CPU)?;
        let rate = self.figure(case, LEADER, RATE)?;
        let rest = vec![ratio([forwarded, cpu[1], cpu[2]]), rounded(rate)];
        Ok([compared(title, cpu), rest].concat())
    }

    /// Returns a row like those of [`Run::three_nodes`].
    pub(super) fn bullmq(&self) -> Result<Row> {
        let labels = PRODUCTS.map(|it| format!("{it} x3"));
        let rate = self.figure(bullmq::NAME, &labels[0], "jobs/s")?;
        let cpu = self.figures(bullmq::NAME, labels, "CPU us/job")?;
        Ok([
            compared("BullMQ job", cpu),
            vec![String::new(), rounded(rate)],
        ]
        .concat())
    }

    /// Returns a metric of memory of Coterie, Redis and Valkey.
    pub(super) fn memory(&self, metric: &str) -> Result<[String; 3]> {
        let labels = [
            "Coterie, everysec",
            "Redis, no persistence",
            "Valkey, no persistence",
        ];
        Ok(self
            .figures(MEMORY, labels, metric)?
            .map(|it| number(it, 0)))
    }

    /// Returns the longest wait before and at a failover, and the number of errors.
    pub(super) fn failover(&self, case: &str) -> Result<[f64; 3]> {
        let figure = |metric| self.figure(case, "Coterie, everysec", metric);
        Ok([
            figure("longest wait before, ms")?,
            figure("longest wait at the failover, ms")?,
            figure("errors")?,
        ])
    }

    /// Returns the rate and the CPU time of random reads.
    pub(super) fn tier(&self, reader: &str) -> Result<Row> {
        let figure = |metric| self.figure(TIER, reader, metric).map(rounded);
        Ok(vec![
            reader.to_owned(),
            figure("reads/s")?,
            figure(GROUP_CPU)?,
        ])
    }

    pub(super) fn standby(&self) -> Result<Vec<Row>> {
        let lag = |metric| {
            self.figure(STANDBY_LAG, "fixed rate", metric)
                .map(|it| number(it, 0))
        };
        let rows = [
            ("Writes/s while the lag is measured", lag(RATE)?),
            ("Median lag, ms", lag("lag p50 ms")?),
            ("p99 of the lag, ms", lag("lag p99 ms")?),
            ("Write pause in a switchover, ms", lag("without writes ms")?),
        ];
        Ok(rows
            .map(|(title, figure)| vec![title.to_owned(), figure])
            .into())
    }
}

/// Returns a title, the CPU times of Coterie, Redis and Valkey, and their ratio.
fn compared(title: &str, cpu: [f64; 3]) -> Row {
    let mut row = vec![title.to_owned()];
    row.extend(cpu.map(rounded));
    row.push(ratio(cpu));
    row
}

/// Returns Coterie's CPU time divided by that of the faster peer.
fn ratio([coterie, redis, valkey]: [f64; 3]) -> String {
    number(coterie / redis.min(valkey), 2)
}

/// Formats a number with three significant digits, and at most two decimals. Further ones would be noise.
pub fn rounded(value: f64) -> String {
    let decimals = 2 - value.max(1.0).log10().floor() as i32;
    let scale = 10f64.powi(decimals);
    number((value * scale).round() / scale, decimals.max(0) as usize)
}
