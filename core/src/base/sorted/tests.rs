//! Compares the map with the standard library's.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::ops::Bound;

use super::map::CHUNK_MAX;
use super::{SortedMap, SortedSet};
use crate::base::rng::{Rng, Stream};

/// Enough keys for several chunks.
const KEYS: usize = 10 * CHUNK_MAX;

fn bound(rng: &mut Rng, key: usize) -> Bound<usize> {
    [Bound::Included(key), Bound::Excluded(key), Bound::Unbounded][rng.below(3)]
}

/// Applies one random change to both maps. `growth` is the share of insertions, in percent.
fn change(
    map: &mut SortedMap<usize, usize>,
    model: &mut BTreeMap<usize, usize>,
    growth: usize,
    rng: &mut Rng,
) {
    let [key, value] = [rng.below(KEYS), rng.below(1_000)];
    if rng.below(100) < growth {
        return match rng.below(2) {
            0 => assert_eq!(map.insert(key, value), model.insert(key, value)),
            _ => assert_eq!(map.entry(key).or_insert(value), model.entry(key).or_insert(value)),
        };
    }

    match rng.below(200) {
        0 => {
            let keeps = |other: &usize, _: &mut usize| other.abs_diff(key) > 2 * CHUNK_MAX;
            map.retain(keeps);
            model.retain(keeps);
        }
        1 => {
            let selects = |_: &usize, other: &mut usize| *other < value;
            assert_eq!(map.extract(selects), model.extract_if(.., selects).collect::<Vec<_>>());
        }
        2 => assert!(map.split_off(&key).iter().eq(&model.split_off(&key))),
        3..30 => assert_eq!(map.pop_first(), model.pop_first()),
        30..60 => assert_eq!(map.pop_last(), model.pop_last()),
        _ => assert_eq!(map.remove(&key), model.remove(&key)),
    }
}

#[test]
fn map_behaves_like_a_btree_map() {
    let rng = &mut Rng::new([1; 32], Stream::Registers);
    let (mut map, mut model) = (SortedMap::new(), BTreeMap::new());
    let mut chunks_max = 0;

    for step in 0..6_000 {
        change(&mut map, &mut model, [95, 10, 60][step / 1_000 % 3], rng);
        chunks_max = chunks_max.max(map.chunks.len());
        assert_eq!((map.len(), map.iter().len()), (model.len(), model.len()));
        assert!(
            map.chunks.len() <= 1 || map.chunks.iter().all(|chunk| (1..=CHUNK_MAX).contains(&chunk.len()))
        );

        let start = rng.below(KEYS);
        let end = start + 1 + rng.below(2 * CHUNK_MAX);
        let range = (bound(rng, start), bound(rng, end));
        assert_eq!(map.get(&start), model.get(&start));
        match step % 3 {
            0 => assert!(map.range(range).eq(model.range(range))),
            1 => assert!(map.range(range).rev().eq(model.range(range).rev())),
            _ => assert!(map.range_mut(range).eq(model.range_mut(range))),
        }
    }
    assert!(chunks_max > 4, "{chunks_max}");
    assert!(map.into_iter().eq(model));
}

#[test]
fn both_ends_of_an_iterator_meet_once() {
    for len in [0, 1, CHUNK_MAX, CHUNK_MAX + 1, 2 * CHUNK_MAX] {
        let set: SortedSet<usize> = (0..len).collect();
        for from_front in 0..=len {
            let mut items = set.iter().copied();
            assert!(items.by_ref().take(from_front).eq(0..from_front));
            assert!(items.by_ref().rev().eq((from_front..len).rev()));
            assert_eq!(items.next(), None);
        }
    }
}

#[test]
fn chunks_stay_dense() {
    let mut set: SortedSet<usize> = (0..KEYS).collect();
    assert_eq!(set.0.chunks.len(), KEYS / CHUNK_MAX, "ascending keys fill each chunk");

    for key in (0..KEYS).rev().filter(|key| key % CHUNK_MAX != 0) {
        set.remove(&key);
    }
    assert_eq!(set.0.chunks.len(), 1);
}

#[test]
fn encodings_equal_those_of_the_standard_collections() {
    let model = BTreeMap::from([(3_u8, 4_u8), (1, 2)]);
    let bytes = postcard::to_vec(&model).expect("a map can be encoded");
    let map: SortedMap<u8, u8> = postcard::from_bytes(&bytes).expect("the encoding is valid");

    assert_eq!(postcard::to_vec(&map).expect("a map can be encoded"), bytes);
    assert_eq!(std::format!("{map:?}"), std::format!("{model:?}"));
}
