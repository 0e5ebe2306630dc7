//! The report: medians over rounds, ratios between servers, and tables.

/// A measured quantity.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Metric {
    /// Column heading, with the unit.
    pub name: &'static str,
    pub decimals: usize,
    /// Whether the ratio of Coterie's value to Redis' is meaningful.
    pub ratio: bool,
}

/// Returns a metric whose ratio between the servers is shown.
pub const fn compared(name: &'static str, decimals: usize) -> Metric {
    Metric {
        name,
        decimals,
        ratio: true,
    }
}

/// Returns a metric about the run itself, whose ratio is not shown.
pub const fn hint(name: &'static str, decimals: usize) -> Metric {
    Metric {
        name,
        decimals,
        ratio: false,
    }
}

/// CPU time used by processes other than the servers and the generator, in percent of one
/// processor: a measure of how disturbed the run was.
pub const OTHER_CPU: Metric = hint("other CPU %", 0);

/// Context switches of all threads of all servers.
pub const SWITCHES: Metric = compared("switches/op", 3);
/// Packets on the loopback interface, including those of the clients.
pub const PACKETS: Metric = compared("packets/op", 3);

/// Result of one round for one contender: a value for each metric of the case.
pub type Sample = Vec<f64>;

/// Results of a case.
pub struct Outcome {
    pub case: String,
    pub description: String,
    pub metrics: &'static [Metric],
    /// Labels and samples of the contenders, one sample per round. References first, the subjects
    /// last.
    pub contenders: Vec<(String, Vec<Sample>)>,
    /// Number of subjects.
    pub subjects: usize,
}

pub struct Table {
    header: Vec<String>,
    rows: Vec<Vec<String>>,
    /// Number of leading columns with text. The others have numbers.
    words: usize,
}

impl Outcome {
    /// Returns a table of this case alone, with the spread between rounds.
    pub fn table(&self) -> Table {
        let mut table = Table::of_metrics(self.metrics);
        for (label, samples) in &self.contenders {
            table.rows.push(self.row(label.clone(), &medians(samples)));
            if samples.len() > 1 {
                table.rows.push(self.spread_row(samples));
            }
        }
        for (label, ratios) in self.ratios() {
            table.rows.push(ratio_row(label, &ratios));
        }
        table
    }

    /// Returns the median of a contender's metric; `None` if it was not measured.
    pub fn median(&self, label: &str, metric: &str) -> Option<f64> {
        let column = self.metrics.iter().position(|it| it.name == metric)?;
        let (_, samples) = self.contenders.iter().find(|(it, _)| it == label)?;
        let value = *medians(samples).get(column)?;
        value.is_finite().then_some(value)
    }

    fn row(&self, label: String, values: &[f64]) -> Vec<String> {
        let cells = self.metrics.iter().zip(values);
        let cells = cells.map(|(metric, value)| number(*value, metric.decimals));
        std::iter::once(label).chain(cells).collect()
    }

    fn spread_row(&self, samples: &[Sample]) -> Vec<String> {
        let ends = (0..self.metrics.len()).map(|column| {
            let mut values = samples.iter().map(|sample| sample[column]);
            let first = values.next().unwrap_or(f64::NAN);
            values.fold((first, first), |(low, high), v| (low.min(v), high.max(v)))
        });
        let cells = ends.zip(self.metrics).map(|((low, high), metric)| {
            format!(
                "{}..{}",
                number(low, metric.decimals),
                number(high, metric.decimals)
            )
        });
        std::iter::once("  min..max".to_owned())
            .chain(cells)
            .collect()
    }

    /// Returns the ratios of each subject's medians to those of each contender before it.
    fn ratios(&self) -> Vec<(String, Vec<Option<f64>>)> {
        let count = self.contenders.len();
        let subjects = count.saturating_sub(self.subjects)..count;
        subjects.flat_map(|it| self.ratios_of(it)).collect()
    }

    fn ratios_of(&self, subject: usize) -> Vec<(String, Vec<Option<f64>>)> {
        let (references, (subject, samples)) =
            (&self.contenders[..subject], &self.contenders[subject]);
        if self.metrics.iter().all(|metric| !metric.ratio) {
            return Vec::new();
        }
        let ours = medians(samples);
        let one = |(label, samples): &(String, Vec<Sample>)| {
            let ratios = medians(samples)
                .iter()
                .zip(&ours)
                .zip(self.metrics)
                .map(|((theirs, ours), metric)| {
                    (metric.ratio && *theirs != 0.0).then_some(ours / theirs)
                })
                .collect();
            (format!("ratio {subject} / {label}"), ratios)
        };
        references.iter().map(one).collect()
    }
}

/// Returns tables for a README: consecutive cases with the same metrics share one.
pub fn combined(outcomes: &[Outcome]) -> Vec<Table> {
    let mut tables = Vec::new();
    for group in outcomes.chunk_by(|a, b| a.metrics == b.metrics) {
        let mut table = Table::of_metrics(group[0].metrics);
        table.header.insert(0, "case".into());
        table.words = 2;
        for outcome in group {
            let medians = outcome
                .contenders
                .iter()
                .map(|(label, samples)| outcome.row(label.clone(), &medians(samples)));
            let ratios = outcome
                .ratios()
                .into_iter()
                .map(|(label, r)| ratio_row(label, &r));
            for (i, mut row) in medians.chain(ratios).enumerate() {
                let name = if i == 0 {
                    outcome.case.clone()
                } else {
                    String::new()
                };
                row.insert(0, name);
                table.rows.push(row);
            }
        }
        tables.push(table);
    }
    tables
}

fn ratio_row(label: String, ratios: &[Option<f64>]) -> Vec<String> {
    let cells = ratios
        .iter()
        .map(|r| r.map_or(String::new(), |r| format!("{r:.2}")));
    std::iter::once(label).chain(cells).collect()
}

pub fn medians(samples: &[Sample]) -> Vec<f64> {
    let columns = samples.first().map_or(0, Vec::len);
    (0..columns)
        .map(|column| median(samples.iter().map(|sample| sample[column]).collect()))
        .collect()
}

/// Returns the median; of an even number of values, the mean of the middle two.
pub fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    let middle = values.len() / 2;
    match values.len() % 2 {
        _ if values.is_empty() => f64::NAN,
        1 => values[middle],
        _ => (values[middle - 1] + values[middle]) / 2.0,
    }
}

/// Formats a number with thousands separators.
pub fn number(value: f64, decimals: usize) -> String {
    let text = format!("{value:.decimals$}");
    let (sign, text) = text
        .strip_prefix('-')
        .map_or(("", &*text), |rest| ("-", rest));
    let (whole, fraction) = text.split_at(text.find('.').unwrap_or(text.len()));
    let mut out = String::from(sign);
    for (i, digit) in whole.chars().enumerate() {
        if i > 0 && (whole.len() - i) % 3 == 0 {
            out.push(',');
        }
        out.push(digit);
    }
    out + fraction
}

impl Table {
    /// Returns a table whose first column has text.
    pub fn new(header: &[&str], rows: Vec<Vec<String>>) -> Self {
        Self {
            header: header.iter().map(|&it| it.to_owned()).collect(),
            rows,
            words: 1,
        }
    }

    fn of_metrics(metrics: &[Metric]) -> Self {
        let mut header = vec!["server"];
        header.extend(metrics.iter().map(|metric| metric.name));
        Self::new(&header, Vec::new())
    }

    fn widths(&self) -> Vec<usize> {
        let all = || std::iter::once(&self.header).chain(&self.rows);
        (0..self.header.len())
            .map(|column| {
                all()
                    .map(|row| row[column].chars().count())
                    .max()
                    .unwrap_or(0)
            })
            .collect()
    }

    /// Formats the table as plain text: text aligned to the left, numbers to the right.
    pub fn to_text(&self) -> String {
        self.lines("", "  ", "")
    }

    /// Formats the table as GitHub Markdown, with columns aligned in the source too.
    pub fn to_markdown(&self) -> String {
        let lines = self.lines("| ", " | ", " |");
        let (header, rows) = lines.split_once('\n').unwrap_or((&lines, ""));
        let rule = |(column, width): (usize, usize)| match column < self.words {
            true => "-".repeat(width.max(3)),
            false => "-".repeat(width.max(3) - 1) + ":",
        };
        let rule: Vec<String> = self.widths().into_iter().enumerate().map(rule).collect();
        format!("{header}\n| {} |\n{rows}", rule.join(" | "))
    }

    fn lines(&self, start: &str, between: &str, end: &str) -> String {
        let widths = self.widths();
        let mut text = String::new();
        for row in std::iter::once(&self.header).chain(&self.rows) {
            let cells: Vec<String> = row
                .iter()
                .zip(&widths)
                .enumerate()
                .map(|(column, (cell, &width))| match column < self.words {
                    true => format!("{cell:<width$}"),
                    false => format!("{cell:>width$}"),
                })
                .collect();
            text += &format!("{start}{}{end}\n", cells.join(between));
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn medians_and_numbers() {
        assert_eq!(median(vec![3.0, 1.0, 2.0]), 2.0);
        assert_eq!(median(vec![4.0, 1.0, 2.0, 3.0]), 2.5);
        assert_eq!(number(1_234_567.891, 1), "1,234,567.9");
        assert_eq!(number(-999.0, 0), "-999");
        assert_eq!(number(-1000.0, 0), "-1,000");
    }

    #[test]
    fn ratios_are_subject_over_reference() {
        const METRICS: &[Metric] = &[compared("ops/s", 0), hint("other CPU %", 0)];
        let outcome = Outcome {
            case: "get".into(),
            description: String::new(),
            metrics: METRICS,
            contenders: vec![
                (
                    "Redis".into(),
                    vec![vec![100.0, 1.0], vec![300.0, 1.0], vec![200.0, 2.0]],
                ),
                ("Coterie".into(), vec![vec![500.0, 1.0]]),
            ],
            subjects: 1,
        };
        let markdown = combined(&[outcome])[0].to_markdown();
        let lines: Vec<&str> = markdown.lines().collect();
        assert_eq!(lines.len(), 5, "{markdown}");
        assert!(lines[1].ends_with("-: |"), "{markdown}");
        let ratio: Vec<&str> = lines[4].split('|').map(str::trim).collect();
        assert_eq!(ratio[1..5], ["", "ratio Coterie / Redis", "2.50", ""]);
    }
}
