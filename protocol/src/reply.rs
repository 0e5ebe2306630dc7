//! Encoding of replies, straight into a connection's output buffer.

use std::fmt::{self, Display, Write};
use std::ops::RangeInclusive;
use std::panic::RefUnwindSafe;

use crate::error::ProtocolError;
use crate::text::DoubleFormat;

/// Room for the digits of a double.
const DOUBLE_BYTES: usize = 32;

/// Version of the protocol that replies are written in.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RespVersion {
    /// RESP2, which every connection starts with.
    #[default]
    Resp2,
    /// RESP3, after `HELLO 3`.
    Resp3,
}

/// Position in the output, before or within a reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub struct Mark(usize);

/// Decides how far the buffer of a [`ReplyWriter`] may grow.
#[doc(hidden)]
pub trait GrowthLimit: fmt::Debug + Send + Sync + RefUnwindSafe {
    /// Grants one of these capacities, which the buffer needs for its last reply to reach `reply_bytes`.
    fn grant(&mut self, capacities: RangeInclusive<usize>, reply_bytes: usize) -> Option<usize>;
}

/// Appends replies to a buffer, in the form that Redis 7.0 gives them in either protocol version.
///
/// Nothing is allocated except room in the buffer. Types that RESP2 lacks are written as Redis writes them there:
/// maps as flat arrays, doubles and big numbers as bulk strings, booleans as integers.
///
/// ```
/// use coterie_protocol::{ReplyWriter, RespVersion};
///
/// let mut out = Vec::new();
/// let mut reply = ReplyWriter::new(&mut out, RespVersion::Resp3);
/// let mark = reply.begin_array();
/// reply.bulk(b"score");
/// reply.double(1.5);
/// reply.end_array(mark, 2);
/// assert_eq!(out, b"*2\r\n$5\r\nscore\r\n,1.5\r\n");
/// ```
#[derive(Debug)]
pub struct ReplyWriter<'a> {
    out: &'a mut Vec<u8>,
    start: usize,
    /// Length that `out` may reach; `usize::MAX` without a limit.
    end: usize,
    /// Length up to which `out` has capacity and is within the limit, so that one comparison checks both.
    room: usize,
    has_overflowed: bool,
    version: RespVersion,
    growth: Option<&'a mut dyn GrowthLimit>,
}

impl<'a> ReplyWriter<'a> {
    /// A writer that appends to `out`.
    pub fn new(out: &'a mut Vec<u8>, version: RespVersion) -> Self {
        Self::with_limit(out, version, usize::MAX)
    }

    /// A writer that appends up to about `limit` bytes. Beyond that, or if there is no memory for them, it
    /// [overflows](ReplyWriter::has_overflowed).
    #[inline]
    pub fn with_limit(out: &'a mut Vec<u8>, version: RespVersion, limit: usize) -> Self {
        let end = out.len().saturating_add(limit);
        ReplyWriter {
            start: out.len(),
            end,
            room: out.capacity().min(end),
            has_overflowed: false,
            out,
            version,
            growth: None,
        }
    }

    /// Makes a writer with a limit ask before its buffer grows, and overflow if it may not.
    #[doc(hidden)]
    #[inline]
    pub fn within(self, growth: &'a mut dyn GrowthLimit) -> Self {
        let growth = Some(growth);
        ReplyWriter { growth, ..self }
    }

    /// Whether something did not fit. All later writes are discarded, and what was written must not be sent.
    #[inline]
    pub fn has_overflowed(&self) -> bool {
        self.has_overflowed
    }

    /// Returns a writer to another buffer, for a part that is [appended](ReplyWriter::append) later.
    pub fn part<'b>(&self, buffer: &'b mut Vec<u8>) -> ReplyWriter<'b> {
        let limit = match self.end {
            usize::MAX => usize::MAX,
            end => end.saturating_sub(self.out.len()),
        };
        ReplyWriter::with_limit(buffer, self.version, limit)
    }

    /// Appends what another writer has written, or overflows if that one has.
    pub fn append(&mut self, part: &ReplyWriter<'_>) {
        if part.has_overflowed {
            self.overflow();
        }
        self.raw(part.written());
    }

    /// Makes room for this many more bytes. Returns false on overflow.
    #[inline]
    fn fits(&mut self, bytes: usize) -> bool {
        self.out.len() + bytes <= self.room || self.grow(bytes)
    }

    #[inline(never)]
    fn grow(&mut self, bytes: usize) -> bool {
        if self.out.len() + bytes <= self.end {
            self.reserve(bytes);
        }
        if self.out.len() + bytes > self.room {
            self.overflow();
        }
        !self.has_overflowed
    }

    fn overflow(&mut self) {
        (self.end, self.room, self.has_overflowed) = (0, 0, true);
    }

    /// Returns the protocol version of the replies.
    #[inline]
    pub fn version(&self) -> RespVersion {
        self.version
    }

    /// Switches to another version (`HELLO` answers in the version it has switched to).
    pub fn set_version(&mut self, version: RespVersion) {
        self.version = version;
    }

    /// Returns the number of bytes that this writer has written, without those removed again.
    #[inline]
    pub fn len(&self) -> usize {
        self.out.len() - self.start
    }

    /// Whether this writer has written nothing yet.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the bytes that this writer has written.
    pub fn written(&self) -> &[u8] {
        &self.out[self.start..]
    }

    /// Returns the current end of the output.
    pub fn mark(&self) -> Mark {
        Mark(self.out.len())
    }

    /// Removes everything after `mark`, such as half a reply when an error occurs.
    pub fn truncate_to(&mut self, mark: Mark) {
        debug_assert!(
            mark.0 >= self.start && mark.0 <= self.out.len(),
            "a mark of something else"
        );
        self.out.truncate(mark.0);
    }

    /// A simple string, as in `+OK`. Line ends in it become spaces.
    pub fn simple(&mut self, text: impl AsRef<[u8]>) {
        self.line(b'+', text.as_ref());
    }

    /// `+OK`
    #[inline]
    pub fn ok(&mut self) {
        self.raw(b"+OK\r\n");
    }

    /// An error: its code and text, without the leading `-`. Line ends in it become spaces, trailing ones are removed.
    pub fn error(&mut self, message: impl AsRef<[u8]>) {
        self.line(b'-', trim_line_ends(message.as_ref()));
    }

    /// Like [`error`](ReplyWriter::error), for a value that can be displayed.
    pub fn error_display(&mut self, message: impl Display) {
        self.raw(b"-");
        let start = self.out.len();
        self.display(message);
        let length = trim_line_ends(&self.out[start..]).len();
        self.out.truncate(start + length);
        blank_line_ends(&mut self.out[start..]);
        self.raw(b"\r\n");
    }

    /// The error for a violation of the protocol. The caller closes the connection after it.
    pub fn protocol_error(&mut self, error: &ProtocolError) {
        match error {
            // This message quotes a byte of the client, which need not be valid UTF-8.
            ProtocolError::ExpectedBulk(byte) => {
                let mut message = *b"ERR Protocol error: expected '$', got '?'";
                message[message.len() - 2] = *byte;
                self.error(message);
            }
            other => self.error_display(format_args!("ERR {other}")),
        }
    }

    /// An integer.
    #[inline]
    pub fn integer(&mut self, value: i64) {
        self.header(b':', value);
    }

    /// Makes room for about this many more bytes, which spares a long reply the copies of a growing buffer.
    pub fn reserve(&mut self, bytes: usize) {
        let wanted = self.out.len().saturating_add(bytes).min(self.end);
        if self.end == usize::MAX {
            self.out.reserve(bytes);
        } else if wanted > self.out.capacity() {
            // The share of earlier replies doubles in any case, or many small limits would each copy the buffer.
            let doubled = (2 * self.out.capacity()).max(256);
            let doubled = doubled.min(self.end.saturating_add(self.start));
            let most = wanted.max(doubled).max(16);
            let granted = match &mut self.growth {
                Some(growth) => growth.grant(wanted..=most, wanted - self.start),
                None => Some(most),
            };
            // After a refusal or a failure, the first write that lacks room overflows.
            if let Some(capacity) = granted {
                let _ = self.out.try_reserve_exact(capacity - self.out.len());
            }
        }
        self.room = self.out.capacity().min(self.end);
    }

    /// A bulk string.
    #[inline]
    pub fn bulk(&mut self, bytes: &[u8]) {
        if self.fits(bytes.len() + 24) {
            self.length_header(b'$', bytes.len());
            self.out.extend_from_slice(bytes);
            self.out.extend_from_slice(b"\r\n");
        }
    }

    /// A bulk string of an integer's digits.
    pub fn bulk_integer(&mut self, value: i64) {
        self.bulk(itoa::Buffer::new().format(value).as_bytes());
    }

    /// A bulk string of a value's text.
    pub fn bulk_display(&mut self, value: impl Display) {
        let mark = self.mark();
        self.display(value);
        self.end_bulk(mark);
    }

    /// The absence of a value: `$-1`, `_` in RESP3.
    #[inline]
    pub fn null(&mut self) {
        match self.version {
            RespVersion::Resp2 => self.raw(b"$-1\r\n"),
            RespVersion::Resp3 => self.raw(b"_\r\n"),
        }
    }

    /// The absence of an array: `*-1`, `_` in RESP3.
    pub fn null_array(&mut self) {
        match self.version {
            RespVersion::Resp2 => self.raw(b"*-1\r\n"),
            RespVersion::Resp3 => self.raw(b"_\r\n"),
        }
    }

    /// A floating-point number with up to 17 digits. In RESP2 a bulk string.
    pub fn double(&mut self, value: f64) {
        self.double_in(DoubleFormat::SeventeenDigits, value);
    }

    /// A floating-point number in a format. In RESP2 a bulk string.
    pub fn double_in(&mut self, format: DoubleFormat, value: f64) {
        if !self.fits(DOUBLE_BYTES) {
            return;
        }
        match self.version {
            RespVersion::Resp2 => {
                let mark = self.mark();
                format.write(value, self.out);
                self.end_bulk(mark);
            }
            RespVersion::Resp3 => {
                self.out.push(b',');
                format.write(value, self.out);
                self.raw(b"\r\n");
            }
        }
    }

    /// A truth value. In RESP2 the integer 1 or 0.
    pub fn boolean(&mut self, value: bool) {
        self.raw(match (self.version, value) {
            (RespVersion::Resp2, false) => b":0\r\n",
            (RespVersion::Resp2, true) => b":1\r\n",
            (RespVersion::Resp3, false) => b"#f\r\n",
            (RespVersion::Resp3, true) => b"#t\r\n",
        });
    }

    /// A verbatim string: text with a format of three letters (`txt`, `mkd`). In RESP2 a bulk string.
    pub fn verbatim(&mut self, format: &str, bytes: &[u8]) {
        // Scripts choose formats, and a letter may have several bytes.
        let format = [0, 1, 2].map(|at| format.as_bytes().get(at).copied().unwrap_or(b' '));
        match self.version {
            RespVersion::Resp2 => self.bulk(bytes),
            RespVersion::Resp3 => {
                self.length_header(b'=', format.len() + 1 + bytes.len());
                self.raw(&format);
                self.raw(b":");
                self.raw(bytes);
                self.raw(b"\r\n");
            }
        }
    }

    /// An integer of any size, in digits. In RESP2 a bulk string.
    pub fn big_number(&mut self, digits: &str) {
        match self.version {
            RespVersion::Resp2 => self.bulk(digits.as_bytes()),
            RespVersion::Resp3 => self.line(b'(', digits.as_bytes()),
        }
    }

    /// The start of an array of `length` replies.
    #[inline]
    pub fn array(&mut self, length: usize) {
        self.length_header(b'*', length);
    }

    /// The start of a map of `length` pairs. In RESP2 an array, twice as long.
    pub fn map(&mut self, length: usize) {
        let (marker, length) = self.map_header(length);
        self.length_header(marker, length);
    }

    /// The start of a set. In RESP2 an array.
    pub fn set(&mut self, length: usize) {
        self.length_header(self.set_marker(), length);
    }

    /// The start of a push message of `length` elements, which answers no request. In RESP2 an array.
    pub fn push(&mut self, length: usize) {
        self.length_header(
            if self.version == RespVersion::Resp2 {
                b'*'
            } else {
                b'>'
            },
            length,
        );
    }

    /// Starts an array whose length is not known yet. Its elements follow, then [`end_array`](ReplyWriter::end_array).
    pub fn begin_array(&mut self) -> Mark {
        self.mark()
    }

    /// Ends an array of `length` replies: its header goes in front of them.
    pub fn end_array(&mut self, mark: Mark, length: usize) {
        self.insert_header(mark, b'*', length);
    }

    /// Starts a map whose length is not known yet.
    pub fn begin_map(&mut self) -> Mark {
        self.mark()
    }

    /// Ends a map of `length` pairs.
    pub fn end_map(&mut self, mark: Mark, length: usize) {
        let (marker, length) = self.map_header(length);
        self.insert_header(mark, marker, length);
    }

    /// Starts a set whose length is not known yet.
    pub fn begin_set(&mut self) -> Mark {
        self.mark()
    }

    /// Ends a set of `length` replies.
    pub fn end_set(&mut self, mark: Mark, length: usize) {
        self.insert_header(mark, self.set_marker(), length);
    }

    /// Appends bytes that are already encoded.
    #[inline]
    pub fn raw(&mut self, bytes: &[u8]) {
        if self.fits(bytes.len()) {
            self.out.extend_from_slice(bytes);
        }
    }

    fn map_header(&self, pairs: usize) -> (u8, usize) {
        match self.version {
            RespVersion::Resp2 => (b'*', pairs * 2),
            RespVersion::Resp3 => (b'%', pairs),
        }
    }

    fn set_marker(&self) -> u8 {
        if self.version == RespVersion::Resp2 {
            b'*'
        } else {
            b'~'
        }
    }

    /// Makes everything after `mark` a bulk string: inserts its header and appends a line end.
    fn end_bulk(&mut self, mark: Mark) {
        self.insert_header(mark, b'$', self.out.len() - mark.0);
        self.raw(b"\r\n");
    }

    /// A line of a marker and a number.
    #[inline]
    fn header(&mut self, marker: u8, number: i64) {
        if (0..10).contains(&number) {
            self.raw(&[marker, b'0' + number as u8, b'\r', b'\n']);
            return;
        }
        if let Ok(small @ ..100) = u8::try_from(number) {
            self.raw(&[marker, b'0' + small / 10, b'0' + small % 10, b'\r', b'\n']);
            return;
        }
        self.long_header(marker, number);
    }

    #[inline(never)]
    fn long_header(&mut self, marker: u8, number: i64) {
        self.raw(&[marker]);
        self.raw(itoa::Buffer::new().format(number).as_bytes());
        self.raw(b"\r\n");
    }

    #[inline]
    fn length_header(&mut self, marker: u8, length: usize) {
        debug_assert!(i64::try_from(length).is_ok());
        self.header(marker, length as i64);
    }

    /// Inserts a header at `mark`, and moves everything after it back.
    fn insert_header(&mut self, mark: Mark, marker: u8, length: usize) {
        debug_assert!(
            mark.0 >= self.start && mark.0 <= self.out.len(),
            "a mark of something else"
        );
        let end = self.out.len();
        self.length_header(marker, length);
        if self.has_overflowed {
            return;
        }
        let mut header = [0; 24];
        let width = self.out.len() - end;
        header[..width].copy_from_slice(&self.out[end..]);
        self.out.copy_within(mark.0..end, mark.0 + width);
        self.out[mark.0..mark.0 + width].copy_from_slice(&header[..width]);
    }

    /// A line of a marker and a text, whose line ends become spaces.
    fn line(&mut self, marker: u8, text: &[u8]) {
        if !self.fits(text.len() + 3) {
            return;
        }
        self.out.push(marker);
        let start = self.out.len();
        self.raw(text);
        blank_line_ends(&mut self.out[start..]);
        self.raw(b"\r\n");
    }

    /// Appends the text of a value. If its `Display` fails, the text written until then stays.
    fn display(&mut self, value: impl Display) {
        struct Text<'w, 'a>(&'w mut ReplyWriter<'a>);
        impl Write for Text<'_, '_> {
            fn write_str(&mut self, text: &str) -> fmt::Result {
                self.0.raw(text.as_bytes());
                Ok(())
            }
        }
        let _ = write!(Text(self), "{value}");
    }
}

/// Returns a text without its trailing CR and LF.
fn trim_line_ends(text: &[u8]) -> &[u8] {
    let length = text
        .iter()
        .rposition(|byte| !matches!(byte, b'\r' | b'\n'))
        .map_or(0, |last| last + 1);
    &text[..length]
}

/// Replaces CR and LF by spaces: a client would take the first for the end of the reply.
fn blank_line_ends(text: &mut [u8]) {
    for byte in text {
        if matches!(byte, b'\r' | b'\n') {
            *byte = b' ';
        }
    }
}
