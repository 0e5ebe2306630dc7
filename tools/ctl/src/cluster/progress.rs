//! Progress of long work, with an estimate of the time left: a bar on a terminal, lines elsewhere.

use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant};

/// Width of the bar in characters. With the text it fits 80 columns: a line that wraps can't be overwritten.
const WIDTH: usize = 32;
/// Erases what a longer text has left on the line.
const CLEAR_REST: &str = "\x1b[K";

/// Progress display on the standard error.
pub struct Progress {
    /// The things that are counted, in the plural.
    unit: &'static str,
    is_terminal: bool,
    began: Instant,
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
            began: Instant::now(),
            last: None,
        }
    }

    /// Shows that `done` of `total` are done, if that has changed.
    pub fn show(&mut self, done: usize, total: usize) {
        if self.last.replace((done, total)) == Some((done, total)) {
            return;
        }
        let mut text = format!("{} {done} of {total} {}", bar(done, total), self.unit);
        if let Some(left) = estimate(self.began.elapsed(), done, total) {
            text += &format!(", about {left} left");
        }
        // Errors of this output do not matter.
        let _ = match self.is_terminal {
            true => write!(io::stderr(), "\r{text}{CLEAR_REST}"),
            false => writeln!(io::stderr(), "{text}"),
        };
    }

    /// Like [`Progress::show`], for work in many quick steps: a log gets a line only for each tenth.
    pub fn show_steps(&mut self, done: usize, total: usize) {
        let tenth = |done: usize| (done * 10).checked_div(total);
        if self.is_terminal || self.last.is_none_or(|(last, _)| tenth(last) != tenth(done)) {
            self.show(done, total);
        }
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

/// Returns the time that the rest takes at the pace so far; `None` before the first step and after the last.
fn estimate(elapsed: Duration, done: usize, total: usize) -> Option<String> {
    let rest = total.checked_sub(done).filter(|rest| *rest > 0)?;
    let milliseconds = (elapsed.as_millis() * rest as u128).checked_div(done as u128)?;
    Some(match milliseconds.div_ceil(1000) {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7200 => format!("{} min", seconds.div_ceil(60)),
        seconds => format!("{} h", seconds.div_ceil(3600)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bar_fills_up() {
        let filled = |done, total| bar(done, total).matches('#').count();
        assert_eq!([filled(0, 8), filled(1, 8), filled(8, 8)], [0, 4, 32]);
        assert_eq!([filled(0, 0), filled(9, 8)], [32, 32]);
        assert_eq!(bar(3, 8).len(), WIDTH + 2);
    }

    #[test]
    fn the_rest_takes_as_long_as_the_steps_so_far() {
        let left = |done, total| estimate(Duration::from_secs(10), done, total);
        assert_eq!(left(2, 8).as_deref(), Some("30 s"));
        assert_eq!(left(1, 256).as_deref(), Some("43 min"));
        assert_eq!(left(1, 1081).as_deref(), Some("3 h"));
        assert_eq!([left(0, 8), left(8, 8), left(9, 8)], [None, None, None]);
    }
}
