//! Orders and groups the rows of a query, and writes them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use coterie_base::working_memory::Reservation;
use coterie_protocol::{ReplyWriter, RespVersion};
use coterie_types::codec::Reader;
use coterie_types::command::{Error, Outcome};

use super::{Grouping, Listing, Output, Query, Row, Shown};
use crate::accumulator::{Accumulator, State};
use crate::labels::{Label, Labels, write_label};
use crate::range::Range;
use crate::rows::{self, begin_entries, begin_entry, write_rows, write_sample};
use crate::sample::{Encoded, Order, Sample};

const DAMAGED: Error = error!("the result of a series is damaged");

/// A named list that only RESP3 has, between the labels and the samples.
type Note<'a> = (&'a str, &'a [&'a [u8]]);

impl Query {
    /// Writes the reply from what [`Query::row`] has returned, in any order.
    pub fn reply(
        &self,
        rows: &[Vec<u8>],
        memory: &mut Reservation,
        reply: &mut ReplyWriter<'_>,
    ) -> Outcome {
        match &self.output {
            Output::Keys => {
                let rows = sorted(rows, memory)?;
                reply.set(rows.len());
                rows.iter().for_each(|it| reply.bulk(it.key));
            }
            Output::LabelNames | Output::LabelValues(_) => write_distinct(rows, memory, reply)?,
            Output::Last { .. } => {
                let rows = sorted(rows, memory)?;
                begin_entries(rows.len(), reply);
                for row in rows {
                    self.begin_series(row.key, &row.labels, &[], reply);
                    write_sample(
                        Option::decode(&mut Reader(row.samples)).map_err(|_| DAMAGED)?,
                        reply,
                    );
                }
            }
            Output::Range(range, listing @ (Listing::Series | Listing::SeriesWithSamples)) => {
                let mut rows = sorted(rows, memory)?;
                if matches!(listing, Listing::SeriesWithSamples) {
                    rows.retain(|it| !it.samples.is_empty());
                }
                let names =
                    Vec::from_iter(range.aggregators().iter().map(|it| it.name().as_bytes()));
                begin_entries(rows.len(), reply);
                for row in rows {
                    self.begin_series(row.key, &row.labels, &[("aggregators", &names)], reply);
                    write_rows(row.samples, range.width(), reply);
                }
            }
            Output::Range(range, Listing::Groups(grouping)) => {
                let rows = sorted(rows, memory)?;
                self.write_groups(&rows, range, grouping, memory, reply)?
            }
        }
        Ok(())
    }

    /// Writes all of an entry but its samples.
    fn begin_series(
        &self,
        name: &[u8],
        labels: &Labels,
        notes: &[Note<'_>],
        reply: &mut ReplyWriter<'_>,
    ) {
        let notes = if reply.version() == RespVersion::Resp2 {
            &[]
        } else {
            notes
        };
        begin_entry(name, 2 + notes.len(), reply);
        match &self.shown {
            Shown::None => begin_entries(0, reply),
            Shown::All => labels.write(reply),
            Shown::Selected(names) => {
                begin_entries(names.len(), reply);
                for name in names {
                    let found = labels.iter().find(|it| it.0.eq_ignore_ascii_case(name));
                    write_label(found.map_or(name, |it| it.0), found.map(|it| it.1), reply);
                }
            }
        }
        for (name, items) in notes {
            reply.map(1);
            reply.bulk(name.as_bytes());
            reply.array(items.len());
            items.iter().for_each(|it| reply.bulk(it));
        }
    }

    fn write_groups(
        &self,
        rows: &[Row<'_>],
        range: &Range,
        grouping: &Grouping,
        memory: &mut Reservation,
        reply: &mut ReplyWriter<'_>,
    ) -> Outcome {
        let (label, reducer) = (&grouping.label[..], grouping.reducer.name().as_bytes());
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for row in rows {
            if let Some((_, value)) = row.labels.iter().find(|it| it.0 == label) {
                groups.entry(value).or_default().push(row);
            }
        }
        // The samples of one group at a time are copied, and sorted with a buffer of up to their size.
        reserve(
            memory,
            2 * groups
                .values()
                .map(|it| sample_bytes(it))
                .max()
                .unwrap_or(0),
        )?;
        begin_entries(groups.len(), reply);
        for (value, members) in groups {
            let keys = Vec::from_iter(members.iter().map(|it| it.key));
            let sources = keys.join(&b',');
            let mut labels: Vec<Label<'_>> = vec![(label, value)];
            if reply.version() == RespVersion::Resp2 || matches!(self.shown, Shown::Selected(_)) {
                labels.push((b"__reducer__", reducer));
                labels.push((b"__source__", &sources));
            }
            let notes: [Note<'_>; 2] = [("reducers", &[reducer]), ("sources", &keys)];
            self.begin_series(
                &[label, value].join(&b'='),
                &Labels::from_iter(labels),
                &notes,
                reply,
            );
            grouping.write_samples(&members, range, reply);
        }
        Ok(())
    }
}

/// Decodes rows, and orders them by key.
fn sorted<'r>(rows: &'r [Vec<u8>], memory: &mut Reservation) -> Outcome<Vec<Row<'r>>> {
    reserve(memory, rows.len() * size_of::<Row<'_>>())?;
    let mut rows: Vec<_> = rows
        .iter()
        .map(|it| Row::decode(it).map_err(|_| DAMAGED))
        .collect::<Outcome<_>>()?;
    rows.sort_unstable_by_key(|it| it.key);
    Ok(rows)
}

/// Writes the set of the strings in some lists.
fn write_distinct(
    lists: &[Vec<u8>],
    memory: &mut Reservation,
    reply: &mut ReplyWriter<'_>,
) -> Outcome {
    let mut strings = BTreeSet::new();
    for list in lists {
        let mut reader = Reader(list);
        while !reader.0.is_empty() {
            if strings.insert(reader.bytes().map_err(|_| DAMAGED)?) {
                // The nodes of the tree may be half empty.
                reserve(memory, 2 * size_of::<&[u8]>())?;
            }
        }
    }
    reply.set(strings.len());
    strings.into_iter().for_each(|it| reply.bulk(it));
    Ok(())
}

fn reserve(memory: &mut Reservation, bytes: usize) -> Outcome {
    (memory.try_grow(bytes)).map_err(|error| Error::Line(error.to_string().into()))
}

fn sample_bytes(members: &[&Row<'_>]) -> usize {
    members.iter().map(|it| it.samples.len()).sum()
}

impl Grouping {
    fn write_samples(&self, members: &[&Row<'_>], range: &Range, reply: &mut ReplyWriter<'_>) {
        let mut samples = Vec::with_capacity(sample_bytes(members) / size_of::<Sample>());
        samples.extend(members.iter().flat_map(|it| rows::samples(it.samples)));
        match range.order {
            Order::Ascending => samples.sort_by_key(|it| it.time),
            Order::Descending => samples.sort_by_key(|it| Reverse(it.time)),
        }
        let runs = || {
            samples
                .chunk_by(|a, b| a.time == b.time)
                .take(range.count as usize)
        };
        reply.array(runs().count());
        for run in runs() {
            let mut accumulator = Accumulator::new(self.reducer);
            run.iter().for_each(|it| accumulator.add(*it));
            let empty = if matches!(accumulator.state, State::Count) {
                0.0
            } else {
                f64::NAN
            };
            write_sample(
                Some(Sample {
                    time: run[0].time,
                    value: accumulator.value().unwrap_or(empty),
                }),
                reply,
            );
        }
    }
}
