//! Limit on open file descriptors, and the number of clients that it allows.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::Config;

/// Descriptors that the server needs besides its clients: files of the log, listeners, background threads, links to
/// other nodes.
const RESERVED: u64 = 64;
/// Descriptors that each thread that serves clients needs for its event loop and its `io_uring`.
const EACH_THREAD: u64 = 5;
/// Lowest number of value files that stay open, which is part of [`RESERVED`].
const VALUE_FILES_MIN: u64 = 16;
/// Highest number, which is enough for 4 TiB.
const VALUE_FILES_MAX: u64 = 16 << 10;
/// Soft limit that macOS always allows. It may refuse a higher one, whatever the hard limit is (setrlimit(2)).
const OPEN_MAX: u64 = 10_240;
/// Highest number of connections to each address of the HTTP port.
pub const HTTP_CONNECTIONS_MAX: usize = 64;
/// Number of connections beyond `maxclients` for `coterie-ctl`.
pub const RESERVED_CLIENTS: usize = 8;
/// Number of further ones that stay open for a moment, since they may yet ask for one of those.
pub const CANDIDATES_MAX: usize = 8;

/// Error when the limit on descriptors is too low for `maxclients`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TooFew {
    /// Number of clients that the limit allows.
    pub clients: u32,
    /// Number of descriptors that `maxclients` needs.
    pub needed: u64,
    /// Number of descriptors that the process may have open.
    pub limit: u64,
}

/// Returns the number of descriptors to keep for the server itself.
fn reserved(config: &Config) -> u64 {
    let http = match config.http_port {
        0 => 0,
        _ => 2 * EACH_THREAD + (HTTP_CONNECTIONS_MAX * config.http_bind.len()) as u64,
    };
    let beyond = (RESERVED_CLIENTS + CANDIDATES_MAX) as u64;
    RESERVED + beyond + EACH_THREAD * config.thread_count() as u64 + http
}

/// Raises the process' limit on descriptors as far as `maxclients` needs it and the system allows it.
pub fn allow_clients(config: &Config) -> Result<(), TooFew> {
    let reserved = reserved(config);
    let needed = u64::from(config.maxclients) + reserved;
    let limit = raise(needed);
    if limit >= needed {
        // The additional clients must not take the descriptors of the disk tier.
        value_files(config);
        return Ok(());
    }
    let clients = limit.saturating_sub(reserved);
    Err(TooFew {
        clients: u32::try_from(clients).unwrap_or(u32::MAX),
        needed,
        limit,
    })
}

/// Returns whether the node serves clients. A process that only embeds a node keeps its limit.
pub fn may_raise(config: &Config) -> bool {
    config.client_port() != 0 || config.api_port != 0 || config.unixsocket.is_some()
}

/// Returns how many value files may stay open beside all clients, and raises the soft limit for them.
pub fn value_files(config: &Config) -> usize {
    // Workers and forwarded threads each have a ring for these files.
    let others = u64::from(config.maxclients) + reserved(config) + 2 * config.thread_count() as u64;
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let spare = match may_raise(config) {
        true => {
            raise(maximum.unwrap_or(u64::MAX).min(others + VALUE_FILES_MAX)).saturating_sub(others)
        }
        false => current.unwrap_or(u64::MAX) / 4,
    };
    spare.clamp(VALUE_FILES_MIN, VALUE_FILES_MAX) as usize
}

/// Raises the limit to `needed`, and returns the limit in force afterwards; less than `needed` if more is not allowed.
fn raise(needed: u64) -> u64 {
    let limit = getrlimit(Resource::Nofile);
    let current = limit.current.unwrap_or(u64::MAX);
    if current >= needed {
        return current;
    }
    // With the privilege to raise the hard limit, the process gets what it needs, else what the hard limit allows.
    let maximum = limit.maximum.unwrap_or(u64::MAX);
    let attempts = [
        (needed, maximum.max(needed)),
        (needed.min(maximum), maximum),
        (needed.min(maximum).min(OPEN_MAX).max(current), maximum),
    ];
    for (current, maximum) in attempts {
        let raised = Rlimit {
            current: Some(current),
            maximum: limit.maximum.map(|_| maximum),
        };
        if setrlimit(Resource::Nofile, raised).is_ok() {
            return current;
        }
    }
    current
}

/// Lowers `maxclients` to what the system allows, and logs a warning then.
pub fn fit_clients(config: &mut Config) {
    let asked = config.maxclients;
    let Err(TooFew {
        clients,
        needed,
        limit,
    }) = allow_clients(config)
    else {
        return;
    };
    config.maxclients = clients.max(1);
    tracing::warn!(
        "You requested maxclients of {asked} requiring at least {needed} max file descriptors."
    );
    tracing::warn!(
        "Current maximum open files is {limit}. maxclients has been reduced to {} to compensate for low ulimit. \
         If you need higher maxclients increase 'ulimit -n'.",
        config.maxclients
    );
}
