//! Places on Earth: members of sorted sets whose scores encode cells of a fine grid.

mod add;
mod area;
mod grid;
mod lookup;
mod polygon;
mod search;
mod selection;
mod shape;
mod table;

use coterie_protocol::text::{DoubleFormat, parse_f64};
use coterie_protocol::{ReplyWriter, RespVersion};

pub use table::COMMANDS;

use coterie_executor::CommandError;

use grid::{LATITUDE_MAX, LONGITUDE_MAX, Place};

/// Parses a unit of length. Returns its length in metres.
fn unit(word: &[u8]) -> Result<f64, CommandError> {
    match () {
        () if word.eq_ignore_ascii_case(b"m") => Ok(1.0),
        () if word.eq_ignore_ascii_case(b"km") => Ok(1000.0),
        () if word.eq_ignore_ascii_case(b"ft") => Ok(0.3048),
        () if word.eq_ignore_ascii_case(b"mi") => Ok(1609.34),
        () => Err(CommandError::line(
            "ERR unsupported unit provided. please use M, KM, FT, MI",
        )),
    }
}

/// Parses a place from its longitude and latitude.
fn place(longitude: &[u8], latitude: &[u8]) -> Result<Place, CommandError> {
    let place = Place {
        longitude: parse_f64(longitude).ok_or(CommandError::NotFloat)?,
        latitude: parse_f64(latitude).ok_or(CommandError::NotFloat)?,
    };
    if place.longitude.abs() > LONGITUDE_MAX || place.latitude.abs() > LATITUDE_MAX {
        return Err(CommandError::err(format_args!(
            "invalid longitude,latitude pair {:.6},{:.6}",
            place.longitude, place.latitude
        )));
    }
    Ok(place)
}

/// Writes an array of longitude and latitude.
fn write_place(reply: &mut ReplyWriter<'_>, doubles: DoubleFormat, place: Place) {
    reply.array(2);
    for degrees in [place.longitude, place.latitude] {
        match doubles {
            DoubleFormat::SeventeenDigits => write_degrees(reply, degrees),
            _ => reply.double_in(doubles, degrees),
        }
    }
}

/// Writes a coordinate as Redis 7.0 does: with up to 17 decimal places, without trailing zeros.
fn write_degrees(reply: &mut ReplyWriter<'_>, degrees: f64) {
    let digits = format!("{degrees:.17}");
    let digits = digits.trim_end_matches('0').trim_end_matches('.');
    let digits = if digits == "-0" { "0" } else { digits };
    match reply.version() {
        RespVersion::Resp2 => reply.bulk(digits.as_bytes()),
        RespVersion::Resp3 => {
            reply.raw(b",");
            reply.raw(digits.as_bytes());
            reply.raw(b"\r\n");
        }
    }
}

/// Writes a distance with four decimal places, as a bulk string in both protocol versions.
fn write_distance(reply: &mut ReplyWriter<'_>, distance: f64) {
    // Redis rounds in this way too. The exact digits of a double cost more than finding the place.
    let scaled = (distance * 10_000.0).round_ties_even() as u64;
    reply.bulk_display(format_args!("{}.{:04}", scaled / 10_000, scaled % 10_000));
}
