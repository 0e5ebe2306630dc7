//! Area of a search.

use super::grid::{EARTH_RADIUS, Place, Rectangle, to_degrees, to_radians};
use super::polygon::Polygon;

/// Size of the area, in metres.
#[derive(Clone, Copy, Debug)]
pub enum Extent<'a> {
    Circle {
        radius: f64,
    },
    /// Box whose sides follow meridians and parallels.
    Box {
        width: f64,
        height: f64,
    },
    Polygon(&'a Polygon),
}

/// A circle, box or polygon around a place.
#[derive(Clone, Copy, Debug)]
pub struct Shape<'a> {
    pub center: Place,
    pub extent: Extent<'a>,
}

impl Shape<'_> {
    /// Returns the distance of a place from the centre, in metres; `None` if the place is outside.
    pub fn distance_within(&self, place: Place) -> Option<f64> {
        match self.extent {
            // This needs no trigonometry. The metre leaves the edge to the exact test.
            Extent::Circle { radius }
                if place.distance_of_latitudes(self.center) > radius + 1.0 =>
            {
                None
            }
            Extent::Circle { radius } => {
                let distance = self.center.distance(place);
                (distance <= radius).then_some(distance)
            }
            Extent::Box { width, height } => {
                let beside = Place {
                    longitude: self.center.longitude,
                    latitude: place.latitude,
                };
                let is_within = place.distance_of_latitudes(self.center) <= height / 2.0
                    && place.distance(beside) <= width / 2.0;
                is_within.then(|| self.center.distance(place))
            }
            Extent::Polygon(polygon) => {
                polygon.contains(place).then(|| self.center.distance(place))
            }
        }
    }

    /// Returns the work of [`Shape::distance_within`], in multiples of that for a circle.
    pub(crate) fn effort(&self) -> usize {
        match self.extent {
            Extent::Polygon(polygon) => 1 + polygon.corners() / 32,
            Extent::Circle { .. } | Extent::Box { .. } => 1,
        }
    }

    /// Returns the distance from the centre to the farthest point, in metres.
    pub fn reach(&self) -> f64 {
        match self.extent {
            Extent::Circle { radius } => radius,
            Extent::Box { width, height } => {
                let (x, y) = (width / 2.0, height / 2.0);
                (x * x + y * y).sqrt()
            }
            Extent::Polygon(polygon) => polygon.reach(self.center),
        }
    }

    /// Returns the surrounding rectangle in degrees. It is not clipped at the limits of the grid.
    pub fn bounds(&self) -> Rectangle {
        let (width, height) = match self.extent {
            Extent::Circle { radius } => (radius, radius),
            Extent::Box { width, height } => (width / 2.0, height / 2.0),
            Extent::Polygon(polygon) => return polygon.bounds(),
        };
        let Place {
            longitude,
            latitude,
        } = self.center;
        let latitudes = to_degrees(height / EARTH_RADIUS);
        // The latitude nearer to the pole, where degrees of longitude are shorter.
        let narrow = if latitude < 0.0 {
            latitude - latitudes
        } else {
            latitude + latitudes
        };
        let longitudes = to_degrees(width / EARTH_RADIUS / to_radians(narrow).cos());
        Rectangle {
            min: Place {
                longitude: longitude - longitudes,
                latitude: latitude - latitudes,
            },
            max: Place {
                longitude: longitude + longitudes,
                latitude: latitude + latitudes,
            },
        }
    }
}
