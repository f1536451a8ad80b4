//! Requests for many topics, and for one topic with many partitions.

use std::io;
use std::time::Duration;

use tidelog_benches::requests;
use tidelog_core::kafka::messages::*;
use tidelog_core::kafka::{RequestBody, ResponseBody};

use crate::{BACKGROUND_TIME, Run};

/// The topic with many partitions.
pub(crate) const WIDE: &str = "wide";
const TIMEOUT_MS: i32 = 300_000;
/// The `resource_type` of a topic.
const TOPIC: i8 = 2;
/// The ListOffsets timestamp for the log end offset, and the DeleteRecords offset for the same.
const LATEST: i64 = -1;
/// How long the probe keeps running after an ordinary request, which covers the next two ticks.
const TICKS: Duration = Duration::from_millis(120);

/// Pairs a request with the default time for which the probe keeps running.
pub(crate) fn plain(body: impl Into<RequestBody>) -> (RequestBody, Duration) {
    (body.into(), TICKS)
}

/// Builds a function that counts the items without an error in a response of one type.
macro_rules! successes {
    ($kind:ident, |$response:ident| $items:expr) => {
        |response| match response {
            ResponseBody::$kind($response) => Some($items.into_iter().filter(|item| item.error_code == 0).count()),
            _ => None,
        }
    };
}
pub(crate) use successes;

fn create(run: &mut Run, name: &'static str, topics: &[String], num_partitions: i32) -> io::Result<()> {
    let topic = |name: &String| CreatableTopic {
        name: name.clone(),
        num_partitions,
        replication_factor: 1,
        ..Default::default()
    };
    let request = CreateTopicsRequest {
        topics: topics.iter().map(topic).collect(),
        timeout_ms: TIMEOUT_MS,
        ..Default::default()
    };
    run.request(name, plain(request), topics.len(), successes!(CreateTopics, |it| it.topics))
}

pub(crate) fn delete(run: &mut Run, name: &'static str, topic_names: Vec<String>) -> io::Result<()> {
    let count = topic_names.len();
    let request = DeleteTopicsRequest { topic_names, timeout_ms: TIMEOUT_MS, ..Default::default() };
    run.request(name, (request.into(), BACKGROUND_TIME), count, successes!(DeleteTopics, |it| it.responses))
}

fn metadata(run: &mut Run, name: &'static str) -> io::Result<()> {
    let request = MetadataRequest { topics: None, ..Default::default() };
    let partitions = successes!(Metadata, |it| it.topics.into_iter().flat_map(|topic| topic.partitions));
    run.request(name, plain(request), run.scale.partitions as usize, partitions)
}

/// Creates, describes and deletes topics with one partition each.
pub(crate) fn many_topics(run: &mut Run) -> io::Result<()> {
    let names: Vec<String> = (0..run.scale.partitions).map(|number| format!("topic-{number:05}")).collect();
    create(run, "CreateTopics, many", &names, 1)?;
    metadata(run, "Metadata, many topics")?;
    let resource = |name: &String| DescribeConfigsResource {
        resource_type: TOPIC,
        resource_name: name.clone(),
        configuration_keys: None,
    };
    let request = DescribeConfigsRequest { resources: names.iter().map(resource).collect(), ..Default::default() };
    run.request("DescribeConfigs", plain(request), names.len(), successes!(DescribeConfigs, |it| it.results))?;
    delete(run, "DeleteTopics, many", names)
}

/// Creates [`WIDE`], and sends requests for all of its partitions.
pub(crate) fn many_partitions(run: &mut Run) -> io::Result<()> {
    let (all, count, name) = (0..run.scale.partitions, run.scale.partitions as usize, || WIDE.to_owned());
    create(run, "CreateTopics, one", &[name()], run.scale.partitions)?;
    metadata(run, "Metadata, one topic")?;

    let topics = Some(vec![DescribableLogDirTopic { topic: name(), partitions: all.clone().collect() }]);
    run.request("DescribeLogDirs", plain(DescribeLogDirsRequest { topics }), count, |response| match response {
        ResponseBody::DescribeLogDirs(it) => Some(it.results.first()?.topics.first()?.partitions.len()),
        _ => None,
    })?;

    // Each Produce request covers a few partitions, as a producer's would.
    let batch = requests::batch(0, 1, 100);
    run.measure("Produce, 100 partitions at a time", BACKGROUND_TIME, |client| {
        all.clone().step_by(100).try_for_each(|first| {
            let RequestBody::Produce(mut request) = requests::produce_each(WIDE, vec![batch.clone(); 100]) else {
                unreachable!("produce_each builds a Produce request")
            };
            request.topic_data[0].partition_data.iter_mut().for_each(|partition| partition.index += first);
            client.call(&request.into()).map(drop)
        })
    })?;

    let topics = vec![TopicRequest { name: name(), partition_indexes: all.clone().collect() }];
    let found = successes!(DescribeProducers, |it| it.topics.into_iter().flat_map(|topic| topic.partitions));
    run.request("DescribeProducers", plain(DescribeProducersRequest { topics }), count, found)?;

    let latest =
        |partition_index| ListOffsetsPartition { partition_index, current_leader_epoch: -1, timestamp: LATEST };
    let topics = vec![ListOffsetsTopic { name: name(), partitions: all.clone().map(latest).collect() }];
    let found = successes!(ListOffsets, |it| it.topics.into_iter().flat_map(|topic| topic.partitions));
    run.request(
        "ListOffsets",
        plain(ListOffsetsRequest { topics, replica_id: -1, ..Default::default() }),
        count,
        found,
    )?;

    let epoch = |partition| OffsetForLeaderPartition { partition, current_leader_epoch: -1, leader_epoch: 1 };
    let topics = vec![OffsetForLeaderTopic { topic: name(), partitions: all.clone().map(epoch).collect() }];
    let found = successes!(OffsetForLeaderEpoch, |it| it.topics.into_iter().flat_map(|topic| topic.partitions));
    run.request("OffsetForLeaderEpoch", plain(OffsetForLeaderEpochRequest { replica_id: -1, topics }), count, found)?;

    let partitions = all.map(|partition_index| DeleteRecordsPartition { partition_index, offset: LATEST }).collect();
    let request =
        DeleteRecordsRequest { topics: vec![DeleteRecordsTopic { name: name(), partitions }], timeout_ms: TIMEOUT_MS };
    let deleted = successes!(DeleteRecords, |it| it.topics.into_iter().flat_map(|topic| topic.partitions));
    run.request("DeleteRecords", (request.into(), BACKGROUND_TIME), count, deleted)
}
