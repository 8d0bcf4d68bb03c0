//! The area of a search, and the cells that cover it.
//!
//! Clients can observe the choice of cells: it decides the order of an unsorted reply, and what
//! `COUNT ANY` finds. So the cells have the size and the order that they have in Redis.

use std::ops::Range;

use super::cell::{Cell, FINEST_LEVEL};
use super::point::{EARTH_RADIUS_M, Point};

/// Half the width of the map at the equator.
const HALF_MAP_M: f64 = 20_037_726.37;
/// Beyond each of these latitudes, cells are so narrow that a search takes larger ones.
const POLAR_LATITUDES: [f64; 2] = [66.0, 80.0];
/// The steps east and north from the central cell to each cell of a search.
const NEIGHBOURHOOD: [[i32; 2]; 9] =
    [[0, 0], [0, 1], [0, -1], [1, 0], [-1, 0], [1, 1], [-1, 1], [1, -1], [-1, -1]];

#[derive(Clone, Copy, Debug)]
pub(super) enum Shape {
    Circle { radius_m: f64 },
    Box { half_width_m: f64, half_height_m: f64 },
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Area {
    pub(super) centre: Point,
    pub(super) shape: Shape,
}

impl Area {
    /// The distance of a point from the centre, if the point is in the area.
    pub(super) fn distance_within_m(&self, point: Point) -> Option<f64> {
        let distance_m = self.centre.distance_m(point);
        let is_inside = match self.shape {
            Shape::Circle { radius_m } => distance_m <= radius_m,
            Shape::Box { half_width_m, half_height_m } => {
                let on_meridian = Point { latitude: point.latitude, ..self.centre };
                on_meridian.distance_m(self.centre) <= half_height_m
                    && point.distance_m(on_meridian) <= half_width_m
            }
        };
        if is_inside { Some(distance_m) } else { None }
    }

    /// Up to nine distinct cells: that of the centre, and the neighbours that the area reaches.
    pub(super) fn cells(&self) -> Vec<Cell> {
        let frame = match self.shape {
            Shape::Circle { radius_m } => Frame::around(self.centre, radius_m, radius_m),
            Shape::Box { half_width_m, half_height_m } => {
                Frame::around(self.centre, half_width_m, half_height_m)
            }
        };
        let mut level = self.estimated_level();
        if level > 1 && frame.exceeds_neighbours(Cell::containing(self.centre, level)) {
            level -= 1;
        }
        let central = Cell::containing(self.centre, level);
        let mut cells = Vec::new();
        for [east, north] in NEIGHBOURHOOD {
            let is_reached = reaches(&frame.longitudes, &central.longitudes(), east)
                && reaches(&frame.latitudes, &central.latitudes(), north);
            let cell = central.shifted(east, north);
            // The coarsest grid has only four cells, which are neighbours on both sides.
            if (is_reached || level == 1) && !cells.contains(&cell) {
                cells.push(cell);
            }
        }
        cells
    }

    /// The level whose cells are a few times as wide as the area's radius.
    fn estimated_level(&self) -> u32 {
        let radius_m = match self.shape {
            Shape::Circle { radius_m } => radius_m,
            Shape::Box { half_width_m, half_height_m } => half_width_m.hypot(half_height_m),
        };
        let halvings = (1..u32::BITS)
            .take_while(|level| radius_m < HALF_MAP_M / f64::from(1_u32 << level))
            .count();
        let latitude = self.centre.latitude.abs();
        let widenings = POLAR_LATITUDES.iter().filter(|polar| latitude > **polar).count();
        (halvings.saturating_sub(widenings) as u32).clamp(1, FINEST_LEVEL)
    }
}

/// The bounding box of an area, in degrees. It may extend beyond the map.
struct Frame {
    longitudes: Range<f64>,
    latitudes: Range<f64>,
}

impl Frame {
    fn around(centre: Point, half_width_m: f64, half_height_m: f64) -> Self {
        let half_height = (half_height_m / EARTH_RADIUS_M).to_degrees();
        // A width spans the most degrees on the side that faces the pole.
        let polar_edge = (centre.latitude.abs() + half_height).to_radians();
        let half_width = (half_width_m / EARTH_RADIUS_M / polar_edge.cos()).to_degrees();
        Self {
            longitudes: centre.longitude - half_width..centre.longitude + half_width,
            latitudes: centre.latitude - half_height..centre.latitude + half_height,
        }
    }

    fn exceeds_neighbours(&self, central: Cell) -> bool {
        let south_west = central.shifted(-1, -1);
        let north_east = central.shifted(1, 1);
        self.longitudes.start < south_west.longitudes().start
            || self.latitudes.start < south_west.latitudes().start
            || self.longitudes.end > north_east.longitudes().end
            || self.latitudes.end > north_east.latitudes().end
    }
}

/// Whether a frame reaches the cell that is one step from the central one, along one axis.
fn reaches(frame: &Range<f64>, central: &Range<f64>, step: i32) -> bool {
    match step {
        ..0 => frame.start <= central.start,
        0 => true,
        1.. => frame.end >= central.end,
    }
}
