//! Settings of a client.

use std::time::Duration;

use coterie_protocol::internal::Secret;
use coterie_protocol::internal::client::BODY_LIMIT;

use crate::login::User;
use crate::tls::Tls;

/// Settings of a [`Client`](crate::Client).
#[derive(Clone, Debug)]
pub struct Options {
    pub(crate) seeds: Vec<String>,
    pub(crate) secret: Option<Secret>,
    pub(crate) user: Option<User>,
    pub(crate) tls: Option<Tls>,
    pub(crate) deadline: Duration,
    pub(crate) connect_timeout: Duration,
    pub(crate) ping_interval: Duration,
    pub(crate) silence: Duration,
    pub(crate) broken_after: Duration,
    pub(crate) backoff: Duration,
    pub(crate) backoff_limit: Duration,
    /// Bytes waiting to be sent on a connection at which new calls have to wait.
    pub(crate) output_limit: usize,
    /// Largest accepted body of a frame, in bytes.
    pub(crate) body_limit: usize,
    /// Approximate size of the calls into which a batch is split, in bytes.
    pub(crate) call_bytes: usize,
}

impl Options {
    /// Returns the default settings. `seeds` are addresses of nodes, `host:port`; any of them will do to find the cluster.
    /// With [`user`](Self::user) or [`tls`](Self::tls) they name the ports for Redis clients, otherwise the cluster ports.
    pub fn new<S: Into<String>>(seeds: impl IntoIterator<Item = S>) -> Options {
        Options {
            seeds: seeds.into_iter().map(Into::into).collect(),
            secret: None,
            user: None,
            tls: None,
            deadline: Duration::from_secs(5),
            connect_timeout: Duration::from_secs(1),
            ping_interval: Duration::from_millis(100),
            silence: Duration::from_millis(300),
            broken_after: Duration::from_secs(3),
            backoff: Duration::from_millis(10),
            backoff_limit: Duration::from_secs(1),
            output_limit: 16 << 20,
            body_limit: BODY_LIMIT,
            call_bytes: 1 << 20,
        }
    }

    /// Logs in as an ACL user, at the ports for Redis clients. The user of `requirepass` is `default`, and one without a
    /// password accepts any.
    #[must_use]
    pub fn user(mut self, name: impl Into<Vec<u8>>, password: impl Into<Vec<u8>>) -> Options {
        self.user = Some(User {
            name: name.into(),
            password: password.into(),
        });
        self
    }

    /// Connects with TLS, to the `tls-port` of each node. Without [`user`](Self::user), the client is the default user.
    #[must_use]
    pub fn tls(mut self, tls: Tls) -> Options {
        self.tls = Some(tls);
        self
    }

    /// Returns whether the client uses the ports for Redis clients.
    pub(crate) fn logs_in(&self) -> bool {
        self.user.is_some() || self.tls.is_some()
    }

    /// Sets the cluster secret, which grants every permission, and can't be combined with a user or TLS. With none of the
    /// three, the client connects to loopback addresses only.
    #[must_use]
    pub fn secret(mut self, secret: impl Into<Vec<u8>>) -> Options {
        let secret = secret.into();
        self.secret = (!secret.is_empty()).then(|| Secret::new(secret));
        self
    }

    /// Sets how long a command or a batch may take, including retries. Default: 5 s.
    #[must_use]
    pub fn deadline(mut self, deadline: Duration) -> Options {
        self.deadline = deadline;
        self
    }

    /// Sets how long connecting to a node may take, and how long the handshake after it. Default: 1 s each.
    #[must_use]
    pub fn connect_timeout(mut self, timeout: Duration) -> Options {
        self.connect_timeout = timeout;
        self
    }

    /// Sets after how long without any data from a node the client prefers another replica. Default: 300 ms.
    #[must_use]
    pub fn silence(mut self, silence: Duration) -> Options {
        self.silence = silence;
        self.ping_interval = (silence / 3).max(Duration::from_millis(1));
        self
    }

    /// Sets after how long without any data a connection is closed. Default: 3 s.
    #[must_use]
    pub fn broken_after(mut self, time: Duration) -> Options {
        self.broken_after = time;
        self
    }
}

#[cfg(test)]
mod tests {
    use std::panic::catch_unwind;

    use super::Options;

    #[test]
    fn options_are_unwind_safe() {
        let options = Options::new(["node:1"]);
        let copy = catch_unwind(|| options.clone()).unwrap();
        catch_unwind(move || drop(copy)).unwrap();
    }
}
