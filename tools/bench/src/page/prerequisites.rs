//! Checks what the page needs before its first case, so that a run does not fail after minutes.

use std::{path::Path, process::Command, time::Duration};

use super::{PAGE, Section, with_headline};
use crate::{
    cases::{Settings, bullmq},
    error::{Context, Error, Result},
    sites,
};

const TMPFS_MAGIC: rustix::fs::FsWord = 0x0102_1994;

pub fn check(root: &Path, settings: &Settings, without: &[Section], is_trial: bool) -> Result<()> {
    with_headline(root, "")?;
    let folder = root.join(PAGE).with_file_name("");
    if !folder.is_dir() {
        return Err(Error::Page(format!("there is no directory {folder:?}")));
    }
    let data = &settings.launcher.data;
    let file_system = rustix::fs::statfs(data).context(format!("examining {data:?}"))?;
    if file_system.f_type == TMPFS_MAGIC && !is_trial {
        return Err(Error::Page(format!(
            "{data:?} is in memory, where syncs cost nothing: give --dir DIR on a disk"
        )));
    }
    bullmq::packages(settings)?;
    need("node", "install Node.js")?;
    if !without.contains(&Section::DiskTier) {
        need("fio", "install it, or give --without disk-tier")?;
    }
    if !without.contains(&Section::Standby) {
        sites::connected(1, Duration::ZERO)
            .map_err(|e| Error::Page(format!("{e}; --without standby needs neither")))?;
    }
    Ok(())
}

fn need(program: &str, advice: &str) -> Result<()> {
    match Command::new(program).arg("--version").output() {
        Ok(output) if output.status.success() => Ok(()),
        _ => Err(Error::Page(format!("{program} does not run: {advice}"))),
    }
}
