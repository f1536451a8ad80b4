//! The workloads of the group types whose coordinator computes the assignment: consumer groups of KIP-848, and share
//! groups (KIP-932).

use serde::{Deserialize, Serialize};
use tidelog_broker::broker::{Bounded, GroupProtocolSettings, MemberSettings};
use tidelog_client::GroupProtocol;
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::rng::Rng;

use super::features::Feature;
use super::shape::Shape;
use super::{SECOND, Scenario};
use crate::random::streams;

/// The share of runs with consumer groups whose members use the protocol of KIP-848.
const CONSUMER_PROTOCOL_PER_MILLE: u64 = 500;
/// The share of runs that have a share group.
const SHARE_GROUP_PER_MILLE: u64 = 250;
/// A member sends this many heartbeats in a session timeout.
const HEARTBEATS_PER_SESSION: u64 = 6;
/// The members of a group change their protocol one after another, this many times faster than the period.
const MIGRATION_STEPS: u64 = 8;

/// How the members of [`Scenario::groups`] and of the transactional copy loop use the protocol of KIP-848. Durations are
/// in microseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ConsumerProtocolSpec {
    /// The brokers' `group.consumer.session.timeout.ms`.
    pub session: u64,
    /// The brokers' `group.consumer.assignment.interval.ms`.
    pub assignment_interval: u64,
    /// The time after which the members change to the other protocol. They start with the classic one, unless this is 0.
    pub migration_period: u64,
    /// The share of subscriptions, per thousand, that use a regular expression.
    pub patterns: u64,
    /// The share of a misbehaving consumer's heartbeats, per thousand, with which it leaves, rejoins or resubscribes. If
    /// this is 0, the run has no such consumers.
    pub(crate) misbehaviour: u64,
}

impl Default for ConsumerProtocolSpec {
    fn default() -> Self {
        Self { session: 2 * SECOND, assignment_interval: 0, migration_period: 0, patterns: 0, misbehaviour: 0 }
    }
}

impl ConsumerProtocolSpec {
    /// Returns the protocol of a group's `nth` member at the time `now`.
    pub(crate) fn protocol_at(&self, now: u64, nth: u32) -> GroupProtocol {
        let ahead = u64::from(nth) * self.migration_period / MIGRATION_STEPS;
        match (now + ahead).checked_div(self.migration_period) {
            Some(period) if period % 2 == 0 => GroupProtocol::Classic,
            Some(_) | None => GroupProtocol::Consumer,
        }
    }
}

/// A share group that reads the topics of the other workloads. Durations are in microseconds, and shares are per
/// thousand. A member accepts the records that it does not release, reject, renew or abandon.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ShareGroupSpec {
    /// The number of members.
    pub members: u32,
    /// The brokers' `group.share.session.timeout.ms`.
    pub session: u64,
    /// The brokers' `group.share.record.lock.duration.ms`.
    pub lock: u64,
    /// The brokers' `group.share.delivery.count.limit`.
    pub delivery_limit: u8,
    /// The brokers' `group.share.partition.max.record.locks`.
    pub record_locks: u32,
    /// Whether the group has `share.isolation.level=read_committed`.
    pub read_committed: bool,
    /// Whether the group has `share.auto.offset.reset=latest`.
    pub from_latest: bool,
    /// The maximum time between two polls of a member.
    pub pause: u64,
    /// The share of records that a member releases.
    pub releases: u64,
    /// The share of records that a member rejects.
    pub rejects: u64,
    /// The share of records whose lock a member renews.
    pub renewals: u64,
    /// The share of records that a member never acknowledges.
    pub abandons: u64,
    /// The share of polls with records after which a member does nothing until about when its locks expire.
    pub(crate) stalls: u64,
    /// The share of polls with records after which a member crashes.
    pub crashes: u64,
    /// The share of polls with records after which a member leaves the group. It rejoins later.
    pub leaves: u64,
    /// The mean time between two attempts to alter or delete the group's offsets. 0 disables them.
    pub resets: u64,
    /// How often a leader crashes, stops or is cut off as it replicates an acquisition.
    pub acquisition_faults: u64,
    /// The group's dead letter topic. A run that starts below feature level 16 has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) dead_letters: Option<DeadLetterSpec>,
}

/// The dead letter topic of the share group (KIP-1191).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct DeadLetterSpec {
    /// The number of partitions. With 0, the brokers create the topic when they need it.
    pub(crate) partitions: u8,
    /// How long the group is configured before the administrator creates the topic.
    pub(crate) delay: u64,
    /// The group's `errors.deadletterqueue.copy.record.enable`.
    pub(crate) copies: bool,
}

impl Default for ShareGroupSpec {
    fn default() -> Self {
        Self {
            members: 2,
            session: 2 * SECOND,
            lock: 2 * SECOND,
            delivery_limit: 5,
            record_locks: 2_000,
            read_committed: false,
            from_latest: false,
            pause: SECOND / 10,
            releases: 0,
            rejects: 0,
            renewals: 0,
            abandons: 0,
            stalls: 0,
            crashes: 0,
            leaves: 0,
            resets: 0,
            acquisition_faults: 0,
            dead_letters: None,
        }
    }
}

impl ShareGroupSpec {
    /// The group id.
    pub(crate) const GROUP: &str = "queue";
    pub(crate) const DEAD_LETTER_TOPIC: &str = "dlq.queue";
}

fn fixed(value: u32) -> Bounded {
    Bounded::new(value, value, value)
}

fn millis(micros: u64) -> Bounded {
    fixed((micros / 1_000) as u32)
}

fn set_timers(members: &mut MemberSettings, session: u64, assignment_interval: u64) {
    members.session_timeout_ms = millis(session);
    members.heartbeat_interval_ms = millis(session / HEARTBEATS_PER_SESSION);
    members.assignment_interval_ms = millis(assignment_interval);
}

impl Scenario {
    /// Returns the brokers' settings for both group types.
    pub(crate) fn group_protocol_settings(&self) -> GroupProtocolSettings {
        let mut settings = GroupProtocolSettings::default();
        if let Some(spec) = self.variations.consumer_protocol {
            set_timers(&mut settings.consumer.members, spec.session, spec.assignment_interval);
        }
        if let Some(spec) = self.variations.share_group.or(self.recovers_coordinators().then(ShareGroupSpec::default)) {
            set_timers(&mut settings.share.members, spec.session, spec.session / HEARTBEATS_PER_SESSION);
            settings.share.record_lock_duration_ms = millis(spec.lock);
            settings.share.delivery_count_limit = fixed(spec.delivery_limit.into());
            settings.share.record_locks_max = fixed(spec.record_locks);
        }
        settings.share.creates_dead_letter_topics = self.dead_letters().is_some_and(|spec| spec.partitions == 0);
        settings
    }

    pub(crate) fn dead_letters(&self) -> Option<DeadLetterSpec> {
        if self.starts_with(FeatureLevel::DEAD_LETTERS) { self.variations.share_group?.dead_letters } else { None }
    }

    /// Lets the consumer groups of some runs use KIP-848. They and the transactions must have been drawn before.
    pub(super) fn draw_consumer_protocol(&mut self, shape: &Shape) {
        let mut rng = Rng::stream(self.seed, &[streams::CONSUMER_PROTOCOL]);
        let has_group = !self.groups.is_empty() || self.variations.transactions.is_some_and(|spec| spec.copies);
        if !shape.has(Feature::ConsumerProtocol, rng.per_mille(CONSUMER_PROTOCOL_PER_MILLE) && has_group) {
            return;
        }
        let migration_period = self.paced(rng.between(6 * SECOND, 18 * SECOND));
        self.variations.consumer_protocol = Some(ConsumerProtocolSpec {
            session: rng.between(3 * SECOND / 2, 3 * SECOND),
            assignment_interval: if rng.per_mille(500) { rng.between(SECOND / 10, SECOND) } else { 0 },
            migration_period: if rng.per_mille(500) { migration_period } else { 0 },
            patterns: [0, 300, 1_000][rng.below(3) as usize],
            misbehaviour: [10, 40, 150, 300][rng.below(4) as usize],
        });
    }

    /// Adds a share group to some runs.
    pub(super) fn draw_share_group(&mut self, shape: &Shape) {
        let mut rng = Rng::stream(self.seed, &[streams::SHARE_GROUP]);
        if !shape.has(Feature::ShareGroups, rng.per_mille(SHARE_GROUP_PER_MILLE)) {
            return;
        }
        let mut some = |per_mille, low, high| if rng.per_mille(per_mille) { rng.between(low, high) } else { 0 };
        let behaviour = ShareGroupSpec {
            releases: some(800, 50, 400),
            rejects: some(600, 20, 100),
            renewals: some(600, 10, 100),
            abandons: some(600, 5, 50),
            crashes: some(600, 5, 40),
            leaves: some(500, 5, 40),
            resets: self.paced(some(400, 10 * SECOND, 20 * SECOND)),
            acquisition_faults: some(700, 1, 4),
            ..ShareGroupSpec::default()
        };
        self.variations.share_group = Some(ShareGroupSpec {
            members: rng.between(1, 4) as u32,
            session: rng.between(3 * SECOND / 2, 3 * SECOND),
            lock: rng.between(SECOND, 3 * SECOND),
            delivery_limit: [2, 3, 5, 10][rng.below(4) as usize],
            record_locks: [100, 100, 2_000][rng.below(3) as usize],
            read_committed: rng.per_mille(700),
            from_latest: rng.per_mille(200),
            pause: rng.between(20_000, 200_000),
            stalls: [0, 50, 150][rng.below(3) as usize],
            dead_letters: rng.per_mille(500).then(|| DeadLetterSpec {
                partitions: rng.below(4) as u8,
                delay: [0, 4 * SECOND, 8 * SECOND][rng.below(3) as usize],
                copies: rng.per_mille(700),
            }),
            ..behaviour
        });
    }
}
