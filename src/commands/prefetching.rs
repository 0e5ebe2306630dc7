//! Tells the store which data the next requests of a pipeline need.

use coterie_protocol::{DatabaseId, Request};

use super::session::Session;
use super::spec::{Categories, Flags};
use super::table;
use crate::node::Node;
use crate::store::{PREFETCH_KEYS, Prefetch};

/// Adds the keys of a request to those that are prefetched.
#[inline]
pub fn add_keys<'a>(keys: &mut Prefetch<'a>, database: DatabaseId, request: Request<'a>) {
    let Some(command) = table::by_name(request.name()).filter(|it| it.spec.accepts(request.len()))
    else {
        return;
    };
    let spec = command.spec;
    let Some(index) = spec.keys.single() else {
        return spec
            .keys
            .of(request)
            .take(PREFETCH_KEYS)
            .for_each(|key| keys.add(database, key, None));
    };
    let names_element = spec.flags.contains(Flags::FAST)
        && spec
            .categories
            .intersects(Categories::HASH | Categories::SET);
    if let Some(key) = request.get(index) {
        keys.add(
            database,
            key,
            names_element.then(|| request.get(index + 1)).flatten(),
        );
    }
}

/// Prefetches the data of one request, while requests before it are executed.
pub fn prefetch(node: &Node, session: &Session, request: Request<'_>) {
    let mut keys = Prefetch::new(node.engine.store());
    add_keys(&mut keys, session.origin.database, request);
    keys.finish();
}
