//! Common parts of the commands that report: their options, exit codes, JSON, and text that is safe to print.

use std::fmt::Write as _;
use std::io::{self, Write};
use std::process::ExitCode;

use clap::Args;
use serde_json::Value;

use crate::client::Target;

/// Exit code when part of the data can't be read or written.
pub const FAILING: u8 = 2;
/// Exit code when something needs attention, or a report is incomplete.
pub const IMPAIRED: u8 = 3;

/// Options of a command that reports on a cluster.
#[derive(Args)]
pub struct Question {
    #[command(flatten)]
    pub target: Target,
    /// Print one JSON object, for programs
    #[arg(long)]
    pub json: bool,
}

/// Writes a report as one line of JSON.
pub fn write_json(output: &mut dyn Write, report: &Value) -> io::Result<()> {
    writeln!(output, "{report}")
}

/// Returns the exit code of a report that may lack a part.
pub fn exit_code(is_complete: bool) -> ExitCode {
    match is_complete {
        true => ExitCode::SUCCESS,
        false => IMPAIRED.into(),
    }
}

/// Returns any bytes as text that a terminal only shows, escaped as `redis-cli` reads them between double quotes.
pub fn escaped(bytes: &[u8]) -> String {
    let mut text = String::new();
    let hexadecimal = |text: &mut String, bytes: &[u8]| {
        for byte in bytes {
            // Writing to a string can't fail.
            let _ = write!(text, "\\x{byte:02x}");
        }
    };
    for chunk in bytes.utf8_chunks() {
        for letter in chunk.valid().chars() {
            match letter {
                '\\' | '"' => text.extend(['\\', letter]),
                _ if steers(letter) => {
                    hexadecimal(&mut text, letter.encode_utf8(&mut [0; 4]).as_bytes());
                }
                _ => text.push(letter),
            }
        }
        hexadecimal(&mut text, chunk.invalid());
    }
    text
}

/// Whether a character steers a terminal, breaks a line, is invisible, or turns the direction of text.
fn steers(letter: char) -> bool {
    letter.is_control()
        || matches!(letter, '\u{61c}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}')
        || matches!(letter, '\u{2060}'..='\u{2069}' | '\u{feff}')
}

/// Returns a number of bytes for people.
pub fn size(bytes: u64) -> String {
    let units = [("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];
    match units.into_iter().find(|(_, unit)| bytes >= *unit) {
        Some((name, unit)) => format!("{:.1} {name}", bytes as f64 / unit as f64),
        None => format!("{bytes} B"),
    }
}
