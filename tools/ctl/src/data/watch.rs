//! `watch`: prints committed changes, and resumes at another node when one fails.

use std::ffi::OsString;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use coterie_protocol::watch::{Event, Field, NOW, Page, Value};

use super::{Common, DataError};
use crate::Error;
use crate::output::escaped;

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
    /// Keep the cursor in this file, and begin there if the file exists
    #[arg(long, value_name = "FILE")]
    cursor_file: Option<PathBuf>,
    /// Exit as soon as no change is left to print
    #[arg(long)]
    once: bool,
    /// Print each event as one line of JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    common: Common,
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
            for event in &page.events {
                match self.json {
                    true => serde_json::to_writer(&mut *output, event).map_err(io::Error::from)?,
                    false => write_text(output, event)?,
                }
                writeln!(output)?;
            }
            // Printing comes first, so that an interruption repeats events instead of losing them.
            output.flush()?;
            if let Some(path) = &self.cursor_file
                && (page.cursor != cursor || !path.exists())
            {
                save(path, &page.cursor)
                    .map_err(|error| DataError::CursorFile(path.clone(), error))?;
            }
            if self.once && page.events.is_empty() {
                return Ok(());
            }
            cursor = page.cursor;
        }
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

/// Replaces the file atomically.
fn save(path: &Path, cursor: &str) -> io::Result<()> {
    let temporary = path.with_added_extension("new");
    let mut file = std::fs::File::create(&temporary)?;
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
            _ => continue,
        };
        write!(output, " {}={text}", field.name())?;
    }
    Ok(())
}
