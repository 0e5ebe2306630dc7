//! Errors in a configuration, with messages for operators.

use std::borrow::Cow;
use std::fmt;
use std::path::PathBuf;

use thiserror::Error;

/// Reason why a value was refused, in Redis' own words where Redis has the same check.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{0}")]
pub struct ValueError(Cow<'static, str>);

impl ValueError {
    pub(crate) const IMMUTABLE: Self = Self::fixed("can't set immutable config");
    pub(crate) const EPHEMERAL: Self =
        Self::fixed("an ephemeral server keeps no data; start it with 'ephemeral no'");
    pub(crate) const DUPLICATE: Self = Self::fixed("duplicate parameter");
    pub(crate) const NOT_AN_INTEGER: Self =
        Self::fixed("argument couldn't be parsed into an integer");
    pub(crate) const NOT_POWER_OF_TWO: Self = Self::fixed("argument must be a power of two");
    pub(crate) const NOT_MEMORY: Self = Self::fixed("argument must be a memory value");
    pub(crate) const NOT_MEMORY_OR_PERCENT: Self =
        Self::fixed("argument must be a memory or percent value");
    pub(crate) const PERCENT_RANGE: Self =
        Self::fixed("percentage argument must be less or equal to 100");
    pub(crate) const NOT_OCTAL: Self =
        Self::fixed("argument couldn't be parsed as an octal number");
    pub(crate) const OCTAL_RANGE: Self =
        Self::fixed("argument must be between 0 and 777 inclusive");
    pub(crate) const NOT_BOOL: Self = Self::fixed("argument must be 'yes' or 'no'");
    pub(crate) const NOT_TEXT: Self = Self::fixed("argument must be valid UTF-8 text");
    pub(crate) const NOT_A_VERSION: Self =
        Self::fixed("argument must be three numbers up to 255, as in 7.4.0");
    pub(crate) const NOT_AN_IP: Self = Self::fixed("argument must be an IP address");
    pub(crate) const NOT_A_HOSTNAME: Self = Self::fixed(
        "Hostnames may only contain alphanumeric characters, hyphens or dots, and are shorter than 256",
    );
    pub(crate) const NOT_ENDPOINTS: Self =
        Self::fixed("argument must be a list of HOST:PORT, as in 192.0.2.1:6379");
    pub(crate) const NOT_AN_ADDRESS: Self =
        Self::fixed("argument must be a host and a port, as in 192.0.2.1 6379, or 'no one'");
    pub(crate) const NOT_A_QUORUM: Self =
        Self::fixed("argument must be 'majority', 'all' or a number from 1 to 255");
    pub(crate) const NOT_EVENT_CLASSES: Self =
        Self::fixed("Invalid event class character. Use 'Ag$lshzxeKEtmdnocaSTIV'.");
    pub(crate) const PERCENTILES: Self =
        Self::fixed("Invalid latency-tracking-info-percentiles parameters");
    pub(crate) const PERCENTILE_RANGE: Self =
        Self::fixed("latency-tracking-info-percentiles parameters should sit between [0.0,100.0]");
    pub(crate) const LIMIT_COUNT: Self =
        Self::fixed("Wrong number of arguments in buffer limit configuration.");
    pub(crate) const LIMIT_CLASS: Self =
        Self::fixed("Invalid client class specified in buffer limit configuration.");
    pub(crate) const LIMIT_VALUE: Self =
        Self::fixed("Error in hard, soft or soft_seconds setting in buffer limit configuration.");
    pub(crate) const SAVE_POINTS: Self = Self::fixed("Invalid save parameters");
    pub(crate) const SAVE_OR_NOT: Self =
        Self::fixed("shutdown options SAVE and NOSAVE can't be used simultaneously");
    pub(crate) const RENAMED: Self = Self::fixed(
        "commands can't be renamed: disable one (rename-command FLUSHALL \"\"), or deny it with ACL rules (user, \
         aclfile: -flushall)",
    );
    pub(crate) const OTHER_MODULE: Self = Self::fixed(
        "modules can't be loaded. JSON, search, time series and sketches are built in; functions (FUNCTION LOAD) and \
         scripts run inside the server",
    );
    pub(crate) const MODULE_ARGUMENTS: Self = Self::fixed(
        "this module is built in, but its arguments would be lost: give them as settings, such as 'bf-error-rate'",
    );
    pub(crate) const NOT_A_STRING: Self = Self::fixed("argument must be a string, in quotes");
    pub(crate) const TOML_MODE: Self =
        Self::fixed("a file mode is written as a string (\"700\") or as an octal number (0o700)");
    pub(crate) const TOML_SHAPE: Self = Self::fixed("argument can't be a table, a date or nested");
    pub(crate) const TOML_LIST: Self = Self::fixed("argument can't be a list");

    pub(crate) const fn fixed(text: &'static str) -> Self {
        Self(Cow::Borrowed(text))
    }

    pub(crate) fn not_of_kind(kind: &crate::kind::Kind) -> Self {
        Self(format!("argument must be {}", kind.accepted()).into())
    }

    pub(crate) fn out_of_range(min: i128, max: i128) -> Self {
        Self(format!("argument must be between {min} and {max} inclusive").into())
    }

    pub(crate) fn not_one_of<'a>(words: impl Iterator<Item = &'a str>) -> Self {
        let words: Vec<&str> = words.collect();
        Self(
            format!(
                "argument(s) must be one of the following: {}",
                words.join(", ")
            )
            .into(),
        )
    }
}

/// Error of `CONFIG SET`. Displayed as the error reply without its leading `ERR `.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum SetError {
    /// No parameter has this name (in the caller's spelling).
    #[error("Unknown option or number of arguments for CONFIG SET - '{0}'")]
    Unknown(String),
    /// The parameter can't take this value, or can't be set now.
    #[error("CONFIG SET failed (possibly related to argument '{name}') - {reason}")]
    Failed {
        /// The name in the caller's spelling.
        name: String,
        /// Description of the problem.
        reason: ValueError,
    },
}

impl SetError {
    pub(crate) fn unknown(name: &[u8]) -> Self {
        Self::Unknown(printable(name))
    }

    pub(crate) fn failed(name: &[u8], reason: ValueError) -> Self {
        Self::Failed {
            name: printable(name),
            reason,
        }
    }
}

/// Returns the caller's bytes as one line of text: an error reply must not contain a line break.
fn printable(name: &[u8]) -> String {
    String::from_utf8_lossy(name).replace(['\r', '\n'], " ")
}

/// Place of a setting in its source, for error messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Place {
    /// In a file; line and column count from 1, columns in characters.
    File {
        /// The file's path as it was given.
        path: PathBuf,
        /// The line, from 1.
        line: usize,
        /// The column, from 1.
        column: usize,
    },
    /// In this environment variable.
    Environment(String),
    /// In this flag, without its dashes.
    Flag(String),
}

impl fmt::Display for Place {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Place::File { path, line, column } => {
                write!(formatter, "{}:{line}:{column}", path.display())
            }
            Place::Environment(name) => write!(formatter, "environment variable {name}"),
            Place::Flag(name) => write!(formatter, "flag --{name}"),
        }
    }
}

/// Why the settings could not be loaded.
#[derive(Debug, Error)]
pub enum ConfigError {
    /// The file can't be read.
    #[error("can't read the configuration file {path}: {source}", path = path.display())]
    Read {
        /// The file's path as it was given.
        path: PathBuf,
        /// Error from the operating system.
        source: std::io::Error,
    },
    /// The file is larger than any configuration could be.
    #[error("the configuration file {path} has more than {limit} bytes", path = path.display())]
    TooLarge {
        /// The file's path as it was given.
        path: PathBuf,
        /// The largest size in bytes.
        limit: u64,
    },
    /// The file is not valid as TOML, YAML or a redis.conf.
    #[error("{place}: {message}")]
    Syntax {
        /// Place of the error.
        place: Place,
        /// Description of the problem.
        message: String,
    },
    /// No parameter has this name.
    #[error("{place}: unknown setting '{name}'{hint}")]
    Unknown {
        /// Place of the error.
        place: Place,
        /// The unknown name.
        name: String,
        /// ` (did you mean 'x'?)`, or empty.
        hint: String,
    },
    /// The parameter can't have this value. Values are not repeated here, as they may be secret.
    #[error("{place}: {name}: {reason} (accepted: {accepted}){hint}")]
    Value {
        /// Place of the error.
        place: Place,
        /// The parameter.
        name: &'static str,
        /// Description of the problem.
        reason: ValueError,
        /// Description of the accepted values.
        accepted: String,
        /// A likely cause, or empty.
        hint: &'static str,
    },
    /// One source sets a parameter under two names.
    #[error("{place}: '{first}' and '{second}' are the same setting: give only one")]
    Twice {
        /// Place of the second name.
        place: Place,
        /// The first name.
        first: &'static str,
        /// The second name.
        second: &'static str,
    },
    /// A flag or environment variable is no UTF-8 text.
    #[error("{0} is not UTF-8 text")]
    NotText(String),
    /// An argument that is neither a flag nor a flag's value.
    #[error("unexpected argument '{0}': flags are written --name value (see --help)")]
    UnexpectedArgument(String),
    /// A flag without its value, or with too many.
    #[error("flag --{name} takes {expected}")]
    FlagValues {
        /// The flag, without its dashes.
        name: String,
        /// Description of the expected number of values.
        expected: &'static str,
    },
    /// Several of the other errors, one in each line.
    #[error("{}", Vec::from_iter(.0.iter().map(ToString::to_string)).join("\n"))]
    Several(Vec<ConfigError>),
}

impl ConfigError {
    /// Number of errors after which no more are looked for.
    const REPORTED_MAX: usize = 50;

    /// Takes all steps, so that one run reports everything that needs a change.
    pub(crate) fn of_all(steps: impl IntoIterator<Item = Result<(), Self>>) -> Result<(), Self> {
        let flattened = |error| match error {
            Self::Several(errors) => errors,
            error => vec![error],
        };
        let errors = steps.into_iter().filter_map(Result::err);
        let mut errors = Vec::from_iter(errors.flat_map(flattened).take(Self::REPORTED_MAX));
        match errors.len() {
            0 => Ok(()),
            1 => Err(errors.remove(0)),
            _ => Err(Self::Several(errors)),
        }
    }
}

/// Why `CONFIG REWRITE` failed.
#[derive(Debug, Error)]
pub enum RewriteError {
    /// The server was started without a file; the text is Redis' own.
    #[error("The server is running without a config file")]
    NoFile,
    /// The file can't be read or written.
    #[error("Rewriting config file: {0}")]
    Io(#[from] std::io::Error),
    /// The file was changed since the start and can't be understood any more.
    #[error("Rewriting config file: {0}")]
    Unreadable(#[from] ConfigError),
    /// The new text would not read back as the current settings, for example because the file now ends in a table.
    #[error("Rewriting config file: its structure was changed, '{0}' can't be written into it")]
    Structure(&'static str),
}
