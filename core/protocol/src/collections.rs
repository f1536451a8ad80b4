//! Ordered collections and sorts that compile quickly. They are internal to tidelog's crates.
//!
//! The standard library generates tens of kilobytes of code for each type of B-tree and for each call of a sort.
//! Collecting into a B-tree includes such a call. The items here give the same results and the same `Debug` text.

#![allow(missing_docs, reason = "methods without a comment behave like their namesakes in the standard library")]

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::{fmt, iter, mem, ops, slice, vec};

/// Fills B-trees by insertion.
pub trait CollectTree: Iterator + Sized {
    fn collect_set(self) -> BTreeSet<Self::Item>
    where
        Self::Item: Ord,
    {
        let mut set = BTreeSet::new();
        for item in self {
            set.insert(item);
        }
        set
    }

    /// The last value of a key replaces the earlier ones.
    fn collect_map<K: Ord, V>(self) -> BTreeMap<K, V>
    where
        Self: Iterator<Item = (K, V)>,
    {
        let mut map = BTreeMap::new();
        for (key, value) in self {
            map.insert(key, value);
        }
        map
    }
}

impl<I: Iterator> CollectTree for I {}

/// Stable sorts that share one copy of the algorithm. Each comparison is an indirect call.
pub trait SharedSort<T> {
    fn shared_sort_by(&mut self, compare: impl Fn(&T, &T) -> Ordering);

    fn shared_sort_by_key<K: Ord>(&mut self, key: impl Fn(&T) -> K) {
        self.shared_sort_by(|left, right| key(left).cmp(&key(right)));
    }

    fn shared_sort_by_cached_key<K: Ord>(&mut self, key: impl Fn(&T) -> K);

    fn shared_sort(&mut self)
    where
        T: Ord,
    {
        self.shared_sort_by(T::cmp);
    }
}

impl<T> SharedSort<T> for [T] {
    fn shared_sort_by(&mut self, compare: impl Fn(&T, &T) -> Ordering) {
        for (left, right) in sorting_swaps(self.len(), &|left, right| compare(&self[left], &self[right])) {
            self.swap(left, right);
        }
    }

    fn shared_sort_by_cached_key<K: Ord>(&mut self, key: impl Fn(&T) -> K) {
        let keys = push_all(self.iter().map(key));
        for (left, right) in sorting_swaps(keys.len(), &|left, right| keys[left].cmp(&keys[right])) {
            self.swap(left, right);
        }
    }
}

/// Returns the swaps that sort `len` items, given the order of the items at two indexes.
fn sorting_swaps(len: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<(usize, usize)> {
    let mut swaps = Vec::new();
    if (1..len).all(|index| compare(index - 1, index).is_le()) {
        return swaps;
    }
    let mut sources: Vec<usize> = (0..len).collect();
    sources.sort_by(|left, right| compare(*left, *right));
    // The item at `start` moves along its cycle of the permutation, and each swap puts one other item in its place.
    for start in 0..len {
        let mut index = start;
        while sources[index] != start {
            swaps.push((index, sources[index]));
            index = mem::replace(&mut sources[index], index);
        }
        sources[index] = index;
    }
    swaps
}

/// An ordered map in a sorted `Vec`.
///
/// Collecting takes O(n log n), but inserting or removing one key takes O(n). So do that only in a map with a small
/// bound, such as the number of brokers.
#[derive(Clone, PartialEq, Eq)]
pub struct VecMap<K, V>(Vec<(K, V)>);

impl<K, V> VecMap<K, V> {
    pub const fn new() -> Self {
        Self(Vec::new())
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn clear(&mut self) {
        self.0.clear();
    }

    pub fn iter(&self) -> <&Self as IntoIterator>::IntoIter {
        self.0.iter().map(|(key, value)| (key, value))
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = (&K, &mut V)> {
        self.0.iter_mut().map(|(key, value)| (&*key, value))
    }

    pub fn keys(&self) -> impl Iterator<Item = &K> + Clone {
        self.0.iter().map(|(key, _)| key)
    }

    pub fn values(&self) -> impl Iterator<Item = &V> + Clone {
        self.0.iter().map(|(_, value)| value)
    }

    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.0.iter_mut().map(|(_, value)| value)
    }

    pub fn into_values(self) -> impl DoubleEndedIterator<Item = V> {
        self.0.into_iter().map(|(_, value)| value)
    }

    pub fn retain(&mut self, mut keep: impl FnMut(&K, &mut V) -> bool) {
        self.0.retain_mut(|(key, value)| keep(key, value));
    }
}

impl<K: Ord, V> VecMap<K, V> {
    fn search(&self, key: &K) -> Result<usize, usize> {
        self.0.binary_search_by(|(other, _)| other.cmp(key))
    }

    pub fn get(&self, key: &K) -> Option<&V> {
        Some(&self.0[self.search(key).ok()?].1)
    }

    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let index = self.search(key).ok()?;
        Some(&mut self.0[index].1)
    }

    pub fn contains_key(&self, key: &K) -> bool {
        self.search(key).is_ok()
    }

    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self.search(&key) {
            Ok(index) => return Some(mem::replace(&mut self.0[index].1, value)),
            Err(index) => self.0.insert(index, (key, value)),
        }
        None
    }

    pub fn get_or_default(&mut self, key: K) -> &mut V
    where
        V: Default,
    {
        self.get_or_insert_with(key, V::default)
    }

    pub fn get_or_insert_with(&mut self, key: K, value: impl FnOnce() -> V) -> &mut V {
        let index = match self.search(&key) {
            Ok(index) => index,
            Err(index) => {
                self.0.insert(index, (key, value()));
                index
            }
        };
        &mut self.0[index].1
    }

    pub fn remove(&mut self, key: &K) -> Option<V> {
        let index = self.search(key).ok()?;
        Some(self.0.remove(index).1)
    }
}

impl<K: Ord> VecMap<K, usize> {
    /// Returns the count of `key` only the first time. Unlike [`Self::remove`], this takes O(log n).
    pub fn take_count(&mut self, key: &K) -> Option<usize> {
        self.get_mut(key).map(mem::take).filter(|count| *count > 0)
    }
}

impl<K, V> Default for VecMap<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for VecMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self).finish()
    }
}

impl<K: Ord, V> Extend<(K, V)> for VecMap<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }
}

impl<K: Ord, V> ops::Index<&K> for VecMap<K, V> {
    type Output = V;

    fn index(&self, key: &K) -> &V {
        self.get(key).expect("the key is in the map")
    }
}

impl<K: Ord, V> From<Vec<(K, V)>> for VecMap<K, V> {
    /// The last value of a key replaces the earlier ones.
    fn from(mut entries: Vec<(K, V)>) -> Self {
        entries.shared_sort_by(|left, right| left.0.cmp(&right.0));
        entries.dedup_by(|later, kept| {
            let is_repeated = later.0 == kept.0;
            if is_repeated {
                mem::swap(later, kept);
            }
            is_repeated
        });
        Self(entries)
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for VecMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        push_all(entries).into()
    }
}

impl<K, V> IntoIterator for VecMap<K, V> {
    type Item = (K, V);
    type IntoIter = vec::IntoIter<(K, V)>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

impl<'a, K, V> IntoIterator for &'a VecMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = iter::Map<slice::Iter<'a, (K, V)>, fn(&'a (K, V)) -> Self::Item>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

/// Generates less code for each type of iterator than `collect`, which specializes on it.
fn push_all<T>(items: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut all = Vec::new();
    for item in items {
        all.push(item);
    }
    all
}

/// Returns the distinct items in ascending order.
pub fn sorted_distinct<T: Ord>(items: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut all = push_all(items);
    all.shared_sort();
    all.dedup();
    all
}

/// Returns how often each item occurs.
pub fn count_each<T: Ord>(items: impl Iterator<Item = T> + Clone) -> VecMap<T, usize> {
    let mut counts: VecMap<T, usize> = items.clone().map(|item| (item, 0)).collect();
    for item in items {
        *counts.get_or_default(item) += 1;
    }
    counts
}

/// Returns the values of each key in their original order.
pub fn group_by_key<K: Ord, V>(entries: impl IntoIterator<Item = (K, V)>) -> Vec<(K, Vec<V>)> {
    let mut entries = push_all(entries);
    entries.shared_sort_by(|left, right| left.0.cmp(&right.0));
    let mut groups: Vec<(K, Vec<V>)> = Vec::new();
    for (key, value) in entries {
        match groups.last_mut() {
            Some((last, values)) if *last == key => values.push(value),
            _ => groups.push((key, vec![value])),
        }
    }
    groups
}
