//! Finds the files that hold a server's data, in the order in which they are loaded.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use coterie_protocol::{Limits, Scanner};
use coterie_rdb::file::has_signature;

use super::ImportError;
use super::input::ENVELOPE;

/// The data of one server.
#[derive(Clone, Debug)]
pub struct Source {
    /// The file, or the manifest.
    pub path: PathBuf,
    /// The files with their sizes in bytes. Each is an RDB file, commands, or the one followed by the other.
    pub files: Vec<(PathBuf, u64)>,
    /// Whether commands may follow. Otherwise it is one RDB file, and bytes behind its end mean nothing.
    pub is_log: bool,
}

impl Source {
    /// Returns the data in a file, or in the files that a manifest lists. The path of a manifest may be its directory.
    ///
    /// # Errors
    /// A file is missing, or the manifest is wrong.
    pub fn at(path: &Path) -> Result<Source, ImportError> {
        let path = match path.is_dir() {
            true => manifest_in(path)?,
            false => path.to_owned(),
        };
        let files = match is_manifest(&path) {
            true => listed_in(&path)?,
            false => vec![path.clone()],
        };
        let sized = |path: PathBuf| {
            let metadata = fs::metadata(&path).map_err(ImportError::at(&path))?;
            if !metadata.is_file() {
                let error = std::io::Error::other(
                    "not a regular file, which is required because it is read more than once",
                );
                return Err(ImportError::at(&path)(error));
            }
            Ok((path, metadata.len()))
        };
        Ok(Source {
            path,
            files: files.into_iter().map(sized).collect::<Result<_, _>>()?,
            is_log: true,
        })
    }

    /// Returns the size of all files in bytes.
    pub fn bytes(&self) -> u64 {
        self.files.iter().map(|(_, bytes)| bytes).sum()
    }
}

/// Tells whether a file begins with an RDB file, or has to by its name.
///
/// # Errors
/// It can't be read.
pub fn begins_with_snapshot(path: &Path) -> Result<bool, ImportError> {
    let mut start = Vec::new();
    let read = File::open(path).and_then(|file| file.take(8).read_to_end(&mut start));
    read.map_err(ImportError::at(path))?;
    let is_marked = has_signature(&start) || start.starts_with(ENVELOPE);
    Ok(is_marked || path.extension().is_some_and(|it| it == "rdb"))
}

fn is_manifest(path: &Path) -> bool {
    path.extension().is_some_and(|it| it == "manifest")
}

fn manifest_in(directory: &Path) -> Result<PathBuf, ImportError> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).map_err(ImportError::at(directory))? {
        let entry = entry.map_err(ImportError::at(directory))?;
        if is_manifest(&entry.path()) && !entry.file_name().as_bytes().starts_with(b"temp-") {
            found.push(entry.path());
        }
    }
    let [only] = <[PathBuf; 1]>::try_from(found).map_err(|found| ImportError::Manifest {
        path: directory.to_owned(),
        problem: format!(
            "the directory has {} files named *.manifest. Name one, or an RDB or append-only file",
            found.len()
        ),
    })?;
    Ok(only)
}

/// Returns the base file and the incremental files of a manifest. Its lines are like `file NAME seq 1 type b`.
fn listed_in(manifest: &Path) -> Result<Vec<PathBuf>, ImportError> {
    let wrong = |problem: String| ImportError::Manifest {
        path: manifest.to_owned(),
        problem: problem + ". Take another copy of the directory",
    };
    let text = fs::read(manifest).map_err(ImportError::at(manifest))?;
    let (mut base, mut incremental) = (None, Vec::new());
    for (index, line) in text.split_inclusive(|byte| *byte == b'\n').enumerate() {
        if line.starts_with(b"#") {
            continue;
        }
        match entry_of(line).map(|(name, kind)| (manifest.with_file_name(name), kind)) {
            Some((path, b'b')) if base.is_none() => base = Some(path),
            Some((path, b'i')) => incremental.push(path),
            // A file of the history waits to be deleted.
            Some((_, b'h')) => {}
            Some((_, kind)) if kind != b'b' => {
                return Err(ImportError::Manifest {
                    path: manifest.to_owned(),
                    problem: format!(
                        "the type '{}' in line {} is not supported",
                        kind.escape_ascii(),
                        index + 1
                    ),
                });
            }
            _ => return Err(wrong(format!("line {} is damaged", index + 1))),
        }
    }
    let files: Vec<_> = base.into_iter().chain(incremental).collect();
    match files.is_empty() {
        true => Err(wrong("it lists no file".to_owned())),
        false => Ok(files),
    }
}

/// Returns the name and the type in a line of a manifest.
fn entry_of(line: &[u8]) -> Option<(PathBuf, u8)> {
    // Names are quoted as in inline commands.
    let mut scanner = Scanner::new();
    scanner.scan(line, &Limits::default()).ok()??;
    let words: Vec<&[u8]> = scanner.request(line).iter().collect();
    let value = |name: &[u8]| Some(words.as_chunks().0.iter().find(|[key, _]| *key == name)?[1]);
    let name = value(b"file").filter(|name| !name.contains(&b'/'))?;
    Some((OsStr::from_bytes(name).into(), *value(b"type")?.first()?))
}
