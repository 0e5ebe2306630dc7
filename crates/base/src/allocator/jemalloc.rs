//! Statistics and controls of jemalloc, when it is the global allocator.

use std::io;

use tikv_jemalloc_ctl::{epoch, stats, stats_print};

use super::defragment::Slabs;
use super::slabs::UncachedThread;
use super::{Controls, Statistics};

pub(super) struct Jemalloc;

impl Controls for Jemalloc {
    fn statistics(&self) -> Option<Statistics> {
        // The statistics only change when the epoch advances.
        if let Err(error) = epoch::advance() {
            tracing::debug!(%error, "the allocator's statistics are not up to date");
        }
        self.last_statistics()
    }

    fn last_statistics(&self) -> Option<Statistics> {
        Some(Statistics {
            allocated: stats::allocated::read().ok()?,
            active: stats::active::read().ok()?,
            resident: stats::resident::read().ok()?,
        })
    }

    fn slabs(&self) -> io::Result<Box<dyn Slabs>> {
        match cfg!(fuzzing) {
            true => Err(io::ErrorKind::Unsupported.into()),
            false => Ok(Box::new(UncachedThread::enter()?)),
        }
    }

    fn name(&self) -> String {
        let version = tikv_jemalloc_ctl::version::read().unwrap_or("?");
        let release = version.split('-').next().unwrap_or(version);
        format!("jemalloc-{release}")
    }

    fn purge(&self) -> io::Result<()> {
        // `arena.<i>.purge` with i = MALLCTL_ARENAS_ALL (4096) means every arena (jemalloc(3)).
        // SAFETY: the name is a C string; this control neither reads nor writes a value, as its null pointers say.
        let code = unsafe {
            tikv_jemalloc_sys::mallctl(
                c"arena.4096.purge".as_ptr(),
                std::ptr::null_mut(),
                std::ptr::null_mut(),
                std::ptr::null_mut(),
                0,
            )
        };
        match code {
            0 => Ok(()),
            code => Err(io::Error::from_raw_os_error(code)),
        }
    }

    fn report(&self) -> io::Result<Vec<u8>> {
        let mut report = Vec::new();
        stats_print::stats_print(&mut report, stats_print::Options::default())?;
        Ok(report)
    }
}
