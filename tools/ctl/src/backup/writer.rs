//! Adds and removes whole generations, so that neither an interrupted run nor a concurrent one damages a backup.
//!
//! A generation is drafted in a local folder. In a directory, a lock excludes other runs, and renaming the folder publishes it.
//! A bucket has no locks: each run uploads into a folder of its own, and the first to create the manifest gets the number.

use std::fs::{self, DirBuilder, File, TryLockError};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use super::bucket::Bucket;
use super::error::BackupError;
use super::files;
use super::generation::{Generation, MANIFEST};
use super::location::Location;
use super::temporary::Temporary;

/// Name of the folder of a generation that is not finished.
const UNFINISHED: &str = "coterie-unfinished";
/// Start of the name of a run's own folder in a bucket.
const UPLOAD: &str = "upload-";

pub struct Writer<'a> {
    pub backup: &'a Location,
    kind: Kind<'a>,
}

enum Kind<'a> {
    Directory {
        _lock: File,
    },
    Bucket {
        bucket: &'a Bucket,
        staging: Temporary,
    },
}

impl<'a> Writer<'a> {
    pub fn open(backup: &'a Location) -> Result<Writer<'a>, BackupError> {
        if let Some(key) = &backup.key {
            key.check_can_encrypt()?;
        }
        let kind = match backup.bucket.as_deref() {
            None => Kind::Directory {
                _lock: lock(&backup.path)?,
            },
            Some(bucket) => {
                // A wrong endpoint or key then fails once, and not in each later step.
                backup.names()?;
                let staging = Temporary::create(&bucket.temp_dir);
                let staging = staging.map_err(BackupError::at(&bucket.temp_dir))?;
                Kind::Bucket { bucket, staging }
            }
        };
        Ok(Writer { backup, kind })
    }

    fn draft(&self) -> PathBuf {
        match &self.kind {
            Kind::Directory { .. } => self.backup.path.join(UNFINISHED),
            Kind::Bucket { staging, .. } => staging.as_ref().join(UNFINISHED),
        }
    }

    fn remove_draft(&self) -> Result<(), BackupError> {
        let draft = self.draft();
        match draft.exists() {
            true => fs::remove_dir_all(&draft).map_err(BackupError::at(&draft)),
            false => Ok(()),
        }
    }

    /// Has `make` draft a generation in an empty folder, and publishes it.
    pub fn add(
        &self,
        make: impl FnOnce(&Path) -> Result<Generation, BackupError>,
    ) -> Result<Generation, BackupError> {
        self.remove_draft()?;
        create_private(&self.draft())?;
        let added = self.fill_draft(make).and_then(|mut new| {
            match self.kind {
                Kind::Directory { .. } => self.rename(&mut new)?,
                Kind::Bucket { bucket, .. } => self.upload(bucket, &mut new)?,
            }
            Ok(new)
        });
        // This gives a full disk its space back. If it fails, the next run removes the folder.
        let _ = self.remove_draft();
        added.map_err(|error| match error {
            BackupError::Unconfirmed(_) => error,
            error => BackupError::BackupGivenUp(error.into()),
        })
    }

    fn fill_draft(
        &self,
        make: impl FnOnce(&Path) -> Result<Generation, BackupError>,
    ) -> Result<Generation, BackupError> {
        let Some(key) = &self.backup.key else {
            return make(&self.draft());
        };
        let plain = Temporary::create(&key.temp_dir).map_err(BackupError::at(&key.temp_dir))?;
        let new = make(plain.as_ref())?;
        key.encrypt_folder(plain.as_ref(), &self.draft())?;
        Ok(new)
    }

    fn rename(&self, new: &mut Generation) -> Result<(), BackupError> {
        let (draft, folder) = (self.draft(), Generation::folder(self.backup, new.number()));
        new.files = folder.clone();
        files::write(draft.join(MANIFEST), new.seal()?.as_bytes())?;
        files::sync(&draft)?;
        fs::rename(&draft, &folder.path).map_err(BackupError::at(&folder.path))?;
        files::sync(&self.backup.path)
    }

    fn upload(&self, bucket: &Bucket, new: &mut Generation) -> Result<(), BackupError> {
        let folder = Generation::folder(self.backup, new.number());
        let own = format!("{UPLOAD}{:016x}", rand::random::<u64>());
        (new.files, new.manifest.upload) = (folder.join(&own), Some(own.clone()));
        let published = bucket
            .upload(&files::in_directory(&self.draft())?, &new.files.path)
            .and_then(|()| self.publish(bucket, new));
        // Failures to clean up only cost space, until a later run gets this number or `--keep` deletes it.
        match published {
            // No other upload can get this number any more.
            Ok(()) => {
                let mut others = folder.names().unwrap_or_default();
                others.retain(|name| name.starts_with(UPLOAD) && *name != own);
                let delete = |name: &String| bucket.delete_folder(&folder.path.join(name));
                let _ = others.iter().try_for_each(delete);
            }
            Err(BackupError::Unconfirmed(_)) => {}
            Err(_) => _ = bucket.delete_folder(&new.files.path),
        }
        published
    }

    /// Creates the manifest of an uploaded generation, unless another run was faster.
    fn publish(&self, bucket: &Bucket, new: &mut Generation) -> Result<(), BackupError> {
        let overtaken = BackupError::Overtaken(self.backup.path.clone());
        // The condition of the request is not enough: some servers ignore it, and a faster run's generation may have expired.
        if Generation::numbers(self.backup)?.last() >= Some(&new.number()) {
            return Err(overtaken);
        }
        let manifest = Generation::folder(self.backup, new.number()).join(MANIFEST);
        let text = new.seal()?;
        let Err(error) = bucket.create(&manifest.path, &text) else {
            return Ok(());
        };
        match manifest.unencrypted().read() {
            Ok(found) if found == text.as_bytes() => Ok(()),
            Ok(_) => Err(overtaken),
            Err(BackupError::Damaged { .. }) if error.is_refusal() => Err(error),
            // A request that has timed out may still take effect.
            Err(_) => Err(BackupError::Unconfirmed(error.into())),
        }
    }

    /// Removes what interrupted runs have left under a number that is no generation.
    pub fn remove_uploads(&self, number: u32) -> Result<(), BackupError> {
        let Kind::Bucket { bucket, .. } = self.kind else {
            return Ok(());
        };
        let folder = Generation::folder(self.backup, number);
        let mut uploads = folder
            .names()?
            .into_iter()
            .filter(|it| it.starts_with(UPLOAD));
        uploads.try_for_each(|name| bucket.delete_folder(&folder.path.join(name)))
    }

    /// Removes a generation. It ceases to be one in the first step.
    pub fn remove(&self, number: u32) -> Result<(), BackupError> {
        let folder = Generation::folder(self.backup, number).path;
        match self.kind {
            Kind::Directory { .. } => {
                self.remove_draft()?;
                fs::rename(&folder, self.draft()).map_err(BackupError::at(&folder))?;
                files::sync(&self.backup.path)?;
                self.remove_draft()
            }
            Kind::Bucket { bucket, .. } => {
                bucket.delete(&folder.join(MANIFEST))?;
                bucket.delete_folder(&folder)
            }
        }
    }
}

/// A backup has all data, and the hashes of passwords.
fn create_private(path: &Path) -> Result<(), BackupError> {
    let created = DirBuilder::new().recursive(true).mode(0o700).create(path);
    created.map_err(BackupError::at(path))
}

fn lock(backup: &Path) -> Result<File, BackupError> {
    create_private(backup)?;
    let path = backup.join("LOCK");
    let file = File::options().create(true).append(true).open(&path);
    let file = file.map_err(BackupError::at(&path))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(BackupError::InUse(backup.to_owned())),
        Err(TryLockError::Error(error)) => Err(BackupError::at(&path)(error)),
    }
}
