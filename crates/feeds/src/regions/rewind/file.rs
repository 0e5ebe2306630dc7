//! A file with one event of JSON on each line, which gets its name only when it is complete and durable. All calls block.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use coterie_protocol::watch::Event;

/// The folder of the files, in the data directory.
pub(super) const FOLDER: &str = "unsent";
const UNFINISHED: &str = "unfinished";

pub(super) struct EventFile {
    directory: PathBuf,
    temporary: PathBuf,
    writer: BufWriter<File>,
    /// Bytes that may still be written.
    room: u64,
}

impl EventFile {
    /// The file takes at most `room` bytes of the data directory's file system.
    pub fn create(directory: &Path, room: u64) -> io::Result<EventFile> {
        let folder = directory.join(FOLDER);
        fs::create_dir_all(&folder)?;
        for entry in fs::read_dir(&folder)? {
            let path = entry?.path();
            if path.extension().is_some_and(|it| it == UNFINISHED) {
                fs::remove_file(path)?;
            }
        }
        let is_shared = fs::metadata(&folder)?.dev() == fs::metadata(directory)?.dev();
        // The thread of a cancelled attempt may still use its name.
        let temporary = folder.join(format!(
            "{:x}.{UNFINISHED}",
            coterie_base::test_hooks::random_range(0..u64::MAX)
        ));
        Ok(EventFile {
            directory: directory.to_owned(),
            writer: BufWriter::new(File::create_new(&temporary)?),
            temporary,
            room: if is_shared { room } else { u64::MAX },
        })
    }

    pub fn write(&mut self, event: &Event) -> io::Result<()> {
        let mut line = serde_json::to_vec(event)?;
        line.push(b'\n');
        self.room = self
            .room
            .checked_sub(line.len() as u64)
            .ok_or(io::ErrorKind::StorageFull)?;
        self.writer.write_all(&line)
    }

    /// Returns the absolute path.
    pub fn finish(mut self, name: &str) -> io::Result<PathBuf> {
        self.writer.flush()?;
        self.writer.get_ref().sync_all()?;
        let folder = self.directory.join(FOLDER);
        fs::rename(&self.temporary, folder.join(name))?;
        File::open(&folder)?.sync_all()?;
        File::open(&self.directory)?.sync_all()?;
        std::path::absolute(folder.join(name))
    }
}

impl Drop for EventFile {
    fn drop(&mut self) {
        // If it is still there, the next attempt removes it.
        let _ = fs::remove_file(&self.temporary);
    }
}

#[cfg(test)]
mod tests {
    use coterie_protocol::watch::EventType;

    use super::*;

    #[test]
    fn neither_a_crash_nor_a_full_disk_leaves_a_partial_file() {
        let (directory, event) = (tempfile::tempdir().unwrap(), Event::new(EventType::Flush));
        let create = || {
            let mut file = EventFile::create(directory.path(), 20).unwrap();
            file.write(&event).unwrap();
            file
        };
        let path = create().finish("whole").unwrap();
        let crashed = create();
        assert_eq!(
            create().write(&event).unwrap_err().kind(),
            io::ErrorKind::StorageFull
        );
        assert_eq!(
            fs::read_dir(directory.path().join(FOLDER)).unwrap().count(),
            1
        );
        assert!(crashed.finish("whole").is_err());
        assert_eq!(fs::read_to_string(path).unwrap(), "{\"type\":\"flush\"}\n");
    }
}
