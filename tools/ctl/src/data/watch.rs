//! `watch`: prints committed changes, and resumes at another node when one fails.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};

use clap::Args;
use coterie_protocol::watch::{Event, Field, NOW, Page, Value};
use rustix::event::{Nsecs, PollFd, PollFlags, Timespec, poll};
use serde::Serialize;

use super::{Common, DataError};
use crate::Error;
use crate::output::escaped;

/// Bounds of the pause between two looks at a pipe, which does not tell when it is empty.
const FIRST_PAUSE_NS: Nsecs = 100_000;
const LONGEST_PAUSE_NS: Nsecs = 100_000_000;

#[derive(Args)]
pub struct Arguments {
    /// Watch only this key [default: the whole database]
    #[arg(id = "name", value_name = "KEY")]
    key: Option<OsString>,
    /// Watch only keys that begin with this
    #[arg(long, conflicts_with = "name")]
    prefix: Option<OsString>,
    /// Where to begin: now, snapshot, or a cursor
    #[arg(long, value_name = "CURSOR", default_value = NOW, allow_hyphen_values = true)]
    from: String,
    /// Keep the cursor in this file, and begin there if the file exists; it advances once a pipe's reader has taken the events
    #[arg(long, value_name = "FILE")]
    cursor_file: Option<PathBuf>,
    /// Exit as soon as no change is left to print
    #[arg(long)]
    once: bool,
    /// Print each event as one line of JSON; the first one, and the last of each page, have a cursor to resume from
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    common: Common,
}

/// An event in JSON.
#[derive(Serialize)]
struct Line<'a> {
    #[serde(flatten)]
    event: &'a Event,
    /// A reader that has handled this line misses nothing if it resumes from here.
    #[serde(skip_serializing_if = "Option::is_none")]
    cursor: Option<&'a str>,
}

impl Arguments {
    pub fn run(mut self, output: &mut dyn Write) -> Result<(), Error> {
        let (options, mut cursor) = (self.options()?, self.first_cursor()?);
        self.common.nodes.discover_members();
        // A quiet node must answer before it is taken for dead.
        let block_ms = self
            .common
            .nodes
            .timeout
            .as_millis()
            .div_ceil(3)
            .to_string();
        let mut is_first = true;
        loop {
            let mut words: Vec<&[u8]> = vec![b"COTERIE.WATCH", cursor.as_bytes()];
            words.extend(options.iter().map(Vec::as_slice));
            // Until it has a cursor, a retry at another node would skip changes.
            if !self.once && !cursor.eq_ignore_ascii_case(NOW) {
                words.extend([b"BLOCK".as_slice(), block_ms.as_bytes()]);
            }
            let reply = self.common.nodes.read(&words).inspect_err(|error| {
                if matches!(error, DataError::Unavailable(_)) && cursor != self.from {
                    eprintln!("coterie-ctl: to resume, use --from {cursor}");
                }
            })?;
            let page = Page::from_frame(&reply).ok_or(DataError::Unexpected)?;
            let first = (is_first && !cursor.eq_ignore_ascii_case(NOW)).then_some(cursor.as_str());
            self.write(&page, first, output)?;
            is_first &= page.events.is_empty();
            // Printing comes first, so that an interruption repeats events instead of losing them.
            output.flush()?;
            if let Some(path) = &self.cursor_file
                && (page.cursor != cursor || !path.exists())
            {
                if !page.events.is_empty() {
                    await_delivery()?;
                }
                save(path, &page.cursor)
                    .map_err(|error| DataError::CursorFile(path.clone(), error))?;
            }
            if self.once && page.events.is_empty() {
                return Ok(());
            }
            cursor = page.cursor;
        }
    }

    /// Prints a page. `first` is the cursor before it, if the reader has none yet.
    fn write(
        &self,
        page: &Page,
        mut first: Option<&str>,
        output: &mut dyn Write,
    ) -> io::Result<()> {
        for (index, event) in page.events.iter().enumerate() {
            let last = (index + 1 == page.events.len()).then_some(page.cursor.as_str());
            let cursor = last.or(first.take());
            match self.json {
                true => serde_json::to_writer(&mut *output, &Line { event, cursor })?,
                false => write_text(output, event)?,
            }
            writeln!(output)?;
        }
        Ok(())
    }

    fn options(&self) -> Result<Vec<Vec<u8>>, DataError> {
        let mut words = Vec::new();
        for (name, value) in [("KEY", &self.key), ("PREFIX", &self.prefix)] {
            if let Some(value) = value {
                words.extend([name.as_bytes().to_vec(), self.common.bytes(value)?]);
            }
        }
        Ok(words)
    }

    fn first_cursor(&self) -> Result<String, DataError> {
        let Some(path) = &self.cursor_file else {
            return Ok(self.from.clone());
        };
        match std::fs::read_to_string(path) {
            Ok(text) => Ok(text.trim().to_owned()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(self.from.clone()),
            Err(error) => Err(DataError::CursorFile(path.clone(), error)),
        }
    }
}

/// Waits until what was printed can't be lost on its way: a file is synced, and the reader of a pipe has emptied it.
fn await_delivery() -> io::Result<()> {
    let output = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    let kind = output.metadata()?.file_type();
    if kind.is_file() {
        return output.sync_data();
    }
    let (mut pause, mut is_closed) = (
        Timespec {
            tv_sec: 0,
            tv_nsec: FIRST_PAUSE_NS,
        },
        false,
    );
    while kind.is_fifo() && rustix::io::ioctl_fionread(&output)? > 0 {
        if is_closed {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        // Only the end of the reader ends this early.
        is_closed = poll(
            &mut [PollFd::new(&output, PollFlags::empty())],
            Some(&pause),
        )? > 0;
        pause.tv_nsec = (2 * pause.tv_nsec).min(LONGEST_PAUSE_NS);
    }
    Ok(())
}

/// Replaces the file atomically.
fn save(path: &Path, cursor: &str) -> io::Result<()> {
    let temporary = path.with_added_extension("new");
    let mut file = File::create(&temporary)?;
    writeln!(file, "{cursor}")?;
    file.sync_data()?;
    std::fs::rename(temporary, path)
}

fn write_text(output: &mut dyn Write, event: &Event) -> io::Result<()> {
    write!(output, "{}", event.kind().name())?;
    let is_of_slots = event.number(Field::LastSlot).is_some();
    let quoted = |bytes: &Vec<u8>| format!("\"{}\"", escaped(bytes));
    for (field, value) in event.fields() {
        let text = match value {
            _ if *field == Field::Time || *field == Field::Slot && !is_of_slots => continue,
            Value::Bytes(bytes) => quoted(bytes),
            Value::Number(number) => number.to_string(),
            Value::Pairs(pairs) => Vec::from_iter(pairs.iter().map(quoted)).join(","),
        };
        write!(output, " {}={text}", field.name())?;
    }
    Ok(())
}
