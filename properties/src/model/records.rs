//! Records are written, read, looked for and deleted. A partition has had one leader, in one epoch.

use std::collections::BTreeMap;

use tidelog_core::id::Offset;
use tidelog_core::kafka::batch::{Batch, Check, Record, views};
use tidelog_core::kafka::messages::*;
use tidelog_core::kafka::{ErrorCode, Records};
use tidelog_core::time::Timestamp;

use super::configs::{Set, number, text};
use super::{ANY_NUMBER, ANY_TEXT, CHANGES_FROM, Model, PORT, Turn, code, host, refuse, words};

/// A broker does not follow a clock that has leapt by more than about so many milliseconds.
const LEAP_MS: u64 = 59 * 60 * 1_000;

/// The name of a topic, and the number of a partition.
type Place<'a> = (&'a str, i32);

/// All that was ever written to a partition.
#[derive(Debug, Default)]
pub struct Log {
    /// The first offset that was not deleted.
    pub start: i64,
    /// The timestamp of each record, by its offset.
    pub times: Vec<i64>,
    /// The epoch and the last sequence of each producer that has an id.
    pub producers: BTreeMap<i64, (i16, i32)>,
    /// Each batch as it is read, with the offset behind it.
    batches: Vec<(i64, Vec<u8>)>,
}

impl Log {
    /// The next offset.
    pub fn end(&self) -> i64 {
        self.times.len() as i64
    }

    /// The batches from the one on that holds an offset.
    pub fn batches(&self, from: i64) -> impl Iterator<Item = &[u8]> {
        self.batches.iter().filter(move |(next, _)| *next > from).map(|(_, bytes)| bytes.as_slice())
    }

    /// The offset and timestamp that ListOffsets finds.
    fn find(&self, timestamp: i64) -> Result<Option<(i64, i64)>, ErrorCode> {
        let records = || (0..).zip(self.times.iter().copied()).skip(self.start as usize);
        let first = |least: i64| records().find(|(_, time)| *time >= least);
        match timestamp {
            0.. => Ok(first(timestamp)),
            -1 => Ok(Some((self.end(), -1))),
            -2 | -4 => Ok(Some((self.start, -1))),
            -3 => Ok(first(records().map(|(_, time)| time).fold(0, i64::max))),
            -5 => Ok(None),
            _ => Err(ErrorCode::InvalidRequest),
        }
    }

    /// Where an epoch ends, of a log that was written in the `current` one.
    fn epoch_end(&self, current: i32, epoch: i32) -> EpochEndOffset {
        match (0..=current).contains(&epoch) {
            true => EpochEndOffset { epoch, end_offset: if epoch == current { self.end() } else { self.start } },
            false => EpochEndOffset::default(),
        }
    }
}

/// What a fetch finds in a partition.
enum Found<'a> {
    Batches(Vec<&'a [u8]>),
    Diverging(EpochEndOffset),
}

impl Model {
    /// The log of a partition, if there is one.
    pub fn log(&self, (topic, partition): (&str, i32)) -> Option<&Log> {
        self.topics.get(topic)?.logs.get(usize::try_from(partition).ok()?)
    }

    fn log_mut(&mut self, (topic, partition): Place<'_>) -> &mut Log {
        &mut self.topics.get_mut(topic).expect("it is led").logs[partition as usize]
    }

    /// The log of a partition, if the broker holds it.
    fn held(&self, node: i32, place: Place<'_>) -> Option<&Log> {
        self.cluster.placed(place.0, place.1).filter(|it| it.replicas.contains(&node)).and(self.log(place))
    }

    /// The log of a partition and its epoch, if the broker leads it, and that in the epoch which the client believes in.
    fn led(&self, node: i32, place: Place<'_>, believed: i32) -> Result<(&Log, i32), ErrorCode> {
        let placed = self.cluster.placed(place.0, place.1).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let log = self.log(place).ok_or(ErrorCode::InvalidTopicException)?;
        refuse(placed.leader != node, ErrorCode::NotLeaderOrFollower)?;
        refuse((0..placed.epoch).contains(&believed), ErrorCode::FencedLeaderEpoch)?;
        refuse(believed > placed.epoch, ErrorCode::UnknownLeaderEpoch)?;
        Ok((log, placed.epoch))
    }

    /// Who asked the wrong broker is told the right one (KIP-951).
    fn hint(
        &self,
        turn: &mut Turn<'_>,
        place: Place<'_>,
        error: i16,
        nodes: &mut Vec<NodeEndpoint>,
    ) -> LeaderIdAndEpoch {
        let placed = self.cluster.placed(place.0, place.1).filter(|_| error == ErrorCode::NotLeaderOrFollower.code());
        let Some(placed) = placed else { return LeaderIdAndEpoch::default() };
        turn.hearsay = true;
        let node = NodeEndpoint { node_id: placed.leader, host: host(placed.leader), port: PORT, rack: None };
        if !nodes.contains(&node) {
            nodes.push(node);
        }
        LeaderIdAndEpoch { leader_id: placed.leader, leader_epoch: placed.epoch }
    }

    pub(super) fn producer_id(
        &mut self,
        turn: &mut Turn<'_>,
        asked: &InitProducerIdRequest,
        told: &InitProducerIdResponse,
    ) -> InitProducerIdResponse {
        if asked.transactional_id.is_some() {
            let error_code = ErrorCode::TransactionalIdAuthorizationFailed.code();
            return InitProducerIdResponse { throttle_time_ms: 0, error_code, producer_id: -1, producer_epoch: -1 };
        }
        // A broker waits only briefly for the controller to give it more.
        turn.hearsay = told.error_code == ErrorCode::RequestTimedOut.code();
        self.producers.extend((told.error_code == 0).then_some(told.producer_id));
        InitProducerIdResponse { throttle_time_ms: 0, error_code: 0, producer_id: ANY_NUMBER, producer_epoch: 0 }
    }

    pub(super) fn produce(
        &mut self,
        turn: &mut Turn<'_>,
        asked: &ProduceRequest,
        batches: &[Result<Batch, ErrorCode>],
        told: &ProduceResponse,
    ) -> ProduceResponse {
        let whole = refuse(asked.transactional_id.is_some(), ErrorCode::TransactionalIdAuthorizationFailed)
            .and(refuse(!(-1..=1).contains(&asked.acks), ErrorCode::InvalidRequiredAcks));
        let mut stamps = told.responses.iter().flat_map(|it| &it.partition_responses).map(|it| it.log_append_time_ms);
        let (mut answer, mut batches) = (ProduceResponse::default(), batches.iter());
        for topic in &asked.topic_data {
            let named = self.cluster.named(&topic.name, topic.topic_id);
            let whole = whole.and(refuse(named == Err(ErrorCode::UnknownTopicId), ErrorCode::UnknownTopicId));
            let mut partition_responses = Vec::new();
            for (partition, batch) in topic.partition_data.iter().zip(&mut batches) {
                let (place, stamp) = ((named.as_deref().unwrap_or_default(), partition.index), stamps.next());
                let taken = whole.and(batch.clone()).and_then(|batch| self.takes(turn.node, place, asked.acks, batch));
                let result = match taken {
                    Ok(batch) => self.append(turn, place, batch, stamp.unwrap_or(-1)),
                    Err(error) => PartitionProduceResponse {
                        error_code: error.code(),
                        base_offset: -1,
                        current_leader: self.hint(turn, place, error.code(), &mut answer.node_endpoints),
                        ..Default::default()
                    },
                };
                partition_responses.push(PartitionProduceResponse { index: partition.index, ..result });
            }
            let (name, topic_id) = (topic.name.clone(), topic.topic_id);
            answer.responses.push(TopicProduceResponse { name, topic_id, partition_responses });
        }
        answer
    }

    fn takes(&self, node: i32, place: Place<'_>, acks: i16, batch: Batch) -> Result<Batch, ErrorCode> {
        self.led(node, place, -1)?;
        let set = &self.topics[place.0].configs;
        let replicas = self.cluster.placed(place.0, place.1).map_or(0, |it| it.replicas.len() as i64);
        refuse(batch.len() as i64 > number(set, "max.message.bytes"), ErrorCode::MessageTooLarge)?;
        refuse(batch.is_transactional(), ErrorCode::InvalidTxnState)?;
        refuse(acks == -1 && replicas < number(set, "min.insync.replicas"), ErrorCode::NotEnoughReplicas)?;
        Ok(batch)
    }

    /// Appends a batch, unless some of its records are refused. `stamp` is the time that the leader says it gave them.
    fn append(
        &mut self,
        turn: &mut Turn<'_>,
        place: Place<'_>,
        mut batch: Batch,
        stamp: i64,
    ) -> PartitionProduceResponse {
        let (set, now) = (&self.topics[place.0].configs, self.cluster.clocks[&turn.node]);
        let (log, epoch) = self.led(turn.node, place, -1).expect("it takes the batch");
        let records = views(batch.bytes(), Check::Header).flatten().flat_map(|it| it.records().unwrap_or_default());
        let records: Vec<Record> = records.collect();
        if let Some(refusal) = refusal(set, &records, now) {
            return PartitionProduceResponse { log_start_offset: log.start, ..refusal };
        }
        let stamp = (text(set, "message.timestamp.type") == "LogAppendTime").then_some(stamp);
        if let Some(stamp) = stamp {
            let shown = (now - 2..=turn.after.clocks[&turn.node] + 2).contains(&stamp);
            turn.demand(shown || (stamp > 0 && stamp.abs_diff(now) > LEAP_MS), "records bear the time of their leader");
            batch = batch.with_log_append_time(Timestamp(stamp));
        }
        let log = self.log_mut(place);
        let (base_offset, log_start_offset, log_append_time_ms) = (log.end(), log.start, stamp.unwrap_or(-1));
        let stored = batch.assign(Offset(base_offset), epoch);
        log.times.extend(records.iter().map(|record| stamp.unwrap_or(record.timestamp.0)));
        log.batches.push((log.end(), [&stored.head[..], &stored.body[..]].concat()));
        log.producers.extend(batch.producer_id().map(|id| (id.0, (batch.producer_epoch(), batch.last_sequence()))));
        PartitionProduceResponse { base_offset, log_start_offset, log_append_time_ms, ..Default::default() }
    }

    fn read(&self, node: i32, topic: &FetchTopic, wanted: &FetchPartition) -> Result<Found<'_>, ErrorCode> {
        let name = self.cluster.named(&topic.topic, topic.topic_id)?;
        let (log, epoch) = self.led(node, (&name, wanted.partition), wanted.current_leader_epoch)?;
        let (last, end) = (wanted.last_fetched_epoch, log.epoch_end(epoch, wanted.last_fetched_epoch));
        refuse(last > epoch, ErrorCode::OffsetOutOfRange)?;
        if last >= 0 && end.end_offset < wanted.fetch_offset {
            return Ok(Found::Diverging(end));
        }
        refuse(!(log.start..=log.end()).contains(&wanted.fetch_offset), ErrorCode::OffsetOutOfRange)?;
        Ok(Found::Batches(log.batches(wanted.fetch_offset).collect()))
    }

    /// Whether a broker has nothing to say to a fetch, and lets it wait. Of one that wants no more bytes than any first batch has.
    pub fn waits(&self, node: i32, asked: &FetchRequest) -> bool {
        let at_end =
            |topic, wanted| matches!(self.read(node, topic, wanted), Ok(Found::Batches(all)) if all.is_empty());
        let nothing = asked.topics.iter().all(|topic| topic.partitions.iter().all(|wanted| at_end(topic, wanted)));
        nothing && asked.min_bytes > 0 && !asked.topics.is_empty()
    }

    /// A broker may give fewer batches than fit, and choose the partition that gets the first.
    pub(super) fn fetch(&self, turn: &mut Turn<'_>, asked: &FetchRequest, told: &FetchResponse) -> FetchResponse {
        if asked.session_id != 0 {
            return FetchResponse { error_code: ErrorCode::FetchSessionIdNotFound.code(), ..Default::default() };
        }
        let mut given = told.responses.iter().flat_map(|it| &it.partitions).map(|it| it.records.clone());
        let (mut answer, mut sizes, mut any, mut beyond) = (FetchResponse::default(), Vec::new(), false, 0);
        for topic in &asked.topics {
            let name = self.cluster.named(&topic.topic, topic.topic_id).unwrap_or_default();
            let mut partitions = Vec::new();
            for wanted in &topic.partitions {
                let (place, found) = ((name.as_str(), wanted.partition), self.read(turn.node, topic, wanted));
                // Beside an error Kafka tells no offsets.
                let (start, end) = self.held(turn.node, place).map_or((-1, -1), |log| (log.start, log.end()));
                let mut data = PartitionData {
                    partition_index: wanted.partition,
                    error_code: code(&found),
                    high_watermark: end,
                    last_stable_offset: end,
                    log_start_offset: start,
                    current_leader: self.hint(turn, place, code(&found), &mut answer.node_endpoints),
                    ..Default::default()
                };
                let given = given.next().flatten().map(|it| it.to_bytes()).unwrap_or_default();
                match found {
                    Ok(Found::Batches(all)) => {
                        let taken = covering(&all, given.len());
                        turn.demand(given == taken.concat(), "batches are read whole, as they were written");
                        any |= !all.is_empty();
                        beyond += if given.len() as i32 > wanted.partition_max_bytes { taken.len() } else { 0 };
                        sizes.extend(taken.iter().map(|batch| batch.len() as i32));
                        data.records = Some(Records(vec![given]));
                    }
                    Ok(Found::Diverging(end)) => {
                        data.error_code = code(&refuse(wanted.fetch_offset < start, ErrorCode::OffsetOutOfRange));
                        data.diverging_epoch = end;
                    }
                    Err(_) => {}
                }
                partitions.push(data);
            }
            let (topic, topic_id) = (topic.topic.clone(), topic.topic_id);
            answer.responses.push(FetchableTopicResponse { topic, topic_id, partitions });
        }
        turn.demand(any != sizes.is_empty(), "a batch is given if there is one");
        let within = sizes.len() <= 1 || sizes.iter().sum::<i32>() <= asked.max_bytes;
        turn.demand(within && beyond <= 1, "only the first batch goes beyond a limit");
        // Clocks drift.
        let waited = turn.took_ms as i64 >= i64::from(asked.max_wait_ms) * 9 / 10;
        turn.demand(waited || !self.waits(turn.node, asked), "a fetch waits for records");
        answer
    }

    pub(super) fn list_offsets(&self, turn: &Turn<'_>, asked: &ListOffsetsRequest) -> ListOffsetsResponse {
        let partition = |topic: &str, wanted: &ListOffsetsPartition| {
            let partition_index = wanted.partition_index;
            let led = self.led(turn.node, (topic, partition_index), wanted.current_leader_epoch);
            let found = led.and_then(|(log, epoch)| Ok(log.find(wanted.timestamp)?.map(|found| (found, epoch))));
            let ((offset, timestamp), leader_epoch) = found.ok().flatten().unwrap_or(((-1, -1), -1));
            ListOffsetsPartitionResponse { partition_index, error_code: code(&found), timestamp, offset, leader_epoch }
        };
        let topics = asked.topics.iter().map(|topic| ListOffsetsTopicResponse {
            name: topic.name.clone(),
            partitions: topic.partitions.iter().map(|wanted| partition(&topic.name, wanted)).collect(),
        });
        ListOffsetsResponse { throttle_time_ms: 0, topics: topics.collect() }
    }

    pub(super) fn epoch_ends(
        &self,
        turn: &Turn<'_>,
        asked: &OffsetForLeaderEpochRequest,
    ) -> OffsetForLeaderEpochResponse {
        let partition = |topic: &str, wanted: &OffsetForLeaderPartition| {
            let led = self.led(turn.node, (topic, wanted.partition), wanted.current_leader_epoch);
            let end = led.map(|(log, epoch)| log.epoch_end(epoch, wanted.leader_epoch)).unwrap_or_default();
            let (partition, leader_epoch, end_offset) = (wanted.partition, end.epoch, end.end_offset);
            OffsetForLeaderPartitionResult { error_code: code(&led), partition, leader_epoch, end_offset }
        };
        let topics = asked.topics.iter().map(|topic| OffsetForLeaderTopicResult {
            topic: topic.topic.clone(),
            partitions: topic.partitions.iter().map(|wanted| partition(&topic.topic, wanted)).collect(),
        });
        OffsetForLeaderEpochResponse { throttle_time_ms: 0, topics: topics.collect() }
    }

    pub(super) fn delete_records(&mut self, turn: &Turn<'_>, asked: &DeleteRecordsRequest) -> DeleteRecordsResponse {
        let mut partition = |topic: &str, &DeleteRecordsPartition { partition_index, offset }| {
            let start = self.start_at(turn.node, (topic, partition_index), offset);
            DeleteRecordsPartitionResult {
                partition_index,
                low_watermark: start.unwrap_or(-1),
                error_code: code(&start),
            }
        };
        let topics = asked.topics.iter().map(|topic| DeleteRecordsTopicResult {
            name: topic.name.clone(),
            partitions: topic.partitions.iter().map(|wanted| partition(&topic.name, wanted)).collect(),
        });
        DeleteRecordsResponse { throttle_time_ms: 0, topics: topics.collect() }
    }

    fn start_at(&mut self, node: i32, place: Place<'_>, offset: i64) -> Result<i64, ErrorCode> {
        refuse(self.log(place).is_some() && self.cluster.level < CHANGES_FROM, ErrorCode::UnsupportedVersion)?;
        self.led(node, place, -1)?;
        let policy = text(&self.topics[place.0].configs, "cleanup.policy");
        refuse(policy.contains("compact") && !policy.contains("delete"), ErrorCode::PolicyViolation)?;
        let log = self.log_mut(place);
        refuse(!(-1..=log.end()).contains(&offset), ErrorCode::OffsetOutOfRange)?;
        log.start = log.start.max(if offset == -1 { log.end() } else { offset });
        Ok(log.start)
    }

    pub(super) fn log_dirs(&self, turn: &mut Turn<'_>, asked: &DescribeLogDirsRequest) -> DescribeLogDirsResponse {
        turn.hearsay = true;
        let wanted = asked.topics.as_deref().expect("the model does not know all topics");
        let partition = |topic: &str, partition_index: i32| {
            wanted.iter().find(|it| it.topic == topic && it.partitions.contains(&partition_index))?;
            let log = self.held(turn.node, (topic, partition_index))?;
            // Deleted records take room until their segment goes.
            let exact = |number| if log.start == 0 { number } else { ANY_NUMBER };
            Some(DescribeLogDirsPartition {
                partition_index,
                partition_size: exact(log.batches(0).map(|batch| batch.len() as i64).sum()),
                compacted_to: exact(0),
                compacted_bytes: exact(0),
                ..Default::default()
            })
        };
        let topics = self.topics.iter().map(|(name, topic)| DescribeLogDirsTopic {
            name: name.clone(),
            partitions: (0..topic.logs.len() as i32).filter_map(|index| partition(name, index)).collect(),
        });
        let topics = topics.filter(|topic| !topic.partitions.is_empty()).collect();
        let results = vec![DescribeLogDirsResult { log_dir: ANY_TEXT.into(), topics, ..Default::default() }];
        DescribeLogDirsResponse { results, ..Default::default() }
    }

    pub(super) fn describe_producers(
        &self,
        turn: &Turn<'_>,
        asked: &DescribeProducersRequest,
    ) -> DescribeProducersResponse {
        let partition = |topic: &str, partition_index: i32| {
            let led = self.led(turn.node, (topic, partition_index), -1);
            let producers = led.iter().flat_map(|(log, _)| &log.producers);
            let producers = producers.map(|(&producer_id, &(epoch, last_sequence))| ProducerState {
                producer_id,
                producer_epoch: epoch.into(),
                last_sequence,
                last_timestamp: ANY_NUMBER,
                coordinator_epoch: -1,
                current_txn_start_offset: -1,
            });
            let (error_code, error_message) = (code(&led), words(&led));
            PartitionResponse { partition_index, error_code, error_message, active_producers: producers.collect() }
        };
        let topics = asked.topics.iter().map(|topic| TopicResponse {
            name: topic.name.clone(),
            partitions: topic.partition_indexes.iter().map(|index| partition(&topic.name, *index)).collect(),
        });
        DescribeProducersResponse { throttle_time_ms: 0, topics: topics.collect() }
    }
}

/// The fewest of the first batches that have so many bytes; or all.
fn covering<'a>(batches: &[&'a [u8]], mut bytes: usize) -> Vec<&'a [u8]> {
    let needed = |batch: &&[u8]| {
        let needed = bytes > 0;
        bytes = bytes.saturating_sub(batch.len());
        needed
    };
    batches.iter().copied().take_while(needed).collect()
}

/// The answer that names the records which a topic does not take (KIP-467), if there are any.
fn refusal(set: &Set, records: &[Record], now: i64) -> Option<PartitionProduceResponse> {
    let those = |error: ErrorCode, wrong: &dyn Fn(&Record) -> bool| {
        let named = |(batch_index, _)| BatchIndexAndErrorMessage {
            batch_index,
            batch_index_error_message: Some(ANY_TEXT.into()),
        };
        records.iter().any(wrong).then(|| PartitionProduceResponse {
            error_code: error.code(),
            base_offset: -1,
            record_errors: (0..).zip(records).filter(|(_, record)| wrong(record)).map(named).collect(),
            error_message: Some(ANY_TEXT.into()),
            ..Default::default()
        })
    };
    let keyed = text(set, "cleanup.policy").contains("compact");
    let timed = text(set, "message.timestamp.type") == "CreateTime";
    let near = -number(set, "message.timestamp.before.max.ms")..=number(set, "message.timestamp.after.max.ms");
    let far = |record: &Record| timed && record.timestamp.0 >= 0 && !near.contains(&(record.timestamp.0 - now));
    those(ErrorCode::InvalidRecord, &|record| keyed && record.key.is_none())
        .or_else(|| those(ErrorCode::InvalidTimestamp, &far))
}
