//! Released functions for which the server has no more use.

use coterie_executor::executor::spec::categories;
use coterie_protocol::{Actor, DatabaseId};
use coterie_store::store::effect::{Effect, Effects, OperationId, split_actor};

/// Returns the bit of an ACL category by its name, in any case.
pub fn category(name: &[u8]) -> Option<u32> {
    let index = categories::names().position(|it| name.eq_ignore_ascii_case(it.as_bytes()))?;
    Some(1 << index)
}

/// Returns the effects of a `COORDINATED` record, if this actor made it.
pub fn coordinated_by(payload: &[u8], actor: Actor) -> Option<&[u8]> {
    let (origin, effects) = split_actor(payload)?;
    (origin == actor).then_some(effects)
}

/// Returns the request id of a record's effects, if the last of them states one.
pub fn operation_of(database: DatabaseId, effects: &[u8]) -> Option<OperationId> {
    match Effects::new(database, effects).flatten().last()? {
        (_, Effect::Operation { id, .. }) => Some(id),
        _ => None,
    }
}
