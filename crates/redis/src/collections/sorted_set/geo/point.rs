//! Points on a spherical Earth, and the distances between them.

use crate::collections::arguments::keyword;
use crate::number::parse_float;
use crate::{Error, Reply};

/// The radius that Redis assumes.
pub(super) const EARTH_RADIUS_M: f64 = 6_372_797.560_856;
pub(super) const MAX_LONGITUDE: f64 = 180.0;
/// The edge of the Web Mercator projection. Points closer to a pole cannot be indexed.
pub(super) const MAX_LATITUDE: f64 = 85.051_128_78;

/// A position in degrees.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Point {
    pub(super) longitude: f64,
    pub(super) latitude: f64,
}

impl Point {
    pub(super) fn parse(longitude: &[u8], latitude: &[u8]) -> Result<Self, Error> {
        let longitude = parse_float(longitude)?;
        let latitude = parse_float(latitude)?;
        if longitude.abs() > MAX_LONGITUDE || latitude.abs() > MAX_LATITUDE {
            return Err(Error::new(format!(
                "ERR invalid longitude,latitude pair {longitude:.6},{latitude:.6}"
            )));
        }
        Ok(Self { longitude, latitude })
    }

    /// The great-circle distance, by the haversine formula.
    pub(super) fn distance_m(self, other: Self) -> f64 {
        let from = self.latitude.to_radians();
        let to = other.latitude.to_radians();
        let across = ((other.longitude.to_radians() - self.longitude.to_radians()) / 2.0).sin();
        if across == 0.0 {
            return EARTH_RADIUS_M * (to - from).abs();
        }
        let along = ((to - from) / 2.0).sin();
        let haversine = along * along + from.cos() * to.cos() * across * across;
        // Between antipodes, rounding can exceed 1, whose arcsine would be NaN.
        2.0 * EARTH_RADIUS_M * haversine.min(1.0).sqrt().asin()
    }

    pub(super) fn reply(self) -> Reply {
        Reply::Array(vec![Reply::Coordinate(self.longitude), Reply::Coordinate(self.latitude)])
    }
}

/// A unit of length.
#[derive(Clone, Copy, Debug)]
pub(super) struct Unit {
    pub(super) metres: f64,
}

impl Unit {
    pub(super) const METRE: Self = Self { metres: 1.0 };

    pub(super) fn parse(name: &[u8]) -> Result<Self, Error> {
        let index = keyword(name, ["m", "km", "ft", "mi"])
            .map_err(|_| Error::fixed("ERR unsupported unit provided. please use M, KM, FT, MI"))?;
        Ok(Self { metres: [1.0, 1000.0, 0.3048, 1609.34][index] })
    }
}

/// A distance has four decimals, and is a string even in RESP3.
pub(super) fn distance_reply(distance: f64) -> Reply {
    let scaled = (distance * 10_000.0).round_ties_even() as u64;
    Reply::bulk(format!("{}.{:04}", scaled / 10_000, scaled % 10_000))
}
