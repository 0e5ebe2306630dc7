//! Blocking requests to an S3 bucket. Objects are named by paths that begin with `s3://` and the name of the bucket.

mod error;
mod retries;
mod settings;
mod transfer;

use std::cell::OnceCell;
use std::fs::File;
use std::future::ready;
use std::path::{Path, PathBuf};

use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::aws::{AmazonS3, Checksum};
use object_store::path::Path as Key;
use object_store::{Error, ObjectStore, ObjectStoreExt, PutMode};
use tokio::runtime::{self, Runtime};

use super::error::BackupError;
use crate::cluster::progress::Progress;
pub use error::{BucketError, Problem};
use error::{explain, failed};

/// Number of concurrent uploads, each of which has one part in memory.
const UPLOADS: usize = 4;
/// Number of concurrent downloads, or of requests without a body.
pub const READS: usize = 16;

pub struct Bucket {
    name: String,
    store: AmazonS3,
    /// The client for uploads, once the bucket has asked for checksums, as with Object Lock. Other servers refuse those.
    with_checksums: OnceCell<AmazonS3>,
    /// `s3://` and the name.
    root: PathBuf,
    /// The directory for downloads, and for generations before their upload.
    pub temp_dir: PathBuf,
    runtime: Runtime,
}

impl Bucket {
    /// Opens the bucket of a URL without its `s3://`, with the settings in the environment. Sends no request yet.
    pub fn open(url: &str, temp_dir: PathBuf) -> Result<(Bucket, PathBuf), BucketError> {
        let (name, prefix) = url.split_once('/').unwrap_or((url, ""));
        let is_allowed = |it: char| it.is_ascii_alphanumeric() || "-._".contains(it);
        if !name.starts_with(char::is_alphanumeric) || !name.chars().all(is_allowed) {
            return Err(BucketError::Url);
        }
        let prefix = Key::parse(prefix).map_err(|_| BucketError::Url)?;
        let mut runtime = runtime::Builder::new_multi_thread();
        let runtime = runtime.worker_threads(2).enable_all().build();
        let bucket = Bucket {
            name: name.to_owned(),
            store: settings::store(name, None)?,
            with_checksums: OnceCell::new(),
            root: format!("s3://{name}").into(),
            temp_dir,
            runtime: runtime.map_err(BucketError::Threads)?,
        };
        let path = bucket.root.join(prefix.as_ref());
        Ok((bucket, path))
    }

    fn key(&self, path: &Path) -> Key {
        let key = path.strip_prefix(&self.root).ok().and_then(Path::to_str);
        let key = key.and_then(|it| Key::parse(it).ok());
        key.expect("a path is a valid prefix and plain names")
    }

    /// Returns the names of the folders in a folder.
    pub fn folders(&self, path: &Path) -> Result<Vec<String>, BackupError> {
        let key = self.key(path);
        let listing = self.store.list_with_delimiter(Some(&key));
        let listing = self.runtime.block_on(listing).map_err(failed(path))?;
        let names = listing.common_prefixes.iter().filter_map(Key::filename);
        Ok(names.map(str::to_owned).collect())
    }

    /// Returns those of some items whose object exists.
    pub fn existing<T>(
        &self,
        items: Vec<T>,
        path_of: impl Fn(&T) -> PathBuf,
    ) -> Result<Vec<T>, BackupError> {
        let heads = stream::iter(items).map(async |item| {
            let path = path_of(&item);
            match self.store.head(&self.key(&path)).await {
                Ok(_) => Ok(Some(item)),
                Err(Error::NotFound { .. }) => Ok(None),
                Err(error) => Err(failed(&path)(error)),
            }
        });
        let found = heads.buffered(READS).try_filter_map(|it| ready(Ok(it)));
        self.runtime.block_on(found.try_collect())
    }

    /// Begins to download an object into an unnamed file. Returns a function that waits for that.
    pub fn download(&self, path: &Path) -> impl FnOnce() -> Result<File, BackupError> {
        let (store, key) = (self.store.clone(), self.key(path));
        let (path, temp_dir) = (path.to_owned(), self.temp_dir.clone());
        let task = async move { transfer::download(&store, &key, &path, &temp_dir).await };
        let task = self.runtime.spawn(task);
        || (self.runtime.block_on(task)).expect("a download does not panic")
    }

    fn uploader(&self) -> &AmazonS3 {
        self.with_checksums.get().unwrap_or(&self.store)
    }

    /// Uploads files into a folder.
    pub fn upload(&self, files: &[PathBuf], folder: &Path) -> Result<(), BackupError> {
        match self.try_upload(files, folder) {
            Err(error) if error.problem() == Some(Problem::Checksum) => {
                let store = settings::store(&self.name, Some(Checksum::SHA256))?;
                self.with_checksums.get_or_init(|| store);
                self.try_upload(files, folder)
            }
            uploaded => uploaded,
        }
    }

    fn try_upload(&self, files: &[PathBuf], folder: &Path) -> Result<(), BackupError> {
        let (mut progress, failure) = (Progress::of("files uploaded"), OnceCell::new());
        // After a failure, the running uploads are not dropped, since they have to abort their parts.
        let wanted = stream::iter(files).take_while(|_| ready(failure.get().is_none()));
        let uploads = wanted.map(async |file| {
            let path = folder.join(file.file_name().unwrap_or_default());
            transfer::upload(self.uploader(), &self.key(&path), &path, file).await
        });
        let uploads = uploads.buffer_unordered(UPLOADS).enumerate();
        self.runtime.block_on(uploads.for_each(|(index, outcome)| {
            match outcome {
                Ok(()) => progress.show_steps(index + 1, files.len()),
                Err(error) => _ = failure.set(error),
            }
            ready(())
        }));
        progress.end();
        failure.into_inner().map_or(Ok(()), Err)
    }

    /// Writes a small object, and fails if it exists. It may have been written even then, if an answer was lost.
    pub fn create(&self, path: &Path, text: &str) -> Result<(), BackupError> {
        let key = self.key(path);
        let put = |mode: PutMode| {
            let put = self
                .uploader()
                .put_opts(&key, text.to_owned().into(), mode.into());
            self.runtime.block_on(put)
        };
        let created = match put(PutMode::Create) {
            // AWS_CONDITIONAL_PUT is `disabled`.
            Err(Error::NotImplemented { .. }) => put(PutMode::Overwrite),
            Err(error) if explain(&error).0 == Problem::Unsupported => put(PutMode::Overwrite),
            created => created,
        };
        created.map(drop).map_err(failed(path))
    }

    /// Deletes an object, if it exists.
    pub fn delete(&self, path: &Path) -> Result<(), BackupError> {
        match self.runtime.block_on(self.store.delete(&self.key(path))) {
            Err(Error::NotFound { .. }) => Ok(()),
            deleted => deleted.map_err(failed(path)),
        }
    }

    /// Deletes all objects in a folder.
    pub fn delete_folder(&self, path: &Path) -> Result<(), BackupError> {
        let keys = self.store.list(Some(&self.key(path)));
        let deleted = (self.store).delete_stream(keys.map_ok(|it| it.location).boxed());
        let deleted = deleted.try_for_each(|_| ready(Ok(())));
        self.runtime.block_on(deleted).map_err(failed(path))
    }
}
