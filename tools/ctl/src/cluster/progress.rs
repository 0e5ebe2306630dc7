//! Progress of long work: a bar on a terminal, lines elsewhere.

use std::io::{self, IsTerminal, Write};

/// Width of the bar in characters.
const WIDTH: usize = 40;

/// Progress display on the standard error.
pub struct Progress {
    /// What is counted, in the plural.
    unit: &'static str,
    is_terminal: bool,
    last: Option<(usize, usize)>,
}

impl Progress {
    /// Creates the display for a move of partitions.
    pub fn new() -> Progress {
        Progress::of("partitions")
    }

    /// Creates the display for work on other things.
    pub fn of(unit: &'static str) -> Progress {
        Progress {
            unit,
            is_terminal: io::stderr().is_terminal(),
            last: None,
        }
    }

    /// Shows that `done` of `total` are done, if that has changed.
    pub fn show(&mut self, done: usize, total: usize) {
        if self.last.replace((done, total)) == Some((done, total)) {
            return;
        }
        let text = format!("{} {done} of {total} {}", bar(done, total), self.unit);
        // Errors of this output do not matter.
        let _ = match self.is_terminal {
            true => write!(io::stderr(), "\r{text}"),
            false => writeln!(io::stderr(), "{text}"),
        };
    }

    /// Ends the line of the bar.
    pub fn end(&mut self) {
        if self.is_terminal && self.last.take().is_some() {
            eprintln!();
        }
    }
}

fn bar(done: usize, total: usize) -> String {
    let filled = (WIDTH * done.min(total))
        .checked_div(total)
        .unwrap_or(WIDTH);
    format!("[{}{}]", "#".repeat(filled), ".".repeat(WIDTH - filled))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bar_fills_up() {
        let filled = |done, total| bar(done, total).matches('#').count();
        assert_eq!([filled(0, 8), filled(1, 8), filled(8, 8)], [0, 5, 40]);
        assert_eq!([filled(0, 0), filled(9, 8)], [40, 40]);
        assert_eq!(bar(3, 8).len(), WIDTH + 2);
    }
}
