//! The grid in which places are stored: geohashes of 52 bits, as in Redis
//! (<https://redis.io/docs/latest/commands/geoadd/>), and distances on a sphere.

use std::f64::consts::PI;

/// Maximum longitude of a place in degrees, east or west.
pub const LONGITUDE_MAX: f64 = 180.0;
/// Maximum latitude of a place in degrees, north or south: the limit of the Mercator projection of EPSG:900913.
pub const LATITUDE_MAX: f64 = 85.05112878;
/// Maximum latitude of standard geohashes in degrees: the poles.
const STANDARD_LATITUDE_MAX: f64 = 90.0;
/// Number of halvings of each axis in the finest grid.
pub const STEPS_MAX: u32 = 26;
/// Radius of the Earth that Redis uses, in metres.
pub const EARTH_RADIUS: f64 = 6_372_797.560856;
const RADIANS: f64 = PI / 180.0;
/// Digits of standard geohashes.
const DIGITS: &[u8; 32] = b"0123456789bcdefghjkmnpqrstuvwxyz";
/// Number of digits in the geohashes that Redis writes. The last one is always 0, since 52 bits suffice for 10 only.
const HASH_DIGITS: usize = 11;

/// A point on Earth, in degrees.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Place {
    pub longitude: f64,
    pub latitude: f64,
}

/// Converts degrees to radians.
pub fn to_radians(degrees: f64) -> f64 {
    degrees * RADIANS
}

/// Converts radians to degrees.
pub fn to_degrees(radians: f64) -> f64 {
    radians / RADIANS
}

impl Place {
    /// Distance in metres, by the haversine formula.
    pub fn distance(self, other: Place) -> f64 {
        let [start, end] = [self, other].map(|place| to_radians(place.longitude));
        let half_longitude = ((end - start) / 2.0).sin();
        if half_longitude == 0.0 {
            return self.distance_of_latitudes(other);
        }
        let [start, end] = [self, other].map(|place| to_radians(place.latitude));
        let half_latitude = ((end - start) / 2.0).sin();
        let chord = half_latitude * half_latitude
            + start.cos() * end.cos() * half_longitude * half_longitude;
        // Between antipodes, rounding can take it above 1.
        2.0 * EARTH_RADIUS * chord.sqrt().clamp(0.0, 1.0).asin()
    }

    /// Distance between the circles of latitude of two places, in metres.
    pub(crate) fn distance_of_latitudes(self, other: Place) -> f64 {
        EARTH_RADIUS * (to_radians(other.latitude) - to_radians(self.latitude)).abs()
    }

    /// Returns the centre of the cell that a score encodes.
    pub(crate) fn from_score(score: f64) -> Place {
        Cell::from_bits(bits_of(score)).middle()
    }

    /// Returns the score of a member at this place.
    pub(crate) fn to_score(self) -> f64 {
        Cell::at(self, STEPS_MAX).bits() as f64
    }

    /// Returns the standard geohash.
    pub(crate) fn to_hash(self) -> [u8; HASH_DIGITS] {
        let bits = Cell::within(self, STANDARD_LATITUDE_MAX, STEPS_MAX).bits();
        std::array::from_fn(|index| {
            let shift = (2 * STEPS_MAX).checked_sub(5 * (index as u32 + 1));
            let digit = shift.map_or(0, |shift| bits >> shift & 31);
            DIGITS[digit as usize]
        })
    }
}

/// Converts a score to an unsigned integer. Scores that encode no cell give the same results as the conversion by the
/// processors that Redis runs on.
fn bits_of(score: f64) -> u64 {
    const HALF: f64 = 9_223_372_036_854_775_808.0;
    let signed = |value: f64| {
        if (-HALF..HALF).contains(&value) {
            value as i64 as u64
        } else {
            1 << 63
        }
    };
    if score < HALF {
        signed(score)
    } else {
        signed(score - HALF) ^ 1 << 63
    }
}

/// A cell of the finest grid or of a coarser one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Cell {
    /// Column, counted from the west.
    x: u32,
    /// Row, counted from the south.
    y: u32,
    /// Number of halvings of each axis.
    steps: u32,
}

/// Corners of a cell, in degrees.
pub struct Rectangle {
    /// South-west corner.
    pub min: Place,
    /// North-east corner.
    pub max: Place,
}

impl Cell {
    /// Returns the cell that contains a place.
    pub fn at(place: Place, steps: u32) -> Self {
        Cell::within(place, LATITUDE_MAX, steps)
    }

    fn within(place: Place, latitude_max: f64, steps: u32) -> Self {
        debug_assert!((1..=STEPS_MAX).contains(&steps));
        // At the upper limit the index is one too large, as in Redis.
        let index = |degrees: f64, max: f64| {
            let share = (degrees + max) / (max + max);
            (share * f64::from(1u32 << steps)) as u32
        };
        Cell {
            x: index(place.longitude, LONGITUDE_MAX),
            y: index(place.latitude, latitude_max),
            steps,
        }
    }

    fn from_bits(bits: u64) -> Self {
        Cell {
            x: every_second(bits >> 1),
            y: every_second(bits),
            steps: STEPS_MAX,
        }
    }

    /// Returns the interleaved bits of column and row.
    fn bits(self) -> u64 {
        spread(self.x) << 1 | spread(self.y)
    }

    /// Returns the range of scores of the places in the cell: the first is included, the second is not.
    pub fn scores(self) -> (f64, f64) {
        let shift = 2 * (STEPS_MAX - self.steps);
        let start = self.bits() << shift;
        let end = (self.bits() + 1) << shift;
        (start as f64, end as f64)
    }

    /// Returns the corners of the cell.
    pub(crate) fn rectangle(self) -> Rectangle {
        let degrees = |index: u32, max: f64| {
            -max + f64::from(index) / f64::from(1u32 << self.steps) * (max + max)
        };
        let corner = |x, y| Place {
            longitude: degrees(x, LONGITUDE_MAX),
            latitude: degrees(y, LATITUDE_MAX),
        };
        Rectangle {
            min: corner(self.x, self.y),
            max: corner(self.x.wrapping_add(1), self.y.wrapping_add(1)),
        }
    }

    fn middle(self) -> Place {
        let Rectangle { min, max } = self.rectangle();
        let middle = |min: f64, max: f64, limit: f64| ((min + max) / 2.0).clamp(-limit, limit);
        Place {
            longitude: middle(min.longitude, max.longitude, LONGITUDE_MAX),
            latitude: middle(min.latitude, max.latitude, LATITUDE_MAX),
        }
    }

    /// Returns the cell this many columns to the east and rows to the north. The grid wraps around the Earth.
    pub(crate) fn neighbor(self, east: i32, north: i32) -> Self {
        let mask = (1 << self.steps) - 1;
        let moved = |index: u32, by: i32| match by {
            0 => index,
            by => index.wrapping_add_signed(by) & mask,
        };
        Cell {
            x: moved(self.x, east),
            y: moved(self.y, north),
            ..self
        }
    }
}

/// Moves the bits of a number to every second position.
fn spread(number: u32) -> u64 {
    let mut bits = u64::from(number);
    bits = (bits | bits << 16) & 0x0000_ffff_0000_ffff;
    bits = (bits | bits << 8) & 0x00ff_00ff_00ff_00ff;
    bits = (bits | bits << 4) & 0x0f0f_0f0f_0f0f_0f0f;
    bits = (bits | bits << 2) & 0x3333_3333_3333_3333;
    (bits | bits << 1) & 0x5555_5555_5555_5555
}

/// Collects the bits at every second position: the inverse of [`spread`].
fn every_second(bits: u64) -> u32 {
    let mut number = bits & 0x5555_5555_5555_5555;
    number = (number | number >> 1) & 0x3333_3333_3333_3333;
    number = (number | number >> 2) & 0x0f0f_0f0f_0f0f_0f0f;
    number = (number | number >> 4) & 0x00ff_00ff_00ff_00ff;
    number = (number | number >> 8) & 0x0000_ffff_0000_ffff;
    (number | number >> 16) as u32
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_known_place() {
        let palermo = Place {
            longitude: 13.361389,
            latitude: 38.115556,
        };
        assert_eq!(palermo.to_score(), 3479099956230698.0);
        let kept = Place::from_score(palermo.to_score());
        assert_eq!(&kept.to_hash(), b"sqc8b49rny0");
        assert!(palermo.distance(kept) < 1.0);
    }

    proptest! {
        #[test]
        fn bits_come_back(number: u32) {
            prop_assert_eq!(every_second(spread(number)), number);
            prop_assert_eq!(spread(number) & 0xaaaa_aaaa_aaaa_aaaa, 0);
        }

        #[test]
        fn a_place_is_in_its_cell(
            longitude in -180.0..180.0,
            latitude in -85.0..85.0,
            steps in 1..=STEPS_MAX,
        ) {
            let place = Place { longitude, latitude };
            let cell = Cell::at(place, steps);
            let (start, end) = cell.scores();
            prop_assert!((start..end).contains(&place.to_score()));
            prop_assert_eq!(cell.neighbor(1, -1).neighbor(-1, 1), cell);
            prop_assert!(place.distance(Place::from_score(place.to_score())) < 1.0);
        }
    }
}
