//! Copies one file to or from a bucket, through a bounded amount of memory.

use std::fs::File;
use std::io::{Read, Seek, Write};
use std::path::Path;

use futures_util::TryStreamExt;
use object_store::aws::AmazonS3;
use object_store::path::Path as Key;
use object_store::{Error, GetOptions, GetRange, MultipartUpload, ObjectStore, ObjectStoreExt};

use super::error::failed;
use crate::backup::error::BackupError;

/// Size of the parts of a multipart upload, unless that would make too many.
const PART_BYTES: u64 = 8 << 20;
/// The limit of S3.
const PARTS_MAX: u64 = 10_000;

/// Uploads a file. Errors call the object `path`.
pub async fn upload(
    store: &AmazonS3,
    key: &Key,
    path: &Path,
    source: &Path,
) -> Result<(), BackupError> {
    let file = File::open(source).map_err(BackupError::at(source))?;
    let bytes = file.metadata().map_err(BackupError::at(source))?.len();
    let part_bytes = PART_BYTES.max(bytes.div_ceil(PARTS_MAX));
    let mut parts = (0..bytes.div_ceil(part_bytes)).map(|_| {
        let mut part = Vec::with_capacity(part_bytes.min(bytes) as usize);
        let read = (&file).take(part_bytes).read_to_end(&mut part);
        read.map(|_| part).map_err(BackupError::at(source))
    });
    if bytes <= part_bytes {
        let whole = parts.next().transpose()?.unwrap_or_default();
        let put = store.put(key, whole.into()).await;
        return put.map(drop).map_err(failed(path));
    }
    let mut upload = store.put_multipart(key).await.map_err(failed(path))?;
    let uploaded = upload_parts(&mut *upload, path, parts).await;
    if uploaded.is_err() {
        // The parts would take space without showing in listings. The first error matters more than one of this request.
        let _ = upload.abort().await;
    }
    uploaded
}

async fn upload_parts(
    upload: &mut dyn MultipartUpload,
    path: &Path,
    parts: impl Iterator<Item = Result<Vec<u8>, BackupError>>,
) -> Result<(), BackupError> {
    for part in parts {
        upload.put_part(part?.into()).await.map_err(failed(path))?;
    }
    upload.complete().await.map(drop).map_err(failed(path))
}

/// Downloads an object into an unnamed file. Errors call the object `path`.
pub async fn download(
    store: &AmazonS3,
    key: &Key,
    path: &Path,
    temp_dir: &Path,
) -> Result<File, BackupError> {
    let mut file = tempfile::tempfile_in(temp_dir).map_err(BackupError::at(temp_dir))?;
    let mut received = 0;
    loop {
        let from = received;
        let options = GetOptions::new().with_range((from > 0).then_some(GetRange::Offset(from)));
        let mut body = match store.get_opts(key, options).await {
            Err(Error::NotFound { .. }) => return Err(BackupError::missing(path)),
            response => response.map_err(failed(path))?.into_stream(),
        };
        let error = loop {
            match body.try_next().await {
                Ok(Some(chunk)) => {
                    file.write_all(&chunk).map_err(BackupError::at(temp_dir))?;
                    received += chunk.len() as u64;
                }
                Ok(None) => {
                    file.rewind().map_err(BackupError::at(temp_dir))?;
                    return Ok(file);
                }
                Err(error) => break error,
            }
        };
        // The library resumes a download only in its first minutes. This goes on for as long as there is progress.
        if received == from {
            return Err(failed(path)(error));
        }
    }
}
