//! Keeps a node's cold values in redb: `cargo run --example redb_store -- DIRECTORY`.
//!
//! With `check` after the directory, it runs the conformance suite instead.

use std::error::Error;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{PoisonError, RwLock, RwLockWriteGuard};

use coterie::config::DebugCommand;
use coterie::tier::conformance;
use coterie::{Commands, Config, Node, ValueStore};
use redb::{
    Database, ReadTransaction, ReadableDatabase, ReadableTable, TableDefinition, WriteTransaction,
};

/// The bytes of the files, by file and the offset of the chunk's last byte.
const CHUNKS: TableDefinition<(u32, u64), &[u8]> = TableDefinition::new("chunks");
const LENGTHS: TableDefinition<u32, u64> = TableDefinition::new("lengths");
/// With its key, a chunk fits into one of redb's pages.
const CHUNK_BYTES: usize = 4000;

struct RedbStore {
    path: PathBuf,
    /// `None` after an I/O error, since redb then fails until it is opened again.
    database: RwLock<Option<Database>>,
}

/// Keeps the kind of an I/O error, which tells the node a lost value from a transient failure.
fn to_io(error: impl Into<redb::Error>) -> io::Error {
    match error.into() {
        redb::Error::Io(error) => error,
        other => io::Error::other(other.to_string()),
    }
}

impl RedbStore {
    fn open(path: &Path) -> io::Result<RedbStore> {
        let store = RedbStore {
            path: path.to_owned(),
            database: RwLock::default(),
        };
        store.update(|transaction| {
            transaction.open_table(CHUNKS)?;
            transaction.open_table(LENGTHS)?;
            Ok(())
        })?;
        Ok(store)
    }

    /// Works with the database, which it first opens if that is new or has failed.
    fn with<T>(&self, work: impl FnOnce(&Database) -> Result<T, redb::Error>) -> io::Result<T> {
        let exclusive = || {
            self.database
                .write()
                .unwrap_or_else(PoisonError::into_inner)
        };
        let mut shared = self.database.read().unwrap_or_else(PoisonError::into_inner);
        if shared.is_none() {
            drop(shared);
            let mut database = exclusive();
            if database.is_none() {
                // The cache counts towards `maxmemory`, and the node keeps hot values itself.
                let opened = Database::builder()
                    .set_cache_size(1 << 20)
                    .create(&self.path);
                *database = Some(opened.map_err(to_io)?);
            }
            shared = RwLockWriteGuard::downgrade(database);
        }
        let outcome = work(shared.as_ref().expect("it is open"));
        drop(shared);
        if matches!(outcome, Err(redb::Error::PreviousIo)) {
            *exclusive() = None;
        }
        outcome.map_err(to_io)
    }

    fn update(
        &self,
        work: impl FnOnce(&WriteTransaction) -> Result<(), redb::Error>,
    ) -> io::Result<()> {
        self.with(|database| {
            let transaction = database.begin_write()?;
            work(&transaction)?;
            Ok(transaction.commit()?)
        })
    }

    fn view<T>(
        &self,
        work: impl FnOnce(&ReadTransaction) -> Result<T, redb::Error>,
    ) -> io::Result<T> {
        self.with(|database| work(&database.begin_read()?))
    }
}

impl ValueStore for RedbStore {
    fn append(&self, file: u32, mut offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.update(|transaction| {
            let mut chunks = transaction.open_table(CHUNKS)?;
            for chunk in bytes.chunks(CHUNK_BYTES) {
                offset += chunk.len() as u64;
                chunks.insert((file, offset - 1), chunk)?;
            }
            transaction.open_table(LENGTHS)?.insert(file, offset)?;
            Ok(())
        })
    }

    fn sync(&self, _file: u32) -> io::Result<()> {
        // Each commit is durable already.
        Ok(())
    }

    fn read(&self, file: u32, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        self.view(|transaction| {
            let chunks = transaction.open_table(CHUNKS)?;
            let mut bytes = Vec::with_capacity(length);
            for entry in chunks.range((file, offset)..=(file, u64::MAX))? {
                let (key, chunk) = entry?;
                let ((_, last), chunk) = (key.value(), chunk.value());
                let rest = &chunk[chunk.len().saturating_sub((last + 1 - offset) as usize)..];
                bytes.extend_from_slice(&rest[..rest.len().min(length - bytes.len())]);
                if bytes.len() == length {
                    return Ok(bytes);
                }
            }
            let kind = match transaction.open_table(LENGTHS)?.get(file)? {
                Some(_) => ErrorKind::UnexpectedEof,
                None => ErrorKind::NotFound,
            };
            Err(redb::Error::Io(kind.into()))
        })
    }

    fn remove(&self, file: u32) -> io::Result<()> {
        self.update(|transaction| {
            let mut chunks = transaction.open_table(CHUNKS)?;
            chunks.retain_in((file, u64::MIN)..=(file, u64::MAX), |_, _| false)?;
            transaction.open_table(LENGTHS)?.remove(file)?;
            Ok(())
        })
    }

    fn list(&self) -> io::Result<Vec<(u32, u64)>> {
        self.view(|transaction| {
            let mut files = Vec::new();
            for entry in transaction.open_table(LENGTHS)?.iter()? {
                let (file, length) = entry?;
                files.push((file.value(), length.value()));
            }
            Ok(files)
        })
    }
}

fn check(path: &Path) -> Result<(), Box<dyn Error>> {
    conformance::check(RedbStore::open(path)?, |store| {
        drop(store);
        RedbStore::open(path)
    })?;
    println!("the store conforms");
    Ok(())
}

/// Adds to a value that is in redb between runs.
async fn visit(directory: &Path) -> Result<(), Box<dyn Error>> {
    let mut config = Config::default();
    config.disk_tier = true;
    config.maxmemory = 256 << 20;
    config.enable_debug_command = DebugCommand::Yes;
    let node = Node::builder()
        .config(config)
        .directory(directory.join("node"))
        .value_store(RedbStore::open(&directory.join("values.redb"))?)
        .listen(false)
        .start()?;
    let database = node.database(0);
    database
        .command(&["APPEND", "guest-book", "I was here.\n"])
        .await?;
    // Otherwise values move to the store only when memory runs short.
    database.command(&["DEBUG", "SPILL"]).await?;
    database.command(&["SAVE"]).await?;
    let book = database.get("guest-book").await?.unwrap_or_default();
    print!("{}", String::from_utf8(book)?);
    node.stop().await?;
    Ok(())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let directory = PathBuf::from(std::env::args().nth(1).unwrap_or("data".to_owned()));
    std::fs::create_dir_all(&directory)?;
    match std::env::args().nth(2).as_deref() {
        Some("check") => check(&directory.join("check.redb")),
        Some(_) => Err("usage: redb_store [DIRECTORY [check]]".into()),
        None => visit(&directory).await,
    }
}
