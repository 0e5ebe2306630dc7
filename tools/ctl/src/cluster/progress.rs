//! Progress of long work, with an estimate of the time left: a bar on a terminal, lines elsewhere.

use std::io::{self, Write};
use std::time::{Duration, Instant};

use indicatif::{HumanDuration, ProgressBar, ProgressDrawTarget, ProgressStyle};

use crate::output::size;

/// Interval at which the bytes so far are shown during a long step.
const BYTES_EVERY: Duration = Duration::from_secs(2);

/// Progress display on the standard error.
pub struct Progress {
    /// The things that are counted, in the plural.
    unit: &'static str,
    /// Without a terminal the bar is hidden, and only estimates the time left.
    bar: ProgressBar,
    last: Option<(usize, usize)>,
    /// The last step, shown or not.
    step: (usize, usize),
    /// The bytes processed in it, and when they were last shown.
    bytes: (u64, Instant),
}

impl Progress {
    /// Creates the display for a move of partitions.
    pub fn new() -> Progress {
        Progress::of("partitions")
    }

    /// Creates the display for work on other things.
    pub fn of(unit: &'static str) -> Progress {
        let style = ProgressStyle::with_template("[{bar:24}] {msg}").expect("a valid template");
        Progress {
            unit,
            bar: ProgressBar::hidden().with_style(style.progress_chars("#.")),
            last: None,
            step: (0, 0),
            bytes: (0, Instant::now()),
        }
    }

    /// Shows that `done` of `total` are done, if that has changed.
    pub fn show(&mut self, done: usize, total: usize) {
        let last = self.last.replace((done, total));
        if last == self.last {
            return;
        }
        self.bar.update(|state| {
            state.set_len(total as u64);
            state.set_pos(done as u64);
        });
        if last.is_none() {
            self.bar.set_draw_target(ProgressDrawTarget::stderr());
        }
        let mut text = format!("{done} of {total} {}", self.unit);
        // The estimate is zero until there is a rate.
        let left = self.bar.eta();
        if (1..total).contains(&done) && !left.is_zero() {
            let left = left.max(Duration::from_secs(1));
            text += &format!(", about {:#} left", HumanDuration(left));
        }
        self.print(text);
    }

    /// Counts bytes that were processed since [`Progress::show_steps`], and shows them if the step takes long.
    pub fn add_bytes(&mut self, bytes: usize) {
        self.bytes.0 += bytes as u64;
        if self.bytes.1.elapsed() >= BYTES_EVERY {
            self.bytes.1 = Instant::now();
            let ((done, total), bytes) = (self.step, size(self.bytes.0));
            self.print(format!(
                "{done} of {total} {}, {bytes} processed for the next",
                self.unit
            ));
        }
    }

    fn print(&self, text: String) {
        if self.bar.is_hidden() {
            // Errors of this output do not matter.
            let _ = writeln!(io::stderr(), "{text}");
        }
        self.bar.set_message(text);
    }

    /// Like [`Progress::show`], for work in many quick steps: a log gets a line only for each tenth.
    pub fn show_steps(&mut self, done: usize, total: usize) {
        if self.step != (done, total) {
            (self.step, self.bytes) = ((done, total), (0, Instant::now()));
        }
        let tenth = |done: usize| (done * 10).checked_div(total);
        if !self.bar.is_hidden() || self.last.is_none_or(|(last, _)| tenth(last) != tenth(done)) {
            self.show(done, total);
        }
    }

    /// Ends the line of the bar. Further progress begins a new one.
    pub fn end(&mut self) {
        if !self.bar.is_hidden() {
            self.bar.force_draw();
            self.bar.set_draw_target(ProgressDrawTarget::hidden());
            self.last = None;
            eprintln!();
        }
    }
}
