//! Sockets, threads and chance, which the simulation replaces. Outside of unit tests these are the originals.
//!
//! Tokio's `select!` and `watch` are among them because they choose at random, and stable tokio takes no seed.

#[cfg(test)]
pub mod simulated;
#[cfg(test)]
mod socket;
#[cfg(test)]
pub mod watch;

#[cfg(not(test))]
pub(crate) use {
    rand::random_range,
    tokio::net::TcpStream,
    tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf},
    tokio::{select, sync::watch},
};
#[cfg(test)]
pub(crate) use {
    simulated::{batch_limit, has_threads, random_range, select},
    socket::{OwnedReadHalf, OwnedWriteHalf, TcpStream},
};

/// Returns whether work may go to other threads.
#[cfg(not(test))]
pub const fn has_threads() -> bool {
    true
}

/// Returns the size at which a batch ends.
#[cfg(not(test))]
pub(crate) const fn batch_limit(bytes: usize) -> usize {
    bytes
}

/// Breaks a rule if a simulation has planted this flaw, to show that it would be found. Other builds have none of it.
macro_rules! plant {
    ($flaw:ident, $wrong:expr) => {
        #[cfg(test)]
        if $crate::seams::simulated::is_planted($crate::seams::simulated::Flaw::$flaw) {
            $wrong;
        }
    };
}
pub(crate) use plant;
