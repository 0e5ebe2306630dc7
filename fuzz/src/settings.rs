//! Targets for files that operators write: redis.conf, TOML and ACL files.

use std::fs;
use std::path::Path;

use coterie::config::{Config, Loaded};
use coterie_commands::known_commands;
use coterie_config::acl::file::{self, Users};

use crate::{Target, paragraphs, scratch};

/// A redis.conf or a TOML file.
pub const CONFIG: Target = Target {
    name: "config",
    run: config,
    seeds: || {
        let mut seeds = paragraphs(include_str!("../seeds/config.txt"));
        seeds.push(
            "\u{feff}port 1\r\n"
                .encode_utf16()
                .flat_map(u16::to_le_bytes)
                .collect(),
        );
        seeds.push("\u{feff}# café\nport = 1\n".into());
        seeds
    },
};

/// A file of users.
pub const ACL: Target = Target {
    name: "acl",
    run: acl,
    seeds: || paragraphs(include_str!("../seeds/acl.txt")),
};

fn load(path: &Path) -> Result<Box<Config>, String> {
    match Config::load(["--config".into(), path.into()], []).map_err(|error| error.to_string())? {
        Loaded::Run(config) => Ok(config),
        Loaded::Print(_) => unreachable!("no flag asks for it"),
    }
}

/// Whether a file may name others, in any encoding or with escaped letters. Those would be files of the machine.
fn may_include(input: &[u8]) -> bool {
    let letters = input.iter().filter(|byte| byte.is_ascii_alphanumeric());
    let letters: String = letters
        .map(|byte| char::from(byte.to_ascii_lowercase()))
        .collect();
    ["include", "x4", "x5", "x6", "x7"]
        .iter()
        .any(|part| letters.contains(part))
}

fn config(input: &[u8]) -> bool {
    if may_include(input) {
        return false;
    }
    let directory = scratch();
    let path = directory.path().join("settings");
    fs::write(&path, input).unwrap();
    let Ok(config) = load(&path) else {
        return false;
    };
    let config = config.set(&[(b"maxmemory", b"12345678")]).unwrap();
    let check = || assert_eq!(load(&path).unwrap().changed(&config), [""; 0]);
    config.rewrite().unwrap();
    check();
    // Into an empty file, every value has to be written. A rewrite may refuse one, but not change it.
    fs::write(&path, "").unwrap();
    if config.rewrite().is_ok() {
        check();
    }
    true
}

fn acl(input: &[u8]) -> bool {
    let parse = |text: &[u8]| file::parse(known_commands(), "users", text, false);
    let text = |users: &Users| file::text(users.iter().map(|(name, user)| (&name[..], user)));
    let Ok(users) = parse(input) else {
        return false;
    };
    let saved = text(&users);
    let loaded = parse(&saved).unwrap_or_else(|error| panic!("{}: {error}", saved.escape_ascii()));
    assert_eq!(
        text(&loaded).escape_ascii().to_string(),
        saved.escape_ascii().to_string()
    );
    true
}
