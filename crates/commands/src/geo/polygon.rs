//! Polygons as areas of a search. Their sides are straight lines in degrees of longitude and latitude.

use coterie_executor::CommandError;
use coterie_protocol::Request;
use coterie_protocol::text::parse_i64;

use super::grid::{Place, Rectangle, to_degrees, to_radians};
use super::place;

/// A polygon of at least three corners. The last one is joined to the first.
#[derive(Debug)]
pub struct Polygon {
    corners: Vec<Place>,
}

impl Polygon {
    /// Parses the number of corners and their coordinates, which further arguments may follow.
    pub fn parse(words: Request<'_>) -> Result<Self, CommandError> {
        let count = parse_i64(words.arg(0)).and_then(|count| i32::try_from(count).ok());
        let count = count.ok_or(CommandError::line("ERR invalid number of vertices"))?;
        let count = usize::try_from(count).unwrap_or(0);
        if count < 3 || count > (words.len() - 1) / 2 {
            return Err(CommandError::line(
                "ERR GEOSEARCH BYPOLYGON must have at least 3 vertices",
            ));
        }
        let corners =
            (0..count).map(|index| place(words.arg(1 + 2 * index), words.arg(2 + 2 * index)));
        let corners = corners.collect::<Result<_, _>>()?;
        Ok(Polygon { corners })
    }

    /// Returns the number of corners.
    pub(crate) fn corners(&self) -> usize {
        self.corners.len()
    }

    /// Returns the place from which distances are measured: the mean of the corners as points on a sphere.
    pub(crate) fn center(&self) -> Place {
        let (mut x, mut y, mut z) = (0.0, 0.0, 0.0);
        for corner in &self.corners {
            let (longitude, latitude) = (to_radians(corner.longitude), to_radians(corner.latitude));
            x += latitude.cos() * longitude.cos();
            y += latitude.cos() * longitude.sin();
            z += latitude.sin();
        }
        Place {
            longitude: to_degrees(f64::atan2(y, x)),
            latitude: to_degrees(f64::atan2(z, f64::hypot(x, y))),
        }
    }

    /// Returns the surrounding rectangle.
    pub fn bounds(&self) -> Rectangle {
        let extreme = |choose: fn(f64, f64) -> f64| {
            self.corners
                .iter()
                .fold(self.corners[0], |so_far, corner| Place {
                    longitude: choose(so_far.longitude, corner.longitude),
                    latitude: choose(so_far.latitude, corner.latitude),
                })
        };
        Rectangle {
            min: extreme(f64::min),
            max: extreme(f64::max),
        }
    }

    /// Returns the distance from a place to the farthest corner of the surrounding rectangle, in metres.
    pub fn reach(&self, from: Place) -> f64 {
        let Rectangle { min, max } = self.bounds();
        let corners = [(min, min), (min, max), (max, min), (max, max)];
        let distances = corners.map(|(Place { longitude, .. }, Place { latitude, .. })| {
            from.distance(Place {
                longitude,
                latitude,
            })
        });
        distances.into_iter().fold(0.0, f64::max)
    }

    /// Whether a place is inside: a ray from it to the east crosses an odd number of sides.
    pub fn contains(&self, place: Place) -> bool {
        let sides = self.corners.iter().zip(self.corners.iter().cycle().skip(1));
        let crossed = sides.filter(|(from, to)| {
            let share = (place.latitude - from.latitude) / (to.latitude - from.latitude);
            (from.latitude > place.latitude) != (to.latitude > place.latitude)
                && place.longitude < from.longitude + share * (to.longitude - from.longitude)
        });
        crossed.count() % 2 == 1
    }
}
