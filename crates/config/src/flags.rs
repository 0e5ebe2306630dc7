//! Settings from the command line, as `redis-server` takes them: `--name value…` for every parameter.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

use coterie_base::text::split_quoted;

use crate::error::{ConfigError, Place};
use crate::example;
use crate::loading::Loading;
use crate::parameter::{Assignment, lookup, unknown_error, without_value};

/// Result of reading the command line.
#[derive(Debug)]
pub(crate) enum Parsed {
    Run(Flags),
    /// Print this text and exit.
    Print(String),
}

/// Settings from the command line.
#[derive(Debug, Default)]
pub(crate) struct Flags {
    pub file: Option<PathBuf>,
    /// Whether the standard input contains settings, too.
    pub reads_input: bool,
    steps: Vec<Step>,
}

/// One flag.
#[derive(Debug)]
enum Step {
    Set(Assignment),
    Include(String),
}

impl Flags {
    /// Applies the flags in their order; for a setting with one value, the last flag wins.
    pub(crate) fn apply(self, loading: &mut Loading) -> Result<(), ConfigError> {
        ConfigError::of_all(self.steps.into_iter().map(|step| match step {
            Step::Set(assignment) => loading.add(assignment),
            Step::Include(path) => loading.include(&path, Place::Flag("include".to_owned())),
        }))
    }
}

/// Reads the arguments after the program's name. Values follow their flag up to the next argument that starts with
/// `--`; `--name=value` takes any value. A first argument that is no flag is the path of the configuration file. `-` as
/// the first or last argument is the standard input.
pub(crate) fn parse(args: impl IntoIterator<Item = OsString>) -> Result<Parsed, ConfigError> {
    let mut args = args.into_iter().peekable();
    let mut flags = Flags::default();
    if let Some(file) = args.next_if(|arg| !arg.as_encoded_bytes().starts_with(b"-")) {
        // A setting without its dashes would be shown with its value, as a file that can't be read.
        let word = file.to_string_lossy();
        if let (name, true) = without_value(&word)
            && lookup(name).is_some()
            && word[name.len()..].starts_with([':', '=', ' '])
            && !Path::new(&file).exists()
        {
            return Err(ConfigError::UnexpectedArgument(format!("{name}…")));
        }
        flags.file = Some(PathBuf::from(file));
    } else if args.next_if(|arg| arg == "-").is_some() {
        flags.reads_input = true;
    }
    while let Some(arg) = args.next() {
        let arg = text(arg, |arg| format!("argument {}", shown(&arg)))?;
        match arg.as_str() {
            "--help" | "-h" => return Ok(Parsed::Print(example::help())),
            "--version" | "-v" | "-V" => return Ok(Parsed::Print(example::version())),
            "--print-default-config" => return Ok(Parsed::Print(example::text())),
            "-" if args.peek().is_none() => {
                flags.reads_input = true;
                break;
            }
            _ => {}
        }
        let Some(flag) = arg.strip_prefix("--").filter(|flag| !flag.is_empty()) else {
            return Err(ConfigError::UnexpectedArgument(shown(&arg)));
        };
        let (name, mut values) = taken_apart(flag);
        let takes_more = values.is_empty();
        while takes_more && let Some(value) = args.next_if(|arg| is_value(&name, &values, arg)) {
            let is_last = args.peek().is_none() && !values.is_empty();
            if value == "-" && is_last {
                flags.reads_input = true;
            } else {
                values.push(text(value, |_| format!("the value of flag --{name}"))?);
            }
        }
        flags.add(name, values)?;
    }
    Ok(Parsed::Run(flags))
}

/// Returns what an error may show of an argument that is no flag. It may be a password, or the rest of one.
fn shown(arg: &str) -> String {
    match without_value(arg) {
        (name, false)
            if name.starts_with('-') && (name.len() <= 2 || lookup(&name[1..]).is_some()) =>
        {
            name.to_owned()
        }
        _ => "…".to_owned(),
    }
}

fn text(arg: OsString, what: impl Fn(String) -> String) -> Result<String, ConfigError> {
    let wrong = |arg: OsString| ConfigError::NotText(what(arg.display().to_string()));
    arg.into_string().map_err(wrong)
}

/// Splits an argument into the name of a flag and its values, if it contains them: `--name=value`, `"--name value…"`.
fn taken_apart(flag: &str) -> (String, Vec<String>) {
    let end = flag.find(['=', ' ', '\t']).unwrap_or(flag.len());
    let (name, rest) = flag.split_at(end);
    let values = match rest.strip_prefix('=') {
        Some(value) => vec![value.to_owned()],
        None => split_quoted(rest.as_bytes())
            .unwrap_or_default()
            .into_iter()
            .map(|word| String::from_utf8_lossy(&word).into_owned())
            .collect(),
    };
    (name.to_owned(), values)
}

/// Whether an argument is a value of this flag rather than the next flag. A value may start with a single dash: `-::1`,
/// `-1`. It may start with two if the flag still needs a value, such as a password, and they are not followed by the
/// name of a setting.
fn is_value(name: &str, values: &[String], arg: &OsStr) -> bool {
    let Some(flag) = arg.as_encoded_bytes().strip_prefix(b"--") else {
        return arg != "-h" && arg != "-v" && arg != "-V";
    };
    let flag = String::from_utf8_lossy(flag);
    let (flag, _) = taken_apart(&flag);
    let is_own = [
        "",
        "help",
        "version",
        "config",
        "include",
        "print-default-config",
    ];
    let needs_one = lookup(name).is_some_and(|entry| entry.parameter.kind.is_word());
    values.is_empty() && needs_one && !is_own.contains(&flag.as_str()) && lookup(&flag).is_none()
}

impl Flags {
    fn add(&mut self, name: String, values: Vec<String>) -> Result<(), ConfigError> {
        let wrong = |expected| ConfigError::FlagValues {
            name: name.clone(),
            expected,
        };
        if name == "config" {
            let [path] = <[String; 1]>::try_from(values)
                .map_err(|_| wrong("one value, the path of a file"))?;
            self.file = Some(PathBuf::from(path));
            return Ok(());
        }
        if name == "include" {
            let files = values.into_iter().map(Step::Include);
            self.steps.extend(files);
            return Ok(());
        }
        let place = Place::Flag(name.clone());
        let Some(entry) = lookup(&name) else {
            return Err(unknown_error(place, &name, str::to_owned));
        };
        let text = entry.parameter.kind.joined(&values).map_err(wrong)?;
        self.steps
            .push(Step::Set(Assignment { entry, text, place }));
        Ok(())
    }
}
