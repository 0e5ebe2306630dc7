//! Adds a generation to a backup, from a cluster that goes on changing.
//!
//! A round asks each leader for its partitions: first the log since the generation before, then bases for those that it does
//! not complete, and at last the log up to a cut. Partitions whose leader fails or changes are left to the next round.

use std::fs::{self, DirBuilder, File, TryLockError};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::time::{Duration, Instant};

use super::chain::{Chain, each_partition};
use super::error::BackupError;
use super::files;
use super::generation::{FORMAT, FUNCTIONS, Generation, Manifest, Part};
use super::nodes::{Cluster, bytes_of};
use super::source::Source;
use crate::client::{ClientError, Target};
use crate::cluster::progress::Progress;

/// Name of the folder of a generation that is not finished.
const UNFINISHED: &str = "coterie-unfinished";
/// Interval at which all logs are fetched while bases are taken.
const CATCH_UP_EVERY: Duration = Duration::from_millis(200);

/// Makes a generation. If it `is_full`, it needs no earlier one.
pub fn make(target: &Target, backup: &Path, is_full: bool) -> Result<Generation, BackupError> {
    let cluster = Cluster::find(target)?;
    create_private(backup)?;
    let _lock = lock(backup)?;
    let folder = backup.join(UNFINISHED);
    if folder.exists() {
        fs::remove_dir_all(&folder).map_err(BackupError::at(&folder))?;
    }
    create_private(&folder)?;
    add_generation(cluster, backup, &folder, is_full).map_err(|error| {
        // This gives a full disk its space back. If it fails, the next run removes the folder.
        let _ = fs::remove_dir_all(&folder);
        BackupError::BackupGivenUp(error.into())
    })
}

/// A backup has all data, whatever the rights of users are.
fn create_private(path: &Path) -> Result<(), BackupError> {
    let created = DirBuilder::new().recursive(true).mode(0o700).create(path);
    created.map_err(BackupError::at(path))
}

fn lock(backup: &Path) -> Result<File, BackupError> {
    let path = backup.join("LOCK");
    let file = File::options().create(true).append(true).open(&path);
    let file = file.map_err(BackupError::at(&path))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(BackupError::InUse(backup.to_owned())),
        Err(TryLockError::Error(error)) => Err(BackupError::at(&path)(error)),
    }
}

fn add_generation(
    cluster: Cluster,
    backup: &Path,
    folder: &Path,
    is_full: bool,
) -> Result<Generation, BackupError> {
    let last = Generation::numbers(backup)?.pop();
    let before = last
        .filter(|_| !is_full)
        .map(|last| Generation::open(backup, last))
        .transpose()?;
    let generation = last.map_or(1, |last| last.saturating_add(1));
    let mut run = Run::new(cluster, folder, generation, before.as_ref());
    let fetched = run.fetch_all();
    run.progress.end();
    fetched?;
    let parts: Vec<Part> = run.parts.into_iter().flatten().collect();
    let goes_on = parts.iter().any(|part| part.base < generation);
    let manifest = Manifest {
        format: FORMAT,
        generation,
        previous: before.filter(|_| goes_on).map(|it| it.checksum),
        functions: files::write(folder.join(FUNCTIONS), &run.functions)?,
        parts,
    };
    let draft = Generation {
        path: folder.to_owned(),
        manifest,
        checksum: String::new(),
    };
    let mut chain = Chain::of(backup, draft)?;
    each_partition("partitions checked", chain.partitions(), |partition| {
        let contents = match chain.contents(partition, None) {
            // The restore began during this run.
            Err(BackupError::HalfRestored) => return Err(BackupError::Restoring),
            contents => contents?,
        };
        let part = &mut chain.last.manifest.parts[partition];
        (part.keys, part.digest) = (contents.keys, contents.digest.text());
        Ok(())
    })?;
    chain.last.finish(backup)?;
    Ok(chain.last)
}

struct Run<'a> {
    cluster: Cluster,
    folder: &'a Path,
    generation: u32,
    /// By partition: the history that may go on.
    before: Vec<Option<Part>>,
    /// By partition: the history that is complete.
    parts: Vec<Option<Part>>,
    functions: Vec<u8>,
    progress: Progress,
}

impl<'a> Run<'a> {
    fn new(
        cluster: Cluster,
        folder: &'a Path,
        generation: u32,
        before: Option<&Generation>,
    ) -> Self {
        let count = usize::from(cluster.partitions.count());
        let before = before
            .map(|it| &it.manifest.parts)
            .filter(|it| it.len() == count);
        Run {
            cluster,
            folder,
            generation,
            before: (0..count)
                .map(|id| before.map(|parts| parts[id].clone()))
                .collect(),
            parts: vec![None; count],
            functions: Vec::new(),
            progress: Progress::of("partitions fetched"),
        }
    }

    fn fetch_all(&mut self) -> Result<(), BackupError> {
        loop {
            let mut sources = self.sources()?;
            let before = self.before.clone();
            self.with_each(&mut sources, |source| source.go_on_from(&before))?;
            self.take_bases(&mut sources)?;
            let mut parts = Vec::new();
            self.with_each(&mut sources, |source| {
                parts.extend(source.cut()?);
                Ok(())
            })?;
            for (id, part) in parts {
                self.parts[usize::from(id)] = Some(part);
                self.cluster.note_progress();
            }
            match self.parts.iter().position(Option::is_none) {
                Some(missing) => self.cluster.wait_for(missing as u16)?,
                None => return Ok(()),
            }
        }
    }

    /// Returns the leaders of the partitions that are not complete, and notes their libraries of functions.
    fn sources(&mut self) -> Result<Vec<Source<'a>>, BackupError> {
        let mut is_open: Vec<bool> = self.parts.iter().map(Option::is_none).collect();
        let mut sources = Vec::new();
        for mut node in self.cluster.nodes() {
            if node.state.is_restoring {
                return Err(BackupError::Restoring);
            }
            // A node that leads nothing may have just joined or returned, and lack libraries.
            if node.state.led.is_empty() {
                continue;
            }
            match bytes_of(&mut node.client, &["FUNCTION", "DUMP"]) {
                Ok(functions) => self.functions = functions,
                Err(error) if error.is_passing() => {
                    self.cluster.note_setback(&error);
                    continue;
                }
                Err(error) => return Err(error.into()),
            }
            // Two nodes may both claim a partition for a moment.
            let led = node.state.led.iter().copied();
            let own: Vec<u16> = led
                .filter(|id| std::mem::take(&mut is_open[usize::from(*id)]))
                .collect();
            if !own.is_empty() {
                sources.push(Source::new(node, own, self.folder));
            }
        }
        Ok(sources)
    }

    fn take_bases(&mut self, sources: &mut Vec<Source<'a>>) -> Result<(), BackupError> {
        let lacking = |source: &Source<'_>| -> Vec<u16> {
            let ids = source.partitions.iter().copied();
            ids.filter(|id| !source.has(*id)).collect()
        };
        let (generation, count) = (self.generation, self.parts.len());
        let mut caught_up = Instant::now();
        loop {
            let left: usize = sources.iter().map(|it| lacking(it).len()).sum();
            self.progress.show_steps(count - left, count);
            if left == 0 {
                return Ok(());
            }
            let is_due = caught_up.elapsed() >= CATCH_UP_EVERY;
            self.with_each(sources, |source| {
                if let Some(id) = lacking(source).first() {
                    source.take_base(*id, generation)?;
                }
                if is_due { source.catch_up() } else { Ok(()) }
            })?;
            if is_due {
                caught_up = Instant::now();
            }
        }
    }

    /// Does something with each source, and drops those whose node fails.
    fn with_each(
        &mut self,
        sources: &mut Vec<Source<'a>>,
        mut work: impl FnMut(&mut Source<'a>) -> Result<(), BackupError>,
    ) -> Result<(), BackupError> {
        for mut source in std::mem::take(sources) {
            match work(&mut source) {
                Ok(()) => sources.push(source),
                Err(BackupError::Client(error)) => self.give_up(&source, &error),
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn give_up(&mut self, source: &Source<'_>, error: &ClientError) {
        self.cluster.note_setback(error);
        if !error.is_passing() {
            // The node can't read that part of its log, so the next round takes bases.
            for id in &source.partitions {
                self.before[usize::from(*id)] = None;
            }
        }
    }
}
