//! Rows of the parameter table, and finding parameters by name.

use std::sync::LazyLock;

use crate::error::{ConfigError, Place, ValueError};
use crate::inert::{self, ELSEWHERE, INERT, LATEST, LOAD_MODULE, MODULES, NEWER, REMOVED};
use crate::kind::Kind;
use crate::source::Source;
use crate::table::{CLUSTER_ENABLED, Config, PARAMETERS, TESTS};
use crate::{substitutes, suggest};

/// When a parameter can be changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// Only by restarting with another value.
    AtStart,
    /// As `AtStart`, but `CONFIG SET` accepts the value in force, as it did when that was the only one.
    Settled,
    /// At any time, by `CONFIG SET`.
    Live,
    /// As `Live`, and in a cluster for all nodes at once.
    ClusterWide,
}

/// A second name of a parameter.
#[derive(Debug)]
pub(crate) struct Alias {
    pub name: &'static str,
    /// Values that are spelled differently under this name: (spelling here, spelling of the parameter).
    pub spellings: &'static [(&'static str, &'static str)],
}

/// One row of the table.
#[derive(Debug)]
pub(crate) struct Parameter {
    pub name: &'static str,
    pub group: &'static str,
    /// One or several lines, each with a leading space.
    pub doc: &'static str,
    pub default: &'static str,
    pub kind: Kind,
    pub change: Change,
    pub secret: bool,
    pub aliases: &'static [Alias],
    /// Returns the text of the value, as `CONFIG GET` shows it.
    pub get: fn(&Config) -> String,
    /// Reads the value from a text; leaves the configuration as it was on an error.
    pub set: fn(&mut Config, &str) -> Result<(), ValueError>,
}

impl Parameter {
    /// Whether it is documented: it has an effect, and not only for tests.
    pub(crate) fn is_documented(&self) -> bool {
        ![inert::GROUP, TESTS].contains(&self.group)
    }

    /// Returns the documentation as one line.
    pub(crate) fn summary(&self) -> String {
        let lines: Vec<&str> = self.doc.lines().map(str::trim).collect();
        lines.join(" ").trim().to_owned()
    }
}

/// A parameter under one of its names.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NamedParameter {
    pub parameter: &'static Parameter,
    alias: Option<&'static Alias>,
}

impl NamedParameter {
    pub(crate) fn name(&self) -> &'static str {
        self.alias.map_or(self.parameter.name, |alias| alias.name)
    }

    /// Whether `CONFIG GET` and `CONFIG SET` know the parameter.
    pub(crate) fn is_shown(&self) -> bool {
        let kind = self.parameter.kind;
        !kind.is_lines() && ![Kind::Obsolete, Kind::Only(&[])].contains(&kind)
    }

    fn spellings(&self) -> &'static [(&'static str, &'static str)] {
        self.alias.map_or(&[], |alias| alias.spellings)
    }

    /// Returns the value in this name's spelling.
    pub(crate) fn get(&self, config: &Config) -> String {
        self.spelled((self.parameter.get)(config))
    }

    fn spelled(&self, value: String) -> String {
        let known = self.spellings().iter().find(|(_, theirs)| *theirs == value);
        known.map_or(value, |(ours, _)| (*ours).to_owned())
    }

    /// Describes the accepted values.
    pub(crate) fn accepted(&self) -> String {
        match self.parameter.kind {
            Kind::Keyword(_) => format!("one of {}", self.words().join(", ")),
            kind => kind.accepted(),
        }
    }

    /// Returns the words of a keyword parameter in this name's spelling.
    fn words(&self) -> Vec<String> {
        let Kind::Keyword(words) = self.parameter.kind else {
            return Vec::new();
        };
        words
            .iter()
            .map(|word| self.spelled((*word).to_owned()))
            .collect()
    }

    /// Sets the value from a text in this name's spelling. It counts as a file's unless the caller notes another source.
    pub(crate) fn assign(&self, config: &mut Config, text: &str) -> Result<(), ValueError> {
        let mut text = text;
        if !self.spellings().is_empty() {
            let words = self.words();
            if !words.iter().any(|word| word.eq_ignore_ascii_case(text)) {
                return Err(ValueError::not_one_of(words.iter().map(String::as_str)));
            }
            let mut spellings = self.spellings().iter();
            if let Some((_, theirs)) = spellings.find(|(ours, _)| ours.eq_ignore_ascii_case(text)) {
                text = theirs;
            }
        }
        let name = self.parameter.name;
        let substitute = substitutes::find(name, text);
        (self.parameter.set)(config, substitute.map_or(text, |it| it.2))?;
        match substitute {
            Some(substitute) => config.inert.substitutes.insert(name, substitute),
            None => config.inert.substitutes.remove(name),
        };
        config.origin.stated.insert(name, Source::File);
        if name == CLUSTER_ENABLED {
            config.origin.disables_cluster = !config.cluster_enabled;
        }
        Ok(())
    }

    /// Sets the value from a client's bytes.
    pub(crate) fn assign_bytes(&self, config: &mut Config, value: &[u8]) -> Result<(), ValueError> {
        match str::from_utf8(value) {
            Ok(text) => self.assign(config, text),
            Err(_) if self.parameter.kind.is_text() => Err(ValueError::NOT_TEXT),
            // A replacement character is part of no valid value of the other kinds.
            Err(_) => self.assign(config, &String::from_utf8_lossy(value)),
        }
    }
}

/// Returns all parameters, in the order of the table.
pub(crate) fn all() -> impl Iterator<Item = &'static Parameter> {
    PARAMETERS
        .iter()
        .chain(INERT)
        .chain(NEWER)
        .chain(LATEST)
        .chain(MODULES)
        .chain(REMOVED)
        .chain(ELSEWHERE)
        .chain([&LOAD_MODULE])
}

/// Returns all parameters under all their names, aliases included.
pub(crate) fn entries() -> impl Iterator<Item = NamedParameter> {
    all().flat_map(|parameter| {
        let aliases = parameter.aliases.iter().map(Some);
        std::iter::once(None)
            .chain(aliases)
            .map(move |alias| NamedParameter { parameter, alias })
    })
}

/// Finds the parameter with this name or alias; case doesn't matter.
pub(crate) fn lookup(name: &str) -> Option<NamedParameter> {
    // Commands of arrays and time series look their settings up with each call.
    static BY_LENGTH: LazyLock<Vec<NamedParameter>> = LazyLock::new(|| {
        let mut sorted = Vec::from_iter(entries());
        sorted.sort_by_key(|entry| entry.name().len());
        sorted
    });
    let first = BY_LENGTH.partition_point(|entry| entry.name().len() < name.len());
    (BY_LENGTH[first..].iter().copied()).find(|entry| entry.name().eq_ignore_ascii_case(name))
}

/// A value that one source gives to a parameter.
#[derive(Debug)]
pub(crate) struct Assignment {
    pub entry: NamedParameter,
    pub text: String,
    pub place: Place,
}

impl Assignment {
    /// Sets the value.
    pub(crate) fn apply(&self, config: &mut Config) -> Result<(), ConfigError> {
        self.entry
            .assign(config, &self.text)
            .map_err(|reason| value_error(self.entry, self.place.clone(), reason))?;
        let name = self.entry.parameter.name;
        config.origin.stated.insert(name, Source::of(&self.place));
        Ok(())
    }
}

/// Returns the error for a value that was refused.
pub(crate) fn value_error(entry: NamedParameter, place: Place, reason: ValueError) -> ConfigError {
    ConfigError::Value {
        place,
        name: entry.name(),
        reason,
        accepted: entry.accepted(),
        hint: "",
    }
}

/// Returns the error for an unknown name; `spell` turns a parameter's name into this source's form.
pub(crate) fn unknown_error(
    place: Place,
    name: &str,
    spell: impl Fn(&str) -> String,
) -> ConfigError {
    let (name, is_cut) = without_value(name);
    let hint = match suggest::nearest(name, entries().map(|entry| spell(entry.name()))) {
        Some(known) if is_cut && known == name => " (put a space before its value)".to_owned(),
        Some(known) => format!(" (did you mean '{known}'?)"),
        None => String::new(),
    };
    let name = format!("{name}{}", if is_cut { "…" } else { "" });
    ConfigError::Unknown {
        place: match place {
            Place::Flag(_) => Place::Flag(name.clone()),
            other => other,
        },
        name,
        hint,
    }
}

/// Returns a word up to where a value may begin that a typo has joined to it, and whether there is more. Errors must not show
/// that part, which may be a password.
pub(crate) fn without_value(word: &str) -> (&str, bool) {
    let end = word.find(|it: char| !it.is_ascii_alphanumeric() && !matches!(it, '-' | '_'));
    let name = &word[..end.unwrap_or(word.len())];
    let start = name.len() - name.trim_start_matches('-').len();
    let secrets = entries().filter(|it| it.parameter.secret);
    let begins = |secret: &&str| {
        name[start..]
            .get(..secret.len())
            .is_some_and(|it| it.eq_ignore_ascii_case(secret))
    };
    let secret = secrets
        .map(|it| it.name())
        .filter(begins)
        .max_by_key(|it| it.len());
    // A misspelt setting can begin in the same way.
    let is_misspelt = || {
        suggest::nearest(&name[start..], entries().map(|it| it.name().to_owned()))
            .is_some_and(|it| Some(it.as_str()) != secret)
    };
    let name = secret
        .filter(|_| !is_misspelt())
        .map_or(name, |it| &name[..start + it.len()]);
    (name, name.len() < word.len())
}
