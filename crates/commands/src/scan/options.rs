//! Options of `SCAN`, `HSCAN`, `SSCAN` and `ZSCAN`.

use coterie_executor::CommandError;
use coterie_protocol::Request;
use coterie_protocol::text::parse_i64;
use coterie_store::Kind;

/// Number of elements that one call visits without `COUNT`.
const DEFAULT_COUNT: usize = 10;

/// Parsed options of one call.
#[derive(Clone, Copy)]
pub struct ScanOptions<'a> {
    /// `COUNT`: approximate number of elements to visit; at least 1.
    pub count: usize,
    /// `MATCH`: pattern of names; `None` if every name matches.
    pub pattern: Option<&'a [u8]>,
    /// `TYPE`: type of keys; `None` for every type.
    pub kind: Option<&'a [u8]>,
    /// `NOVALUES`, `NOSCORES`: only the names of elements are returned.
    pub names_only: bool,
}

impl<'a> ScanOptions<'a> {
    /// Parses the arguments from number `first` on. `over` is the kind of the collection; `None` for a scan of keys.
    ///
    /// # Errors
    /// The options are invalid.
    pub fn parse(
        request: Request<'a>,
        first: usize,
        over: Option<Kind>,
    ) -> Result<Self, CommandError> {
        let mut options = ScanOptions {
            count: DEFAULT_COUNT,
            pattern: None,
            kind: None,
            names_only: false,
        };
        let mut words = request.iter().skip(first);
        while let Some(word) = words.next() {
            if let Some((option, command, kind)) = names_only(word) {
                if over != Some(kind) {
                    return Err(CommandError::err(format_args!(
                        "{option} option can only be used in {command}"
                    )));
                }
                options.names_only = true;
                continue;
            }
            let value = words.next().ok_or(CommandError::Syntax)?;
            if word.eq_ignore_ascii_case(b"count") {
                let number = parse_i64(value).ok_or(CommandError::NotInteger)?;
                if number < 1 {
                    return Err(CommandError::Syntax);
                }
                options.count = usize::try_from(number).unwrap_or(usize::MAX);
            } else if word.eq_ignore_ascii_case(b"match") {
                options.pattern = (value != b"*").then_some(value);
            } else if over.is_none() && word.eq_ignore_ascii_case(b"type") {
                options.kind = Some(value);
            } else {
                return Err(CommandError::Syntax);
            }
        }
        Ok(options)
    }
}

/// Returns the option that leaves values out, if the word is one, with its command and the kind of collection.
fn names_only(word: &[u8]) -> Option<(&'static str, &'static str, Kind)> {
    let options = [
        ("NOVALUES", "HSCAN", Kind::Hash),
        ("NOSCORES", "ZSCAN", Kind::SortedSet),
    ];
    options
        .into_iter()
        .find(|(option, ..)| word.eq_ignore_ascii_case(option.as_bytes()))
}
