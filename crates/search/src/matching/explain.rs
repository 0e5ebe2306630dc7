//! Tells why a document is a hit, for `EXPLAINSCORE`, `matched_terms` and snippets, by matching each part of the plan against it.

use super::Search;
use super::evaluate::Evaluator;
use super::plan::{Match, Plan};
use super::span::Span;
use crate::error::{Result, shown};
use crate::query::Origin;
use crate::value::Value;

/// Redis lists this many matched terms at most.
const TERMS_MAX: usize = 100;

/// A part of a plan that matches a document.
struct Reason<'p> {
    plan: &'p Plan<'p>,
    score: f64,
    parts: Vec<Reason<'p>>,
}

impl Search<'_> {
    /// Fills those among the columns of a match.
    pub(super) fn explain<'c>(
        &self,
        plan: &Plan<'_>,
        found: &Match,
        columns: impl Iterator<Item = (&'c Origin, &'c mut Option<Value>)>,
    ) -> Result<()> {
        let reason = Reason::of(plan, *found, &self.evaluator(Span::WHOLE))?;
        for (origin, column) in columns {
            let value = match origin {
                Origin::Explanation => tree(self.summary(found), reason.as_slice()),
                Origin::Terms => terms(&reason, true, TERMS_MAX),
                Origin::Words => terms(&reason, false, usize::MAX),
                _ => continue,
            };
            self.meter.tick(value.memory() / 16)?;
            *column = Some(value);
        }
        Ok(())
    }

    fn summary(&self, found: &Match) -> String {
        let (own, length) = (
            self.index.record(found.slot).score,
            self.index.lengths[found.slot as usize],
        );
        let stage = if self.normalizes { "Final" } else { "Raw" };
        format!(
            "{stage} score {:.2}, with document score {own:.2} and weighted length {length}",
            found.score
        )
    }
}

impl<'p> Reason<'p> {
    fn of(plan: &'p Plan<'p>, found: Match, evaluator: &Evaluator<'_>) -> Result<Option<Self>> {
        let mut kept = vec![Match {
            score: 0.0,
            ..found
        }];
        evaluator.retain(plan, &mut kept)?;
        let Some(&Match { score, .. }) = kept.first() else {
            return Ok(None);
        };
        let children = match plan {
            Plan::And(children, _) | Plan::Or(children) => &children[..],
            Plan::Optional(child) => std::slice::from_ref(&**child),
            _ => &[],
        };
        let mut parts = Vec::new();
        for child in children {
            parts.extend(Reason::of(child, found, evaluator)?);
        }
        Ok(match parts.len() {
            1 => parts.pop(),
            _ => Some(Reason { plan, score, parts }),
        })
    }

    fn push_terms<'r>(&'r self, with_tags: bool, terms: &mut Vec<&'r [u8]>) {
        match self.plan {
            Plan::Word(word) => terms.push(word.term.text()),
            Plan::Exact(term) => {
                terms.extend(Some(term.text()).filter(|it| with_tags && !it.is_empty()))
            }
            _ => (self.parts.iter()).for_each(|part| part.push_terms(with_tags, terms)),
        }
    }

    fn line(&self) -> String {
        let score = self.score;
        match self.plan {
            Plan::Word(word) => format!(
                "{}: {score:.2}, with IDF times weight {:.2}",
                shown(word.term.text()),
                word.factor
            ),
            Plan::And(..) => format!("Intersection: {score:.2}"),
            Plan::Or(_) => format!("Union: {score:.2}"),
            _ => format!("Condition: {score:.2}"),
        }
    }
}

/// Returns a list of the first terms that have matched.
fn terms(reason: &Option<Reason<'_>>, with_tags: bool, count: usize) -> Value {
    let mut terms = Vec::new();
    reason
        .iter()
        .for_each(|it| it.push_terms(with_tags, &mut terms));
    Value::List(terms.into_iter().take(count).map(Value::text).collect())
}

/// Returns a line alone, or with the list of its parts.
fn tree(line: String, parts: &[Reason<'_>]) -> Value {
    if parts.is_empty() {
        return Value::text(line);
    }
    let parts = parts.iter().map(|part| tree(part.line(), &part.parts));
    Value::List([Value::text(line), Value::List(parts.collect())].into())
}
