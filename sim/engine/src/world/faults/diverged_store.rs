//! Makes the shared object store differ from the one that the cluster knows: it returns to an earlier state, or another
//! copy of the cluster raises its counter. One such fault lasts at a time.

use std::collections::BTreeMap;

use bytes::Bytes;
use tidelog_broker::object_store::names::{self, Count, Kind, ObjectHash};
use tidelog_protocol::id::NodeId;
use tidelog_protocol::rng::Rng;

use crate::disturbances::Disturbance;
use crate::machine::store::ObjectStore;
use crate::oracle::{Oracles, StoreChange};
use crate::report::objects::{ObjectName, parse_count};
use crate::scenario::SECOND;
use crate::world::runtime::Runtime;

/// The greatest age of the state to which the store returns, and the longest time until it is complete again.
const DURATION_MAX: u64 = 3 * SECOND;

#[derive(Debug, Default)]
pub(super) enum Divergence {
    #[default]
    None,
    /// The store will return to these objects.
    Copied { objects: BTreeMap<String, Bytes>, rolls_back_at: u64 },
    /// The store lacks these objects.
    RolledBack { hidden: BTreeMap<String, Bytes>, until: u64 },
    /// The store has this count, and the cluster has not taken it over.
    Foreign(Count),
}

fn notify(rt: &Runtime, oracles: &mut Oracles, change: StoreChange<'_>) {
    oracles.notify(rt.now, NodeId(1), |oracle, cx| oracle.on_store_change(cx, change));
}

/// Returns whether an object's content differs from the hash in its name.
fn is_damaged(name: &str, bytes: &[u8]) -> bool {
    match ObjectName::parse(name).map(|parsed| parsed.object.kind) {
        Some(Kind::Chunk(hash) | Kind::Summary(hash)) => ObjectHash::of(bytes) != hash,
        _ => false,
    }
}

impl Divergence {
    pub(super) fn copy(rt: &Runtime, store: &ObjectStore, rng: &mut Rng) -> Self {
        Self::Copied { objects: store.objects.clone(), rolls_back_at: rt.now + rng.below(DURATION_MAX) }
    }

    /// Stores the next count as another copy of the cluster would. That may have deleted the earlier ones.
    pub(super) fn count(rt: &mut Runtime, oracles: &mut Oracles, store: &mut ObjectStore, rng: &mut Rng) -> Self {
        let Some((name, newest)) = store.objects.keys().find_map(|name| Some((name, parse_count(name)?))) else {
            return Self::None;
        };
        let cluster = name.split('/').next().unwrap_or_default();
        let count = Count { number: newest.number + rng.between(1, 3), random: rng.below(u64::MAX) };
        let name = format!("{cluster}/{}/{count}", names::COUNTER_FOLDER);
        if rng.per_mille(500) {
            store.objects.retain(|name, _| parse_count(name).is_none());
        }
        store.objects.insert(name, Bytes::new());
        rt.tally.fault("foreign_count");
        rt.add_lasting_fault(0, format!("fault: another copy of the cluster stores count {}", count.number), 0);
        notify(rt, oracles, StoreChange::ForeignCount(count));
        Self::Foreign(count)
    }

    /// Continues the fault. `current` is the newest count in any broker's metadata.
    pub(super) fn poll(
        &mut self,
        rt: &mut Runtime,
        oracles: &mut Oracles,
        store: &mut ObjectStore,
        rng: &mut Rng,
        current: Option<Count>,
    ) {
        let faults_end = rt.scenario.chaos;
        match self {
            Self::Copied { .. } if rt.now >= faults_end => *self = Self::None,
            Self::Copied { objects, rolls_back_at } if rt.now >= *rolls_back_at => {
                let (kept, hidden) =
                    std::mem::take(&mut store.objects).into_iter().partition(|it| objects.contains_key(&it.0));
                store.objects = kept;
                // Other deleted objects stay deleted, because no broker would look for them.
                store.objects.extend(std::mem::take(objects).into_iter().filter(|it| parse_count(&it.0).is_some()));
                let until = (rt.now + rng.below(DURATION_MAX)).min(faults_end);
                rt.tally.fault("outdated_store");
                rt.add_lasting_fault(
                    0,
                    "fault: the object store returns to an earlier state".to_owned(),
                    until - rt.now,
                );
                rt.disturbances.add(Disturbance::OutdatedStore, u64::MAX);
                notify(rt, oracles, StoreChange::RolledBack(&hidden));
                *self = Self::RolledBack { hidden, until };
            }
            Self::RolledBack { hidden, until } if rt.now >= *until => {
                // Either side may have a damaged upload of an object, and the other side its only intact copy.
                for (name, bytes) in std::mem::take(hidden) {
                    if store.objects.get(&name).is_none_or(|stored| is_damaged(&name, stored)) {
                        store.objects.insert(name, bytes);
                    }
                }
                rt.disturbances.end(Disturbance::OutdatedStore, rt.now);
                rt.add_to_timeline(None, "the operator copies the missing objects to the store".to_owned());
                notify(rt, oracles, StoreChange::CopiedBack);
                *self = Self::None;
            }
            Self::Foreign(count) if current.is_some_and(|it| it.number >> u32::BITS > count.number >> u32::BITS) => {
                *self = Self::None;
            }
            _ => {}
        }
    }

    /// Keeps an object from being copied back, because it has been deleted. Returns whether it was missing.
    pub(super) fn forget(&mut self, name: &str) -> bool {
        let Self::RolledBack { hidden, .. } = self else { return false };
        hidden.remove(name).is_some()
    }
}
