//! The cluster secrets in force: the one that this node proves, and a second one that it accepts too.

use super::Secret;

/// The secrets of a node. The default is none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Secrets {
    /// Signs datagrams, and the handshakes of the connections that this node opens.
    pub first: Secret,
    /// Accepted from others while the secret is being changed.
    pub second: Option<Secret>,
}

impl Secrets {
    /// Returns the result of `verify` with the secret that it accepts, and that secret; or else its first error.
    pub(super) fn verify<T, E>(
        &self,
        verify: impl Fn(&Secret) -> Result<T, E>,
    ) -> Result<(T, &Secret), E> {
        let attempt = |secret| verify(secret).map(|proven| (proven, secret));
        attempt(&self.first).or_else(|error| {
            let second = self.second.as_ref().and_then(|second| attempt(second).ok());
            second.ok_or(error)
        })
    }
}
