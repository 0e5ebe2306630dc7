//! Scalable Bloom filters (Almeida and others, 2007): a full layer is followed by a larger one with half its error rate.
//!
//! For each layer, the array has a word with its number of items, and then its bits. So most additions keep the header.

pub mod commands;
mod formats;

use std::borrow::Cow;
use std::f64::consts::LN_2;
use std::ops::Range;

use coterie_types::Malformed;

use crate::command::PROBE_NS;
use crate::draft::Draft;
use crate::filter::Filter;
use crate::murmur::{MULTIPLIER_64, hash_64};
use crate::pages::{WORD, Words};
use crate::sketch::Header;

/// Redis lowers any higher error rate to this one.
const ERROR_RATE_MAX: f64 = 0.25;
/// With this factor from layer to layer, all error rates add up to the one that was asked for.
const TIGHTENING: f64 = 0.5;
/// The square of ln 2, rounded so that layers get the sizes that they have in Redis.
const LN_2_SQUARED: f64 = 0.480453013918201;
const WORD_BITS: u64 = u64::BITS as u64;

/// The parameters of a new filter.
#[derive(Clone, Copy)]
pub struct Settings {
    pub error_rate: f64,
    pub capacity: u64,
    /// A filter with 0 does not scale.
    pub expansion: u16,
}

#[derive(Clone, PartialEq)]
pub(crate) struct Bloom {
    layers: Box<[Layer]>,
    expansion: u32,
    scales: bool,
}

#[derive(Clone, Copy, PartialEq, Default)]
struct Layer {
    capacity: u64,
    error_rate: f64,
    bits_per_item: f64,
    hashes: u32,
    bits: u64,
    /// The index of its first word, which [`Bloom::of`] derives.
    start: usize,
    /// That of `bits` times 2^64, which it derives too.
    reciprocal: u64,
}

#[derive(Clone, Copy, PartialEq)]
enum Addition {
    Added,
    Present,
    Full,
    CannotGrow,
}

impl Layer {
    fn new(capacity: u64, error_rate: f64) -> Layer {
        let bits_per_item = -error_rate.ln() / LN_2_SQUARED;
        let words = ((capacity as f64 * bits_per_item) as u64).div_ceil(WORD_BITS);
        Layer {
            capacity,
            error_rate,
            bits_per_item,
            hashes: (bits_per_item * LN_2).ceil() as u32,
            bits: words.saturating_mul(WORD_BITS),
            ..Layer::default()
        }
    }

    fn items(&self, array: &impl Words) -> u64 {
        array.word(self.start)
    }

    fn bytes(&self) -> usize {
        (self.bits / 8) as usize
    }

    fn range(&self) -> Range<usize> {
        let offset = (self.start + 1) * WORD;
        offset..offset + self.bytes()
    }

    /// Returns a hash modulo the number of bits. Barrett's reduction is several times as fast as a division.
    #[inline]
    fn bit(&self, hash: u64) -> u64 {
        let quotient = ((u128::from(hash) * u128::from(self.reciprocal)) >> u64::BITS) as u64;
        let remainder = hash - quotient * self.bits;
        remainder.min(remainder.wrapping_sub(self.bits))
    }

    #[inline]
    fn contains(&self, array: &impl Words, hash: (u64, u64)) -> bool {
        self.bits_of(hash)
            .all(|(index, mask)| array.word(index) & mask != 0)
    }

    #[inline]
    fn add(&self, array: &mut impl Words, hash: (u64, u64)) -> Addition {
        let mut gained = 0;
        for (index, mask) in self.bits_of(hash) {
            array.update(index, |word| {
                gained |= mask & !word;
                word | mask
            });
        }
        if gained == 0 {
            return Addition::Present;
        }
        array.update(self.start, |items| items + 1);
        Addition::Added
    }

    /// Returns the word and the mask of each bit of an item.
    #[inline]
    fn bits_of(&self, (first, step): (u64, u64)) -> impl Iterator<Item = (usize, u64)> {
        (0..u64::from(self.hashes)).map(move |it| {
            let bit = self.bit(first.wrapping_add(step.wrapping_mul(it)));
            (
                self.start + 1 + (bit / WORD_BITS) as usize,
                1 << (bit % WORD_BITS),
            )
        })
    }
}

impl Bloom {
    fn new(settings: Settings, may_scale: bool) -> Bloom {
        let scales = may_scale && settings.expansion > 0;
        let share = if scales { TIGHTENING } else { 1.0 };
        let layer = Layer::new(
            settings.capacity,
            settings.error_rate.min(ERROR_RATE_MAX) * share,
        );
        Bloom::of(vec![layer], settings.expansion.into(), scales)
    }

    fn of(mut layers: Vec<Layer>, expansion: u32, scales: bool) -> Bloom {
        let mut start = 0;
        for layer in &mut layers {
            layer.start = start;
            layer.reciprocal = u64::MAX / layer.bits.max(1);
            start = start.saturating_add(1 + layer.bytes() / WORD);
        }
        Bloom {
            layers: layers.into(),
            expansion,
            scales,
        }
    }

    fn newest(&self) -> &Layer {
        self.layers.last().expect("a valid filter has a layer")
    }

    fn total(&self, of_layer: impl Fn(&Layer) -> u64) -> u64 {
        self.layers
            .iter()
            .map(of_layer)
            .fold(0, u64::saturating_add)
    }

    fn items(&self, array: &impl Words) -> u64 {
        self.total(|it| it.items(array))
    }

    fn grown(&self) -> Result<Bloom, Malformed> {
        let capacity = self.newest().capacity.saturating_mul(self.expansion.into());
        let layer = Layer::new(capacity, self.newest().error_rate * TIGHTENING);
        Bloom::of(
            [&self.layers[..], &[layer]].concat(),
            self.expansion,
            self.scales,
        )
        .checked()
    }

    #[inline]
    fn add(filter: &mut Cow<'_, Bloom>, array: &mut Draft<'_, Bloom>, item: &[u8]) -> Addition {
        let hash = Bloom::hash(item);
        let is_full = filter.newest().items(array) >= filter.newest().capacity;
        let full_layers = &filter.layers[..filter.layers.len() - usize::from(!is_full)];
        if full_layers.iter().rev().any(|it| it.contains(array, hash)) {
            return Addition::Present;
        }
        if is_full {
            if !filter.scales {
                return Addition::Full;
            }
            let Ok(grown) = filter.grown() else {
                return Addition::CannotGrow;
            };
            *filter = Cow::Owned(grown);
        }
        array.prefetch(filter.newest().bits_of(hash).map(|it| it.0));
        filter.newest().add(array, hash)
    }
}

impl Filter for Bloom {
    type Hash = (u64, u64);

    #[inline]
    fn hash(item: &[u8]) -> (u64, u64) {
        let first = hash_64(item, MULTIPLIER_64);
        (first, hash_64(item, first))
    }

    #[inline]
    fn contains(&self, array: &impl Words, hash: (u64, u64)) -> bool {
        self.layers.iter().rev().any(|it| it.contains(array, hash))
    }

    fn work(&self, item: &[u8]) -> usize {
        item.len() + PROBE_NS * self.total(|it| it.hashes.into()) as usize
    }

    fn ranges(&self) -> impl Iterator<Item = Range<usize>> {
        self.layers.iter().map(Layer::range)
    }
}
