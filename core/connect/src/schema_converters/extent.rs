//! The part of a recursive or open schema that one record uses.
//!
//! Connect's schemas are trees. So each record gets a schema that is as deep as its value, and in which a recursive
//! type without a value is a struct without fields. A sink then sees the same value as with Confluent's cyclic schemas.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use tidelog_schemas::Name;
use tidelog_spi::mapping::MappingError;
use tidelog_spi::size::Budget;

/// The size of the largest schema that is kept for the next record.
pub(super) const KEPT_BYTES_MAX: usize = 256 * 1024;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Step {
    /// The position of a field or a branch, or 0 for the items of an array or map.
    Listed(usize),
    /// A property that its object does not list, with its type.
    Other(Name, usize),
}

/// The paths to the values that have a recursive type, or that their object does not list.
#[derive(Default, PartialEq, Eq, Debug)]
pub(super) struct Extent(pub(super) BTreeMap<Step, Extent>);

impl Extent {
    pub(super) fn at(extent: Option<&Self>, position: usize) -> Option<&Self> {
        extent?.0.get(&Step::Listed(position))
    }

    /// Lets `visit` extend a path, and keeps the path if it `is_needed` or leads to one that is.
    pub(super) fn extend(
        &mut self,
        step: Step,
        is_needed: bool,
        visit: impl FnOnce(&mut Self) -> Result<(), MappingError>,
    ) -> Result<(), MappingError> {
        let inner = self.0.entry(step.clone()).or_default();
        visit(inner)?;
        if !is_needed && inner.0.is_empty() {
            self.0.remove(&step);
        }
        Ok(())
    }
}

/// The result that was derived for the last record's extent.
#[derive(Debug)]
pub(super) struct Latest<T>(Option<(Extent, T)>);

impl<T: Clone> Latest<T> {
    pub(super) fn new() -> Self {
        Self(None)
    }

    pub(super) fn get(
        &mut self,
        extent: Extent,
        derive: impl FnOnce(&Extent, &mut Budget) -> Result<T, MappingError>,
    ) -> Result<T, MappingError> {
        if let Some((_, derived)) = self.0.as_ref().filter(|(known, _)| *known == extent) {
            return Ok(derived.clone());
        }
        let mut budget = Budget::schema();
        let derived = derive(&extent, &mut budget)?;
        self.0 = (budget.used() <= KEPT_BYTES_MAX).then(|| (extent, derived.clone()));
        Ok(derived)
    }
}

/// Returns the types from which a cycle can be reached.
pub(super) fn endless<T: Copy + Ord>(root: T, children: impl Fn(T) -> Vec<T>) -> BTreeSet<T> {
    let mut parents: BTreeMap<T, Vec<T>> = BTreeMap::new();
    let mut unfinished = BTreeMap::new();
    let mut finished = Vec::new();
    let mut pending = vec![root];
    while let Some(id) = pending.pop() {
        if let Entry::Vacant(entry) = unfinished.entry(id) {
            let own = children(id);
            entry.insert(own.len());
            finished.extend(own.is_empty().then_some(id));
            own.iter().for_each(|child| parents.entry(*child).or_default().push(id));
            pending.extend(own);
        }
    }
    while let Some(id) = finished.pop() {
        for parent in parents.remove(&id).unwrap_or_default() {
            let count = unfinished.entry(parent).or_insert(1);
            *count -= 1;
            finished.extend((*count == 0).then_some(parent));
        }
    }
    unfinished.into_iter().filter(|(_, count)| *count > 0).map(|(id, _)| id).collect()
}
