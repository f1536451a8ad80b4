//! The transactional workloads, and the faults that are aimed at them.

use serde::{Deserialize, Serialize};
use tidelog_broker::broker::TransactionSettings;
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use super::features::Feature;
use super::shape::Shape;
use super::{ConnectClusterSpec, LivenessCheck, SECOND, Scenario};
use crate::random::streams;

/// The share of runs that have transactions.
const TRANSACTIONS_PER_MILLE: u64 = 333;
/// The partition count of `__transaction_state`.
const LOG_PARTITIONS: i32 = 2;

/// The transactional workloads of a run. Durations are in microseconds, and zero disables a fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TransactionSpec {
    /// Whether two transactional ids transfer amounts between the accounts of a compacted topic.
    pub transfers: bool,
    /// Whether two transactional ids copy a topic as members of one consumer group.
    pub copies: bool,
    /// Whether a raw producer sends late batches, reuses sequence numbers, and writes to a topic that is recreated.
    pub raw: bool,
    /// Whether a client commits offsets both in transactions and outside them.
    pub(crate) mixed_commits: bool,
    /// Whether the raw producer repeats requests after it has been fenced.
    pub(crate) zombies: bool,
    /// Whether an operator aborts open transactions and deletes records.
    pub operator: bool,
    /// The number of instances that compete for each transactional id of the transfer and copy workloads.
    pub instances: u32,
    /// The share of producers, per thousand, that use the protocol from before KIP-890.
    pub old_protocol: u64,
    /// The transaction timeout.
    pub timeout: u64,
    /// The mean time between two transactions of an instance.
    pub pause: u64,
    /// The share of transactions, per thousand, that their producer aborts.
    pub aborts: u64,
    /// The share of transactions, per thousand, in which the producer stalls for about the transaction timeout.
    pub stalls: u64,
    /// The share of copy transactions, per thousand, whose consumer leaves its group between sending offsets and
    /// committing.
    pub rebalances: u64,
    /// [`TransactionSettings::epoch_max`].
    pub epoch_max: i16,
    /// [`TransactionSettings::id_expiration`]. Zero selects the default, which is longer than any run.
    pub id_expiration: u64,
    /// The share of transactional requests, per thousand, that are delayed while their client sees a closed connection.
    pub delayed_requests: u64,
    /// The share of transactional Produce requests, per thousand, after which earlier marker and verification messages
    /// are delivered again.
    pub stale_markers: u64,
    /// Whether batches of the raw producer are verified only after it has ended their transactions.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) delayed_verifications: bool,
    /// The most times that a broker is isolated or loses power while it ends a transaction or compacts a log.
    pub crashes: u64,
    /// The most times that a disk becomes full just before a transaction ends.
    pub full_disks: u64,
    /// Whether a wall clock jumps ahead by more than a day just after a verification. Producer state expires then.
    pub clock_shift: bool,
    /// Whether a producer abandons a transaction after the faults have ended, and its coordinator is then killed.
    pub abandons: bool,
    /// Whether the ledger has a short retention, loses records to DeleteRecords and gets a second partition.
    pub topic_changes: bool,
    /// Whether large records without a transaction, and tombstones, are written between the transactional ones.
    pub plain_records: bool,
}

impl Default for TransactionSpec {
    fn default() -> Self {
        Self {
            transfers: false,
            copies: false,
            raw: false,
            mixed_commits: false,
            zombies: false,
            operator: false,
            instances: 1,
            old_protocol: 500,
            timeout: 3 * SECOND,
            pause: SECOND / 5,
            aborts: 200,
            stalls: 0,
            rebalances: 0,
            epoch_max: TransactionSettings::default().epoch_max,
            id_expiration: 0,
            delayed_requests: 0,
            stale_markers: 0,
            delayed_verifications: false,
            crashes: 0,
            full_disks: 0,
            clock_shift: false,
            abandons: false,
            topic_changes: false,
            plain_records: false,
        }
    }
}

impl TransactionSpec {
    fn draw(rng: &mut Rng) -> Self {
        let (transfers, copies) = [(true, false), (true, false), (false, true), (true, true)][rng.below(4) as usize];
        let mut some = |per_mille: u64, low: u64, high: u64| match rng.per_mille(per_mille) {
            true => rng.between(low, high),
            false => 0,
        };
        Self {
            transfers,
            copies,
            raw: some(600, 1, 1) > 0,
            operator: some(400, 1, 1) > 0,
            instances: some(1_000, 2, if transfers && copies { 3 } else { 4 }) as u32,
            old_protocol: some(850, 300, 1_000),
            timeout: some(1_000, SECOND, 5 * SECOND),
            pause: some(1_000, SECOND / 10, SECOND / 3),
            aborts: some(900, 100, 400),
            stalls: some(700, 5, 30),
            rebalances: some(700, 30, 100),
            epoch_max: if some(200, 1, 1) > 0 { 3 } else { Self::default().epoch_max },
            id_expiration: some(200, 4 * SECOND, 10 * SECOND),
            delayed_requests: some(700, 10, 60),
            stale_markers: some(700, 30, 200),
            crashes: some(700, 1, 5),
            full_disks: some(250, 1, 2),
            clock_shift: some(500, 1, 1) > 0,
            abandons: some(500, 1, 1) > 0,
            ..Self::default()
        }
    }
}

impl Scenario {
    /// Adds transactions to some runs. Everything else must have been drawn before.
    pub(super) fn draw_transactions(&mut self, shape: &Shape) {
        let mut rng = Rng::stream(self.seed, &[streams::TRANSACTIONS]);
        if !shape.has(Feature::Transactions, rng.per_mille(TRANSACTIONS_PER_MILLE)) {
            return;
        }
        let mut spec = TransactionSpec::draw(&mut rng);
        if rng.per_mille(200) {
            self.sizes.producers = 4;
        }
        spec.copies |= shape.features.contains(Feature::ConsumerProtocol);
        spec.clock_shift &= self.expires_producers();
        spec.zombies = true;
        spec.mixed_commits = self.starts_with(FeatureLevel::TRANSACTIONS) && rng.per_mille(600);
        // The transactions take the place of half of the other records, so that the run costs about the same.
        self.producers.iter_mut().for_each(|producer| producer.pause *= 2);
        if spec.copies {
            // Input is copied again if the group's offsets expire.
            self.groups.iter_mut().for_each(|group| group.kept = 0);
        }
        if spec.transfers || spec.id_expiration > 0 {
            // The removal of markers and the expiry of ids are writes that follow the last client by seconds.
            self.ending.retain(|check| !matches!(check, LivenessCheck::Silence { .. }));
        }
        self.variations.transactions = Some(spec);
    }

    /// Returns the transactional faults and broker settings. Those of a cluster of Connect workers are a subset.
    pub(crate) fn transaction_spec(&self) -> TransactionSpec {
        let ConnectClusterSpec { id_expiration, delayed_requests, .. } =
            self.variations.connect_cluster.unwrap_or_default();
        self.variations.transactions.unwrap_or(TransactionSpec {
            id_expiration,
            delayed_requests,
            ..Default::default()
        })
    }

    /// Returns the settings of the brokers' transaction coordinators.
    pub(crate) fn transaction_settings(&self) -> TransactionSettings {
        let (mut settings, spec) = (TransactionSettings::default(), self.transaction_spec());
        (settings.log_partitions, settings.epoch_max) = (LOG_PARTITIONS, spec.epoch_max);
        if spec.id_expiration > 0 {
            settings.id_expiration = Duration::from_micros(spec.id_expiration);
        }
        settings
    }
}
