//! A consumer without a clock gets the exact state from the retained history (C9).

use coterie_disk::wal::LogOffset;
use coterie_store::effect::Effects;

use super::*;
use crate::changes::ChangeRange;

/// Applies a history at a time when nothing has expired.
fn consume(source: &Engine, wanted: &[ChangeRange], consumer: &Engine) {
    let (mut reader, mut has_more) = (source.read_changes(wanted), true);
    while has_more {
        let slice = reader.read(LogOffset::MAX);
        assert_eq!(slice.missing, []);
        for section in slice.records.iter().flat_map(|it| &it.sections) {
            let mut guard = consumer.store().lock(section.partition);
            for (database, effect) in Effects::new(section.database, &section.effects).flatten() {
                guard.apply(database, &effect, Version::ZERO, &moment(0).access);
            }
        }
        has_more = slice.has_more;
    }
}

fn check(chapters: Vec<Chapter>) -> Result<(), TestCaseError> {
    let directories = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [mut world, mut consumer] = [0, 1].map(|index| World::new(directories[index].path()));
    world.engine.set_change_log_size(1 << 30);
    let wanted = Vec::from_iter(world.engine.store().ids().map(|partition| {
        ChangeRange {
            partition,
            after: world
                .engine
                .change_position(&world.engine.store().lock(partition)),
            until: None,
        }
    }));
    for mut chapter in chapters {
        let (Chapter::Checkpoint(steps, _) | Chapter::Restart(steps)) = &mut chapter;
        for step in steps {
            if let Step::Transaction(acts, _) = step {
                // Commands don't use that effect while history is retained.
                acts.retain(|act| !matches!(act, Act::Copy(..)));
            }
        }
        world.go_through(&chapter)?;
    }
    world.go_through(&Chapter::Restart(Vec::new()))?;
    wait_for_room(&world.engine, 4096);
    world.cycle.step(&world.engine, 10_000, world.now_ms);
    consume(&world.engine, &wanted, &consumer.engine);
    consumer.now_ms = 0;
    let mut state = world.state();
    state.values_mut().for_each(|it| it.version = Version::ZERO);
    prop_assert_eq!(consumer.state(), state);
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: ProptestConfig::default().cases / 16,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn the_history_rebuilds_the_state(chapters in prop::collection::vec(chapter(), 1..4)) {
        check(chapters)?;
    }
}
