//! The file `FORMAT`, which identifies a data directory and keeps out programs that would misread it.

use std::path::Path;

use coterie_base::clock::Clock;
use coterie_base::cluster_version::ClusterVersion;

use super::directory::{FORMAT_NAME, read_text, replace};
use super::error::OpenError;
use super::files::Files;
use super::{FORMAT_VERSION, LogOffset};

const TITLE: &str = "coterie log";
const UNTIMED_NAME: &str = "UNTIMED";
const LAST_UNTIMED_FORMAT: u32 = 8;

/// The contents of `FORMAT`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Format {
    /// The oldest version that opens the directory.
    pub version: ClusterVersion,
    /// The version that created the directory. Those before 0.1.12 do not record that, so the last of them to open it counts.
    pub created: ClusterVersion,
    pub(crate) log_id: u128,
}

impl Format {
    /// Returns the format of a directory whose node may yet join a cluster with an unfinished upgrade.
    pub(crate) fn new(log_id: u128, created: ClusterVersion) -> Format {
        Format {
            version: ClusterVersion::OLDEST_WRITTEN,
            created,
            log_id,
        }
    }

    /// Reads the file; `None` if there is none.
    pub fn read(directory: &Path) -> Result<Option<Format>, OpenError> {
        let path = directory.join(FORMAT_NAME);
        let Some(text) = read_text(&path).map_err(OpenError::io("reading", &path))? else {
            return Ok(None);
        };
        let damaged = |reason: &str| OpenError::NotALog {
            path: path.clone(),
            reason: reason.to_owned(),
        };
        let mut lines = text.lines();
        let mut field = |name: &str| lines.next()?.strip_prefix(name);
        if field(TITLE) != Some("") {
            return Err(damaged("is not the FORMAT file of a log"));
        }
        let version = field("version ").and_then(|it| it.parse().ok());
        if let Some(found) = version.filter(|it| *it > FORMAT_VERSION) {
            return Err(OpenError::NewerFormat {
                found,
                supported: FORMAT_VERSION,
                path,
            });
        }
        let version = version.and_then(ClusterVersion::of_format);
        let version = version.ok_or_else(|| damaged("has no format version"))?;
        let log_id = field("id ").and_then(|id| u128::from_str_radix(id, 16).ok());
        let log_id = log_id.ok_or_else(|| damaged("has no log id"))?;
        let created = field("created ").and_then(|it| ClusterVersion::of_format(it.parse().ok()?));
        Ok(Some(Format {
            version,
            created: created.unwrap_or(version),
            log_id,
        }))
    }

    pub(crate) fn write(self, files: &dyn Files, directory: &Path) -> Result<(), OpenError> {
        let (version, id, created) = (self.version.format(), self.log_id, self.created.format());
        let text = format!("{TITLE}\nversion {version}\nid {id:032x}\ncreated {created}\n");
        replace(files, directory, FORMAT_NAME, &text)
    }

    /// Keeps programs before a version out from now on.
    pub(crate) fn raise(
        &mut self,
        files: &dyn Files,
        directory: &Path,
        version: ClusterVersion,
    ) -> Result<(), OpenError> {
        if self.version < version {
            Format { version, ..*self }.write(files, directory)?;
            self.version = version;
        }
        Ok(())
    }

    /// Raises the format as a start does, as far as that is possible without knowing where the log ends: see [`note_untimed`].
    pub(crate) fn raise_unopened(
        mut self,
        files: &dyn Files,
        directory: &Path,
    ) -> Result<(), OpenError> {
        let limit = ClusterVersion::of_format(LAST_UNTIMED_FORMAT).filter(|_| self.is_untimed());
        self.raise(
            files,
            directory,
            limit.unwrap_or(ClusterVersion::OLDEST_WRITTEN),
        )
    }

    fn is_untimed(self) -> bool {
        self.version.format() <= LAST_UNTIMED_FORMAT
    }
}

/// Notes where the log ends, if its format is from before changes stated their time. `FORMAT` must be raised afterwards.
pub(crate) fn note_untimed(
    files: &dyn Files,
    directory: &Path,
    end: LogOffset,
) -> Result<(), OpenError> {
    match Format::read(directory)? {
        Some(format) if format.is_untimed() => replace(
            files,
            directory,
            UNTIMED_NAME,
            &format!("{} {}\n", end.to_u64(), Clock::System.now_ms()),
        ),
        _ => Ok(()),
    }
}

/// Returns where the records end that a format before 9 has written, and when it was left, in Unix milliseconds; `None` if
/// there never were any.
pub fn untimed_end(directory: &Path) -> Result<Option<(LogOffset, u64)>, OpenError> {
    let path = directory.join(UNTIMED_NAME);
    let Some(text) = read_text(&path).map_err(OpenError::io("reading", &path))? else {
        return Ok(None);
    };
    let numbers = Vec::from_iter(text.split_whitespace().map(|it| it.parse().ok()));
    match numbers[..] {
        [Some(end), Some(time_ms)] => Ok(Some((LogOffset::from_u64(end), time_ms))),
        _ => Err(OpenError::NotALog {
            path,
            reason: "has no offset and time".to_owned(),
        }),
    }
}
