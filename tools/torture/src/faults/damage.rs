//! Flipped bits and lost sectors, and their repair as the manual describes it.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Instant;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::Round;
use crate::error::{During, Error, Result};
use crate::options::Fault::{self, DamageCheckpoint, DamageLog, DamageTopology};
use crate::system::{command, entries, output};

const SECTOR: usize = 512;

impl Round<'_, '_> {
    pub(super) fn damage_one(&mut self, place: Fault) -> Result {
        let node = self.victims(1)[0];
        self.damage(node, place)?;
        self.repair(node, place)
    }

    pub(super) fn damage_two(&mut self) -> Result {
        let nodes = self.victims(usize::MAX);
        let mut places =
            [(); 2].map(|()| self.pick(&[DamageLog, DamageCheckpoint, DamageTopology]));
        // A node that restores its topology waits for the other one, so it is looked after last.
        places.sort();
        self.damage(nodes[0], places[0])?;
        // A repair gives up the rest of a log, so no write may be on these two alone.
        self.cluster.write_everywhere(nodes[2], "majority")?;
        self.damage(nodes[1], places[1])?;
        if places[0] == DamageTopology {
            self.cluster.start(nodes[1])?;
        }
        self.repair(nodes[0], places[0])?;
        self.repair(nodes[1], places[1])
    }

    /// The absent node must catch up without the damage, while the damaged one still runs.
    pub(super) fn rot(&mut self) -> Result {
        let nodes = self.victims(2);
        let (node, absent) = (nodes[0], nodes[1]);
        self.cluster.kill(&[absent])?;
        let mark = format!("<{}>", self.random.random::<u64>());
        // The damaged node leads some of these keys, and they keep their values, so that replicas would differ.
        let lines: Vec<_> = (0..16).map(|key| format!("SET rot:{key} {mark}")).collect();
        self.cluster
            .wait_for("writes", |cluster| cluster.connect(node)?.call(&lines))?;
        let mut random = StdRng::seed_from_u64(self.random.random());
        let loses_sector = random.random();
        for path in files(&self.cluster.node(node).disk.data(), DamageLog) {
            // The node may remove a segment at any time.
            let bytes = fs::read(&path).unwrap_or_default();
            for at in (0..bytes.len()).filter(|at| bytes[*at..].starts_with(mark.as_bytes())) {
                let done = spoil_at(&path, &bytes[..=at], at, loses_sector, &mut random);
                self.cluster
                    .note(format_args!("node {node}: {done:?} of {}", path.display()));
            }
        }
        self.harm.damaged_files += 1;
        self.cure(absent)?;
        self.cluster.write_everywhere(node, "all")?;
        self.cluster.kill(&[node])?;
        self.repair(node, DamageLog)
    }

    /// Ends a node, and damages one of its files.
    fn damage(&mut self, node: usize, place: Fault) -> Result {
        if place == DamageCheckpoint {
            self.cluster
                .wait_for("a checkpoint", |cluster| cluster.ask(node, "DEBUG RELOAD"))?;
        }
        let in_order = self.random.random();
        self.end(&[node], in_order)?;
        self.cluster.node(node).relieve()?;
        let mut random = StdRng::seed_from_u64(self.random.random());
        let files = files(&self.cluster.node(node).disk.data(), place);
        let path = files
            .choose(&mut random)
            .ok_or(std::io::ErrorKind::NotFound)
            .during("choosing a file to damage")?;
        let done = spoil(path, &mut random).during(path.display())?;
        self.cluster
            .note(format_args!("node {node}: {done} of {}", path.display()));
        self.harm.damaged_files += 1;
        Ok(())
    }

    /// Starts a damaged node. If it refuses and names the repair, runs that.
    fn repair(&mut self, node: usize, place: Fault) -> Result {
        self.cluster.start(node)?;
        let began = Instant::now();
        while self.cluster.node(node).reap().is_none() {
            if self.cluster.ask(node, "PING").is_ok() {
                if self.cluster.node(node).said().contains("automatic repair") {
                    return self.count_repair(node);
                }
                // Only the log has parts that are never read again.
                return match place == DamageLog
                    || self.cluster.node(node).said().contains("damaged")
                {
                    true => Ok(()),
                    false => Err(Error::Violation(format!(
                        "node {node} starts, and tells of no damage"
                    ))),
                };
            }
            self.cluster
                .be_patient(began, format_args!("damaged node {node} to start or end"))?;
        }
        let said = self.cluster.node(node).said();
        if !said.contains("coterie-ctl wal repair") {
            let last = said.lines().last().unwrap_or_default();
            return Err(Error::Violation(format!(
                "damaged node {node} ends, and names no repair: {last}"
            )));
        }
        let mut repair = command(&self.cluster.options.ctl);
        let data = self.cluster.node(node).disk.data();
        let done = output(repair.args(["wal", "repair", "--yes"]).arg(&data));
        self.cluster
            .note(done.map_err(|error| Error::Violation(error.to_string()))?);
        // An older server refuses the format that the repair has written.
        self.cluster.node(node).program = self.cluster.options.server.clone();
        self.count_repair(node)?;
        self.cluster.start(node)
    }

    /// Also frees the space of what the repair has set aside.
    fn count_repair(&mut self, node: usize) -> Result {
        self.harm.repairs += 1;
        let mut given_up = entries(&self.cluster.node(node).disk.data(), "");
        given_up.retain(|path| path.extension().is_some_and(|it| it == "removed"));
        given_up
            .iter()
            .try_for_each(fs::remove_file)
            .during("deleting what a repair gave up")
    }
}

/// Returns the files of a place that have content.
fn files(data: &Path, place: Fault) -> Vec<PathBuf> {
    let mut files = match place {
        DamageLog => entries(data, "segment-"),
        DamageCheckpoint => entries(data, "checkpoint-"),
        _ => entries(&data.join("topology"), ""),
    };
    files.retain(|path| {
        path.extension()
            .is_none_or(|it| it == "log" || it == "ckpt")
    });
    files.retain(|path| fs::read(path).is_ok_and(|bytes| bytes.iter().any(|byte| *byte != 0)));
    match place {
        DamageCheckpoint => files.pop().into_iter().collect(),
        _ => files,
    }
}

/// Flips a bit or zeroes a sector where the file is not zero, often at one of its ends. Returns what was done.
fn spoil(path: &Path, random: &mut StdRng) -> std::io::Result<String> {
    let bytes = fs::read(path)?;
    let used: Vec<usize> = (0..bytes.len()).filter(|at| bytes[*at] != 0).collect();
    let near = random.random_range(0..used.len().min(64));
    let at = used[match random.random_range(0..6) {
        0 => near,
        1 => used.len() - 1 - near,
        _ => random.random_range(0..used.len()),
    }];
    spoil_at(path, &bytes, at, random.random(), random)
}

/// Damages a file that begins with these bytes, and nothing after them.
fn spoil_at(
    path: &Path,
    bytes: &[u8],
    at: usize,
    loses_sector: bool,
    random: &mut StdRng,
) -> std::io::Result<String> {
    let sector = at - at % SECTOR;
    let (done, at, new) = match loses_sector {
        false => (
            "a flipped bit",
            at,
            vec![bytes[at] ^ (1 << random.random_range(0..8))],
        ),
        true => (
            "a lost sector",
            sector,
            vec![0; SECTOR.min(bytes.len() - sector)],
        ),
    };
    let file = File::options().write(true).open(path)?;
    file.write_all_at(&new, at as u64)?;
    file.sync_all()?;
    Ok(format!("{done} at byte {at} of {}", bytes.len()))
}
