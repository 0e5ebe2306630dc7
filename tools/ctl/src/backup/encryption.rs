//! Encrypts and decrypts the files of a backup in the format of age (<https://age-encryption.org/v1>).

use std::fs::{self, File};
use std::io::{self, BufReader, ErrorKind, Read, Seek, Write};
use std::path::{Path, PathBuf};

use age::{DecryptError, Decryptor, Encryptor, Identity, IdentityFile, Recipient};

use super::error::BackupError;
use super::files;

const UNDECRYPTABLE: &str = "can't be decrypted";

#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    #[error("--encryption-key needs a file with a secret key from age-keygen: {}: {reason}", path.display())]
    Unusable { path: PathBuf, reason: String },
    #[error("{} is encrypted. Give its key with --encryption-key", .0.display())]
    Missing(PathBuf),
    #[error("{} is encrypted with another key", .0.display())]
    Wrong(PathBuf),
    #[error(
        "a backup can't be encrypted with both post-quantum keys and others. Give --encryption-key a file with one kind"
    )]
    Mixed,
}

/// The secret keys of an identity file. Each of them can decrypt what is written.
pub struct Key {
    identities: Vec<Box<dyn Identity + Send + Sync>>,
    recipients: Vec<Box<dyn Recipient + Send>>,
    /// The only directory in which files are not encrypted.
    pub temp_dir: PathBuf,
}

impl Key {
    pub fn read(path: &Path, temp_dir: PathBuf) -> Result<Key, KeyError> {
        let read = || -> Result<Key, Box<dyn std::error::Error>> {
            let file = IdentityFile::from_buffer(BufReader::new(File::open(path)?))?;
            let recipients = file.to_recipients()?;
            if recipients.is_empty() {
                return Err("it has no key".into());
            }
            Ok(Key {
                identities: file.into_identities()?,
                recipients,
                temp_dir,
            })
        };
        read().map_err(|error| KeyError::Unusable {
            path: path.to_owned(),
            reason: error.to_string(),
        })
    }

    /// Fails if the keys can only decrypt: age does not let an X25519 key weaken a post-quantum one.
    pub fn check_can_encrypt(&self) -> Result<(), KeyError> {
        let tried = self.encrypt(io::empty(), io::sink());
        tried.map(drop).map_err(|_| KeyError::Mixed)
    }

    pub fn encrypt<W: Write>(&self, mut plain: impl Read, out: W) -> io::Result<W> {
        let recipients = self.recipients.iter().map(|it| &**it as &dyn Recipient);
        let encryptor = Encryptor::with_recipients(recipients).map_err(io::Error::other)?;
        let mut out = encryptor.wrap_output(out)?;
        io::copy(&mut plain, &mut out)?;
        out.finish()
    }

    /// Moves all files of a folder to another one, where they are encrypted and synced.
    pub fn encrypt_folder(&self, from: &Path, to: &Path) -> Result<(), BackupError> {
        for source in files::in_directory(from)? {
            let (plain, path) = (
                files::open(&source)?,
                to.join(source.file_name().unwrap_or_default()),
            );
            let written =
                File::create(&path).and_then(|file| self.encrypt(plain, file)?.sync_all());
            written.map_err(BackupError::at(&path))?;
            fs::remove_file(&source).map_err(BackupError::at(&source))?;
        }
        Ok(())
    }

    /// Decrypts into an unnamed file. Errors call the encrypted one `path`.
    pub fn decrypt(&self, path: &Path, encrypted: impl Read) -> Result<File, BackupError> {
        let identities = self.identities.iter().map(|it| &**it as &dyn Identity);
        let opened = Decryptor::new_buffered(BufReader::new(encrypted))
            .and_then(|it| it.decrypt(identities));
        let mut plain = opened.map_err(|error| match error {
            DecryptError::NoMatchingKeys => KeyError::Wrong(path.to_owned()).into(),
            _ => BackupError::damaged(path, UNDECRYPTABLE),
        })?;
        let copied = tempfile::tempfile_in(&self.temp_dir).and_then(|mut file| {
            io::copy(&mut plain, &mut file)?;
            file.rewind().map(|()| file)
        });
        copied.map_err(|error| match error.kind() {
            ErrorKind::InvalidData | ErrorKind::UnexpectedEof => {
                BackupError::damaged(path, UNDECRYPTABLE)
            }
            _ => BackupError::at(&self.temp_dir)(error),
        })
    }
}
