//! Requests in the form that ACL rules apply to.

use std::ops::Range;

use coterie_config::acl::{Access, AccessRequest};
use coterie_protocol::{DatabaseId, Request};

use crate::node::Node;
use crate::session::multi::conditions_of;
use crate::spec::key_access::accesses;
use crate::table::Command;
use crate::{Flags, KeyFlags, Locks};

/// A request and its command, for checking permissions.
pub struct Checked<'r> {
    /// The command.
    pub command: &'r Command,
    /// The request.
    pub request: Request<'r>,
    /// The selected database.
    pub database: DatabaseId,
    /// Number of the server's databases.
    pub database_count: u32,
}

impl<'r> Checked<'r> {
    pub fn new(node: &Node, database: DatabaseId, call: (&'r Command, Request<'r>)) -> Self {
        Checked {
            command: call.0,
            request: call.1,
            database,
            database_count: node.engine.store().databases(),
        }
    }
}

impl AccessRequest for Checked<'_> {
    fn command(&self) -> usize {
        self.command.index
    }

    fn is_always_allowed(&self) -> bool {
        self.command.spec.flags.contains(Flags::NO_AUTH)
    }

    fn first_argument(&self) -> Option<&[u8]> {
        self.request.get(self.command.spec.first_argument())
    }

    fn argument(&self, place: usize) -> &[u8] {
        self.request.arg(place)
    }

    fn keys(&self) -> Vec<(usize, Access)> {
        let spec = self.command.spec;
        if spec.key_specs.is_empty() {
            let read = Access {
                reads: true,
                writes: false,
            };
            let conditions = conditions_of(spec, self.request).into_iter();
            return conditions.map(|it| (it.place, read)).collect();
        }
        let access = |flags: KeyFlags| Access {
            reads: flags.contains(KeyFlags::ACCESS),
            writes: flags.intersects(KeyFlags::INSERT | KeyFlags::DELETE | KeyFlags::UPDATE),
        };
        let accesses = accesses(spec, self.request).into_iter();
        accesses
            .map(|(place, flags)| (place, access(flags)))
            .collect()
    }

    fn reads_any_key(&self) -> bool {
        matches!(self.command.spec.locks, Locks::Asked(reads_any_key) if reads_any_key(self.request))
    }

    fn channels(&self) -> (Range<usize>, bool) {
        self.command.spec.channels_of(self.request)
    }

    fn databases(&self) -> Option<Vec<(usize, u32)>> {
        let spec = self.command.spec;
        if !conditions_of(spec, self.request).is_empty() {
            return Some(vec![(0, u32::from(self.database.0))]);
        }
        Some(spec.databases_of(self.request, self.database, self.database_count))
    }
}
