//! The highest schema id of each context. Deleting a schema does not lower it.

use std::collections::BTreeMap;

use serde_json::{Map, Value as Json, json};
use tidelog_protocol::restored::RestoredCluster;

const BY_CONTEXT: &str = "highestIds";
const SKIPPED: &str = "skippedIds";
const RESTORED: &str = "restoredCluster";

/// The ids that a new schema must not get.
#[derive(Clone, Debug, Default)]
pub(crate) struct HighestIds {
    by_context: BTreeMap<String, i32>,
    /// Applies to all contexts, because the original of a restored cluster may have had any.
    skipped: i32,
    /// The cluster for whose restore ids were skipped last.
    restored: Option<RestoredCluster>,
}

impl HighestIds {
    /// Returns the highest id of a context. It includes what [`Self::skip`] would skip for `cluster`.
    pub(crate) fn get(&self, context: &str, cluster: Option<RestoredCluster>) -> i32 {
        let highest = self.by_context.get(context).copied().unwrap_or(0).max(self.skipped);
        match cluster {
            Some(restored) if cluster != self.restored => restored.skip_i32(highest),
            _ => highest,
        }
    }

    pub(crate) fn raise(&mut self, context: &str, id: i32) {
        let highest = self.by_context.entry(context.to_owned()).or_default();
        *highest = id.max(*highest);
    }

    /// Skips the ids that other clusters may have issued since the backup, unless that has been done for `cluster`.
    pub(crate) fn skip(&mut self, cluster: RestoredCluster) {
        if self.restored.replace(cluster) == Some(cluster) {
            return;
        }
        for highest in self.by_context.values_mut().chain([&mut self.skipped]) {
            *highest = cluster.skip_i32(*highest);
        }
    }

    /// Adds the ids of a later marker.
    pub(crate) fn merge(&mut self, later: &Self) {
        for (context, id) in &later.by_context {
            self.raise(context, *id);
        }
        self.skipped = self.skipped.max(later.skipped);
        self.restored = later.restored;
    }

    /// Reads the members that [`Self::put`] has added to a marker.
    pub(crate) fn take(marker: &mut Map<String, Json>) -> Option<Self> {
        Some(Self {
            by_context: serde_json::from_value(marker.remove(BY_CONTEXT)?).ok()?,
            skipped: marker.get(SKIPPED).and_then(|id| id.as_i64()?.try_into().ok()).unwrap_or(0),
            restored: marker.get(RESTORED).and_then(Json::as_str).and_then(RestoredCluster::parse),
        })
    }

    pub(crate) fn put(&self, marker: &mut Json) {
        marker[BY_CONTEXT] = json!(self.by_context);
        if self.skipped > 0 {
            marker[SKIPPED] = self.skipped.into();
        }
        if let Some(cluster) = self.restored {
            marker[RESTORED] = cluster.id().to_string().into();
        }
    }
}
