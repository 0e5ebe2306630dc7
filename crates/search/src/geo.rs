//! Points and circles on the earth.

use coterie_protocol::text::parse_f64;

use crate::args::upper;
use crate::error::{Result, invalid};

/// Redis' radius of the earth, in meters.
const EARTH_RADIUS: f64 = 6_372_797.560_856;
const LATITUDE_MAX: f64 = 85.051_128_78;

#[derive(Clone, Copy)]
pub(crate) struct Point {
    pub longitude: f64,
    pub latitude: f64,
}

impl Point {
    pub fn new(longitude: f64, latitude: f64) -> Option<Point> {
        (longitude.abs() <= 180.0 && latitude.abs() <= LATITUDE_MAX).then_some(Point {
            longitude,
            latitude,
        })
    }

    /// Parses a longitude and a latitude with a comma or a space between them.
    pub fn parse(text: &[u8]) -> Option<Point> {
        let text = text.trim_ascii();
        let at = text.iter().position(|byte| b", ".contains(byte))?;
        Point::new(
            parse_f64(&text[..at])?,
            parse_f64(text[at + 1..].trim_ascii())?,
        )
    }

    /// Returns the distance in meters, by the haversine formula.
    pub fn distance(self, other: Point) -> f64 {
        let haversine = |degrees: f64| (degrees.to_radians() / 2.0).sin().powi(2);
        let narrowing = self.latitude.to_radians().cos() * other.latitude.to_radians().cos();
        let sum = haversine(self.latitude - other.latitude)
            + narrowing * haversine(self.longitude - other.longitude);
        2.0 * EARTH_RADIUS * sum.sqrt().min(1.0).asin()
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Circle {
    pub center: Point,
    pub meters: f64,
}

impl Circle {
    pub fn new(longitude: f64, latitude: f64, radius: f64, unit: &[u8]) -> Result<Circle> {
        let unit = match upper(unit).as_str() {
            "M" => 1.0,
            "KM" => 1000.0,
            "MI" => 1609.34,
            "FT" => 0.3048,
            _ => return Err(invalid!("Invalid GeoFilter unit")),
        };
        let center =
            Point::new(longitude, latitude).ok_or_else(|| invalid!("Invalid GeoFilter lat/lon"))?;
        if radius <= 0.0 {
            return Err(invalid!("Invalid GeoFilter radius"));
        }
        Ok(Circle {
            center,
            meters: radius * unit,
        })
    }

    /// Returns the lowest and the highest latitude within the circle.
    pub fn latitudes(self) -> (f64, f64) {
        let reach = (self.meters / EARTH_RADIUS).to_degrees();
        (self.center.latitude - reach, self.center.latitude + reach)
    }
}
