//! Keys that are renamed, also while a checkpoint walks their partition.

use super::*;

/// Room in the log for a move.
pub const MOVE_BYTES: usize = 30_000;

fn keys_after(number: u8) -> impl Iterator<Item = Vec<u8>> {
    (1..KEYS).map(move |step| key_of((number + step) % KEYS))
}

/// Moves the next suitable key of a database to this one, as a leader does.
pub fn move_here(
    transaction: &mut Transaction<'_>,
    (to, number): (DatabaseId, u8),
    within: DatabaseId,
) {
    let key = &key_of(number)[..];
    let suits = |it: &Entry| it.is_in_memory() && it.allocated_bytes() < MOVE_BYTES / 2;
    let Some(from) = keys_after(number).find(|it| transaction.get(within, it).is_some_and(suits))
    else {
        return;
    };
    if transaction.can_move_by_name(&from, key) {
        return transaction.move_by_name((within, &from), (to, key));
    }
    let mut encoder = transaction.value_encoder(key);
    encoder
        .push_entry(transaction.find(within, &from).unwrap())
        .unwrap();
    transaction.move_by_value((within, &from), (to, key), &encoder.finish().unwrap());
}

/// Applies the rename of the next key of the partition, as a follower does, whose leader knows nothing of its walks.
pub(super) fn follow_rename(world: &World<'_>, (to, number): (DatabaseId, u8), within: DatabaseId) {
    let (key, mut payload) = (&key_of(number)[..], Vec::new());
    wait_for_room(&world.engine, MOVE_BYTES);
    let mut transaction = (world
        .engine
        .begin(Scope::Key(key), moment(world.now_ms), &mut payload))
    .of_several();
    let source = keys_after(number)
        .find(|it| transaction.can_copy(it, key) && transaction.peek(within, it).is_some());
    if let Some(from) = &source {
        transaction.apply_all(
            to,
            &[Effect::Delete { key }, Effect::Rename { key, within, from }],
        );
        transaction.apply(within, &Effect::Delete { key: from });
    }
    transaction.commit();
}

#[test]
fn a_checkpoint_ends_although_keys_are_renamed_between_all_of_its_slices() {
    let directory = tempfile::tempdir().unwrap();
    let mut world = World::new(directory.path());
    let fill = |key, bytes| {
        let elements = Vec::from_iter((0..ELEMENTS).map(|it| (it, bytes)));
        let kind = Kind::Set {
            kind: coterie_store::Kind::Hash,
            elements,
        };
        Step::One(Change {
            database: 0,
            key,
            kind,
        })
    };
    (0..KEYS).for_each(|key| world.take(&fill(key, 500 + usize::from(key))));
    let (engine, mut slices) = (world.engine.clone(), 0);
    let made = engine.checkpoint_with(engine.checkpoints().claim().unwrap(), &mut || {
        slices += 1;
        assert!(slices < 1000, "the walk keeps beginning again");
        for key in [0, 1, 2, 3].map(|it| ((7 * slices + it) % usize::from(KEYS)) as u8) {
            world.take(&Step::FollowedRename(0, key, 0));
        }
        world.take(&fill((slices % usize::from(KEYS)) as u8, slices));
    });
    made.unwrap();
    drop(engine);
    world.go_through(&Chapter::Restart(Vec::new())).unwrap();
}
