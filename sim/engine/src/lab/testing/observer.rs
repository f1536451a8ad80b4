//! The client that ends a test's run. It waits until the application has caught up, and reads every topic.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use tidelog_client::{Assignment, Consumed, Failure, IsolationLevel, Kafka, OffsetSpec, call};
use tidelog_properties::{Details, Subject};
use tidelog_protocol::id::{Offset, TopicId};
use tidelog_protocol::time::Duration;

use super::journal::Journal;
use super::process::LabKafka;
use crate::scenario::lab::values::show_duration;
use crate::world::lab::application::ApplicationFailure;

/// The pause between two looks at the application's progress.
const INTERVAL: Duration = Duration::from_millis(250);

/// The committed records of each topic, by partition and offset.
pub(super) type Records = BTreeMap<String, Vec<Consumed>>;

/// A condition for the end of a run.
pub(super) enum Condition {
    Group { group: String, topic: String },
    Custom { name: String, holds: Box<dyn Fn() -> bool> },
}

/// The observer's progress in reading one partition.
#[derive(Default)]
struct Partition {
    position: Offset,
    records: Vec<Consumed>,
}

pub(super) struct Observer {
    pub(super) conditions: Vec<Condition>,
    pub(super) settle: Duration,
    pub(super) journal: Rc<RefCell<Journal>>,
    /// Set once the application has caught up.
    pub(super) records: RefCell<Option<Records>>,
}

type Topics = BTreeMap<String, (TopicId, BTreeMap<i32, Partition>)>;

impl Observer {
    pub(super) async fn run(&self, mut kafka: LabKafka) {
        let deadline = kafka.now().mono + self.settle;
        let mut topics = Topics::new();
        while self.journal.borrow().failure.is_none() {
            let is_late = kafka.now().mono >= deadline;
            match self.look(&mut kafka, &mut topics).await {
                Ok(None) => {
                    let all = |partitions: BTreeMap<_, Partition>| partitions.into_values().flat_map(|it| it.records);
                    let records = topics.into_iter().map(|(name, (_, partitions))| (name, all(partitions).collect()));
                    self.records.replace(Some(records.collect()));
                    return;
                }
                Ok(Some(failure)) if is_late => self.journal.borrow_mut().failure = Some(failure),
                // A failed call is repeated until the run's own deadline, which blames tidelog.
                Ok(Some(_)) | Err(_) => kafka.sleep(INTERVAL).await,
            }
        }
    }

    /// Returns the failure that it would be if the run ended now.
    async fn look(&self, kafka: &mut LabKafka, topics: &mut Topics) -> Result<Option<ApplicationFailure>, Failure> {
        kafka.set_isolation_level(IsolationLevel::ReadCommitted).await?;
        // The topics are read last, so that they contain all that the application wrote before it caught up.
        let mut unmet = self.waiting_process();
        let mut groups = Vec::new();
        for condition in &self.conditions {
            match condition {
                Condition::Group { group, topic } => {
                    groups.push((group, topic, kafka.request(call::group_positions(group)).await?));
                }
                Condition::Custom { name, holds } if unmet.is_none() && !holds() => {
                    let problem = format!("the condition `{name}` does not hold");
                    unmet = Some(self.failure(name, "the condition holds", &problem));
                }
                Condition::Custom { .. } => {}
            }
        }
        read_new_records(kafka, topics).await?;
        let lagging = groups.into_iter().find_map(|(group, topic, offsets)| {
            let problem = format!("the group {group} has not caught up: {}", lag(topics, topic, &offsets)?);
            let mut failure = self.failure("caught-up", &format!("the group commits all of {topic}"), &problem);
            failure.details.subjects.push(Subject::ConsumerGroup(group.clone()));
            Some(failure)
        });
        Ok(unmet.or(lagging))
    }

    fn waiting_process(&self) -> Option<ApplicationFailure> {
        let journal = self.journal.borrow();
        if let Some((name, _)) = journal.instances.iter().find(|(_, status)| status.waits_elsewhere) {
            let problem = format!(
                "{name} waits for something other than its `Kafka`, such as a timer, a socket, a lock or a channel, \
                 which the simulator does not run"
            );
            return Some(self.failure("foreign-future", "a process waits only for its `Kafka`", &problem));
        }
        let (name, _) = journal.instances.iter().find(|(_, status)| status.is_unfinished)?;
        Some(self.failure("job-finished", "every job returns `Ok`", &format!("the job {name} has not succeeded")))
    }

    fn failure(&self, name: &str, expected: &str, problem: &str) -> ApplicationFailure {
        let statuses: String =
            self.journal.borrow().instances.iter().map(|(name, it)| format!("; {}", it.describe(name))).collect();
        ApplicationFailure {
            name: name.to_owned(),
            message: format!("{} after all faults ended, {problem}{statuses}", show_duration(self.settle.0)),
            details: Details::new(expected, problem),
        }
    }
}

/// Describes a partition of `topic` that has a record at or after its committed offset.
fn lag(topics: &Topics, topic: &str, offsets: &[(String, i32, Offset)]) -> Option<String> {
    let Some((_, partitions)) = topics.get(topic) else { return Some(format!("the topic {topic} does not exist")) };
    partitions.iter().find_map(|(index, partition)| {
        let last = partition.records.last()?.offset;
        match offsets.iter().find(|it| it.0 == topic && it.1 == *index) {
            Some((.., next)) if *next > last => None,
            Some((.., next)) => Some(format!("it is at offset {next} of {topic}-{index}, whose last record is {last}")),
            None => Some(format!("it has committed no offset for {topic}-{index}")),
        }
    })
}

async fn read_new_records(kafka: &mut LabKafka, topics: &mut Topics) -> Result<(), Failure> {
    let mut listed = kafka.request(call::describe(None)).await?.topics;
    listed.retain(|topic| !topic.name.starts_with("__"));
    topics.retain(|name, (id, _)| listed.iter().any(|topic| topic.name == *name && topic.id == *id));
    for topic in listed {
        let (_, partitions) = topics.entry(topic.name.clone()).or_insert_with(|| (topic.id, BTreeMap::new()));
        for index in topic.partitions.iter().map(|it| it.partition) {
            read_partition(kafka, &topic.name, index, partitions.entry(index).or_default()).await?;
        }
    }
    Ok(())
}

async fn read_partition(kafka: &mut LabKafka, topic: &str, index: i32, it: &mut Partition) -> Result<(), Failure> {
    // The markers of a committed transaction may still be on their way, so the read ends at the high watermark.
    let offset = |at| call::list_offsets_with_isolation(topic, index, at, IsolationLevel::ReadUncommitted);
    let end = kafka.request(offset(OffsetSpec::Latest)).await?.offset.unwrap_or_default();
    if it.position >= end {
        return Ok(());
    }
    it.position = it.position.max(kafka.request(offset(OffsetSpec::Earliest)).await?.offset.unwrap_or_default());
    let from = OffsetSpec::Offset(it.position);
    kafka.request(call::assign(vec![Assignment { topic: topic.to_owned(), partition: index, from }])).await?;
    while it.position < end {
        let polled = kafka.poll(5_000, Duration::from_millis(50)).await?;
        it.records.extend(polled.records);
        it.position = polled.progress.first().map_or(it.position, |progress| progress.position);
    }
    // A pending fetch would delay the next request on its connection.
    kafka.request(call::assign(Vec::new())).await.map(drop)
}
