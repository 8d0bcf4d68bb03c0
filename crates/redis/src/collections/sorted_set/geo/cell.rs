//! Geohashes. The map is a grid, and a cell's hash interleaves the bits of its column and its row,
//! so the points in any cell have consecutive scores. Scores are stored, and equal those of Redis.

use std::ops::Range;

use bytes::Bytes;

use super::point::{MAX_LATITUDE, MAX_LONGITUDE, Point};

/// The level of scores, whose 52 bits fit in a double. Its cells are at most 60 cm wide.
pub(super) const FINEST_LEVEL: u32 = 26;

const LONGITUDE: Axis = Axis { limit: MAX_LONGITUDE };
const LATITUDE: Axis = Axis { limit: MAX_LATITUDE };
const POLE_TO_POLE: Axis = Axis { limit: 90.0 };

/// A cell of the grid with 2^`level` columns and rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Cell {
    level: u32,
    column: u32,
    row: u32,
}

impl Cell {
    /// As in Redis, a point on the eastern or northern edge of the map is in a cell beyond it.
    pub(super) fn containing(point: Point, level: u32) -> Self {
        let column = LONGITUDE.index(point.longitude, level);
        let row = LATITUDE.index(point.latitude, level);
        Self { level, column, row }
    }

    /// The cell that is so many steps away. The grid wraps around.
    pub(super) fn shifted(self, east: i32, north: i32) -> Self {
        let shift = |index: u32, steps: i32| match steps {
            0 => index,
            _ => index.wrapping_add_signed(steps) % (1 << self.level),
        };
        Self { column: shift(self.column, east), row: shift(self.row, north), ..self }
    }

    pub(super) fn longitudes(self) -> Range<f64> {
        LONGITUDE.degrees(self.column, self.level)
    }

    pub(super) fn latitudes(self) -> Range<f64> {
        LATITUDE.degrees(self.row, self.level)
    }

    pub(super) fn scores(self) -> Range<f64> {
        let finer_bits = 2 * (FINEST_LEVEL - self.level);
        let hash = interleave(self.column, self.row);
        (hash << finer_bits) as f64..((hash + 1) << finer_bits) as f64
    }
}

pub(super) fn score_of(point: Point) -> f64 {
    Cell::containing(point, FINEST_LEVEL).scores().start
}

/// The centre of a score's cell.
pub(super) fn point_of(score: f64) -> Point {
    // `ZADD` can store scores that are no geohashes. They get the positions that Redis gives them
    // on x86-64.
    let hash = if score < 0.0 {
        (score as i64).cast_unsigned()
    } else {
        u64::try_from(score as u128).unwrap_or(0)
    };
    Point {
        longitude: LONGITUDE.centre(even_bits(hash >> 1)),
        latitude: LATITUDE.centre(even_bits(hash)),
    }
}

/// The usual text form of a geohash, whose grid reaches the poles.
pub(super) fn standard_geohash(point: Point) -> Bytes {
    const ALPHABET: &[u8; 32] = b"0123456789bcdefghjkmnpqrstuvwxyz";
    let column = LONGITUDE.index(point.longitude, FINEST_LEVEL);
    let hash = interleave(column, POLE_TO_POLE.index(point.latitude, FINEST_LEVEL));
    let mut text = Vec::new();
    for position in 1..=10 {
        let digit = (hash >> (2 * FINEST_LEVEL - 5 * position)) % 32;
        text.push(ALPHABET[digit as usize]);
    }
    // Clients expect eleven characters, but the bits suffice only for ten.
    text.push(b'0');
    text.into()
}

/// The degrees from `-limit` to `limit`.
struct Axis {
    limit: f64,
}

impl Axis {
    fn index(&self, degrees: f64, level: u32) -> u32 {
        ((degrees + self.limit) / (2.0 * self.limit) * f64::from(1 << level)) as u32
    }

    fn degrees(&self, index: u32, level: u32) -> Range<f64> {
        let width = 2.0 * self.limit / f64::from(1 << level);
        let edge = |index: u32| f64::from(index) * width - self.limit;
        edge(index)..edge(index.wrapping_add(1))
    }

    fn centre(&self, index: u32) -> f64 {
        let degrees = self.degrees(index, FINEST_LEVEL);
        degrees.start.midpoint(degrees.end).clamp(-self.limit, self.limit)
    }
}

fn interleave(column: u32, row: u32) -> u64 {
    let mut hash = 0;
    for bit in 0..u32::BITS {
        hash |= u64::from((column >> bit) & 1) << (2 * bit + 1);
        hash |= u64::from((row >> bit) & 1) << (2 * bit);
    }
    hash
}

fn even_bits(hash: u64) -> u32 {
    let mut index = 0;
    for bit in 0..u32::BITS {
        index |= ((hash >> (2 * bit)) as u32 & 1) << bit;
    }
    index
}
