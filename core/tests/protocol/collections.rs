//! The shared maps and sorts agree with those of the standard library.

use std::collections::BTreeMap;

use tidelog_protocol::collections::*;
use tidelog_protocol::rng::Rng;

fn entries(seed: u64) -> Vec<(u64, u64)> {
    let mut rng = Rng::stream(seed, &[]);
    (0..seed).map(|value| (rng.below(30), value)).collect()
}

#[test]
fn vec_map_behaves_like_a_b_tree() {
    let (mut map, mut model) = (VecMap::new(), BTreeMap::new());
    for (key, value) in entries(1_000) {
        match value % 5 {
            0 => assert_eq!(map.remove(&key), model.remove(&key)),
            1 => assert_eq!(map.get_or_default(key), model.entry(key).or_default()),
            2 => assert_eq!(map.get_mut(&key), model.get_mut(&key)),
            3 => assert_eq!(map.insert(key, value), model.insert(key, value)),
            _ => {
                map.retain(|other, _| *other != key);
                model.retain(|other, _| *other != key);
            }
        }
        assert_eq!(format!("{map:?}"), format!("{model:?}"));
    }
}

#[test]
fn sorting_and_collecting_match_the_standard_library() {
    for all in (0..100).map(entries) {
        let (mut sorted, mut expected) = (all.clone(), all.clone());
        sorted.shared_sort_by_key(|(key, _)| *key);
        expected.sort_by_key(|(key, _)| *key);
        assert_eq!(sorted, expected);
        sorted.shared_sort_by_cached_key(|(_, value)| *value);
        assert_eq!(sorted, all);

        let map = BTreeMap::from_iter(all.clone());
        assert_eq!(all.iter().copied().collect_map(), map);
        assert!(VecMap::from_iter(all.clone()).iter().eq(&map));

        let keys = all.iter().map(|(key, _)| *key);
        assert!(keys.clone().collect_set().iter().eq(map.keys()));
        assert!(sorted_distinct(keys.clone()).iter().eq(map.keys()));

        let mut groups = BTreeMap::<u64, Vec<u64>>::new();
        all.iter().for_each(|(key, value)| groups.entry(*key).or_default().push(*value));
        let mut counts = count_each(keys);
        for (key, values) in &groups {
            assert_eq!([counts.take_count(key), counts.take_count(key)], [Some(values.len()), None]);
        }
        assert!(group_by_key(all).into_iter().eq(groups));
    }
}
