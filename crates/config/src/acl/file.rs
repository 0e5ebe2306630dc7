//! Format of a file of users (`aclfile`): a line for each, `user NAME RULE…`. Lines with `#` in front are comments.

use std::collections::BTreeMap;

use super::known::KnownCommands;
use super::rule_error::RuleError;
use super::split::{has_spaces, merge_selectors};
use super::user::User;

/// Users in order of their names.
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
    let mut users = Users::new();
    let mut errors = String::new();
    for (index, line) in text.split(|&byte| byte == b'\n').enumerate() {
        let line = line.trim_ascii();
        if line.is_empty() || line.starts_with(b"#") {
            continue;
        }
        let place = format!("{path}:{}", index + 1);
        add(known, &mut users, line, &place, all_channels, &mut errors);
    }
    if errors.is_empty() {
        Ok(users)
    } else {
        Err(errors)
    }
}

/// Adds the user that a line describes, or its errors. Words end at spaces only, since a password may contain a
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

/// Parses the words of a line; returns the name and the user.
fn read(
    known: &'static KnownCommands,
    users: &Users,
    words: &[&[u8]],
    place: &str,
    all_channels: bool,
    errors: &mut String,
) -> Option<(Vec<u8>, User)> {
    let [b"user", name, rules @ ..] = words else {
        *errors += &format!("{place} should start with user keyword followed by the username. ");
        return None;
    };
    let shown = String::from_utf8_lossy(name);
    if has_spaces(name) {
        *errors += &format!("'{place}: username '{shown}' contains invalid characters. ");
        return None;
    }
    if users.contains_key(*name) {
        let line = place.rsplit(':').next().unwrap_or_default();
        *errors += &format!("WARNING: Duplicate user '{shown}' found on line {line}. ");
        return None;
    }
    let mut user = User::new(known, all_channels);
    match merge_selectors(rules) {
        Ok(rules) => apply_all(&mut user, &rules, place, all_channels, errors),
        Err(_) => *errors += &format!("{place}: Unmatched parenthesis in selector definition. "),
    }
    Some((name.to_vec(), user))
}

/// Applies all rules of a line. Every unknown command is reported by name, which is no secret. Of all other
/// errors, only the first is reported, without the rule.
fn apply_all(
    user: &mut User,
    rules: &[Vec<u8>],
    place: &str,
    all_channels: bool,
    errors: &mut String,
) {
    let mut has_failed = false;
    for rule in rules {
        let rule = rule.trim_ascii();
        match user.apply(rule, all_channels) {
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
