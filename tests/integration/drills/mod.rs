//! Drills for a bad day, with the commands of the manual. Each compares all that a client can see before and after.

mod reboots;
mod restores;
