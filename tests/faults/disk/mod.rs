//! Full disks, and the behaviour of particular file systems.

mod clones;
mod direct_io;
mod full_disk;
