//! Log messages: sets up `tracing` from `loglevel`, `logfile` and `log-format`, with a level that can change at run
//! time.

use std::fs::{File, Metadata, OpenOptions};
use std::io::{self, IsTerminal as _, Write};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use coterie_base::lock::{Mutex, place};
use thiserror::Error;
use tracing::Subscriber;
use tracing_subscriber::filter::EnvFilter;
use tracing_subscriber::fmt::writer::BoxMakeWriter;
use tracing_subscriber::layer::{Layer as _, SubscriberExt as _};
use tracing_subscriber::registry::Registry;
use tracing_subscriber::reload;

use crate::log_targets::with_cluster_modules;
use crate::{Config, LogFormat, LogLevel};

/// Reason why logging can't be set up.
#[derive(Debug, Error)]
pub enum LoggingError {
    /// `logfile` can't be opened.
    #[error("can't open the log file {path}: {source}", path = path.display())]
    Open {
        /// The file.
        path: PathBuf,
        /// Error from the operating system.
        source: io::Error,
    },
    /// `COTERIE_LOG` is no filter.
    #[error("environment variable COTERIE_LOG: {0}")]
    Filter(#[from] tracing_subscriber::filter::ParseError),
    /// The process has a logger already.
    #[error("logging is set up already")]
    AlreadySet,
}

/// Changes the log level and reopens the log file at run time.
#[derive(Clone, Debug)]
pub struct LogControl {
    filter: reload::Handle<EnvFilter, Registry>,
    file: Option<LogFile>,
}

impl LogControl {
    /// Sets the log level. Replaces a filter from `COTERIE_LOG`, too. Does nothing when the logger is gone.
    pub fn set_level(&self, level: LogLevel) {
        // The only error is that the logger does not exist any more: then nothing logs.
        let _ = self.filter.reload(EnvFilter::new(directives(level)));
    }

    /// Reopens the log file, if there is one.
    pub fn reopen(&self) {
        if let Some(file) = &self.file {
            file.0.lock().reopen();
        }
    }
}

/// The log file. Each write first checks that the path still refers to the open file, and reopens it if not: logrotate,
/// as it is set up for Redis, moves the file without a signal.
#[derive(Clone, Debug)]
struct LogFile(Arc<Mutex<Opened, { place::LOG_FILE }>>);

#[derive(Debug)]
struct Opened {
    path: PathBuf,
    file: File,
    /// Device and inode number of the file.
    identity: (u64, u64),
}

fn identity(metadata: &Metadata) -> (u64, u64) {
    (metadata.dev(), metadata.ino())
}

impl LogFile {
    fn open(path: &Path) -> Result<LogFile, LoggingError> {
        if let Some(directory) = path.parent() {
            // The directory may be `dir`, which is created at the first start. If this fails, opening the file returns
            // the error.
            let _ = std::fs::create_dir_all(directory);
        }
        let opened = Opened::new(path).map_err(|source| LoggingError::Open {
            path: path.to_owned(),
            source,
        })?;
        Ok(LogFile(Arc::new(Mutex::new(opened))))
    }
}

impl Opened {
    fn new(path: &Path) -> io::Result<Opened> {
        let file = OpenOptions::new().create(true).append(true).open(path)?;
        Ok(Opened {
            path: path.to_owned(),
            identity: identity(&file.metadata()?),
            file,
        })
    }

    /// Reopens the file by its path. Keeps the old one if that fails.
    fn reopen(&mut self) {
        if let Ok(opened) = Opened::new(&self.path) {
            *self = opened;
        }
    }
}

impl Write for LogFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut opened = self.0.lock();
        let is_there = std::fs::metadata(&opened.path)
            .is_ok_and(|metadata| identity(&metadata) == opened.identity);
        if !is_there {
            opened.reopen();
        }
        opened.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Sets up the logger of the process.
///
/// # Errors
///
/// The log file can't be opened, `COTERIE_LOG` is no filter, or the process has a logger.
pub fn init(config: &Config) -> Result<LogControl, LoggingError> {
    let file = config.logfile.as_deref().map(LogFile::open).transpose()?;
    let (writer, colours) = match file.clone() {
        Some(file) => (BoxMakeWriter::new(move || file.clone()), false),
        None => (BoxMakeWriter::new(io::stdout), io::stdout().is_terminal()),
    };
    let (subscriber, mut control) = subscriber(config, writer, colours)?;
    control.file = file;
    tracing::subscriber::set_global_default(subscriber).map_err(|_| LoggingError::AlreadySet)?;
    Ok(control)
}

/// Checks that [`init`] could open the log file.
pub fn check_file(config: &Config) -> Result<(), LoggingError> {
    config
        .logfile
        .as_deref()
        .map(LogFile::open)
        .transpose()
        .map(drop)
}

/// Returns the filter that the process starts with.
pub fn filter(config: &Config) -> Result<EnvFilter, LoggingError> {
    Ok(match config.origin.log_filter.as_deref() {
        Some(filter) => EnvFilter::try_new(with_cluster_modules(filter))?,
        None => EnvFilter::new(directives(config.loglevel)),
    })
}

/// Creates a logger that writes to `writer`.
fn subscriber(
    config: &Config,
    writer: BoxMakeWriter,
    colours: bool,
) -> Result<(impl Subscriber + Send + Sync + use<>, LogControl), LoggingError> {
    let (filter, handle) = reload::Layer::new(filter(config)?);
    let lines = tracing_subscriber::fmt::layer()
        .with_writer(writer)
        // They would be printed to standard error, which panics if it is closed (as by the end of a terminal).
        .log_internal_errors(false);
    let lines = match config.log_format {
        LogFormat::Text => lines.with_ansi(colours).boxed(),
        LogFormat::Json => lines.json().boxed(),
    };
    let subscriber = Registry::default().with(filter).with(lines);
    let control = LogControl {
        filter: handle,
        file: None,
    };
    Ok((subscriber, control))
}

/// Returns the filter of a level: libraries log one level less than Coterie's own code. `openraft` logs an error for
/// every message that an unreachable node does not answer, so it is turned off at the normal levels, except for errors
/// of its storage; that a node is down is logged elsewhere. No level hides audit events, or a client could
/// cover its tracks.
fn directives(level: LogLevel) -> &'static str {
    match level {
        LogLevel::Debug => "debug,coterie=trace,coterie_protocol=trace",
        LogLevel::Verbose => "info,coterie=debug,coterie_protocol=debug",
        LogLevel::Notice => {
            "warn,openraft=off,openraft::storage=error,coterie=info,coterie_protocol=info"
        }
        LogLevel::Warning => {
            "error,openraft=off,openraft::storage=error,coterie=warn,coterie_protocol=warn,coterie::audit=info"
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{self, Write};
    use std::sync::{Arc, Mutex};

    use super::*;

    #[derive(Clone, Default)]
    struct Lines(Arc<Mutex<Vec<u8>>>);

    impl Write for Lines {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().unwrap().write(bytes)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    impl Lines {
        fn take(&self) -> String {
            String::from_utf8(std::mem::take(&mut *self.0.lock().unwrap())).unwrap()
        }
    }

    fn logged(config: &Config, scenario: impl FnOnce(&LogControl, &Lines)) {
        let lines = Lines::default();
        let writer = lines.clone();
        let writer = BoxMakeWriter::new(move || writer.clone());
        let (subscriber, control) = subscriber(config, writer, false).unwrap();
        tracing::subscriber::with_default(subscriber, || scenario(&control, &lines));
    }

    #[test]
    fn the_level_changes_at_run_time() {
        logged(&Config::default(), |control, lines| {
            tracing::info!("first");
            tracing::debug!("hidden");
            let text = lines.take();
            assert!(text.contains("first") && !text.contains("hidden"), "{text}");
            control.set_level(LogLevel::Warning);
            tracing::info!("hidden");
            tracing::warn!("second");
            let text = lines.take();
            assert!(
                text.contains("second") && !text.contains("hidden"),
                "{text}"
            );
            control.set_level(LogLevel::Debug);
            tracing::trace!("third");
            assert!(lines.take().contains("third"));
        });
    }

    #[test]
    fn json_lines_are_json() {
        let config = Config {
            log_format: LogFormat::Json,
            ..Config::default()
        };
        logged(&config, |_, lines| {
            tracing::warn!(port = 1, "listening");
            let text = lines.take();
            assert!(text.starts_with('{') && text.ends_with("}\n"), "{text}");
            assert!(text.contains(r#""message":"listening","port":1"#), "{text}");
        });
    }

    #[test]
    fn the_environment_overrides_the_level_at_start_only() {
        let mut config = Config::default();
        config.origin.log_filter = Some("off".into());
        logged(&config, |control, lines| {
            tracing::error!("hidden");
            assert_eq!(lines.take(), "");
            control.set_level(LogLevel::Notice);
            tracing::info!("shown");
            assert!(lines.take().contains("shown"));
        });
        config.origin.log_filter = Some("a=b=c".into());
        assert!(matches!(
            subscriber(&config, BoxMakeWriter::new(io::sink), false),
            Err(LoggingError::Filter(_))
        ));
    }

    #[test]
    fn a_log_file_is_appended_to_and_followed() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("log");
        let read = |name: &str| std::fs::read_to_string(directory.path().join(name)).unwrap();
        std::fs::write(&path, "before\n").unwrap();
        let mut file = LogFile::open(&path).unwrap();
        {
            // Messages are logged under locks, too.
            let lock = coterie_base::lock::Mutex::<_>::new(());
            let _held = lock.lock();
            file.write_all(b"after\n").unwrap();
        }
        assert_eq!(read("log"), "before\nafter\n");

        std::fs::rename(&path, directory.path().join("log.1")).unwrap();
        file.write_all(b"rotated\n").unwrap();
        assert_eq!(
            (&*read("log.1"), &*read("log")),
            ("before\nafter\n", "rotated\n")
        );

        // If no new file can be opened, the old one gets the lines.
        std::fs::rename(&path, directory.path().join("log.2")).unwrap();
        std::fs::create_dir(&path).unwrap();
        file.write_all(b"kept\n").unwrap();
        assert_eq!(read("log.2"), "rotated\nkept\n");

        // A missing directory is made; one below a file can't be.
        assert!(LogFile::open(&directory.path().join("new/log")).is_ok());
        assert!(matches!(
            LogFile::open(&directory.path().join("log.1/log")),
            Err(LoggingError::Open { .. })
        ));
    }
}
