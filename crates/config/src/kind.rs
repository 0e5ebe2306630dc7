//! Types of parameter values: their text form, their ranges and Redis' error texts.

use coterie_base::text::quoted;

use crate::error::ValueError;

/// Type and range of a parameter's value, in the text form of `CONFIG SET`, the environment and flags.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Kind {
    /// A decimal integer in a range.
    Integer { min: i64, max: i64 },
    /// A decimal integer, moved to the nearest end of the range if it lies outside (Redis' `hz`).
    Clamped { min: i64, max: i64 },
    /// A power of two from 1 to `max`.
    PowerOfTwo { max: i64 },
    /// A multiple of `of` in a range.
    Multiple { of: i64, min: i64, max: i64 },
    /// A finite number that is not negative.
    Distance,
    /// Default rules of time series, separated by semicolons.
    CompactionPolicy,
    /// A number of bytes, with an optional unit.
    Memory { min: u64, max: u64 },
    /// A number of bytes with an optional unit, or a percentage.
    MemoryOrPercent,
    /// An octal file mode from 0 to 777.
    Octal,
    /// `yes` or `no`.
    Bool,
    /// One of these words; case doesn't matter.
    Keyword(&'static [&'static str]),
    /// One or several of these words; case doesn't matter. The first one means that none of the others is set.
    Keywords(&'static [&'static str]),
    /// Any UTF-8 text.
    Text,
    /// Any UTF-8 text, which is never shown: `CONFIG GET` and `CONFIG REWRITE` see it empty.
    Hidden,
    /// The path of a file, or nothing.
    File,
    /// An IP address, or nothing.
    Ip,
    /// Letters, digits, hyphens and dots, or nothing.
    Hostname,
    /// Three numbers up to 255, separated by dots.
    Version,
    /// `HOST:PORT` words separated by spaces.
    Endpoints,
    /// A host and a port as two words, or nothing.
    Address,
    /// `majority`, `all` or a number from 1.
    Quorum,
    /// Words separated by spaces.
    List,
    /// Lines of text. `CONFIG GET` and `CONFIG SET` do not know the parameter.
    Lines,
    /// Lines of a command's name and an empty new name (`""`). `CONFIG GET` and `CONFIG SET` do not know the parameter.
    Renames,
    /// Redis' pairs of seconds and changes.
    SavePoints,
    /// A number above 0 and below 1.
    Probability,
    /// Numbers from 0 to 100 separated by spaces.
    Percentiles,
    /// Redis' `<class> <hard> <soft> <seconds>` groups.
    OutputBufferLimits,
    /// Letters of classes of keyspace events.
    EventClasses,
    /// Any value, which is ignored: a parameter of older versions of Redis that files may still set. `CONFIG GET` and
    /// `CONFIG SET` do not know the parameter.
    Obsolete,
    /// Only these values, which all mean the same as the first one: any other asks for an unsupported feature. If there
    /// are none, `CONFIG GET` and `CONFIG SET` do not know the parameter.
    Only(&'static [&'static str]),
}

/// An integer range.
pub(crate) const fn integer(min: i64, max: i64) -> Kind {
    Kind::Integer { min, max }
}

/// The integer range of Redis' `int` parameters that can't be negative.
pub(crate) const fn natural() -> Kind {
    integer(0, i32::MAX as i64)
}

/// A number of bytes from `min` to `max`.
pub(crate) const fn memory(min: u64, max: u64) -> Kind {
    Kind::Memory { min, max }
}

impl Kind {
    /// Reads a number of one of the numeric kinds and checks its range.
    pub(crate) fn number(&self, text: &str) -> Result<i128, ValueError> {
        match *self {
            Kind::Integer { min, max } => in_range(decimal(text)?.into(), min.into(), max.into()),
            Kind::Clamped { min, max } => {
                let value = in_range(decimal(text)?.into(), 0, i32::MAX.into())?;
                Ok(value.clamp(min.into(), max.into()))
            }
            Kind::PowerOfTwo { max } => {
                let value = in_range(decimal(text)?.into(), 1, max.into())?;
                if value & (value - 1) == 0 {
                    Ok(value)
                } else {
                    Err(ValueError::NOT_POWER_OF_TWO)
                }
            }
            Kind::Multiple { of, min, max } => {
                let value = integer(min, max).number(text)?;
                (value % i128::from(of) == 0)
                    .then_some(value)
                    .ok_or_else(|| ValueError::not_of_kind(self))
            }
            Kind::Memory { min, max } => {
                let bytes = parse_memory(text).ok_or(ValueError::NOT_MEMORY)?;
                in_range(bytes.into(), min.into(), max.into())
            }
            Kind::Octal => {
                let digits = !text.is_empty() && text.bytes().all(|digit| digit.is_ascii_digit());
                let value = i64::from_str_radix(text, 8).ok().filter(|_| digits);
                let value = value.ok_or(ValueError::NOT_OCTAL)?;
                if value > 0o777 {
                    return Err(ValueError::OCTAL_RANGE);
                }
                Ok(value.into())
            }
            _ => Err(ValueError::NOT_AN_INTEGER),
        }
    }

    /// Describes the accepted values, for error messages and documentation.
    pub(crate) fn accepted(&self) -> String {
        match self {
            Kind::Integer { min, max } | Kind::Clamped { min, max } => {
                format!("an integer from {min} to {max}")
            }
            Kind::PowerOfTwo { max } => format!("a power of two from 1 to {max}"),
            Kind::Memory { min, max } => {
                let size = "a size in bytes or with a unit (64k, 64kb, 100mb, 1gb)";
                match (*min, *max >= i64::MAX as u64) {
                    (0, true) => size.to_owned(),
                    (min, true) => format!("{size}, at least {}", memory_text(min)),
                    (min, false) => {
                        format!("{size}, from {} to {}", memory_text(min), memory_text(*max))
                    }
                }
            }
            Kind::MemoryOrPercent => {
                "a size in bytes or with a unit (64k, 64kb, 100mb, 1gb), or a percentage (5%)"
                    .to_owned()
            }
            Kind::Multiple { of, min, max } => format!("a multiple of {of} from {min} to {max}"),
            Kind::Distance => "a number from 0".to_owned(),
            Kind::CompactionPolicy => "rules such as max:1M:1h;avg:1h:30d, or nothing".to_owned(),
            Kind::Octal => "an octal file mode from 0 to 777".to_owned(),
            Kind::Bool => "yes or no".to_owned(),
            Kind::Keyword(words) => format!("one of {}", words.join(", ")),
            Kind::Keywords(words) => format!("some of {}", words.join(", ")),
            Kind::Obsolete => "anything".to_owned(),
            Kind::Text | Kind::Hidden | Kind::File => "text".to_owned(),
            Kind::Ip => "an IP address, or nothing".to_owned(),
            Kind::Version => "a version such as 7.4.0".to_owned(),
            Kind::Hostname => "a host name, or nothing".to_owned(),
            Kind::Endpoints => "a list of HOST:PORT".to_owned(),
            Kind::Address => "a host and a port, or nothing".to_owned(),
            Kind::Quorum => "majority, all or a number from 1".to_owned(),
            Kind::EventClasses => "any of the letters Ag$lshzxeKEtmdnocaSTIV, or nothing".to_owned(),
            Kind::List => "a list of words".to_owned(),
            Kind::Lines => "a list of texts".to_owned(),
            Kind::Renames => "a command and an empty new name, as in FLUSHALL \"\"".to_owned(),
            Kind::SavePoints => "pairs of seconds and changes, or nothing".to_owned(),
            Kind::Probability => "a number above 0 and below 1".to_owned(),
            Kind::Percentiles => "a list of numbers from 0 to 100".to_owned(),
            Kind::OutputBufferLimits => {
                "<class> <hard limit> <soft limit> <soft seconds> for the classes normal, replica and pubsub"
                    .to_owned()
            }
            Kind::Only([]) => "no value".to_owned(),
            Kind::Only(words) => format!("only {:?}", words[0]),
        }
    }

    /// Whether a value can only be written as text.
    pub(crate) fn is_text(&self) -> bool {
        matches!(
            self,
            Kind::Text
                | Kind::Hidden
                | Kind::File
                | Kind::Ip
                | Kind::Hostname
                | Kind::Version
                | Kind::CompactionPolicy
                | Kind::List
                | Kind::Lines
                | Kind::Renames
                | Kind::Endpoints
                | Kind::Address
                | Kind::EventClasses
        )
    }

    /// Whether the value consists of lines, which a TOML file has as a list.
    pub(crate) fn is_lines(&self) -> bool {
        matches!(self, Kind::Lines | Kind::Renames)
    }

    /// Whether a TOML or YAML file may give the value as a list.
    pub(crate) fn takes_list(&self) -> bool {
        self.is_lines()
            || matches!(
                self,
                Kind::List | Kind::Endpoints | Kind::Percentiles | Kind::OutputBufferLimits
            )
    }

    /// Returns the text between the elements of a list.
    pub(crate) fn separator(&self) -> &'static str {
        if self.is_lines() { "\n" } else { " " }
    }

    /// Whether each flag, and each line of a redis.conf, adds to the value instead of replacing it.
    pub(crate) fn grows(&self) -> bool {
        self.is_lines() || *self == Kind::SavePoints
    }

    /// Whether the value is a single word of a flag, or of a line in a redis.conf.
    pub(crate) fn is_word(&self) -> bool {
        let has_several = matches!(
            self,
            Kind::Keywords(_)
                | Kind::List
                | Kind::Lines
                | Kind::Renames
                | Kind::SavePoints
                | Kind::Obsolete
                | Kind::Endpoints
                | Kind::Address
                | Kind::Percentiles
                | Kind::OutputBufferLimits
                | Kind::Only(_)
        );
        !has_several
    }

    /// Joins the words of a flag, or of a line in a redis.conf, into one value.
    ///
    /// # Errors
    /// There are too few or too many words. The error says what is expected.
    pub(crate) fn joined(&self, words: &[String]) -> Result<String, &'static str> {
        match (self, words) {
            (kind, [word]) if kind.is_word() => Ok(word.clone()),
            (kind, _) if kind.is_word() => Err("one value"),
            // The whole line was given as one quoted word.
            (Kind::Renames, [line]) => Ok(line.clone()),
            (Kind::Renames, _) => {
                let words: Vec<_> = words.iter().map(|word| quoted(word)).collect();
                Ok(words.join(" "))
            }
            (Kind::SavePoints | Kind::Address | Kind::Only(_), []) => Ok(String::new()),
            (_, []) => Err("at least one value"),
            _ => Ok(words.join(" ")),
        }
    }
}

/// Reads an integer as strictly as Redis does: no sign `+`, no leading zeros, no spaces, no `-0`.
fn decimal(text: &str) -> Result<i64, ValueError> {
    let digits = text.strip_prefix('-').unwrap_or(text);
    let canonical = match digits.as_bytes() {
        [b'0'] => text == "0",
        [b'1'..=b'9', rest @ ..] => rest.iter().all(u8::is_ascii_digit),
        _ => false,
    };
    if canonical {
        text.parse().map_err(|_| ValueError::NOT_AN_INTEGER)
    } else {
        Err(ValueError::NOT_AN_INTEGER)
    }
}

fn in_range(value: i128, min: i128, max: i128) -> Result<i128, ValueError> {
    if (min..=max).contains(&value) {
        Ok(value)
    } else {
        Err(ValueError::out_of_range(min, max))
    }
}

/// Reads a number of bytes: digits and one of Redis' units (`k` = 1000, `kb` = 1024, and so on). Unlike Redis,
/// an empty text and a number above 64 bits are refused rather than read as 0 and as the maximum.
pub(crate) fn parse_memory(text: &str) -> Option<u64> {
    let end = text
        .bytes()
        .position(|byte| !byte.is_ascii_digit())
        .unwrap_or(text.len());
    let (digits, unit) = text.split_at(end);
    let factor = match unit.to_ascii_lowercase().as_str() {
        "" | "b" => 1,
        "k" => 1000,
        "kb" => 1 << 10,
        "m" => 1_000_000,
        "mb" => 1 << 20,
        "g" => 1_000_000_000,
        "gb" => 1 << 30,
        _ => return None,
    };
    digits.parse::<u64>().ok()?.checked_mul(factor)
}

/// The shortest exact text of a number of bytes: `64mb`, `1gb`, `1000`.
pub(crate) fn memory_text(bytes: u64) -> String {
    for (shift, unit) in [(30, "gb"), (20, "mb"), (10, "kb")] {
        if bytes != 0 && bytes.trailing_zeros() >= shift {
            return format!("{}{unit}", bytes >> shift);
        }
    }
    bytes.to_string()
}
