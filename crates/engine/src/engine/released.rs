//! Notices as they were released: an exhaustive enum, which has no variants for fields and reads.
//!
//! The crate `coterie` exports these under the released paths. They are here because released methods take them.

use coterie_protocol::DatabaseId;

use super::{Report, Watch};
use crate::store::Departure;
use crate::store::events::EventClasses;

macro_rules! notices {
    ($($variant:ident $({ $($field:ident: $type:ty),+ })?)+) => {
        /// Report of a change, an event or a published message. The engine's own `Notice` documents the variants.
        #[derive(Clone, PartialEq, Eq, Debug)]
        pub enum Notice {
            $($variant $({ $($field: $type),+ })?,)+
        }

        impl Notice {
            fn present(self) -> super::Notice {
                match self {
                    $(Notice::$variant $({ $($field),+ })? => super::Notice::$variant $({ $($field),+ })?,)+
                }
            }

            /// Returns `None` for a notice of a later version.
            fn of(notice: super::Notice) -> Option<Self> {
                match notice {
                    $(super::Notice::$variant $({ $($field),+ })? => Some(Notice::$variant $({ $($field),+ })?),)+
                    _ => None,
                }
            }
        }
    };
}

notices! {
    Event { class: EventClasses, name: &'static str, database: DatabaseId, key: Box<[u8]> }
    Expired { database: DatabaseId, key: Box<[u8]>, what: Departure, told_here: bool }
    Changed { key: Box<[u8]> }
    Cleared
    Published { shard: bool, channel: Box<[u8]>, message: Box<[u8]> }
}

/// Receiver of notices. It must not begin transactions.
pub trait Watcher: Send + Sync {
    /// Handles notices, in the order in which they occurred. `client` caused them; 0 for none.
    fn told(&self, client: u64, notices: Vec<Notice>);
}

impl Watch {
    /// Like [`Watch::report_to`], for a receiver of only the notices.
    pub fn attach(&self, watcher: Box<dyn Watcher>) {
        self.report_to(move |report| {
            let notices = Vec::from_iter(report.notices.into_iter().filter_map(Notice::of));
            if !notices.is_empty() {
                watcher.told(report.client, notices);
            }
        });
    }

    /// Delivers notices that a client caused; 0 for none.
    pub fn tell(&self, client: u64, notices: Vec<Notice>) {
        let notices = notices.into_iter().map(Notice::present);
        self.report(Report::new(client, notices.collect()));
    }
}
