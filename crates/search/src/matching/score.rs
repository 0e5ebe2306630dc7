//! The scoring functions, with Redis' formulas and constants.

use crate::args::upper;
use crate::error::{Result, invalid, shown};
use crate::index::Index;

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Scorer {
    #[default]
    Bm25,
    /// BM25, divided by the best score.
    Bm25Normalized,
    /// BM25, mapped below 1 by a hyperbolic tangent.
    Bm25Tanh,
    /// Redis' earlier variant, which ignores the length of a document.
    Bm25Legacy,
    /// TF-IDF, divided by the count of the document's most frequent word.
    TfIdf,
    /// TF-IDF, divided by the document's length.
    TfIdfByLength,
    /// The sum of the frequencies, in which a union counts only its best part.
    DisMax,
    /// The document's own score.
    Document,
    /// All scores are 0.
    Zero,
}

impl Scorer {
    pub fn parse(name: &[u8]) -> Result<Scorer> {
        Ok(match upper(name).as_str() {
            "BM25STD" => Scorer::Bm25,
            "BM25STD.NORM" => Scorer::Bm25Normalized,
            "BM25STD.TANH" => Scorer::Bm25Tanh,
            "BM25" => Scorer::Bm25Legacy,
            "TFIDF" => Scorer::TfIdf,
            "TFIDF.DOCNORM" => Scorer::TfIdfByLength,
            "DISMAX" => Scorer::DisMax,
            "DOCSCORE" => Scorer::Document,
            // It compares payloads, which a step does once they are loaded.
            "HAMMING" => Scorer::Zero,
            _ => return Err(invalid!("No such scorer {}", shown(name))),
        })
    }

    /// Returns whether the score is divided by the distance between the words of the query.
    pub(crate) fn rewards_proximity(self) -> bool {
        matches!(
            self,
            Scorer::Bm25Legacy | Scorer::TfIdf | Scorer::TfIdfByLength
        )
    }
}

/// A scorer with the statistics of an index.
pub(super) struct Scoring {
    pub scorer: Scorer,
    documents: f64,
    /// A word scores `gain * frequency / (saturation * frequency + base + slope * length)`, times its rarity.
    gain: f64,
    saturation: f64,
    base: f64,
    slope: f64,
}

impl Scoring {
    pub fn new(scorer: Scorer, index: &Index) -> Scoring {
        let documents = index.len() as f64;
        let average = (index.total_length / documents).max(1e-9);
        let (k1, b) = (f64::from(1.2f32), 0.75);
        let (gain, saturation, base, slope) = match scorer {
            Scorer::Bm25 | Scorer::Bm25Normalized | Scorer::Bm25Tanh => {
                (k1 + 1.0, 1.0, k1 * (1.0 - b), k1 * b / average)
            }
            Scorer::Bm25Legacy => (1.0, 1.0, k1 * (0.5 + 0.5 * average), 0.0),
            _ => (1.0, 0.0, 1.0, 0.0),
        };
        Scoring {
            scorer,
            documents,
            gain,
            saturation,
            base,
            slope,
        }
    }

    /// Returns the inverse document frequency of a word that so many documents have.
    pub(crate) fn rarity(&self, having: usize) -> f64 {
        let having = (having as f64).min(self.documents).max(1.0);
        match self.scorer {
            Scorer::Bm25 | Scorer::Bm25Normalized | Scorer::Bm25Tanh => {
                (1.0 + (self.documents - having + 0.5) / (having + 0.5)).ln()
            }
            Scorer::Bm25Legacy | Scorer::TfIdf | Scorer::TfIdfByLength => {
                (1.0 + self.documents / having).log2().floor()
            }
            Scorer::DisMax => 1.0,
            Scorer::Document | Scorer::Zero => 0.0,
        }
    }

    #[inline]
    pub fn word(&self, frequency: f64, length: f32) -> f64 {
        self.gain * frequency
            / (self.saturation * frequency + self.base + self.slope * f64::from(length))
    }

    /// Combines the scores of two parts of a union.
    #[inline]
    pub fn either(&self, one: f64, other: f64) -> f64 {
        if self.scorer == Scorer::DisMax {
            one.max(other)
        } else {
            one + other
        }
    }

    /// Turns the sum of a document's words into its score.
    #[inline]
    pub fn document(&self, sum: f64, index: &Index, slot: u32) -> f64 {
        let definition = index.definition();
        // Most indexes have one score for all documents, which saves reading their records.
        let own = if definition.score_field.is_some() {
            index.record(slot).score
        } else {
            definition.score
        };
        match self.scorer {
            Scorer::Bm25 | Scorer::Bm25Normalized | Scorer::Bm25Legacy => sum * own,
            Scorer::Bm25Tanh => (sum * own / 4.0).tanh(),
            Scorer::TfIdf => sum * own / f64::from(index.record(slot).top_frequency.max(1.0)),
            Scorer::TfIdfByLength => sum * own / f64::from(index.lengths[slot as usize].max(1.0)),
            Scorer::DisMax => sum,
            Scorer::Document => own,
            Scorer::Zero => 0.0,
        }
    }
}
