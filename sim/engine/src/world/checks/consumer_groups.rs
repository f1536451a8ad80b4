//! Compares the records that consumer groups have processed with the final read.

use tidelog_properties::history::Op;
use tidelog_properties::{DetailedViolation, Details, Stamp, Subject, history};

use crate::oracle::Oracles;
use crate::report::verdict::Verdict;
use crate::scenario::TopicSpec;
use crate::world::clients::Clients;
use crate::world::runtime::Runtime;

/// Checks that every consumer group processed every record. Skips topics that can lose records to retention or
/// deletion.
pub(crate) fn check_consumer_groups(rt: &Runtime, clients: &Clients, oracles: &mut Oracles) {
    let keeps = |spec: &TopicSpec| spec.deletions == 0 && spec.kept_ms == 0 && spec.kept_bytes == 0;
    let keeps_all = |topic: &str| rt.scenario.topics.iter().any(|spec| spec.name == topic && keeps(spec));
    for group in (0..).take(rt.scenario.groups.len()) {
        let done = clients.shared.consumed_by(group);
        let read =
            clients.record.history().records().iter().filter_map(|record| match (&record.op, &record.completed) {
                (Op::Poll(poll), Some((end, history::Outcome::Polled { records, .. }))) if poll.is_final => {
                    Some((poll, records, Stamp::client(end.time, record.process.0)))
                }
                _ => None,
            });
        let missed = read.filter(|(poll, ..)| keeps_all(&poll.topic)).find_map(|(poll, records, read)| {
            let missed = records.iter().find(|seen| seen.value.is_some_and(|value| !done.contains(&value)))?;
            Some((poll, missed, read))
        });
        if let Some((poll, missed, read)) = missed {
            let (group, record) =
                (format!("group-{group}"), format!("offset {} of {}-{}", missed.offset, poll.topic, poll.partition));
            let message = format!(
                "Consumer group {group} committed an offset past {record}, but no member received that \
                     record."
            );
            let mut calls = clients.record.history().records().iter();
            let sent = calls.find(|it| matches!(&it.op, Op::Send(send) if Some(send.value) == missed.value));
            let details = Details::new(format!("a member receives {record}"), "the group skips it")
                .about([
                    Subject::ConsumerGroup(group),
                    Subject::Partition(poll.topic.clone(), poll.partition),
                    Subject::Offset(missed.offset),
                ])
                .facts(sent.map(|it| Stamp::client(it.invoked.time, it.process.0).fact("A producer sends the record")))
                .fact(read.fact(format!("The final read finds {record}, which no member has received")));
            oracles.findings.push(Verdict::History, DetailedViolation::new("group-skip", message, details));
        }
    }
}
