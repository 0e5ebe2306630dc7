//! Full disks, and the behaviour of particular file systems.

mod clones;
mod direct_io;
mod failed_sync;
mod full_disk;
