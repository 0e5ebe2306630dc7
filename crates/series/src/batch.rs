//! Lets a command read series with the edits that it has made so far. A series is copied only if it is read after an edit.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::rc::Rc;

use coterie_types::Value;
use coterie_types::command::{Call, Error, EventClasses, Extent, Host, Outcome, Writes};

use crate::Series;
use crate::sample::{Encoded, Sample};
use crate::step::Step;

pub const MISSING: Error = error!("the key does not exist");

/// A series as it was when it was asked for.
pub enum Version<'a> {
    Stored(&'a Series),
    Edited(Rc<Series>),
}

impl Deref for Version<'_> {
    type Target = Series;

    fn deref(&self) -> &Series {
        match self {
            Version::Stored(series) => series,
            Version::Edited(series) => series,
        }
    }
}

#[derive(Default)]
struct Draft {
    steps: Vec<u8>,
    copy: Option<WorkingCopy>,
}

struct WorkingCopy {
    series: Rc<Series>,
    extent: Extent,
    /// The bytes of the steps that it has.
    applied: usize,
}

pub struct Batch<'a> {
    pub host: &'a dyn Host,
    writes: &'a mut Writes,
    drafts: BTreeMap<Vec<u8>, Draft>,
    /// Whether a series may be read after an append. Otherwise appends allocate nothing.
    pub rereads_appends: bool,
}

impl<'a> Batch<'a> {
    pub fn new(host: &'a dyn Host, writes: &'a mut Writes) -> Self {
        Batch {
            host,
            writes,
            drafts: BTreeMap::new(),
            rereads_appends: false,
        }
    }

    pub fn of(call: &'a mut Call<'_, '_>) -> Self {
        Batch::new(call.host, call.writes)
    }

    /// Returns the series of a key among the arguments; `None` also if it has another type.
    pub fn get(&mut self, key: &[u8]) -> Outcome<Option<Version<'a>>> {
        series_in(self.host.get(key))?
            .map(|it| self.edited(key, it, Extent::Whole))
            .transpose()
    }

    pub(crate) fn get_linked(
        &mut self,
        key: &[u8],
        extent: Extent,
    ) -> Outcome<Option<Version<'a>>> {
        series_in(self.host.get_linked(key, extent))?
            .map(|it| self.edited(key, it, extent))
            .transpose()
    }

    fn edited(&mut self, key: &[u8], stored: &'a Series, extent: Extent) -> Outcome<Version<'a>> {
        let Some(Draft { steps, copy }) = self.drafts.get_mut(key) else {
            return Ok(Version::Stored(stored));
        };
        copy.take_if(|it| it.extent < extent);
        let copy = copy.get_or_insert_with(|| WorkingCopy {
            series: Rc::new(stored.clone()),
            extent,
            applied: 0,
        });
        if copy.applied < steps.len() {
            let applied = Rc::make_mut(&mut copy.series).apply(&steps[copy.applied..]);
            applied.map_err(|_| error!("the series is damaged"))?;
            copy.applied = steps.len();
        }
        Ok(Version::Edited(copy.series.clone()))
    }

    pub fn edit(&mut self, key: &[u8], steps: impl IntoIterator<Item = Step>) {
        self.record(key, |out| steps.into_iter().for_each(|it| it.encode(out)));
    }

    /// Adds a sample that is later than all others.
    pub fn append(&mut self, key: &[u8], series: &Series, sample: Sample) {
        let encode = |out: &mut Vec<u8>| series.plan_append(sample, |it| it.encode(out));
        match self.rereads_appends {
            true => self.record(key, encode),
            false => self.writes.edit(Series::TAG, key, encode),
        }
    }

    fn record(&mut self, key: &[u8], encode: impl FnOnce(&mut Vec<u8>)) {
        self.writes.edit(Series::TAG, key, |out| {
            let start = out.len();
            encode(out);
            self.drafts
                .entry(key.into())
                .or_default()
                .steps
                .extend_from_slice(&out[start..]);
        });
    }

    pub fn notify(&mut self, event: &'static str, key: &[u8]) {
        self.writes.notify(EventClasses::MODULE, event, key);
    }
}

fn series_in(found: Outcome<Option<&dyn Value>>) -> Outcome<Option<&Series>> {
    match found {
        Err(Error::WrongType) => Ok(None),
        found => Ok(found?.and_then(|it| it.downcast())),
    }
}
