//! The table of what the protocol between nodes has gained since [`OLDEST_SERVER_VERSION`](super::OLDEST_SERVER_VERSION).
//!
//! A message needs its capability at the other end of the link. Stored data needs it in the cluster version.

macro_rules! capabilities {
    ($($(#[$doc:meta])+ $name:ident = $version:literal,)+) => {
        /// Something that not all versions of Coterie understand.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Capability {
            $($(#[$doc])+ $name,)+
        }

        impl Capability {
            /// Returns the first version of the protocol that has it.
            #[inline]
            pub const fn since(self) -> u16 {
                match self {
                    $(Capability::$name => $version,)+
                }
            }
        }
    };
}

capabilities! {
    /// A cluster presents itself as one Redis in every layout, and shards only on command.
    OneRedis = 20,
    /// Members remember how far each other's logs were synced.
    LogEnds = 20,
    /// Forwarded requests name their client, and nodes tell whether they have room for more clients.
    Clients = 20,
    /// The commands of Redis 8.12 and Valkey 9.2, and what they store: expiring set members, cell sizes of count-min sketches, roles.
    NewerRedis = 20,
}

impl Capability {
    /// Returns whether a version of the protocol has it.
    #[inline]
    pub const fn is_in(self, version: u16) -> bool {
        version >= self.since()
    }
}
