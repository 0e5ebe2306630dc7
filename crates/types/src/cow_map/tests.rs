//! The map agrees with that of the standard library, and its clones never change.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::CowMap;

proptest! {
    #[test]
    fn all_versions_agree_with_a_model(steps in prop::collection::vec((0..5_u8, 0..120_u8), 0..300)) {
        let (mut map, mut model, mut versions) = (CowMap::default(), BTreeMap::new(), Vec::new());
        let removals = (0..120_u32).map(|it| (0, (it * 7 % 120) as u8));
        for (value, (kind, key)) in steps.into_iter().chain(removals).enumerate() {
            let replace = |old: &mut usize| std::mem::replace(old, value);
            match kind {
                0 => assert_eq!(map.remove(&key), model.remove_entry(&key)),
                1 => assert_eq!(map.get_mut(&key).map(replace), model.get_mut(&key).map(replace)),
                _ => assert_eq!(map.insert(key, value).map(|it| it.1), model.insert(key, value)),
            }
            if value % 16 == 0 {
                versions.push((map.clone(), model.clone(), key));
            }
        }
        assert!(map.root.is_none());
        for (map, model, key) in versions {
            let rank = map.partition_point(|it| *it <= key);
            assert!(map.iter().copied().eq(model.clone()));
            assert!(map.between(0..rank).rev().map(|it| &it.0).eq(model.range(..=key).rev().map(|it| it.0)));
            assert_eq!(map.floor(&key), rank.checked_sub(1).and_then(|it| map.at(it)));
            assert_eq!(map.get(&key), model.get(&key));
        }
    }
}
