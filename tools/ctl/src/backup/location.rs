//! A file or folder of a backup, in a directory or in a bucket. Both are read in the same way.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use super::bucket::{Bucket, BucketError, READS};
use super::encryption::Key;
use super::error::BackupError;
use super::files;

#[derive(Clone)]
pub struct Location {
    /// A URL, if there is a bucket.
    pub path: PathBuf,
    pub bucket: Option<Rc<Bucket>>,
    /// The key with which files are encrypted here.
    pub key: Option<Rc<Key>>,
}

/// Waits until a file can be read.
type Opening<'a> = Box<dyn FnOnce() -> Result<File, BackupError> + 'a>;

impl Location {
    /// Reads the argument that names a backup. A bucket's files pass through `temp_dir`.
    pub fn parse(argument: &Path, temp_dir: PathBuf) -> Result<Location, BackupError> {
        let text = argument.to_string_lossy();
        let Some((scheme, rest)) = split_scheme(&text) else {
            return Ok(Location::local(argument.to_owned()));
        };
        if !scheme.eq_ignore_ascii_case("s3") {
            return Err(BackupError::Scheme(scheme.to_owned()));
        }
        let url = rest.strip_prefix("//").ok_or(BucketError::Url)?;
        let (bucket, path) = Bucket::open(url, temp_dir)?;
        let bucket = Some(Rc::new(bucket));
        Ok(Location {
            path,
            bucket,
            key: None,
        })
    }

    pub fn local(path: PathBuf) -> Location {
        Location {
            path,
            bucket: None,
            key: None,
        }
    }

    /// Returns the same location for files that are read as they are.
    pub fn unencrypted(self) -> Location {
        Location { key: None, ..self }
    }

    pub fn join(&self, name: impl AsRef<Path>) -> Location {
        Location {
            path: self.path.join(name),
            bucket: self.bucket.clone(),
            key: self.key.clone(),
        }
    }

    /// Returns the names in a directory, or those of the folders in a bucket's.
    pub fn names(&self) -> Result<Vec<String>, BackupError> {
        if let Some(bucket) = &self.bucket {
            return bucket.folders(&self.path);
        }
        let paths = files::in_directory(&self.path)?;
        let names = paths.iter().filter_map(|it| it.file_name()?.to_str());
        Ok(names.map(str::to_owned).collect())
    }

    /// Opens a file that a backup must have.
    pub fn open(&self) -> Result<File, BackupError> {
        self.begin_to_open()()
    }

    /// Opens files in their order. Several are downloaded at once, since most are small and take one round trip each.
    pub fn open_all(files: &[Location]) -> impl Iterator<Item = Result<File, BackupError>> {
        let begin = |files| Vec::from_iter(<[_]>::iter(files).map(Location::begin_to_open));
        files.chunks(READS).flat_map(begin).map(|wait| wait())
    }

    fn begin_to_open(&self) -> Opening<'_> {
        let stored: Opening<'_> = match &self.bucket {
            Some(bucket) => Box::new(bucket.download(&self.path)),
            None => Box::new(|| files::open(&self.path)),
        };
        match &self.key {
            Some(key) => Box::new(move || key.decrypt(&self.path, stored()?)),
            None => stored,
        }
    }

    /// Reads a small file that a backup must have.
    pub fn read(&self) -> Result<Vec<u8>, BackupError> {
        files::read(&self.path, self.open()?)
    }
}

/// Splits a URL at its colon. `s3:/bucket` counts as one, so that a typo does not become a directory.
fn split_scheme(text: &str) -> Option<(&str, &str)> {
    let (scheme, rest) = text.split_once(':')?;
    let is_scheme = !scheme.is_empty() && !scheme.contains('/') && rest.starts_with("//");
    (is_scheme || scheme.eq_ignore_ascii_case("s3")).then_some((scheme, rest))
}
