//! Chooses the focus of a seed from its number, so that every range of seeds is balanced.
//!
//! Of twenty consecutive seeds, eight focus on one feature, eight on any pair, and three on a related pair. Each kind
//! follows a cycle of its own. The multiple of twenty is a long run, which costs as much as about ten focused ones.

use super::features::{Feature, FeatureSet};

/// The pairs of features for which the product has code that neither reaches alone.
const RELATED: [[Feature; 2]; 12] = {
    use Feature::{
        Compaction, ConsumerProtocol, Corruption, Membership, Moves, ShareGroups, TopicChanges, Transactions,
    };
    [
        [ShareGroups, Transactions],
        [ConsumerProtocol, TopicChanges],
        [Moves, Membership],
        [Transactions, Compaction],
        [ShareGroups, TopicChanges],
        [ConsumerProtocol, Transactions],
        [Moves, Corruption],
        [ShareGroups, Compaction],
        [ConsumerProtocol, TopicChanges],
        [Moves, Transactions],
        [Membership, Corruption],
        [Moves, ShareGroups],
    ]
};

/// Returns the focus of a seed, which is empty for a long run.
pub(super) fn of_seed(seed: u64) -> FeatureSet {
    let (cycle, second) = match seed % 5 {
        0 if seed.is_multiple_of(20) => return FeatureSet::default(),
        0 => return FeatureSet::from_iter(RELATED[((seed / 5 - seed / 20 - 1) % RELATED.len() as u64) as usize]),
        nth @ (1 | 3) => (singles(), nth == 3),
        nth => (pairs(), nth == 4),
    };
    let turn = seed / 5 * 2 + u64::from(second);
    cycle[(turn % cycle.len() as u64) as usize]
}

/// Lists each feature as often as its weight, at even distances.
fn singles() -> Vec<FeatureSet> {
    const CYCLE: u64 = 1_000;
    let count = Feature::all().count() as u64;
    let mut turns = Vec::new();
    for (index, feature) in (0..).zip(Feature::all()) {
        let weight = feature.entry().weight;
        turns.extend((0..weight).map(|nth| ((nth * count + index) * CYCLE / weight, feature)));
    }
    turns.sort_unstable();
    turns.into_iter().map(|(_, feature)| FeatureSet::from_iter([feature])).collect()
}

/// Lists every possible pair once. Each round pairs every feature with the one at a fixed distance in the registry, so
/// all features occur equally often in any part of the list.
fn pairs() -> Vec<FeatureSet> {
    let all: Vec<Feature> = Feature::all().collect();
    let mut pairs = Vec::new();
    for distance in 1..=all.len() / 2 {
        let firsts = if 2 * distance == all.len() { distance } else { all.len() };
        let round = (0..firsts).map(|first| [all[first], all[(first + distance) % all.len()]]);
        pairs.extend(round.filter(|[one, other]| one.conflict(*other).is_none()).map(FeatureSet::from_iter));
    }
    pairs
}
