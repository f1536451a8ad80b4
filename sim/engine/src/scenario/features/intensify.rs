//! Adapts the settings of each feature to a focused run: more operations and faults per second, and shorter timeouts.

use std::num::NonZeroU8;

use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::rng::Rng;

use super::Feature;
use crate::scenario::{PACE, SECOND, Scenario};

pub(super) fn tiered(scenario: &mut Scenario, rng: &mut Rng) {
    scenario.producers.iter_mut().for_each(|producer| producer.padding = producer.padding.max(200));
    scenario.consumers.iter_mut().for_each(|consumer| consumer.seeks *= 3);
    // Retention then deletes objects while they are read.
    let has_retention = scenario.starts_with(FeatureLevel::RETENTION);
    for topic in scenario.topics.iter_mut().filter(|topic| topic.deletions == 0 && has_retention) {
        if rng.per_mille(300) {
            topic.kept_bytes = rng.between(4, 24) * 1024;
        }
    }
}

pub(super) fn share_groups(scenario: &mut Scenario, rng: &mut Rng) {
    // Retention then overtakes records that are locked or released, or that wait for their dead letters.
    for topic in scenario.topics.iter_mut().filter(|topic| topic.deletions == 0) {
        if rng.per_mille(400) {
            topic.kept_bytes = 2_048 << rng.below(5);
        }
    }
}

pub(super) fn consumer_protocol(scenario: &mut Scenario, rng: &mut Rng) {
    if !scenario.variations.focus.contains(Feature::Groups) {
        groups(scenario, rng);
        scenario.groups.iter_mut().for_each(|group| group.strays = 0);
    }
    scenario.groups.iter_mut().for_each(|group| group.members = group.members.max(2));
    if rng.per_mille(400) {
        scenario.variations.slice_units = NonZeroU8::new(8);
    }
}

pub(super) fn transactions(scenario: &mut Scenario, rng: &mut Rng) {
    let Some(spec) = &mut scenario.variations.transactions else { return };
    spec.timeout = (spec.timeout / 2).max(SECOND);
    spec.id_expiration /= 2;
    spec.pause /= 2;
    // Competing members of the copy loop spend much of a short run in rebalances.
    spec.instances = spec.instances.min(if spec.copies { 2 } else { 3 });
    spec.transfers |= rng.per_mille(500);
    spec.rebalances *= PACE;
    if rng.per_mille(700) {
        spec.crashes = spec.crashes.max(3);
    }
    // This check waits for a timeout of ten seconds.
    spec.abandons &= rng.per_mille(400);
}

pub(super) fn security(scenario: &mut Scenario, rng: &mut Rng) {
    scenario.variations.quota_bursts |= rng.per_mille(250);
}

pub(super) fn connect_cluster(scenario: &mut Scenario, _: &mut Rng) {
    let Some(spec) = &mut scenario.variations.connect_cluster else { return };
    spec.workers = spec.workers.min(3);
    spec.session = spec.session.min(3 * SECOND);
    let intervals = [
        &mut spec.reassign_delay,
        &mut spec.compact_after,
        &mut spec.pipeline_requests,
        &mut spec.kills,
        &mut spec.stops,
        &mut spec.pauses,
        &mut spec.partitions,
        &mut spec.suspensions,
        &mut spec.clock_jumps,
    ];
    intervals.into_iter().for_each(|interval| *interval /= 2);
}

pub(super) fn bulk_files(scenario: &mut Scenario, rng: &mut Rng) {
    if let Some(spec) = &mut scenario.variations.bulk_files {
        spec.burst /= 2;
    }
    // Brokers write no bulk files if recompression makes the batches small, or to a small volume.
    scenario.variations.topic_codec = 0;
    if let Some(volume) = &mut scenario.variations.volume {
        volume.bytes = volume.bytes.max(64 * scenario.sizes.journal_file);
    }
    // Only retention and deletion free the ranges of bulk files before a checkpoint does.
    let has_retention = scenario.starts_with(FeatureLevel::RETENTION);
    for topic in scenario.topics.iter_mut().filter(|topic| topic.deletions == 0 && has_retention) {
        if rng.per_mille(400) {
            topic.kept_bytes = rng.between(8, 64) * 1024;
        }
    }
}

pub(super) fn sized_disks(scenario: &mut Scenario, rng: &mut Rng) {
    scenario.rates.full = rng.between(8, 20);
    scenario.full_starts = if rng.per_mille(500) { rng.between(6, 16) } else { 0 };
    scenario.producers.iter_mut().for_each(|producer| producer.padding = producer.padding.max(1_500));
    let has_bulk_files = scenario.variations.focus.contains(Feature::BulkFiles);
    if let Some(volume) = &mut scenario.variations.volume {
        volume.bytes = scenario.sizes.journal_file * rng.between(16, 24) * if has_bulk_files { 2 } else { 1 };
    }
}

pub(super) fn groups(scenario: &mut Scenario, _: &mut Rng) {
    scenario.variations.resubscribe_after /= PACE;
    scenario.groups.truncate(1);
    for group in &mut scenario.groups {
        group.session = (group.session / 2).max(SECOND);
        group.rebalance /= 2;
        group.kept /= 2;
        group.leaves *= 2;
        group.sleeps *= PACE;
    }
}

pub(super) fn compaction(scenario: &mut Scenario, _: &mut Rng) {
    // Only the transfers write transactions to a compacted topic.
    scenario.variations.transactions.iter_mut().for_each(|spec| spec.transfers = true);
    let Some(table) = &mut scenario.table else { return };
    table.pause = table.pause.min(SECOND / 12);
    table.tombstones_stay_ms = (table.tombstones_stay_ms / PACE).max(1_500);
    table.segment_ms = (table.segment_ms / PACE).max(300);
    table.reads /= 2;
    let variations = &mut scenario.variations;
    variations.table_retention_ms /= PACE;
    variations.table_retention_bytes /= 2;
    variations.compaction_lag_ms /= PACE;
}

pub(super) fn connect(scenario: &mut Scenario, _: &mut Rng) {
    let Some(spec) = &mut scenario.connect else { return };
    spec.pause = spec.pause.min(SECOND / 6);
    spec.lives = spec.lives.min(4 * SECOND);
    spec.flush_ms = (spec.flush_ms / PACE).max(100);
    spec.restart_ms = (spec.restart_ms / 2).max(50);
    spec.orders = spec.orders.min(2 * SECOND);
}

pub(super) fn topic_changes(scenario: &mut Scenario, rng: &mut Rng) {
    // A topic gains partitions only if no producer relies on their number.
    if rng.per_mille(700) {
        scenario.producers.iter_mut().for_each(|producer| producer.keyed = false);
    }
    if let Some(spec) = &mut scenario.changes {
        spec.pause /= 2 * PACE;
    }
}

pub(super) fn raw_producers(scenario: &mut Scenario, rng: &mut Rng) {
    scenario.raw.iter_mut().for_each(|raw| raw.pause /= 2);
    if rng.per_mille(250) {
        scenario.sizes.producers = rng.between(3, 6) as u32;
    }
    if rng.per_mille(250) {
        scenario.sizes.producer_silence = rng.between(5, 8) * SECOND;
    }
}

pub(super) fn rare_requests(scenario: &mut Scenario, _: &mut Rng) {
    scenario.inquiries = (scenario.inquiries / 4).max(SECOND / 20);
}
