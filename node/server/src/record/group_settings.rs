//! Encodes and decodes the settings of the consumer protocol and of share groups in a recording.

use bytes::BufMut;
use tidelog_broker::broker::{Bounded, GroupProtocolSettings, MemberSettings, MigrationPolicy, ServerAssignor};

use super::bytes::{Malformed, Reader, put_bytes};

/// Every number of the settings, in the order in which they are stored.
fn numbers(settings: &mut GroupProtocolSettings) -> Vec<&mut u32> {
    let share = &mut settings.share;
    let mut numbers = vec![&mut share.sessions_max];
    let mut ranges =
        vec![&mut share.record_lock_duration_ms, &mut share.delivery_count_limit, &mut share.record_locks_max];
    for members in [&mut settings.consumer.members, &mut share.members] {
        let MemberSettings { session_timeout_ms, heartbeat_interval_ms, assignment_interval_ms, size_max, .. } =
            members;
        ranges.extend([session_timeout_ms, heartbeat_interval_ms, assignment_interval_ms]);
        numbers.push(size_max);
    }
    numbers.extend(ranges.into_iter().flat_map(|Bounded { default, min, max, .. }| [default, min, max]));
    numbers
}

pub(super) fn put(out: &mut Vec<u8>, settings: &GroupProtocolSettings) {
    numbers(&mut settings.clone()).into_iter().for_each(|number| out.put_u32_le(*number));
    let consumer = &settings.consumer;
    out.put_u8(consumer.enabled.into());
    put_bytes(out, consumer.migration_policy.name().as_bytes());
    out.put_u64_le(consumer.assignors.len() as u64);
    consumer.assignors.iter().for_each(|assignor| put_bytes(out, assignor.name().as_bytes()));
    out.put_u8(settings.share.creates_dead_letter_topics.into());
    put_bytes(out, settings.share.dead_letter_topic_prefix.as_bytes());
}

pub(super) fn take(r: &mut Reader) -> Result<GroupProtocolSettings, Malformed> {
    let mut settings = GroupProtocolSettings::default();
    for number in numbers(&mut settings) {
        *number = r.u32()?;
    }
    let consumer = &mut settings.consumer;
    consumer.enabled = r.bool()?;
    consumer.migration_policy = MigrationPolicy::from_name(&r.string()?).ok_or(Malformed)?;
    consumer.assignors = r.list(|r| ServerAssignor::from_name(&r.string()?).ok_or(Malformed))?;
    settings.share.creates_dead_letter_topics = r.bool()?;
    settings.share.dead_letter_topic_prefix = r.string()?;
    Ok(settings)
}
