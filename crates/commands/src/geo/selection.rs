//! Arguments of the searches: area, order, number and destination of the results.

use coterie_executor::CommandError;
use coterie_protocol::Request;
use coterie_protocol::text::{parse_f64, parse_i64};
use coterie_store::SortedSetView;

use super::grid::Place;
use super::polygon::Polygon;
use super::shape::{Extent, Shape};
use super::{place, unit};

/// Command whose arguments are parsed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Form {
    /// `GEORADIUS`, `GEORADIUS_RO`: the first arguments are centre and radius.
    Radius { stores: bool },
    /// `GEORADIUSBYMEMBER`, `GEORADIUSBYMEMBER_RO`: the first arguments are a member and the radius.
    RadiusByMember { stores: bool },
    /// `GEOSEARCH`, `GEOSEARCHSTORE`: everything is given by options.
    Search { stores: bool },
}

/// How an option gives the centre of a search.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Center {
    Member,
    Place,
}

/// Order of the results by distance.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Order {
    /// Nearest first.
    Ascending,
    Descending,
}

/// Parsed arguments of a search.
pub struct Selection<'a> {
    center: Option<Place>,
    extent: Option<Extent<'static>>,
    /// `BYPOLYGON`, which stands for centre and extent.
    polygon: Option<Polygon>,
    /// Option that gave the centre, if there was one.
    origin: Option<Center>,
    /// Unit of the distances in replies, in metres.
    pub unit: f64,
    pub with_distance: bool,
    pub with_score: bool,
    pub with_place: bool,
    pub order: Option<Order>,
    /// `COUNT`: maximum number of results.
    pub count: Option<usize>,
    /// `ANY`: the first places found are enough, even if others are nearer.
    pub any: bool,
    /// Key at which the result is stored; `None` to return it.
    pub destination: Option<&'a [u8]>,
    /// `STOREDIST`: distances are stored as scores.
    pub stores_distances: bool,
}

impl<'a> Selection<'a> {
    /// Parses the arguments. If `set` is `None` because the key is missing, a member given as the centre is not looked
    /// up.
    pub fn parse(
        request: Request<'a>,
        form: Form,
        set: Option<SortedSetView<'_>>,
    ) -> Result<Self, CommandError> {
        let mut selection = Selection {
            center: None,
            extent: None,
            polygon: None,
            origin: None,
            unit: 1.0,
            with_distance: false,
            with_score: false,
            with_place: false,
            order: None,
            count: None,
            any: false,
            destination: None,
            stores_distances: false,
        };
        let options = match form {
            Form::Radius { .. } => {
                selection.center = Some(place(request.arg(2), request.arg(3))?);
                selection.read_radius(request.arg(4), request.arg(5))?;
                request.skip(6)
            }
            Form::RadiusByMember { .. } => {
                if set.is_some() {
                    selection.read_member(set, request.arg(2))?;
                    selection.read_radius(request.arg(3), request.arg(4))?;
                }
                request.skip(5)
            }
            Form::Search { stores: false } => request.skip(2),
            Form::Search { stores: true } => {
                selection.destination = Some(request.arg(1));
                request.skip(3)
            }
        };
        let mut index = 0;
        while index < options.len() {
            let rest = options.skip(index);
            let taken = match selection.read_common(rest)? {
                0 => selection.read_particular(rest, form, set)?,
                taken => taken,
            };
            if taken == 0 {
                return Err(CommandError::Syntax);
            }
            index += taken;
        }
        selection.check(request.name(), form)?;
        Ok(selection)
    }

    /// Returns the area to search; `None` if its centre is a member of a missing set.
    pub fn shape(&self) -> Option<Shape<'_>> {
        if let Some(polygon) = &self.polygon {
            return Some(Shape {
                center: polygon.center(),
                extent: Extent::Polygon(polygon),
            });
        }
        let (center, extent) = self.center.zip(self.extent)?;
        Some(Shape { center, extent })
    }

    /// Parses an option that all these commands take. Returns the number of its arguments; 0 if it is none of them.
    fn read_common(&mut self, rest: Request<'a>) -> Result<usize, CommandError> {
        let word = rest.name();
        let is = |name: &[u8]| word.eq_ignore_ascii_case(name);
        match () {
            () if is(b"withdist") => self.with_distance = true,
            () if is(b"withhash") => self.with_score = true,
            () if is(b"withcoord") => self.with_place = true,
            () if is(b"any") => self.any = true,
            () if is(b"asc") => self.order = Some(Order::Ascending),
            () if is(b"desc") => self.order = Some(Order::Descending),
            () if is(b"count") && rest.len() > 1 => {
                let count = parse_i64(rest.arg(1)).ok_or(CommandError::NotInteger)?;
                if count <= 0 {
                    return Err(CommandError::line("ERR COUNT must be > 0"));
                }
                self.count = Some(usize::try_from(count).unwrap_or(usize::MAX));
                return Ok(2);
            }
            () => return Ok(0),
        }
        Ok(1)
    }

    /// Parses an option that only some commands take. Returns the number of its arguments; 0 if it is none of them.
    fn read_particular(
        &mut self,
        rest: Request<'a>,
        form: Form,
        set: Option<SortedSetView<'_>>,
    ) -> Result<usize, CommandError> {
        let word = rest.name();
        let is = |name: &[u8]| word.eq_ignore_ascii_case(name);
        match form {
            Form::Search { stores: true } if is(b"storedist") => {
                self.stores_distances = true;
                Ok(1)
            }
            Form::Search { .. } => self.read_shape(rest, set),
            Form::Radius { stores: true } | Form::RadiusByMember { stores: true }
                if rest.len() > 1 && (is(b"store") || is(b"storedist")) =>
            {
                self.destination = Some(rest.arg(1));
                self.stores_distances = is(b"storedist");
                Ok(2)
            }
            _ => Ok(0),
        }
    }

    /// Parses a centre or an area. Returns the number of its arguments; 0 if it is neither.
    fn read_shape(
        &mut self,
        rest: Request<'a>,
        set: Option<SortedSetView<'_>>,
    ) -> Result<usize, CommandError> {
        let word = rest.name();
        let is = |name: &[u8]| word.eq_ignore_ascii_case(name);
        let is_box = matches!(self.extent, Some(Extent::Box { .. }));
        let is_circle = matches!(self.extent, Some(Extent::Circle { .. }));
        match rest.len() {
            3.. if is(b"bypolygon") && self.origin.is_none() && self.extent.is_none() => {
                let polygon = self.polygon.insert(Polygon::parse(rest.skip(1))?);
                Ok(2 + 2 * polygon.corners())
            }
            _ if self.polygon.is_some() => Ok(0),
            2.. if is(b"frommember") && self.origin != Some(Center::Place) => {
                self.origin = Some(Center::Member);
                self.read_member(set, rest.arg(1))?;
                Ok(2)
            }
            3.. if is(b"fromlonlat") && self.origin != Some(Center::Member) => {
                self.origin = Some(Center::Place);
                self.center = Some(place(rest.arg(1), rest.arg(2))?);
                Ok(3)
            }
            3.. if is(b"byradius") && !is_box => {
                self.read_radius(rest.arg(1), rest.arg(2))?;
                Ok(3)
            }
            4.. if is(b"bybox") && !is_circle => {
                self.read_box(rest.arg(1), rest.arg(2), rest.arg(3))?;
                Ok(4)
            }
            _ => Ok(0),
        }
    }

    fn read_member(
        &mut self,
        set: Option<SortedSetView<'_>>,
        member: &[u8],
    ) -> Result<(), CommandError> {
        if let Some(set) = set {
            let error = CommandError::line("ERR could not decode requested zset member");
            self.center = Some(Place::from_score(set.score(member).ok_or(error)?));
        }
        Ok(())
    }

    fn read_radius(&mut self, radius: &[u8], word: &[u8]) -> Result<(), CommandError> {
        let error = CommandError::line("ERR need numeric radius");
        let radius = parse_f64(radius).ok_or(error)?;
        if radius < 0.0 {
            return Err(CommandError::line("ERR radius cannot be negative"));
        }
        self.unit = unit(word)?;
        let radius = radius * self.unit;
        self.extent = Some(Extent::Circle { radius });
        Ok(())
    }

    fn read_box(&mut self, width: &[u8], height: &[u8], word: &[u8]) -> Result<(), CommandError> {
        let error = CommandError::line("ERR need numeric width");
        let width = parse_f64(width).ok_or(error)?;
        let error = CommandError::line("ERR need numeric height");
        let height = parse_f64(height).ok_or(error)?;
        if width < 0.0 || height < 0.0 {
            return Err(CommandError::line("ERR height or width cannot be negative"));
        }
        self.unit = unit(word)?;
        let (width, height) = (width * self.unit, height * self.unit);
        self.extent = Some(Extent::Box { width, height });
        Ok(())
    }

    /// Checks that the options are compatible and that none is missing.
    fn check(&self, name: &[u8], form: Form) -> Result<(), CommandError> {
        let is_detailed = self.with_distance || self.with_score || self.with_place;
        if self.destination.is_some() && is_detailed {
            return Err(CommandError::line(match form {
                Form::Search { .. } => {
                    "ERR GEOSEARCHSTORE is not compatible with WITHDIST, WITHHASH and WITHCOORD options"
                }
                _ => {
                    "ERR STORE option in GEORADIUS is not compatible with WITHDIST, WITHHASH and WITHCOORD options"
                }
            }));
        }
        if matches!(form, Form::Search { .. }) && self.polygon.is_none() {
            if self.origin.is_none() {
                let text = "ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for ";
                return Err(CommandError::quoting(text, name, ""));
            }
            if self.extent.is_none() {
                let text = "ERR exactly one of BYRADIUS and BYBOX can be specified for ";
                return Err(CommandError::quoting(text, name, ""));
            }
        }
        if self.any && self.count.is_none() {
            return Err(CommandError::line(
                "ERR the ANY argument requires COUNT argument",
            ));
        }
        Ok(())
    }
}
