//! Generates `coterie-ctl.md` from the `--help` of every subcommand.

use super::{assert_current, help};

/// Heading of the options that most commands share, which the page lists once.
const SHARED: &str = "Connection options:\n";

fn section(heading: &str, help: &str) -> String {
    let lines: Vec<_> = help.trim_end().lines().map(str::trim_end).collect();
    format!("\n## {heading}\n\n```text\n{}\n```\n", lines.join("\n"))
}

/// Returns the section of a command, or those of its subcommands.
fn sections(words: &[&str]) -> String {
    let help = help("coterie-ctl", words);
    if let Some((_, list)) = help.split_once("\nCommands:\n") {
        let lines = list.lines().map_while(|line| line.strip_prefix("  "));
        return lines
            .filter_map(|line| line.split(' ').next())
            .filter(|name| !["", "help"].contains(name))
            .map(|name| sections(&[words, &[name]].concat()))
            .collect();
    }
    let heading = words.join(" ");
    match help.split_once(SHARED) {
        Some((own, _)) => {
            section(&heading, own)
                + "\nIt also takes the [connection options](#connection-options).\n"
        }
        None => section(&heading, &help),
    }
}

#[test]
fn the_page_is_current() {
    let connecting = help("coterie-ctl", &["cluster", "nodes"]);
    let (_, shared) = connecting.split_once(SHARED).expect("the shared options");
    let overview = help("coterie-ctl", &[]);
    // The introduction has the exit codes in more detail.
    let (overview, _) = overview.split_once("Exit codes:").expect("exit codes");
    let page =
        section("Commands", overview) + &section("Connection options", shared) + &sections(&[]);
    assert_current("coterie-ctl.md", &page);
}
