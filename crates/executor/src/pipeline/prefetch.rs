//! Tells the store which data the next requests of a pipeline need.

use coterie_protocol::{DatabaseId, PartitionId, Request};
use coterie_store::{PREFETCH_KEYS, Prefetch, Store};

use crate::spec::{Categories, CommandSpec, Flags};
use crate::table::{self, Command};

/// The command of a request and the partition of its only key, as far as they are known before it is executed.
#[derive(Clone, Copy, Default)]
pub struct Prepared {
    pub command: Option<&'static Command>,
    pub(crate) partition: Option<PartitionId>,
}

/// Adds the keys of a request to those that are prefetched.
#[inline(always)]
pub fn prepare<'a>(
    keys: &mut Prefetch<'a>,
    database: DatabaseId,
    request: Request<'a>,
) -> Prepared {
    let Some(command) = table::find_valid(request) else {
        return Prepared::default();
    };
    let (spec, mut partition) = (command.spec, None);
    if let Some(index) = spec.keys.single() {
        let element = element_of(spec, request, index);
        if spec.categories.contains(Categories::STRING) {
            keys.expect_string();
        }
        partition = request
            .get(index)
            .map(|key| keys.add_kept(database, key, element));
    } else {
        for key in spec.keys.of(request).take(PREFETCH_KEYS) {
            keys.add(database, key, None);
        }
    }
    Prepared {
        command: Some(command),
        partition,
    }
}

/// Like [`prepare`], for a request whose data another node uses.
pub fn locate(store: &Store, request: Request<'_>) -> Prepared {
    let command = table::find_valid(request);
    let key = command.and_then(|it| request.get(it.spec.keys.single()?));
    Prepared {
        command,
        partition: key.map(|key| store.partition_of(key)),
    }
}

/// Returns the argument that is most likely a field or member of the key at an index.
#[inline]
fn element_of<'a>(spec: &CommandSpec, request: Request<'a>, key_at: usize) -> Option<&'a [u8]> {
    let is =
        |categories| spec.flags.contains(Flags::FAST) && spec.categories.intersects(categories);
    match () {
        () if is(Categories::HASH | Categories::SET) => request.get(key_at + 1),
        // Options and a score may come before it.
        () if is(Categories::SORTED_SET) => request.skip(key_at + 1).iter().next_back(),
        () => None,
    }
}
