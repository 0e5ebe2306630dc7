//! `MONITOR`: streams every command to the clients that asked for it.

mod remote;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use coterie_protocol::DatabaseId;
use tokio::sync::broadcast;

/// Number of lines that a monitor may lag behind before it loses some.
const QUEUE_LINES: usize = 4096;
/// Long lines are cut once the queue has taken this much without becoming empty.
const QUEUE_BYTES: usize = 16 << 20;
const CUT_BYTES: usize = QUEUE_BYTES / QUEUE_LINES;

/// The monitors of a node.
pub struct Monitors {
    watching: AtomicUsize,
    lines: broadcast::Sender<Arc<str>>,
    /// The size of the lines since the queue was last empty.
    burst_bytes: AtomicUsize,
    pub(crate) remote: remote::RemoteMonitors,
}

/// One monitoring client; stops on drop.
pub struct Monitor {
    monitors: Arc<crate::node::Node>,
    lines: broadcast::Receiver<Arc<str>>,
}

impl Default for Monitors {
    fn default() -> Self {
        Monitors {
            watching: AtomicUsize::new(0),
            lines: broadcast::Sender::new(QUEUE_LINES),
            burst_bytes: AtomicUsize::new(0),
            remote: Default::default(),
        }
    }
}

impl Monitors {
    /// Returns whether there are monitors. This check is the only cost if there are none.
    #[inline]
    pub fn any(&self) -> bool {
        self.watching.load(Ordering::Relaxed) > 0
    }

    /// Sends a command to all monitors, in Redis' format. `arguments` must not contain secrets.
    pub fn show<'a>(
        &self,
        now_micros: u64,
        database: DatabaseId,
        address: &str,
        arguments: impl Iterator<Item = &'a [u8]>,
    ) {
        self.show_line(&line(now_micros, database, address, arguments));
    }

    fn show_line(&self, line: &str) {
        if self.lines.is_empty() {
            self.burst_bytes.store(0, Ordering::Relaxed);
        }
        let lags = self.burst_bytes.fetch_add(line.len(), Ordering::Relaxed) > QUEUE_BYTES;
        let line = match lags && line.len() > CUT_BYTES {
            true => {
                let start = String::from_utf8_lossy(&line.as_bytes()[..CUT_BYTES]);
                format!("{start}... ({} more bytes)\"", line.len() - CUT_BYTES).into()
            }
            false => line.into(),
        };
        // Fails if no monitor is left, which is fine.
        let _ = self.lines.send(line);
    }
}

/// Formats a command as Redis does.
pub(crate) fn line<'a>(
    now_micros: u64,
    database: DatabaseId,
    address: &str,
    arguments: impl Iterator<Item = &'a [u8]>,
) -> String {
    // Port 0 stands for a Unix socket, which Redis marks here and only here.
    let (unix, address) = match address.strip_suffix(":0") {
        Some(path) => ("unix:", path),
        None => ("", address),
    };
    let mut line = format!(
        "{}.{:06} [{database} {unix}{address}]",
        now_micros / 1_000_000,
        now_micros % 1_000_000
    );
    for argument in arguments {
        line.push_str(" \"");
        for &byte in argument {
            match byte {
                b'\\' | b'"' => line.extend(['\\', byte as char]),
                b'\n' => line.push_str("\\n"),
                b'\r' => line.push_str("\\r"),
                b'\t' => line.push_str("\\t"),
                0x07 => line.push_str("\\a"),
                0x08 => line.push_str("\\b"),
                0x20..=0x7e => line.push(byte as char),
                _ => line.push_str(&format!("\\x{byte:02x}")),
            }
        }
        line.push('"');
    }
    line
}

impl Monitor {
    /// Starts monitoring.
    pub fn start(node: &Arc<crate::node::Node>) -> Self {
        node.monitors.watching.fetch_add(1, Ordering::Relaxed);
        node.announce_monitors();
        Monitor {
            lines: node.monitors.lines.subscribe(),
            monitors: node.clone(),
        }
    }

    /// Returns the next line. A monitor that is too slow misses some.
    pub async fn next(&mut self) -> Option<Arc<str>> {
        loop {
            match self.lines.recv().await {
                Ok(line) => return Some(line),
                Err(broadcast::error::RecvError::Lagged(_)) => {}
                Err(broadcast::error::RecvError::Closed) => return None,
            }
        }
    }
}

impl Drop for Monitor {
    fn drop(&mut self) {
        self.monitors
            .monitors
            .watching
            .fetch_sub(1, Ordering::Relaxed);
        self.monitors.announce_monitors();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_lines_are_cut_while_a_monitor_lags() {
        let (monitors, line) = (Monitors::default(), "x".repeat(QUEUE_BYTES / 2));
        let mut lines = monitors.lines.subscribe();
        (0..4).for_each(|_| monitors.show_line(&line));
        let are_whole = [(); 4].map(|()| lines.try_recv().unwrap().len() == line.len());
        assert_eq!(are_whole, [true, true, true, false]);

        (0..9).for_each(|_| monitors.show_line("short"));
        monitors.show_line(&line);
        let last = std::iter::from_fn(|| lines.try_recv().ok()).last();
        assert_eq!(last.unwrap().len(), line.len());
    }
}
