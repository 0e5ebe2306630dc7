//! Notices client libraries that refuse multi-key commands once a server calls itself a cluster.

use std::sync::OnceLock;

use super::is_cluster;
use crate::node::Node;

/// Parts of what they send in `CLIENT SETINFO LIB-NAME`, and their usual names. LangChain calls itself redis-py.
const LIBRARIES: [(&str, &str); 2] = [("se.redis", "StackExchange.Redis"), ("rueidis", "rueidis")];

#[derive(Default)]
struct FirstSeen(OnceLock<&'static str>);

impl Node {
    /// Notes the library of a client, and gives the hint the first time that it is one of these.
    pub fn note_library(&self, name: &[u8]) {
        let name = String::from_utf8_lossy(name).to_lowercase();
        if let Some((_, library)) = LIBRARIES.iter().find(|(part, _)| name.contains(part))
            && self.could_hide_cluster()
            && self.extensions.get::<FirstSeen>().0.set(library).is_ok()
        {
            tracing::warn!(
                "a client uses {library}, which restricts multi-key commands in a cluster although this one needs no such \
                 limit: send CONFIG SET cluster-enabled no, and restart the client"
            );
        }
    }

    /// Returns the first such library that has connected, as long as the hint applies.
    pub fn restricted_library(&self) -> Option<&'static str> {
        (self.extensions.get::<FirstSeen>().0.get().copied()).filter(|_| self.could_hide_cluster())
    }

    fn could_hide_cluster(&self) -> bool {
        is_cluster(self)
            && !self.config.load().redirects()
            && self.others().is_some_and(|it| it.routes().has_one_leader())
    }
}
