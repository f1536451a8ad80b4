//! Models producing, fetching, looking up and deleting records. Each partition has had only one leader, in one epoch.

use std::collections::BTreeMap;

use tidelog_protocol::id::Offset;
use tidelog_protocol::kafka::batch::{Batch, Check, Compression, Compressor, Record, views};
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::kafka::{ErrorCode, Records};
use tidelog_protocol::time::Timestamp;

use super::configs::{RECORD_BYTES, Set, number, text};
use super::{
    ANY_NUMBER, ANY_TEXT, CHANGES_FROM, Context, Model, PORT, TRANSACTIONS_FROM, code, fail_if, host, is_legal,
    message_for,
};

/// A broker does not follow a wall clock that jumps by more than about this many milliseconds.
const CLOCK_JUMP_MS: u64 = 59 * 60 * 1_000;

/// A topic name and a partition index.
type PartitionRef<'a> = (&'a str, i32);

/// Everything that was ever written to a partition, including deleted records.
#[derive(Debug, Default)]
pub struct Log {
    /// The log start offset.
    pub start: i64,
    /// The timestamp of each record, indexed by offset.
    pub times: Vec<i64>,
    /// The epoch and last sequence number of each idempotent producer.
    pub producers: BTreeMap<i64, (i16, i32)>,
    /// Each batch as consumers receive it, with the offset after its last record.
    batches: Vec<(i64, Vec<u8>)>,
}

impl Log {
    /// Returns the log end offset.
    pub fn end(&self) -> i64 {
        self.times.len() as i64
    }

    /// Returns the batches, starting with the one that contains offset `from`.
    pub fn batches(&self, from: i64) -> impl Iterator<Item = &[u8]> {
        self.batches.iter().filter(move |(next, _)| *next > from).map(|(_, bytes)| bytes.as_slice())
    }

    /// Returns the offset and timestamp that ListOffsets should find.
    fn find(&self, timestamp: i64) -> Result<Option<(i64, i64)>, ErrorCode> {
        let records = || (0..).zip(self.times.iter().copied()).skip(self.start as usize);
        let first = |least: i64| records().find(|(_, time)| *time >= least);
        match timestamp {
            0.. => Ok(first(timestamp)),
            -1 => Ok(Some((self.end(), -1))),
            -2 | -4 => Ok(Some((self.start, -1))),
            -3 => Ok(first(records().map(|(_, time)| time).fold(0, i64::max))),
            -6 | -5 => Ok(None),
            _ => Err(ErrorCode::UnsupportedVersion),
        }
    }

    /// Returns the end offset of `epoch` in a log that was written entirely in the `current` epoch. Epoch 0, which
    /// is the first one in Kafka, covers the whole log.
    fn epoch_end(&self, current: i32, epoch: i32) -> EpochEndOffset {
        let end_offset = if epoch == current || epoch == 0 { self.end() } else { self.start };
        match (0..=current).contains(&epoch) {
            true => EpochEndOffset { epoch, end_offset },
            false => EpochEndOffset::default(),
        }
    }
}

/// The result of a fetch from one partition.
enum Found<'a> {
    Batches(Vec<&'a [u8]>),
    Diverging(EpochEndOffset),
}

impl Model {
    /// Returns the log of a partition, if it exists.
    pub fn log(&self, (topic, partition): (&str, i32)) -> Option<&Log> {
        self.topics.get(topic)?.logs.get(usize::try_from(partition).ok()?)
    }

    fn log_mut(&mut self, (topic, partition): PartitionRef<'_>) -> &mut Log {
        &mut self.topics.get_mut(topic).expect("the caller checked that the partition exists").logs[partition as usize]
    }

    /// Returns the log of a partition if `node` has a replica of it.
    fn held(&self, node: i32, tp: PartitionRef<'_>) -> Option<&Log> {
        self.cluster.placed(tp.0, tp.1).filter(|it| it.replicas.contains(&node)).and(self.log(tp))
    }

    /// Returns the log and leader epoch of a partition if `node` is its leader and `client_epoch` is current or unset.
    fn led(&self, node: i32, tp: PartitionRef<'_>, client_epoch: i32) -> Result<(&Log, i32), ErrorCode> {
        let placed = self.cluster.placed(tp.0, tp.1).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let log = self.log(tp).ok_or(ErrorCode::InvalidTopicException)?;
        fail_if(placed.leader != node, ErrorCode::NotLeaderOrFollower)?;
        fail_if((1..placed.epoch).contains(&client_epoch), ErrorCode::FencedLeaderEpoch)?;
        fail_if(client_epoch > placed.epoch, ErrorCode::UnknownLeaderEpoch)?;
        Ok((log, placed.epoch))
    }

    /// Returns the leader hint for a client that contacted the wrong broker (KIP-951).
    fn hint(
        &self,
        cx: &mut Context<'_>,
        tp: PartitionRef<'_>,
        error: i16,
        nodes: &mut Vec<NodeEndpoint>,
    ) -> LeaderIdAndEpoch {
        let placed = self.cluster.placed(tp.0, tp.1).filter(|_| error == ErrorCode::NotLeaderOrFollower.code());
        let Some(placed) = placed else { return LeaderIdAndEpoch::default() };
        cx.may_be_stale = true;
        let node = NodeEndpoint { node_id: placed.leader, host: host(placed.leader), port: PORT, rack: None };
        if !nodes.contains(&node) {
            nodes.push(node);
        }
        LeaderIdAndEpoch { leader_id: placed.leader, leader_epoch: placed.epoch }
    }

    pub(super) fn producer_id(
        &mut self,
        cx: &mut Context<'_>,
        request: &InitProducerIdRequest,
        actual: &InitProducerIdResponse,
    ) -> InitProducerIdResponse {
        if request.transactional_id.is_some() {
            assert!(request.transaction_timeout_ms <= 0, "the model does not support transactions that can begin");
            let error_code = match self.cluster.level >= TRANSACTIONS_FROM {
                true => ErrorCode::InvalidTransactionTimeout.code(),
                false => ErrorCode::TransactionalIdAuthorizationFailed.code(),
            };
            return InitProducerIdResponse { throttle_time_ms: 0, error_code, producer_id: -1, producer_epoch: -1 };
        }
        // A broker waits only briefly for the controller to allocate more producer ids.
        cx.may_be_stale = actual.error_code == ErrorCode::RequestTimedOut.code();
        self.producers.extend((actual.error_code == 0).then_some(actual.producer_id));
        InitProducerIdResponse { throttle_time_ms: 0, error_code: 0, producer_id: ANY_NUMBER, producer_epoch: 0 }
    }

    pub(super) fn produce(
        &mut self,
        cx: &mut Context<'_>,
        request: &ProduceRequest,
        batches: &[Result<Batch, ErrorCode>],
        actual: &ProduceResponse,
    ) -> ProduceResponse {
        let is_too_old = request.transactional_id.is_some() && self.cluster.level < TRANSACTIONS_FROM;
        let request_check = fail_if(is_too_old, ErrorCode::TransactionalIdAuthorizationFailed)
            .and(fail_if(!(-1..=1).contains(&request.acks), ErrorCode::InvalidRequiredAcks));
        let mut stamps = actual.responses.iter().flat_map(|it| &it.partition_responses).map(|it| it.log_append_time_ms);
        let (mut response, mut batches) = (ProduceResponse::default(), batches.iter());
        for topic in &request.topic_data {
            let named = self.cluster.named(&topic.name, topic.topic_id);
            let request_check =
                request_check.and(fail_if(named == Err(ErrorCode::UnknownTopicId), ErrorCode::UnknownTopicId));
            let mut partition_responses = Vec::new();
            for (partition, batch) in topic.partition_data.iter().zip(&mut batches) {
                let (tp, stamp) = ((named.as_deref().unwrap_or_default(), partition.index), stamps.next());
                let accepted =
                    request_check.and(batch.clone()).and_then(|batch| self.validate_batch(cx.node, tp, batch));
                let result = match accepted {
                    Ok(batch) => self.append(cx, tp, batch, stamp.unwrap_or(-1)),
                    Err(error) => PartitionProduceResponse {
                        error_code: error.code(),
                        base_offset: -1,
                        current_leader: self.hint(cx, tp, error.code(), &mut response.node_endpoints),
                        ..Default::default()
                    },
                };
                partition_responses.push(PartitionProduceResponse { index: partition.index, ..result });
            }
            let (name, topic_id) = (topic.name.clone(), topic.topic_id);
            response.responses.push(TopicProduceResponse { name, topic_id, partition_responses });
        }
        response
    }

    fn validate_batch(&self, node: i32, tp: PartitionRef<'_>, batch: Batch) -> Result<Batch, ErrorCode> {
        self.led(node, tp, -1)?;
        let set = &self.topics[tp.0].configs;
        let bytes_max = number(set, "max.message.bytes") as usize;
        fail_if(batch.len() > bytes_max, ErrorCode::MessageTooLarge)?;
        // All replicas are in sync, so min.insync.replicas is always met.
        let codec = Compression::named(&text(set, "compression.type").replace("uncompressed", "none"));
        let batch = match codec.filter(|codec| *codec != batch.compression()) {
            Some(codec) => batch.recompressed(Compressor::new(codec), bytes_max)?,
            None => batch,
        };
        // The model supports a transactional batch only in a request without a transactional id.
        fail_if(batch.is_transactional(), ErrorCode::TransactionalIdAuthorizationFailed).map(|()| batch)
    }

    /// Appends a batch unless one of its records is invalid. `stamp` is the log append time in the broker's response.
    fn append(
        &mut self,
        cx: &mut Context<'_>,
        tp: PartitionRef<'_>,
        mut batch: Batch,
        stamp: i64,
    ) -> PartitionProduceResponse {
        let (set, now) = (&self.topics[tp.0].configs, self.cluster.clocks[&cx.node]);
        let (log, epoch) = self.led(cx.node, tp, -1).expect("the batch was validated");
        let records = views(batch.bytes(), Check::Header).flatten().flat_map(|it| it.records().unwrap_or_default());
        let records: Vec<Record> = records.collect();
        let too_large = (i64::from(batch.largest_compressed_record()) > number(set, RECORD_BYTES)).then(|| {
            let error_code = ErrorCode::InvalidRecord.code();
            PartitionProduceResponse {
                error_code,
                base_offset: -1,
                error_message: Some(ANY_TEXT.into()),
                ..Default::default()
            }
        });
        if let Some(rejection) = too_large.or_else(|| rejection(set, &records, now)) {
            return PartitionProduceResponse { log_start_offset: log.start, ..rejection };
        }
        let stamp = (text(set, "message.timestamp.type") == "LogAppendTime").then_some(stamp);
        if let Some(stamp) = stamp {
            let near_clock = (now - 2..=cx.after.clocks[&cx.node] + 2).contains(&stamp);
            cx.require(
                near_clock || (stamp > 0 && stamp.abs_diff(now) > CLOCK_JUMP_MS),
                "the log append time comes from the leader's clock",
            );
            batch = batch.with_log_append_time(Timestamp(stamp));
        }
        let log = self.log_mut(tp);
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
        fail_if(last > epoch, ErrorCode::OffsetOutOfRange)?;
        if last > 0 && end.end_offset < wanted.fetch_offset {
            return Ok(Found::Diverging(end));
        }
        fail_if(!(log.start..=log.end()).contains(&wanted.fetch_offset), ErrorCode::OffsetOutOfRange)?;
        Ok(Found::Batches(log.batches(wanted.fetch_offset).collect()))
    }

    /// Whether the broker should delay a fetch because it has nothing to return. Assumes that any one batch satisfies
    /// `min_bytes`.
    pub fn waits(&self, node: i32, request: &FetchRequest) -> bool {
        let wanted = request.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)));
        let mut has_known_partition = false;
        for (topic, wanted) in wanted {
            match self.read(node, topic, wanted) {
                Ok(Found::Batches(all)) if all.is_empty() => has_known_partition = true,
                Err(ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId) => {}
                _ => return false,
            }
        }
        has_known_partition && request.min_bytes > 0 && request.max_bytes > 0
    }

    /// A broker may return fewer batches than fit, and may choose which partition gets the first batch.
    pub(super) fn fetch(&self, cx: &mut Context<'_>, request: &FetchRequest, actual: &FetchResponse) -> FetchResponse {
        if ![-1, 0].contains(&request.session_epoch) {
            return FetchResponse { error_code: ErrorCode::FetchSessionIdNotFound.code(), ..Default::default() };
        }
        let mut returned = actual.responses.iter().flat_map(|it| &it.partitions).map(|it| it.records.clone());
        let (mut response, mut sizes, mut any, mut beyond) = (FetchResponse::default(), Vec::new(), false, 0);
        // A broker may open a session, which no later request continues.
        response.session_id = if request.session_epoch == 0 { actual.session_id } else { 0 };
        for topic in &request.topics {
            let name = self.cluster.named(&topic.topic, topic.topic_id).unwrap_or_default();
            let mut partitions = Vec::new();
            for wanted in &topic.partitions {
                let (tp, found) = ((name.as_str(), wanted.partition), self.read(cx.node, topic, wanted));
                // With an error, Kafka returns no offsets.
                let (start, end) = self.held(cx.node, tp).map_or((-1, -1), |log| (log.start, log.end()));
                let mut data = PartitionData {
                    partition_index: wanted.partition,
                    error_code: code(&found),
                    high_watermark: end,
                    last_stable_offset: end,
                    aborted_transactions: (request.isolation_level == 1).then(Vec::new),
                    log_start_offset: start,
                    current_leader: self.hint(cx, tp, code(&found), &mut response.node_endpoints),
                    ..Default::default()
                };
                let returned = returned.next().flatten().map(|it| it.to_bytes()).unwrap_or_default();
                match found {
                    Ok(Found::Batches(all)) => {
                        let accepted = covering(&all, returned.len());
                        cx.require(
                            returned == accepted.concat(),
                            "a fetch returns whole batches, as they were written",
                        );
                        any |= !all.is_empty();
                        beyond += if returned.len() as i32 > wanted.partition_max_bytes { accepted.len() } else { 0 };
                        sizes.extend(accepted.iter().map(|batch| batch.len() as i32));
                        data.records = Some(Records(vec![returned]));
                    }
                    Ok(Found::Diverging(end)) => {
                        data.error_code = code(&fail_if(wanted.fetch_offset < start, ErrorCode::OffsetOutOfRange));
                        data.diverging_epoch = end;
                    }
                    Err(_) => {}
                }
                partitions.push(data);
            }
            let (topic, topic_id) = (topic.topic.clone(), topic.topic_id);
            response.responses.push(FetchableTopicResponse { topic, topic_id, partitions });
        }
        cx.require(any != sizes.is_empty(), "a fetch returns a batch if one is available");
        let within = sizes.len() <= 1 || sizes.iter().sum::<i32>() <= request.max_bytes;
        cx.require(within && beyond <= 1, "only the first batch exceeds a size limit");
        // Allow for clock drift.
        let waited = cx.took_ms as i64 >= i64::from(request.max_wait_ms) * 9 / 10;
        cx.require(waited || !self.waits(cx.node, request), "a fetch without records waits for max_wait_ms");
        response
    }

    pub(super) fn list_offsets(&self, cx: &Context<'_>, request: &ListOffsetsRequest) -> ListOffsetsResponse {
        let partition = |topic: &str, wanted: &ListOffsetsPartition| {
            let partition_index = wanted.partition_index;
            let same = request.topics.iter().filter(|it| it.name == topic).flat_map(|it| &it.partitions);
            let repeated = same.filter(|it| it.partition_index == partition_index).count() > 1;
            // Versions 7, 8, 9 and 11 each added one special timestamp.
            let lowest = -2 - i64::from((cx.version - 6).clamp(0, 3)) - i64::from(cx.version >= 11);
            let led = fail_if(repeated, ErrorCode::InvalidRequest)
                .and(fail_if(wanted.timestamp < lowest, ErrorCode::UnsupportedVersion))
                .and(self.led(cx.node, (topic, partition_index), wanted.current_leader_epoch));
            let found = led.and_then(|(log, epoch)| Ok(log.find(wanted.timestamp)?.map(|found| (found, epoch))));
            let ((offset, timestamp), leader_epoch) = found.ok().flatten().unwrap_or(((-1, -1), -1));
            ListOffsetsPartitionResponse { partition_index, error_code: code(&found), timestamp, offset, leader_epoch }
        };
        let topics = request.topics.iter().map(|topic| ListOffsetsTopicResponse {
            name: topic.name.clone(),
            partitions: topic.partitions.iter().map(|wanted| partition(&topic.name, wanted)).collect(),
        });
        ListOffsetsResponse { throttle_time_ms: 0, topics: topics.collect() }
    }

    pub(super) fn epoch_ends(
        &self,
        cx: &Context<'_>,
        request: &OffsetForLeaderEpochRequest,
    ) -> OffsetForLeaderEpochResponse {
        let partition = |topic: &str, wanted: &OffsetForLeaderPartition| {
            let led = self.led(cx.node, (topic, wanted.partition), wanted.current_leader_epoch);
            let end = led.map(|(log, epoch)| log.epoch_end(epoch, wanted.leader_epoch)).unwrap_or_default();
            let (partition, leader_epoch, end_offset) = (wanted.partition, end.epoch, end.end_offset);
            OffsetForLeaderPartitionResult { error_code: code(&led), partition, leader_epoch, end_offset }
        };
        let topics = request.topics.iter().map(|topic| OffsetForLeaderTopicResult {
            topic: topic.topic.clone(),
            partitions: topic.partitions.iter().map(|wanted| partition(&topic.topic, wanted)).collect(),
        });
        OffsetForLeaderEpochResponse { throttle_time_ms: 0, topics: topics.collect() }
    }

    pub(super) fn delete_records(&mut self, cx: &Context<'_>, request: &DeleteRecordsRequest) -> DeleteRecordsResponse {
        let mut partition = |topic: &str, &DeleteRecordsPartition { partition_index, offset }| {
            let start = self.start_at(cx.node, (topic, partition_index), offset);
            DeleteRecordsPartitionResult {
                partition_index,
                low_watermark: start.unwrap_or(-1),
                error_code: code(&start),
            }
        };
        let topics = request.topics.iter().map(|topic| DeleteRecordsTopicResult {
            name: topic.name.clone(),
            partitions: topic.partitions.iter().map(|wanted| partition(&topic.name, wanted)).collect(),
        });
        DeleteRecordsResponse { throttle_time_ms: 0, topics: topics.collect() }
    }

    fn start_at(&mut self, node: i32, tp: PartitionRef<'_>, offset: i64) -> Result<i64, ErrorCode> {
        fail_if(self.log(tp).is_some() && self.cluster.level < CHANGES_FROM, ErrorCode::UnsupportedVersion)?;
        self.led(node, tp, -1)?;
        let policy = text(&self.topics[tp.0].configs, "cleanup.policy");
        fail_if(policy.contains("compact") && !policy.contains("delete"), ErrorCode::PolicyViolation)?;
        let log = self.log_mut(tp);
        fail_if(!(-1..=log.end()).contains(&offset), ErrorCode::OffsetOutOfRange)?;
        log.start = log.start.max(if offset == -1 { log.end() } else { offset });
        Ok(log.start)
    }

    pub(super) fn log_dirs(&self, cx: &mut Context<'_>, request: &DescribeLogDirsRequest) -> DescribeLogDirsResponse {
        cx.may_be_stale = true;
        let wanted = request.topics.as_deref().expect("the model does not support requests for all topics");
        let partition = |topic: &str, partition_index: i32| {
            wanted.iter().find(|it| it.topic == topic && it.partitions.contains(&partition_index))?;
            let log = self.held(cx.node, (topic, partition_index))?;
            // Deleted records occupy disk space until their segment is removed.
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
        cx: &mut Context<'_>,
        request: &DescribeProducersRequest,
    ) -> DescribeProducersResponse {
        // Any replica responds, and a follower may not have applied the latest batch yet.
        cx.may_be_stale = true;
        let partition = |topic: &str, partition_index: i32| {
            let legal = fail_if(!is_legal(topic), ErrorCode::InvalidTopicException);
            let tp = (topic, partition_index);
            let held = legal.and(self.held(cx.node, tp).map_or_else(|| self.led(cx.node, tp, -1).map(|it| it.0), Ok));
            let producers = held.iter().flat_map(|log| &log.producers);
            let producers = producers.map(|(&producer_id, &(epoch, last_sequence))| ProducerState {
                producer_id,
                producer_epoch: epoch.into(),
                last_sequence,
                last_timestamp: ANY_NUMBER,
                coordinator_epoch: -1,
                current_txn_start_offset: -1,
            });
            let (error_code, error_message) = (code(&held), message_for(&held));
            PartitionResponse { partition_index, error_code, error_message, active_producers: producers.collect() }
        };
        let topics = request.topics.iter().map(|topic| TopicResponse {
            name: topic.name.clone(),
            partitions: topic.partition_indexes.iter().map(|index| partition(&topic.name, *index)).collect(),
        });
        DescribeProducersResponse { throttle_time_ms: 0, topics: topics.collect() }
    }
}

/// Returns the shortest prefix of `batches` that has at least `bytes` bytes, or all of them.
fn covering<'a>(batches: &[&'a [u8]], mut bytes: usize) -> Vec<&'a [u8]> {
    let needed = |batch: &&[u8]| {
        let needed = bytes > 0;
        bytes = bytes.saturating_sub(batch.len());
        needed
    };
    batches.iter().copied().take_while(needed).collect()
}

/// Returns the response that lists the invalid records of a batch (KIP-467), if it has any.
fn rejection(set: &Set, records: &[Record], now: i64) -> Option<PartitionProduceResponse> {
    let reject = |error: ErrorCode, wrong: &dyn Fn(&Record) -> bool| {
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
    reject(ErrorCode::InvalidRecord, &|record| keyed && record.key.is_none())
        .or_else(|| reject(ErrorCode::InvalidTimestamp, &far))
}
