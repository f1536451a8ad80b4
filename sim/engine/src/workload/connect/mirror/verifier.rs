//! Advances the offsets of a group in the mirrored topic, and checks the copies and the translations at the end.
//!
//! A running mirror may be behind, or in the middle of repeating records. The final check therefore reads all topics
//! again until it passes, and fails once the copies have stopped growing.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Buf;
use tidelog_client::{Config, Consumed, Operation, Outcome};
use tidelog_properties::transactions::Partition;
use tidelog_properties::{DetailedViolation, Details, Stamp, Subject};
use tidelog_protocol::id::Offset;
use tidelog_protocol::rng::Rng;

use super::copies::{self, Delivery, Entry};
use super::{CHECKPOINTS_TOPIC, GROUP, PARTITIONS, copy_of, source_topics};
use crate::disturbances::{Disturbance, Rule};
use crate::scenario::security::MIRROR_USER;
use crate::scenario::{MirrorSpec, SECOND, Scenario};
use crate::workload::log_reader::{Log, LogReader};
use crate::workload::process::{Process, Workload};
use crate::workload::program::WorkloadContext;
use crate::workload::topic_names::{MIRRORED_TOPIC, is_compacted};

/// How long the copies may stay incomplete without growing, in microseconds.
const PROGRESS_TIMEOUT: u64 = 15 * SECOND;
/// The pause between two rounds, in microseconds.
const PAUSE: u64 = SECOND / 2;
const FAILED_OVER_GROUP: &str = "mirrored-failed-over";
/// An offset that is above every translation.
const FAILED_OVER_OFFSET: i64 = 500_000;

/// For each partition of a copy: source offsets, each with its translation.
type Translations = BTreeMap<Partition, BTreeSet<(i64, i64)>>;

pub(super) fn workload(scenario: &Scenario, spec: MirrorSpec, (config, rng): (Config, Rng)) -> Box<Workload> {
    let verifier = Verifier {
        sources: source_topics(scenario),
        recreated: scenario.topics.iter().filter(|it| it.deletions > 0).map(|it| it.name.clone()).collect(),
        delivery: if spec.exactly_once { Delivery::ExactlyOnce } else { Delivery::InOrder },
        rng,
        committed: BTreeMap::new(),
        synced: Translations::new(),
        progress: None,
        keeps_offsets: scenario.groups.iter().all(|group| group.kept == 0),
        failed_over: None,
    };
    Workload::new("mirror verifier", LogReader::configure(config), verifier, Verifier::run)
        .awaiting_user(Some(MIRROR_USER))
}

/// A violation of a rule in one partition.
struct Problem {
    rule: &'static str,
    partition: Partition,
    message: String,
    expected: String,
}

struct Verifier {
    sources: Vec<String>,
    recreated: BTreeSet<String>,
    delivery: Delivery,
    rng: Rng,
    /// The highest offset that was ever sent in a commit, by partition.
    committed: BTreeMap<i32, i64>,
    /// The translated offsets that were committed for the group, each with an offset that is not below its origin.
    synced: Translations,
    /// The number of records in the copies, and since when they have had it.
    progress: Option<(usize, u64)>,
    /// Whether the offsets of a group without members outlast the run.
    keeps_offsets: bool,
    /// When the group that has failed over has committed on the copy.
    failed_over: Option<Stamp>,
}

/// Decodes a checkpoint into the partition of the copy, the source offset and its translation.
fn checkpoint(record: &Consumed) -> Option<(Partition, (i64, i64))> {
    let (mut key, mut value) = (record.key.as_deref()?, record.value.as_deref()?.get(2..)?);
    let group_bytes = key.try_get_u16().ok()?;
    let mut key = key.get(group_bytes.into()..)?;
    let topic_bytes = key.try_get_u16().ok()?;
    let (topic, mut index) = key.split_at_checked(topic_bytes.into())?;
    let partition = (String::from_utf8_lossy(topic).into_owned(), index.try_get_i32().ok()?);
    Some((partition, (value.try_get_i64().ok()?, value.try_get_i64().ok()?)))
}

/// Whether the mirror's workload is over. If a broker was lost before it registered, the topics may be impossible to
/// create, which ends it too.
fn is_finished(process: &Process) -> bool {
    process.shared(|shared| {
        shared.mirror.is_finished |= shared.has_few_replicas();
        shared.mirror.is_finished
    })
}

/// Returns `None` if the workload is over. The run then no longer waits for the verifier.
async fn pause_between_calls(process: &Process) -> Option<()> {
    process.wait(1).await;
    let continues = !is_finished(process);
    process.set_unfinished(continues);
    continues.then_some(())
}

impl Verifier {
    async fn run(&mut self, process: Process) {
        process.waits_for("the mirror to catch up (the last transaction is not committed)");
        while !is_finished(&process) {
            let Some(logs) = self.observe(&process).await else {
                process.wait(PAUSE).await;
                continue;
            };
            let Some((problem, pause)) = process.with(|cx| self.finish_round(&logs, cx)) else { return };
            process.waits_for(format!("the mirror to catch up ({})", problem.trim_end_matches('.')));
            process.wait(pause).await;
        }
    }

    /// Advances the group's offsets and notes their translations. After the last write, it also reads all topics.
    async fn observe(&mut self, process: &Process) -> Option<BTreeMap<Partition, Log>> {
        let (ends, is_final) = process.shared(|shared| (shared.mirror.ends.clone(), shared.mirror.is_written));
        if ends.is_empty() {
            return None;
        }
        process.call(self.commit(&ends, is_final)).await.ok()?;
        pause_between_calls(process).await?;
        let positions = match process.call(Operation::GroupPositions { group: GROUP.to_owned() }).await.ok()? {
            Outcome::Positions { positions } => positions,
            other => panic!("unexpected outcome for a fetch of offsets: {other:?}"),
        };
        for (topic, index, translated) in positions.into_iter().filter(|(topic, ..)| topic != MIRRORED_TOPIC) {
            let origin = self.committed.get(&index).copied().unwrap_or(0);
            self.synced.entry((topic, index)).or_default().insert((origin, translated.0));
        }
        self.check_failed_over_group(process).await?;
        if !is_final {
            return None;
        }
        pause_between_calls(process).await?;
        let topics = self.sources.iter().flat_map(|topic| [topic.clone(), copy_of(topic)]);
        let mut reader = LogReader::new(topics.chain([CHECKPOINTS_TOPIC.to_owned()]).collect());
        while let Some(operation) = reader.next() {
            reader.completed(process.call(operation).await.ok()?);
            pause_between_calls(process).await?;
        }
        Some(reader.logs)
    }

    /// Keeps a group on the copy ahead of its offset in the source, as after a failover. The mirror must leave it there.
    ///
    /// The group commits on the copy first. Otherwise the mirror could have read its offset just before that commit.
    async fn check_failed_over_group(&mut self, process: &Process) -> Option<()> {
        let copy = copy_of(MIRRORED_TOPIC);
        if !self.keeps_offsets || !self.synced.contains_key(&(copy.clone(), 0)) {
            return Some(());
        }
        let commit = |topic: &str, offset| {
            let positions = vec![(topic.to_owned(), 0, Offset(offset))];
            Operation::SetGroupPositions { group: FAILED_OVER_GROUP.to_owned(), positions }
        };
        let failed_over = match self.failed_over {
            Some(stamp) => stamp,
            None => {
                process.call(commit(&copy, FAILED_OVER_OFFSET)).await.ok()?;
                *self.failed_over.insert(process.with(|cx| cx.recorder.stamp()))
            }
        };
        process.call(commit(MIRRORED_TOPIC, self.committed.get(&0).copied().unwrap_or(0))).await.ok()?;
        let outcome = process.call(Operation::GroupPositions { group: FAILED_OVER_GROUP.to_owned() }).await.ok()?;
        let Outcome::Positions { positions } = outcome else {
            panic!("unexpected outcome for a fetch of offsets: {outcome:?}")
        };
        let Some((.., Offset(offset))) = positions.into_iter().find(|(topic, index, _)| *topic == copy && *index == 0)
        else {
            return Some(());
        };
        if offset < FAILED_OVER_OFFSET {
            let message = format!("The mirror moved group {FAILED_OVER_GROUP} back to offset {offset} of {copy}-0.");
            process.with(|cx| {
                let details = Details::new(format!("offset {FAILED_OVER_OFFSET}"), format!("offset {offset}"))
                    .about([Subject::ConsumerGroup(FAILED_OVER_GROUP.to_owned()), Subject::Connect])
                    .fact(failed_over.fact(format!("The group commits offset {FAILED_OVER_OFFSET} on the copy")))
                    .fact(cx.recorder.stamp().fact(format!("A client reads offset {offset}")));
                cx.recorder.report(DetailedViolation::new("mirror-rewound", message, details));
            });
        }
        Some(())
    }

    fn commit(&mut self, ends: &BTreeMap<i32, i64>, is_final: bool) -> Operation {
        for (partition, end) in ends {
            let offset = self.committed.entry(*partition).or_default();
            let behind = if is_final { 0 } else { self.rng.below(12) as i64 };
            *offset = (end - behind).max(*offset);
        }
        let offsets = self.committed.iter().map(|(index, offset)| (MIRRORED_TOPIC.to_owned(), *index, Offset(*offset)));
        Operation::SetGroupPositions { group: GROUP.to_owned(), positions: offsets.collect() }
    }

    fn check_partition(
        &self,
        partition: &Partition,
        source: &Log,
        copy: &[Entry],
        translations: &BTreeSet<(i64, i64)>,
    ) -> Option<Problem> {
        let (topic, index) = partition;
        let name = format!("{topic}-{index}");
        let problem = |rule, message, expected| Some(Problem { rule, partition: partition.clone(), message, expected });
        let records = copies::entries(source.lasting_records(is_compacted(topic)));
        if let Some(offset) = copies::first_missing(&records, copy) {
            let message = format!("The mirror did not copy offset {offset} of {name} after the records before it.");
            return problem("mirror-lost", message, format!("offset {offset} is in the copy"));
        }
        // The copy of a recreated topic and its translations also cover the earlier incarnations.
        if self.recreated.contains(topic) {
            return None;
        }
        let is_whole = source.start == 0 && !is_compacted(topic);
        if is_whole && let Some((rule, offset)) = copies::first_extra(&records, copy, self.delivery) {
            let flaw = if rule == "mirror-repeated" { "repeats a record" } else { "is not its next committed record" };
            let message = format!("Offset {offset} of the copy of {name} {flaw}.");
            return problem(rule, message, "the committed records of the source, in order".to_owned());
        }
        translations.iter().find_map(|&(offset, translated)| {
            let skipped = copies::first_skipped(&records, copy, (offset, translated))?;
            let message = format!(
                "The mirror translated offset {offset} of {name} to {translated}, which skips offset {skipped}."
            );
            problem("mirror-offset-skips", message, format!("a translation at or before the copy of offset {skipped}"))
        })
    }

    fn check(&self, logs: &BTreeMap<Partition, Log>) -> Option<Problem> {
        let mut translations = Translations::new();
        for record in logs.get(&(CHECKPOINTS_TOPIC.to_owned(), 0)).into_iter().flat_map(|log| &log.records) {
            let (partition, offsets) = checkpoint(record).expect("the topic holds checkpoints");
            translations.entry(partition).or_default().insert(offsets);
        }
        let untranslated = (0..PARTITIONS as i32).find(|index| {
            let copy = (copy_of(MIRRORED_TOPIC), *index);
            !translations.contains_key(&copy) || !self.synced.contains_key(&copy)
        });
        let mut sources = logs.iter().filter(|((topic, _), _)| self.sources.contains(topic));
        let problem = sources.find_map(|(partition, source)| {
            let target = (copy_of(&partition.0), partition.1);
            let copy = copies::entries(logs.get(&target).into_iter().flat_map(|log| &log.records));
            let mut translations = translations.remove(&target).unwrap_or_default();
            translations.extend(self.synced.get(&target).into_iter().flatten());
            self.check_partition(partition, source, &copy, &translations)
        });
        problem.or(untranslated.map(|index| Problem {
            rule: "mirror-untranslated",
            partition: (MIRRORED_TOPIC.to_owned(), index),
            message: format!("The mirror did not translate the offset of group {GROUP} in {MIRRORED_TOPIC}-{index}."),
            expected: "a checkpoint and a committed offset for the copy".to_owned(),
        }))
    }

    /// Returns a problem that may still go away, and the pause until the next round. Otherwise it ends the workload.
    fn finish_round(&mut self, logs: &BTreeMap<Partition, Log>, cx: &mut WorkloadContext<'_>) -> Option<(String, u64)> {
        let copies = logs.iter().filter(|((topic, _), _)| !self.sources.contains(topic) && topic != CHECKPOINTS_TOPIC);
        let copied = copies.map(|(_, log)| log.records.len()).sum();
        self.progress.take_if(|(before, _)| *before != copied);
        let (_, since) = *self.progress.get_or_insert((copied, cx.now));
        cx.shared.mirror.due_at = since + PROGRESS_TIMEOUT;
        if matches!(self.delivery, Delivery::InOrder)
            && cx.disturbances.excuse(Rule::MirrorExtra, [Disturbance::DeniedWriter(MIRROR_USER)], 0)
        {
            self.delivery = Delivery::AtLeastOnce;
        }
        if let Some(Problem { rule, partition, message, expected }) = self.check(logs) {
            let is_overdue = cx.is_overdue(Rule::MirrorLost, Some(MIRROR_USER), since, PROGRESS_TIMEOUT);
            if !is_overdue && !["mirror-extra", "mirror-repeated"].contains(&rule) {
                return Some((message, ((cx.now - since) / 2).clamp(PAUSE, PROGRESS_TIMEOUT / 2)));
            }
            let details = Details::new(expected, &message)
                .about([Subject::Partition(partition.0, partition.1), Subject::Connect])
                .fact(cx.recorder.stamp().fact("A consumer reads the source and its copy to their ends"));
            cx.recorder.report(DetailedViolation::new(rule, message, details));
        }
        cx.shared.count_work("record_mirrored", copied as u64);
        cx.shared.mirror.is_finished = true;
        None
    }
}
