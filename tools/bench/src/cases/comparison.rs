//! Cases whose contenders are set up once, and then measured in every round.

use super::{Case, Settings, search::COTERIE};
use crate::{
    error::Result,
    report::{Metric, Sample},
};

/// Starts and loads the contenders of a case.
type Prepare = Box<dyn Fn(&Settings) -> Result<Vec<Side>>>;

/// A contender, with the function that measures it once.
pub struct Side {
    label: &'static str,
    measure: Box<dyn FnMut() -> Result<Sample>>,
    conclude: Box<dyn Fn() -> Result<Sample>>,
}

impl Side {
    pub fn new(label: &'static str, measure: impl FnMut() -> Result<Sample> + 'static) -> Side {
        Side {
            label,
            measure: Box::new(measure),
            conclude: Box::new(|| Ok(Sample::new())),
        }
    }

    /// See [`Case::conclude`].
    pub fn concluding(mut self, conclude: impl Fn() -> Result<Sample> + 'static) -> Side {
        self.conclude = Box::new(conclude);
        self
    }
}

/// A case that loads its data only once, because that takes longer than all rounds.
pub struct Comparison {
    metrics: &'static [Metric],
    prepare: Prepare,
    sides: Vec<Side>,
}

impl Comparison {
    pub fn new(
        metrics: &'static [Metric],
        prepare: impl Fn(&Settings) -> Result<Vec<Side>> + 'static,
    ) -> Self {
        Comparison {
            metrics,
            prepare: Box::new(prepare),
            sides: Vec::new(),
        }
    }
}

impl Case for Comparison {
    fn metrics(&self) -> &'static [Metric] {
        self.metrics
    }

    fn labels(&self) -> Vec<String> {
        self.sides.iter().map(|it| it.label.to_owned()).collect()
    }

    fn subjects(&self) -> usize {
        let own = self.sides.iter().filter(|it| COTERIE.contains(&it.label));
        own.count().max(1)
    }

    fn prepare(&mut self, settings: &Settings) -> Result<()> {
        self.sides = (self.prepare)(settings)?;
        Ok(())
    }

    fn measure(&mut self, _: &Settings, contender: usize) -> Result<Sample> {
        (self.sides[contender].measure)()
    }

    fn conclude(&mut self, contender: usize) -> Result<Sample> {
        (self.sides[contender].conclude)()
    }
}
