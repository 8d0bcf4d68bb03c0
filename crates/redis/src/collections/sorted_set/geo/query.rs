//! The arguments of the commands that search a geo index.

use bytes::Bytes;

use super::area::{Area, Shape};
use super::locate;
use super::point::{Point, Unit};
use crate::collections::arguments::{is, magnitude};
use crate::number::{parse_float, parse_integer};
use crate::{Error, Key, Kind};

/// How a command describes its area.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Syntax {
    /// Coordinates and a radius, before the options.
    Radius,
    /// A member and a radius, before the options.
    RadiusByMember,
    /// With options.
    Search,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    ReadOnly,
    MayStore,
}

#[derive(Clone, Copy)]
pub(super) enum Order {
    NearestFirst,
    FarthestFirst,
}

pub(super) struct Query<'a> {
    pub(super) area: Area,
    pub(super) unit: Unit,
    pub(super) output: Output<'a>,
}

/// What becomes of the members in the area.
#[derive(Default)]
pub(super) struct Output<'a> {
    pub(super) order: Option<Order>,
    pub(super) count: Option<usize>,
    /// Whether the search ends as soon as it has `count` members.
    pub(super) takes_any: bool,
    pub(super) has_distance: bool,
    pub(super) has_hash: bool,
    pub(super) has_coordinates: bool,
    pub(super) destination: Option<&'a Bytes>,
    pub(super) stores_distance: bool,
}

impl Output<'_> {
    pub(super) fn has_details(&self) -> bool {
        self.has_distance || self.has_hash || self.has_coordinates
    }
}

impl<'a> Query<'a> {
    /// Parses a whole request. A member at the centre is looked up in `source`.
    pub(super) fn parse(
        source: &mut Key<'_>,
        args: &'a [Bytes],
        syntax: Syntax,
        access: Access,
    ) -> Result<Self, Error> {
        let exists = source.get(Kind::SortedSet)?.is_some();
        let output = Output::default();
        let mut parser =
            Parser { syntax, access, centre: None, shape: None, unit: Unit::METRE, output };
        let mut options = match syntax {
            Syntax::Radius => {
                parser.centre = Some(Centre::Given(Point::parse(&args[2], &args[3])?));
                parser.set_circle(&args[4], &args[5])?;
                &args[6..]
            }
            Syntax::RadiusByMember => {
                parser.centre = Some(Centre::of_member(source, &args[2])?);
                if exists {
                    parser.set_circle(&args[3], &args[4])?;
                } else {
                    // Without the key, Redis accepts anything as the radius.
                    parser.shape = Some(Shape::Circle { radius_m: 0.0 });
                }
                &args[5..]
            }
            Syntax::Search if access == Access::MayStore => {
                parser.output.destination = Some(&args[1]);
                &args[3..]
            }
            Syntax::Search => &args[2..],
        };
        while let Some(name) = options.split_off_first() {
            parser.option(source, name, &mut options)?;
        }
        parser.finish(&args[0])
    }
}

enum Centre {
    Given(Point),
    Member(Point),
}

impl Centre {
    fn of_member(source: &mut Key<'_>, name: &Bytes) -> Result<Self, Error> {
        match locate(source, std::slice::from_ref(name))?[0] {
            Some(point) => Ok(Self::Member(point)),
            // A missing key is no error, and has no members around any point.
            None if source.entry().is_none() => Ok(Self::Member(Point::default())),
            None => Err(Error::fixed("ERR could not decode requested zset member")),
        }
    }
}

struct Parser<'a> {
    syntax: Syntax,
    access: Access,
    centre: Option<Centre>,
    shape: Option<Shape>,
    unit: Unit,
    output: Output<'a>,
}

impl<'a> Parser<'a> {
    /// Applies one option, and takes its values from `rest`. A repeated option replaces itself.
    fn option(
        &mut self,
        source: &mut Key<'_>,
        name: &[u8],
        rest: &mut &'a [Bytes],
    ) -> Result<(), Error> {
        let is_search = self.syntax == Syntax::Search;
        let may_store = self.access == Access::MayStore;
        let mut take = |count: usize| rest.split_off(..count).ok_or(Error::SYNTAX);
        match &name.to_ascii_lowercase()[..] {
            b"withdist" => self.output.has_distance = true,
            b"withhash" => self.output.has_hash = true,
            b"withcoord" => self.output.has_coordinates = true,
            b"any" => self.output.takes_any = true,
            b"asc" => self.output.order = Some(Order::NearestFirst),
            b"desc" => self.output.order = Some(Order::FarthestFirst),
            b"count" => match parse_integer(&take(1)?[0])? {
                count @ 1.. => self.output.count = Some(magnitude(count)),
                _ => return Err(Error::fixed("ERR COUNT must be > 0")),
            },
            b"store" | b"storedist" if may_store && !is_search => {
                self.output.destination = take(1)?.first();
                self.output.stores_distance = is(name, "storedist");
            }
            b"storedist" if may_store => self.output.stores_distance = true,
            b"frommember" if is_search && !matches!(self.centre, Some(Centre::Given(_))) => {
                self.centre = Some(Centre::of_member(source, &take(1)?[0])?);
            }
            b"fromlonlat" if is_search && !matches!(self.centre, Some(Centre::Member(_))) => {
                let values = take(2)?;
                self.centre = Some(Centre::Given(Point::parse(&values[0], &values[1])?));
            }
            b"byradius" if is_search && !matches!(self.shape, Some(Shape::Box { .. })) => {
                let values = take(2)?;
                self.set_circle(&values[0], &values[1])?;
            }
            b"bybox" if is_search && !matches!(self.shape, Some(Shape::Circle { .. })) => {
                let values = take(3)?;
                self.set_box(&values[0], &values[1], &values[2])?;
            }
            _ => return Err(Error::SYNTAX),
        }
        Ok(())
    }

    fn set_circle(&mut self, radius: &[u8], unit: &[u8]) -> Result<(), Error> {
        let radius = parse_length(radius, "radius")?;
        if radius < 0.0 {
            return Err(Error::fixed("ERR radius cannot be negative"));
        }
        self.unit = Unit::parse(unit)?;
        self.shape = Some(Shape::Circle { radius_m: radius * self.unit.metres });
        Ok(())
    }

    fn set_box(&mut self, width: &[u8], height: &[u8], unit: &[u8]) -> Result<(), Error> {
        let width = parse_length(width, "width")?;
        let height = parse_length(height, "height")?;
        if width < 0.0 || height < 0.0 {
            return Err(Error::fixed("ERR height or width cannot be negative"));
        }
        self.unit = Unit::parse(unit)?;
        self.shape = Some(Shape::Box {
            half_width_m: width * self.unit.metres / 2.0,
            half_height_m: height * self.unit.metres / 2.0,
        });
        Ok(())
    }

    fn finish(self, command: &[u8]) -> Result<Query<'a>, Error> {
        let mut output = self.output;
        if output.destination.is_some() && output.has_details() {
            let subject = match self.syntax {
                Syntax::Search => "GEOSEARCHSTORE",
                Syntax::Radius | Syntax::RadiusByMember => "STORE option in GEORADIUS",
            };
            return Err(Error::new(format!(
                "ERR {subject} is not compatible with WITHDIST, WITHHASH and WITHCOORD options"
            )));
        }
        let missing = |options: &str| {
            let command = String::from_utf8_lossy(command);
            Error::new(format!("ERR exactly one of {options} can be specified for {command}"))
        };
        let Some(Centre::Given(centre) | Centre::Member(centre)) = self.centre else {
            return Err(missing("FROMMEMBER or FROMLONLAT"));
        };
        let shape = self.shape.ok_or_else(|| missing("BYRADIUS and BYBOX"))?;
        if output.takes_any && output.count.is_none() {
            return Err(Error::fixed("ERR the ANY argument requires COUNT argument"));
        }
        if output.count.is_some() && !output.takes_any {
            output.order.get_or_insert(Order::NearestFirst);
        }
        Ok(Query { area: Area { centre, shape }, unit: self.unit, output })
    }
}

fn parse_length(text: &[u8], name: &str) -> Result<f64, Error> {
    parse_float(text).map_err(|_| Error::new(format!("ERR need numeric {name}")))
}
