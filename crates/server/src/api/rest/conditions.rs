//! Conditional requests (RFC 9110, section 13). ETags may come without their quotes, as JSON replies have them.

use hyper::StatusCode;
use hyper::header::{ETAG, HeaderMap, HeaderName, HeaderValue, IF_MATCH, IF_NONE_MATCH};

use crate::api::operations::{Condition, Etag};
use crate::api::{ApiError, ErrorKind, Response, response};

fn parse(text: &[u8]) -> Option<Etag> {
    match text {
        [b'"', digits @ .., b'"'] => Etag::parse(digits),
        digits => Etag::parse(digits),
    }
}

fn malformed(name: &str) -> ApiError {
    ApiError::invalid(format!(
        "{name} must be * or an ETag of 16 hexadecimal digits."
    ))
}

pub fn several() -> ApiError {
    ApiError::invalid("A write can have only one condition.")
}

/// Returns the condition of an operation in a batch, of which there may be one.
pub fn combine(
    if_match: Option<&[u8]>,
    if_none_match: Option<&[u8]>,
    if_version: Option<u64>,
) -> Result<Condition, ApiError> {
    let etag = |name: &str, text: &[u8]| parse(text).ok_or_else(|| malformed(name));
    Ok(match (if_match, if_none_match, if_version) {
        (None, None, None) => Condition::Always,
        (Some(b"*"), None, None) => Condition::Present,
        (Some(text), None, None) => Condition::Matches(etag("If-Match", text)?),
        (None, Some(b"*"), None) => Condition::Absent,
        (None, Some(text), None) => Condition::Differs(etag("If-None-Match", text)?),
        (None, None, Some(version)) => Condition::Version(version),
        _ => return Err(several()),
    })
}

/// The values that a header names.
enum Tags {
    Any,
    /// Without the tags of other servers, which no value has.
    These(Vec<Etag>),
}

impl Tags {
    fn contain(&self, etag: Option<Etag>) -> bool {
        etag.is_some_and(|etag| match self {
            Tags::Any => true,
            Tags::These(tags) => tags.contains(&etag),
        })
    }
}

/// The headers `If-Match` and `If-None-Match`.
#[derive(Default)]
pub struct Preconditions {
    matches: Option<Tags>,
    differs: Option<Tags>,
    /// The name of a header that has something else than tags.
    malformed: Option<&'static str>,
}

impl Preconditions {
    pub fn of(headers: &HeaderMap) -> Preconditions {
        let mut all = Preconditions::default();
        // A weak tag, as a compressing proxy makes it, never satisfies `If-Match`.
        all.matches = all.read(headers, (IF_MATCH, "If-Match"), b"");
        all.differs = all.read(headers, (IF_NONE_MATCH, "If-None-Match"), b"W/");
        all
    }

    fn read(
        &mut self,
        headers: &HeaderMap,
        (header, name): (HeaderName, &'static str),
        weak_prefix: &[u8],
    ) -> Option<Tags> {
        headers.get(&header)?;
        let lines = headers.get_all(header).into_iter();
        let members = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b','));
        let members = Vec::from_iter(members.map(<[u8]>::trim_ascii).filter(|it| !it.is_empty()));
        if members.contains(&&b"*"[..]) {
            return Some(Tags::Any);
        }
        if !members
            .iter()
            .any(|it| it.contains(&b'"') || parse(it).is_some())
        {
            self.malformed = Some(name);
        }
        let tags = members
            .iter()
            .filter_map(|it| parse(it.strip_prefix(weak_prefix).unwrap_or(it)));
        Some(Tags::These(tags.collect()))
    }

    pub fn is_empty(&self) -> bool {
        self.matches.is_none() && self.differs.is_none()
    }

    /// Returns the condition of a write; `None` if it has to be [pinned](Self::pin), since commands compare one ETag.
    pub fn condition(&self) -> Result<Option<Condition>, ApiError> {
        if let Some(name) = self.malformed {
            return Err(malformed(name));
        }
        Ok(Some(match (&self.matches, &self.differs) {
            (None, None) => Condition::Always,
            (Some(Tags::Any), None) => Condition::Present,
            (None, Some(Tags::Any)) => Condition::Absent,
            (Some(Tags::These(tags)), None) if tags.len() == 1 => Condition::Matches(tags[0]),
            (None, Some(Tags::These(tags))) if tags.len() <= 1 => tags
                .first()
                .map_or(Condition::Always, |it| Condition::Differs(*it)),
            _ => return Ok(None),
        }))
    }

    /// Checks the present value, and returns the condition that it is still the same.
    pub fn pin(&self, present: Option<Etag>) -> Result<Condition, ApiError> {
        self.check_match(present)?;
        match self.is_excluded(present) {
            true => Err(unmet(present)),
            false => Ok(present.map_or(Condition::Absent, Condition::Matches)),
        }
    }

    fn check_match(&self, etag: Option<Etag>) -> Result<(), ApiError> {
        match self.matches.as_ref().is_none_or(|it| it.contain(etag)) {
            true => Ok(()),
            false => Err(unmet(etag)),
        }
    }

    fn is_excluded(&self, etag: Option<Etag>) -> bool {
        self.differs.as_ref().is_some_and(|it| it.contain(etag))
    }
}

fn unmet(etag: Option<Etag>) -> ApiError {
    let message = match etag {
        Some(etag) => format!("CONDITION The value has the ETag {etag}."),
        None => "CONDITION The value does not exist.".to_owned(),
    };
    ApiError::new(ErrorKind::Precondition, message)
}

/// Returns the response to a read of a value with this ETag: the full one, 304 or 412.
pub fn of_read(headers: &HeaderMap, etag: Etag, full: Response) -> Result<Response, ApiError> {
    let preconditions = Preconditions::of(headers);
    preconditions.check_match(Some(etag))?;
    Ok(match preconditions.is_excluded(Some(etag)) {
        true => tagged(response::empty(StatusCode::NOT_MODIFIED), etag),
        false => tagged(full, etag),
    })
}

/// Adds the `ETag` header.
pub fn tagged(mut response: Response, etag: Etag) -> Response {
    let mut quoted = [b'"'; 18];
    quoted[1..17].copy_from_slice(&etag.digits());
    let value = HeaderValue::from_bytes(&quoted).expect("digits and quotes are valid in a header");
    response.headers_mut().insert(ETAG, value);
    response
}
