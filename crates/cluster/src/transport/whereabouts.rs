//! Chooses the address at which a peer is dialled: the configured one, or another at which it was
//! seen.

use std::net::SocketAddr;

/// The configured address of a peer, and another one at which it was seen. Both are tried in turn.
pub(super) struct Whereabouts {
    home: SocketAddr,
    met: Option<SocketAddr>,
    is_away: bool,
}

impl Whereabouts {
    pub(super) fn new(home: SocketAddr) -> Whereabouts {
        Whereabouts {
            home,
            met: None,
            is_away: false,
        }
    }

    /// Returns the address to dial now.
    pub(super) fn current(&self) -> SocketAddr {
        self.met.filter(|_| self.is_away).unwrap_or(self.home)
    }

    /// Whether there are two addresses to try.
    pub(super) fn is_unsure(&self) -> bool {
        self.met.is_some()
    }

    /// Notes an address at which the peer was seen. Returns whether it is new.
    pub(super) fn meet(&mut self, address: SocketAddr) -> bool {
        let is_news = address != self.home && self.met != Some(address);
        if is_news {
            self.met = Some(address);
        }
        is_news
    }

    /// Changes the configured address. Returns whether the address to dial has changed.
    pub(super) fn settle(&mut self, home: SocketAddr) -> bool {
        let before = self.current();
        if std::mem::replace(&mut self.home, home) != home {
            self.is_away = false;
            self.met = self.met.filter(|met| *met != home);
        }
        self.current() != before
    }

    /// Notes that the peer was not reached, and switches to the other address, if there is one.
    pub(super) fn miss(&mut self) {
        self.is_away = !self.is_away && self.met.is_some();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_is_looked_for_at_home_first_and_then_where_it_was_met() {
        let [home, there, new] = [1, 2, 3].map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
        let mut places = Whereabouts::new(home);
        places.miss();
        assert!(!places.meet(home));
        assert_eq!(places.current(), home);
        assert!(places.meet(there) && !places.meet(there));
        assert_eq!(places.current(), home);
        places.miss();
        assert_eq!(places.current(), there);
        places.miss();
        assert_eq!(places.current(), home);
        places.miss();
        // The configured address becomes the one in use: the connection stays.
        assert!(!places.settle(there));
        assert_eq!((places.current(), places.is_unsure()), (there, false));
        assert!(!places.settle(there));
        assert!(places.settle(new));
        assert_eq!(places.current(), new);
    }
}
