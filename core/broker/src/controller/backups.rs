//! What a cluster remembers of its backups: their stores, and the time of the last complete one.
//!
//! `tidelog backup create` records each backup after it has stored the manifest. The state exists from feature level 17.

use super::origin::{Origin, OriginRecord};
use super::rejection::Rejection;
use crate::kafka::ErrorCode;
use crate::level::FeatureLevel;
use crate::time::Timestamp;

/// With more stores, the one that was used least recently is forgotten.
const STORES_MAX: usize = 32;
/// The longest location of a store.
pub(crate) const LOCATION_BYTES_MAX: usize = 1_024;

/// Records that a backup was stored. Only the broker builds it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecordBackup {
    pub(crate) origin: Origin,
    /// The location of its store.
    pub(crate) store: String,
    /// The time of its cut, unless it misses partitions.
    pub(crate) complete_at: Option<Timestamp>,
}

/// The image's record of backups.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct BackupsState {
    /// The locations that have received a backup, the most recent last.
    pub(crate) stores: Vec<String>,
    /// The time of the cut of the last backup that misses no partition.
    pub(crate) last_complete: Option<Timestamp>,
}

impl BackupsState {
    pub(super) fn record(&mut self, level: FeatureLevel, backup: RecordBackup) -> Result<(), Rejection> {
        if level < FeatureLevel::BACKUP_RECORDS {
            let message = level.too_low_for("Records of backups", FeatureLevel::BACKUP_RECORDS);
            return Err(Rejection::new(ErrorCode::UnsupportedVersion, message));
        }
        if backup.store.len() > LOCATION_BYTES_MAX {
            return Err(Rejection::new(ErrorCode::InvalidRequest, "The location of the store is too long."));
        }
        self.remember(backup.store);
        // The last record counts even if its time is earlier, so that a clock that was ahead hides no overdue backup.
        self.last_complete = backup.complete_at.or(self.last_complete);
        Ok(())
    }

    /// Adds a backup to the state at its own cut, for a cluster that is restored from it. `store` is empty if it is
    /// unknown, and `complete_at` is as in [`RecordBackup`].
    ///
    /// The new cluster then notices an unmounted store, and an alert fires if the schedule is not restored too.
    pub(crate) fn restart(&mut self, level: FeatureLevel, store: &str, complete_at: Option<Timestamp>) {
        if level < FeatureLevel::BACKUP_RECORDS {
            return;
        }
        if (1..=LOCATION_BYTES_MAX).contains(&store.len()) {
            self.remember(store.to_owned());
        }
        self.last_complete = complete_at.or(self.last_complete);
    }

    fn remember(&mut self, store: String) {
        self.stores.retain(|known| *known != store);
        if self.stores.len() >= STORES_MAX {
            self.stores.remove(0);
        }
        self.stores.push(store);
    }
}

/// The encoding of a [`RecordBackup`].
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct CommandRecord {
    #[prost(message, optional, tag = "1")]
    origin: Option<OriginRecord>,
    #[prost(string, tag = "2")]
    store: String,
    #[prost(int64, optional, tag = "3")]
    complete_at: Option<i64>,
}

impl CommandRecord {
    pub(super) fn new(backup: &RecordBackup) -> Self {
        let complete_at = backup.complete_at.map(|time| time.0);
        Self { origin: Some(backup.origin.into()), store: backup.store.clone(), complete_at }
    }

    pub(super) fn parse(self) -> Option<RecordBackup> {
        let complete_at = self.complete_at.map(Timestamp);
        Some(RecordBackup { origin: self.origin?.parse()?, store: self.store, complete_at })
    }
}

/// The encoding of a [`BackupsState`].
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct StateRecord {
    #[prost(string, repeated, tag = "1")]
    stores: Vec<String>,
    #[prost(int64, optional, tag = "2")]
    last_complete: Option<i64>,
}

impl StateRecord {
    /// Returns `None` for the initial state, which is the only one below feature level 17.
    pub(super) fn new(state: &BackupsState) -> Option<Self> {
        let last_complete = state.last_complete.map(|time| time.0);
        (*state != BackupsState::default()).then(|| Self { stores: state.stores.clone(), last_complete })
    }

    pub(super) fn parse(self, level: FeatureLevel) -> Option<BackupsState> {
        let state = BackupsState { stores: self.stores, last_complete: self.last_complete.map(Timestamp) };
        let is_bounded =
            state.stores.len() <= STORES_MAX && state.stores.iter().all(|store| store.len() <= LOCATION_BYTES_MAX);
        (level >= FeatureLevel::BACKUP_RECORDS && is_bounded && state != BackupsState::default()).then_some(state)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::NodeId;

    fn backup(store: &str, complete_at: Option<i64>) -> RecordBackup {
        let origin = Origin { node: NodeId(1), boot: 1, sequence: 1 };
        RecordBackup { origin, store: store.to_owned(), complete_at: complete_at.map(Timestamp) }
    }

    #[test]
    fn store_that_was_used_least_recently_is_forgotten() {
        let mut state = BackupsState::default();
        for store in (0..STORES_MAX).chain([0, STORES_MAX]) {
            state.record(FeatureLevel::NEWEST, backup(&store.to_string(), Some(1))).unwrap();
        }
        let expected: Vec<String> = (2..STORES_MAX).chain([0, STORES_MAX]).map(|store| store.to_string()).collect();
        assert_eq!(state.stores, expected);
        assert_eq!(StateRecord::new(&state).unwrap().parse(FeatureLevel::NEWEST), Some(state));
    }

    #[test]
    fn partial_backup_records_its_store_but_not_its_time() {
        let mut state = BackupsState::default();
        state.record(FeatureLevel::NEWEST, backup("a", Some(7))).unwrap();
        state.record(FeatureLevel::NEWEST, backup("b", None)).unwrap();
        assert_eq!(state, BackupsState { stores: vec!["a".into(), "b".into()], last_complete: Some(Timestamp(7)) });
    }

    #[test]
    fn state_stays_initial_below_level_17() {
        let mut state = BackupsState::default();
        assert!(state.record(FeatureLevel(16), backup("a", Some(7))).is_err());
        state.restart(FeatureLevel(16), "a", Some(Timestamp(7)));
        assert_eq!(state, BackupsState::default());
    }
}
