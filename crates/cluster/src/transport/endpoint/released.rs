//! Adapts endpoints to the bytes by which released versions tell their calls apart.

use coterie_protocol::internal::Service::{self, Common, Consensus, Execute, Join, Membership};

pub const MEMBERS: Route = Route::plain(Membership, b"");
pub const TOPOLOGY_FILES: Route = Route::echoed(Membership, b"topology files 1");
pub const RECOVERY: Route = Route::echoed(Membership, b"recovery 1");
pub const ROOM: Route = Route::echoed(Membership, b"room");
pub const PORTS: Route = Route::plain(Membership, b"client ports 1");
pub const STATUS: Route = Route::plain(Membership, b"status 1");
pub const FACTS: Route = Route::plain(Membership, b"facts 1");
pub const NODE_COMMAND: Route = Route::plain(Membership, b"command 1 ");
pub const BOOTSTRAP: Route = Route::echoed(Join, b"bootstrap");
pub const REVISION: Route = Route::plain(Common, b"");
pub const CHANGES: Route = Route::plain(Consensus, &[0x66]);
/// The argument of an internal command, which the table of commands dispatches.
pub const COMMAND: Route = Route::plain(Execute, b"");

/// The bytes that an endpoint claims.
#[derive(Clone, Copy, Debug)]
pub struct Route {
    pub(super) service: Service,
    /// Beginning of requests. The longest that fits counts.
    pub(crate) prefix: &'static [u8],
    /// Beginning of replies.
    pub(super) echo: &'static [u8],
}

impl Route {
    /// A node without the endpoint declines its calls, unless they have the length of a [`REVISION`].
    pub(super) const fn named(name: &'static str) -> Route {
        assert!(name.len() > size_of::<u64>(), "the name is too short");
        Route::echoed(Common, name.as_bytes())
    }

    const fn plain(service: Service, prefix: &'static [u8]) -> Route {
        Route {
            service,
            prefix,
            echo: b"",
        }
    }

    const fn echoed(service: Service, prefix: &'static [u8]) -> Route {
        Route {
            service,
            prefix,
            echo: prefix,
        }
    }

    pub(super) fn takes(self, service: Service, body: &[u8]) -> bool {
        self.service == service && body.starts_with(self.prefix)
    }

    /// Each service may have one route without a prefix, for the calls that no other takes.
    pub(super) fn overlaps(self, other: Route) -> bool {
        self.prefix.is_empty() == other.prefix.is_empty()
            && (self.takes(other.service, other.prefix) || other.takes(self.service, self.prefix))
    }

    pub(super) fn reply(self, mut encoded: Vec<u8>) -> Vec<u8> {
        encoded.splice(..0, self.echo.iter().copied());
        encoded
    }
}
