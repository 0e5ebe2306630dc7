//! Accepts what people type by habit, options before the command and `redis://` URLs, by rewriting it for the parser.

use std::ffi::OsString;

use clap::{Arg, Command};
use percent_encoding::percent_decode_str;
use url::Url;

const DEFAULT_PORT: u16 = 6379;

/// Why a URL is refused. It is never repeated, because it may have a password.
#[derive(Debug, thiserror::Error)]
pub enum UrlError {
    #[error(
        "expected a URL such as redis://USER:PASSWORD@HOST:PORT/DATABASE, without a query. Write special characters of a \
         password as %XX"
    )]
    Malformed,
    #[error("the URLs in --address differ in more than their hosts and ports")]
    Mixed,
}

/// Returns the arguments after the program's name as the parser takes them. `default_address` is `COTERIE_CTL_ADDRESS`.
pub fn rewrite(
    root: &Command,
    words: Vec<OsString>,
    default_address: Option<String>,
) -> Result<Vec<OsString>, UrlError> {
    let (command, mut path, rest) = find_command(root, words);
    let Some(address) = option(command, "address") else {
        path.extend(rest);
        return Ok(path);
    };
    let (mut rest, mut others, mut given) = (rest.into_iter(), Vec::new(), Vec::new());
    while let Some(word) = rest.next() {
        match spelling(address, &word) {
            Some(Spelling::Joined(value)) if is_url(&value) => given.push(value),
            Some(Spelling::Alone)
                if let Some(value) = rest
                    .as_slice()
                    .first()
                    .and_then(|it| it.to_str())
                    .filter(|it| is_url(it)) =>
            {
                given.push(value.to_owned());
                rest.next();
            }
            _ if word == "--" => others.extend([word].into_iter().chain(rest.by_ref())),
            _ => others.push(word),
        }
    }
    let is_given = |name| {
        let mut options = others.iter().take_while(|it| *it != "--");
        option(command, name).is_some_and(|arg| options.any(|word| spelling(arg, word).is_some()))
    };
    if given.is_empty() && !is_given("address") {
        given.extend(default_address.filter(|it| is_url(it)));
    }
    let restores_all =
        command.get_name() == "restore" && !is_given("only-key") && !is_given("only-prefix");
    for (name, word) in given
        .iter()
        .map(|it| options_of(it))
        .collect::<Result<Vec<_>, _>>()?
        .concat()
    {
        // Commands about a whole cluster have no database.
        let applies = option(command, name).is_some() && !(restores_all && name == "database");
        if name == "address" || applies && !is_given(name) {
            path.push(word.into());
        }
    }
    path.extend(others);
    Ok(path)
}

/// Returns the command that the words name, these names, and all other words.
fn find_command(root: &Command, words: Vec<OsString>) -> (&Command, Vec<OsString>, Vec<OsString>) {
    // It has the options that most commands share.
    let shared = root
        .find_subcommand("get")
        .into_iter()
        .chain(root.find_subcommand("doctor"));
    let shared = Vec::from_iter(
        shared
            .flat_map(Command::get_arguments)
            .filter(|it| !it.is_positional()),
    );
    let (mut command, mut path, mut early) = (root, Vec::new(), Vec::new());
    let mut words = words.into_iter().peekable();
    while let Some(word) = words.peek() {
        let option = shared
            .iter()
            .find_map(|arg| Some((arg, spelling(arg, word)?)));
        if let Some(named) = command.find_subcommand(word) {
            command = named;
            path.extend(words.next());
        } else if let Some((arg, spelling)) =
            option.filter(|_| command.is_subcommand_required_set())
        {
            let has_value = arg.get_action().takes_values() && matches!(spelling, Spelling::Alone);
            early.extend(words.by_ref().take(1 + usize::from(has_value)));
        } else {
            break;
        }
    }
    // Without a command, the parser should complain about that first.
    let rest = match command.is_subcommand_required_set() {
        true => words.collect(),
        false => early.into_iter().chain(words).collect(),
    };
    (command, path, rest)
}

fn option<'c>(command: &'c Command, name: &str) -> Option<&'c Arg> {
    command
        .get_arguments()
        .find(|it| it.get_long() == Some(name))
}

/// How a word names an option.
enum Spelling {
    Alone,
    /// With its value, as in `--name=value`.
    Joined(String),
}

fn spelling(option: &Arg, word: &OsString) -> Option<Spelling> {
    let word = word.to_str()?;
    let long = option
        .get_long()
        .and_then(|name| word.strip_prefix("--")?.strip_prefix(name));
    let long = long.filter(|rest| rest.is_empty() || rest.starts_with('='));
    let short = || word.strip_prefix('-')?.strip_prefix(option.get_short()?);
    Some(match long.or_else(short)? {
        "" => Spelling::Alone,
        value => Spelling::Joined(value.strip_prefix('=').unwrap_or(value).to_owned()),
    })
}

fn is_url(text: &str) -> bool {
    let scheme = text
        .split_once("://")
        .map(|(scheme, _)| scheme.to_ascii_lowercase());
    matches!(
        scheme.as_deref(),
        Some("redis" | "rediss" | "valkey" | "valkeys")
    )
}

/// Returns the options that URLs stand for, each with its name. Commas separate the URLs of several nodes.
fn options_of(urls: &str) -> Result<Vec<(&'static str, String)>, UrlError> {
    let commas = urls
        .match_indices(',')
        .filter(|(at, _)| is_url(urls[at + 1..].trim_start()));
    let (mut addresses, mut options, mut start) = (Vec::new(), None, 0);
    for end in commas.map(|(at, _)| at).chain([urls.len()]) {
        let (address, own) = parse(&urls[start..end]).ok_or(UrlError::Malformed)?;
        if *options.get_or_insert(own.clone()) != own {
            return Err(UrlError::Mixed);
        }
        addresses.push(address);
        start = end + 1;
    }
    let address = ("address", format!("--address={}", addresses.join(",")));
    Ok([address]
        .into_iter()
        .chain(options.into_iter().flatten())
        .collect())
}

/// Returns the address of a URL, and its other options.
pub fn parse(text: &str) -> Option<(String, Vec<(&'static str, String)>)> {
    let url = Url::parse(text)
        .ok()
        .filter(|it| is_url(text.trim()) && it.query().is_none() && it.fragment().is_none())?;
    let decoded = |text| percent_decode_str(text).decode_utf8().ok();
    let mut options = Vec::new();
    let mut add = |name, value: &str| {
        if !value.is_empty() {
            options.push((name, format!("--{name}={value}")));
        }
    };
    match url.password() {
        Some(password) => {
            add("user", &decoded(url.username())?);
            add("password", &decoded(password)?);
        }
        // As in redis-cli, a single word is the password.
        None => add("password", &decoded(url.username())?),
    }
    match url.path().trim_start_matches('/') {
        "" => {}
        database => add("database", &database.parse::<u16>().ok()?.to_string()),
    }
    if matches!(url.scheme(), "rediss" | "valkeys") {
        options.push(("tls", "--tls".to_owned()));
    }
    let address = format!("{}:{}", url.host_str()?, url.port().unwrap_or(DEFAULT_PORT));
    Some((address, options))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    fn rewritten(line: &str, default_address: Option<&str>) -> String {
        let words = line.split(' ').map(OsString::from).collect();
        match rewrite(
            &crate::Arguments::command(),
            words,
            default_address.map(str::to_owned),
        ) {
            Ok(words) => words.join(" ".as_ref()).into_string().unwrap(),
            Err(error) => format!("{error:?}"),
        }
    }

    #[test]
    fn habits_are_rewritten_and_all_else_stays() {
        for (typed, expected) in [
            (
                "-a h:1 --tls cluster --json status",
                "cluster status -a h:1 --tls --json",
            ),
            ("--password cluster doctor", "doctor --password cluster"),
            ("-n 2 get a", "get -n 2 a"),
            ("-a redis://h doctor", "doctor --address=h:6379"),
            (
                "get k --address=rediss://u:p%40ss@[::1]:7/3",
                "get --address=[::1]:7 --user=u --password=p@ss --database=3 --tls k",
            ),
            (
                "doctor -a redis://:a@h/3 --password b",
                "doctor --address=h:6379 --password b",
            ),
            (
                "get k -a redis://a,b@h:1,redis://a,b@i:2",
                "get --address=h:1,i:2 --password=a,b k",
            ),
            ("get k -a redis://a@h:1,redis://i:2", "Mixed"),
            ("doctor -a redis://:a/b@h", "Malformed"),
            ("doctor -a redis://h?db=1", "Malformed"),
            ("set k -- -a redis://h", "set k -- -a redis://h"),
            ("set k redis://h", "set k redis://h"),
            ("restore b -a redis://h/3", "restore --address=h:6379 b"),
            (
                "restore b -a redis://h/3 --only-key k",
                "restore --address=h:6379 --database=3 b --only-key k",
            ),
            ("backup -a h:1 list", "backup -a h:1 list"),
        ] {
            assert_eq!(rewritten(typed, None), expected, "{typed}");
        }
        let default = Some("redis://:a@h");
        assert_eq!(
            rewritten("doctor", default),
            "doctor --address=h:6379 --password=a"
        );
        assert_eq!(rewritten("doctor -a i:1", default), "doctor -a i:1");
    }
}
