//! Settings in YAML.

use proptest::prelude::*;

use super::*;
use crate::file::Form;

const FILE: &str = "\
---
# Grüße
bind:
  - 127.0.0.1
  - '::1'
# In seconds.
timeout: 5 # short
masterauth:
zone: 'a' # rack
sentinel-master-name: [a, b] # two
requirepass: 0123
user: |
  alice on nopass
protected-mode: false
appendfsync: no
unixsocketperm: 0o700
";

fn rewritten(config: &Config, old: &str) -> Result<String, RewriteError> {
    yaml_file::rewritten(config, Path::new("coterie.yaml"), old)
}

#[test]
fn yaml_means_the_same_as_a_redis_conf() {
    let expected = from_file(
        "bind 127.0.0.1 ::1\ntimeout 5\nzone a\nsentinel-master-name a b\nrequirepass 0123\nuser alice on nopass\n\
         protected-mode no\nappendfsync no\nunixsocketperm 700",
    )
    .unwrap();
    let windows = format!("\u{feff}{}", FILE.replace('\n', "\r\n"));
    for text in [FILE, &FILE[4..], &windows] {
        assert_eq!(from_file(text).unwrap().changed(&expected), [""; 0]);
    }
    assert_eq!(from_file("{\"port\": 1}").unwrap().port, 1);
    assert_eq!(from_file("---\n"), Ok(Config::default()));
}

#[test]
fn the_file_s_name_decides_what_a_lone_colon_means() {
    let form = |name: &str| Form::of(Path::new(name), "bind :\n  - 127.0.0.1\n");
    assert!(matches!(form("coterie.yml"), Form::Yaml));
    assert!(matches!(form("redis.conf"), Form::RedisConf));
}

#[test]
fn the_manual_s_example_loads() {
    let page = include_str!("../../../../docs/reference/configuration.md");
    let example = page.split("```").find_map(|it| it.strip_prefix("yaml"));
    assert_eq!(from_file(example.unwrap()).unwrap().maxmemory, 2 << 30);
}

#[test]
fn errors_name_the_line_and_the_cause() {
    for (line, cause) in [
        ("maxmemroy: 1", "maxmemory"),
        ("port: 2", "port"),
        ("timeout: soon", "integer"),
        ("timeout: [1]", "list"),
        ("bind: [[a]]", "nested"),
        ("bind: {a: b}", "nested"),
        ("requirepass: &secret", "quotes"),
        ("requirepass: !secret", "quotes"),
        ("zone: a: b", "not allowed"),
    ] {
        let error = from_file(format!("port: 1\n{line}\n")).unwrap_err();
        assert!(error.contains(":2:") && error.contains(cause), "{error}");
    }
}

#[test]
fn a_rewrite_keeps_comments_and_unchanged_values() {
    let mut config = from_file(FILE).unwrap();
    assert_eq!(rewritten(&config, FILE).unwrap(), FILE);
    (config.bind, config.timeout, config.hz) = (vec!["*".into()], 7, 20);
    (config.zone, config.masterauth) = ("b # c".into(), Secret::new("null"));
    (config.user, config.sentinel_master_name) = (vec![], vec!["c".into()]);
    let expected = FILE
        .replace("\n  - 127.0.0.1\n  - '::1'", r#" ["*"]"#)
        .replace(": 5", ": 7")
        .replace("masterauth:", r#"masterauth: "null""#)
        .replace("'a'", r#""b # c""#)
        .replace("[a, b]", r#"["c"]"#)
        .replace("|\n  alice on nopass", "[]");
    assert_eq!(
        rewritten(&config, FILE).unwrap(),
        expected + "# Written by CONFIG REWRITE\nhz: 20\n"
    );
}

#[test]
fn integers_and_escapes_are_those_of_the_core_schema() {
    for number in ["0x10", "0o20", "+16", "016"] {
        assert_eq!(from_file(format!("timeout: {number}")).unwrap().timeout, 16);
    }
    let text = r#"{"zone": "\\ud83c\ud83c\udfe0", "masteruser": "\uD83C\uDFE0\"", "hz": 5}"#;
    let mut config = from_file(text).unwrap();
    assert_eq!((&*config.zone, &*config.masteruser), ("\\ud83c🏠", "🏠\""));
    (config.zone, config.hz) = ("a".into(), 6);
    assert_eq!(
        rewritten(&config, text).unwrap(),
        r#"{zone: "a", "masteruser": "\uD83C\uDFE0\"", hz: 6}"#
    );
    assert!(
        from_file(r#"zone: "\ud83c""#)
            .unwrap_err()
            .contains("escape")
    );
}

#[test]
fn a_rewrite_adds_to_the_same_document() {
    let config = from_file("timeout: 5\nhz: 20").unwrap();
    let new = rewritten(&config, "---\ntimeout: 5\n...\n").unwrap();
    assert_eq!(
        new,
        "---\ntimeout: 5\n# Written by CONFIG REWRITE\nhz: 20\n...\n"
    );
    assert_eq!(
        rewritten(&config, "{timeout: 5}\n").unwrap(),
        "{hz: 20, timeout: 5}\n"
    );
}

#[test]
fn control_characters_that_a_rewrite_leaves_unescaped_are_read() {
    let config = from_file("masterauth: \"a\u{7f}\u{80}\"").unwrap();
    assert_eq!(config.masterauth, Secret::new("a\u{7f}\u{80}"));
    assert!(rewritten(&config, "").unwrap().contains("a\u{7f}\u{80}"));
}

proptest! {
    #[test]
    fn fuzz_a_rewritten_file_reads_back(value in "[-0-9a-c.'\"\\[\\],{}:?&*!|>~#é\r\n ]{0,12}", zone in "\\PC{0,8}") {
        let config = Config { zone, ..Config::default() };
        for old in [format!("zone: {value}"), format!("hz: 1\nbind: {value}\nport: 1")] {
            if let Ok(new) = rewritten(&config, &old) {
                prop_assert_eq!(from_file(new).unwrap().changed(&config), [""; 0]);
            }
        }
    }
}
