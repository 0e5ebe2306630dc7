//! Format of a file of users (`aclfile`): a line for each, `user NAME RULE…` or `role NAME RULE…`. Lines with `#` in
//! front are comments.

use std::collections::BTreeMap;

use super::known::KnownCommands;
use super::principal::Principal;
use super::rule_error::RuleError;
use super::split::merge_selectors;
use super::user::User;

/// Users and roles in order of their [keys](Principal::key).
pub type Users = BTreeMap<Vec<u8>, User>;

/// Writes a file of users.
pub fn text<'u>(users: impl Iterator<Item = (&'u [u8], &'u User)>) -> Vec<u8> {
    let mut text = Vec::new();
    for (name, user) in users {
        text.extend_from_slice(&user.line(name));
        text.push(b'\n');
    }
    text
}

/// Parses a file of users. `path` is for error messages; `all_channels` is whether new users may access every
/// channel.
///
/// # Errors
/// Some lines are invalid: describes the errors of each without revealing passwords.
pub fn parse(
    known: &'static KnownCommands,
    path: &str,
    text: &[u8],
    all_channels: bool,
) -> Result<Users, String> {
    parse_all(known, &[(path, text)], all_channels)
}

/// Parses several texts, each after its name, as one file.
///
/// # Errors
/// As for [`parse`].
pub fn parse_all(
    known: &'static KnownCommands,
    texts: &[(&str, &[u8])],
    all_channels: bool,
) -> Result<Users, String> {
    let mut lines = Vec::new();
    for (path, text) in texts {
        for (index, line) in text.split(|&byte| byte == b'\n').enumerate() {
            let line = line.trim_ascii();
            if !line.is_empty() && !line.starts_with(b"#") {
                lines.push((format!("{path}:{}", index + 1), line));
            }
        }
    }
    // A user may stand before its roles.
    lines.sort_by_key(|(_, line)| !line.starts_with(b"role"));
    let mut users = Users::new();
    let mut errors = String::new();
    for (place, line) in lines {
        add(known, &mut users, line, &place, all_channels, &mut errors);
    }
    if errors.is_empty() {
        Ok(users)
    } else {
        Err(errors)
    }
}

/// Adds the user or role that a line describes, or its errors. Words end at spaces only, since a password may contain a
/// tab. If that results in errors, tabs are tried as separators, too.
fn add(
    known: &'static KnownCommands,
    users: &mut Users,
    line: &[u8],
    place: &str,
    all_channels: bool,
    errors: &mut String,
) {
    let read = |is_end: fn(&u8) -> bool| {
        let words: Vec<&[u8]> = line.split(is_end).collect();
        let mut wrong = String::new();
        let user = read(known, users, &words, place, all_channels, &mut wrong);
        (user, wrong)
    };
    let (mut user, mut wrong) = read(|&byte| byte == b' ');
    if !wrong.is_empty() && line.contains(&b'\t') {
        let other = read(|&byte| matches!(byte, b' ' | b'\t'));
        if other.1.is_empty() {
            (user, wrong) = other;
        }
    }
    *errors += &wrong;
    users.extend(user);
}

/// Parses the words of a line; returns the key and the rules.
fn read(
    known: &'static KnownCommands,
    users: &Users,
    words: &[&[u8]],
    place: &str,
    all_channels: bool,
    errors: &mut String,
) -> Option<(Vec<u8>, User)> {
    let (principal, rules) = heading(users, words, place)
        .inspect_err(|error| errors.push_str(error))
        .ok()?;
    let mut user = User::new(known, all_channels);
    let has_role = |name: &[u8]| users.contains_key(&Principal::Role(name).key());
    let apply = |rule: &[u8]| user.apply_for(principal, rule, all_channels, has_role);
    match merge_selectors(rules) {
        Ok(rules) => apply_all(apply, &rules, place, errors),
        Err(_) => *errors += &format!("{place}: Unmatched parenthesis in selector definition. "),
    }
    Some((principal.key(), user))
}

/// Returns the new user or role that a line begins with, and the other words.
fn heading<'w>(
    users: &Users,
    words: &'w [&'w [u8]],
    place: &str,
) -> Result<(Principal<'w>, &'w [&'w [u8]]), String> {
    let (principal, rules) = match words {
        [b"user", name, rules @ ..] => (Principal::User(name), rules),
        [b"role", name, rules @ ..] => (Principal::Role(name), rules),
        [b"role"] => return Err(format!("{place}: role line requires a role name. ")),
        _ => {
            return Err(format!(
                "{place} should start with user keyword followed by the username. "
            ));
        }
    };
    let shown = String::from_utf8_lossy(principal.name());
    match principal.name_error() {
        Some(error) if principal.is_role() => {
            Err(format!("{place}: invalid role name '{shown}': {error}. "))
        }
        Some(_) => Err(format!(
            "'{place}: username '{shown}' contains invalid characters. "
        )),
        None if users.contains_key(&principal.key()) => {
            let (kind, line) = (
                principal.kind(),
                place.rsplit(':').next().unwrap_or_default(),
            );
            Err(format!(
                "WARNING: Duplicate {kind} '{shown}' found on line {line}. "
            ))
        }
        None => Ok((principal, rules)),
    }
}

/// Applies all rules of a line. Every unknown command is reported by name, which is no secret. Of all other
/// errors, only the first is reported, without the rule.
fn apply_all(
    mut apply: impl FnMut(&[u8]) -> Result<(), RuleError>,
    rules: &[Vec<u8>],
    place: &str,
    errors: &mut String,
) {
    let mut has_failed = false;
    for rule in rules {
        let rule = rule.trim_ascii();
        match apply(rule) {
            Ok(()) => {}
            Err(error @ RuleError::Unknown) => {
                let rule = String::from_utf8_lossy(rule);
                *errors += &format!("{place}: Error in applying operation '{rule}': {error}. ");
            }
            Err(error) if !has_failed => {
                has_failed = true;
                *errors += &format!("{place}: {}. ", error.explain(rule));
            }
            Err(_) => {}
        }
    }
}
