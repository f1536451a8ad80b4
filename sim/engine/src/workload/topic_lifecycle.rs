//! Creates the scenario's topics, retrying until each exists, and deletes and recreates some of them.

use std::collections::BTreeMap;

use tidelog_broker::controller::configs::TopicConfig;
use tidelog_client::{CallId, Config, Failure, Operation, Outcome};
use tidelog_properties::history::{self, Op, OpId};
use tidelog_protocol::id::TopicId;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::kafka::batch::Compression;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use crate::scenario::{SECOND, Scenario, TopicSpec};
use crate::workload::incarnations::label;
use crate::workload::program::{Program, WorkloadContext};

/// The delay before a retry, in microseconds.
const RETRY_BACKOFF: u64 = 300_000;
/// No deletion is scheduled this close to the end of the fault phase, so that a delayed one cannot remove the final
/// incarnation of a topic.
const NO_DELETION_WINDOW: u64 = 20 * SECOND;

/// The lifecycle stage of a topic.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    /// The topic is to be created at this time.
    ToCreate(u64),
    Creating,
    /// The topic exists. Its id is known only if the creation's response arrived.
    Exists(Option<TopicId>),
    /// The topic is to be deleted, or its deletion retried, at this time.
    ToDelete(Option<TopicId>, u64),
    Deleting(Option<TopicId>),
}

#[derive(Debug)]
struct TopicState {
    spec: TopicSpec,
    stage: Stage,
    /// The times of the remaining deletions, latest first.
    deletion_times: Vec<u64>,
    /// Whether the topic was deleted by name. Such a request can take effect long after it timed out, and then delete a
    /// later incarnation.
    needs_recheck: bool,
}

/// The number of `INVALID_REPLICATION_FACTOR` errors after which a topic is requested with fewer replicas. A broker may
/// be wiped or lost before it ever registers.
const REPLICATION_RETRIES_MAX: u32 = 40;

#[derive(Debug)]
pub(super) struct TopicLifecycle {
    config: Config,
    rng: Rng,
    last_call: u64,
    topics: Vec<TopicState>,
    pending: BTreeMap<CallId, (usize, OpId)>,
    /// The number of `INVALID_REPLICATION_FACTOR` errors so far. `None` if the run cannot lose a broker.
    replication_failures: Option<u32>,
    /// Whether to leave the replication factor to the broker, whose default is capped by the cluster size.
    default_replication: bool,
    /// The topics' `compression.type`, unless it is the default.
    codec: Option<Compression>,
    /// From this time on, topics are deleted only by id.
    by_id_only_from: u64,
    /// From this time on, no abandoned request is still in flight, so topics that were deleted by name can be
    /// rechecked.
    faults_end: u64,
}

impl TopicLifecycle {
    pub(super) fn new(scenario: &Scenario, mut config: Config, mut rng: Rng) -> Self {
        config.request_timeout = Duration::from_millis(2_000);
        config.delivery_timeout = Duration::from_millis(5_000);
        let first = scenario.paced(5 * SECOND);
        let last = scenario.chaos.saturating_sub(scenario.paced(NO_DELETION_WINDOW)).max(6 * SECOND);
        let replication_failures = (scenario.rates.wipe > 0 || scenario.rates.rot > 0).then_some(0);
        let topics = scenario.topics.iter().map(|spec| {
            let mut deletion_times: Vec<u64> = (0..spec.deletions).map(|_| rng.between(first, last)).collect();
            deletion_times.sort_unstable_by(|a, b| b.cmp(a));
            TopicState { spec: spec.clone(), stage: Stage::ToCreate(spec.late), deletion_times, needs_recheck: false }
        });
        Self {
            config,
            topics: topics.collect(),
            rng,
            last_call: 0,
            pending: BTreeMap::new(),
            replication_failures,
            default_replication: scenario.brokers == 1,
            codec: Compression::of(scenario.variations.topic_codec).ok().filter(|codec| *codec != Compression::None),
            by_id_only_from: last,
            faults_end: scenario.chaos,
        }
    }

    /// Changes the client configuration.
    pub(super) fn configure(&mut self, how: impl FnOnce(&mut Config)) {
        how(&mut self.config);
    }

    fn create(&mut self, at: usize, cx: &mut WorkloadContext<'_>) {
        let spec = self.topics[at].spec.clone();
        // The timestamp oracle uses the clock at a batch's arrival, but a recompressed batch is validated later.
        let codec = self.codec.filter(|_| !spec.bounds_times());
        let TopicSpec {
            name,
            partitions,
            replication,
            min_insync,
            ahead_max_ms,
            behind_max_ms,
            kept_ms,
            kept_bytes,
            ..
        } = spec;
        let partitions = partitions as i32;
        self.topics[at].stage = Stage::Creating;
        let op = cx.recorder.begin(Op::CreateTopic {
            topic: name.clone(),
            partitions,
            retention: kept_ms > 0 || kept_bytes > 0,
        });
        let mut configs = match min_insync {
            1 => Vec::new(),
            more => vec![("min.insync.replicas".to_owned(), more.to_string())],
        };
        let TopicConfig { timestamp_after_max_ms, timestamp_before_max_ms, .. } = TopicConfig::default();
        if ahead_max_ms != timestamp_after_max_ms {
            configs.push(("message.timestamp.after.max.ms".to_owned(), ahead_max_ms.to_string()));
        }
        if behind_max_ms != timestamp_before_max_ms {
            configs.push(("message.timestamp.before.max.ms".to_owned(), behind_max_ms.to_string()));
        }
        for (key, value) in [("retention.ms", kept_ms), ("retention.bytes", kept_bytes)] {
            configs.extend((value > 0).then(|| (key.to_owned(), value.to_string())));
        }
        configs.extend(codec.map(|codec| ("compression.type".to_owned(), codec.name().to_owned())));
        let replication_factor = if self.default_replication { -1 } else { replication as i16 };
        self.call_client(at, op, Operation::CreateTopic { name, partitions, replication_factor, configs }, cx);
    }

    fn delete(&mut self, at: usize, id: Option<TopicId>, cx: &mut WorkloadContext<'_>) {
        let late = cx.now >= self.by_id_only_from;
        if late && id.is_none() {
            // The topic may or may not exist. Creating it settles that.
            self.topics[at].stage = Stage::ToCreate(cx.now + RETRY_BACKOFF);
            return;
        }
        self.topics[at].stage = Stage::Deleting(id);
        let name = self.topics[at].spec.name.clone();
        // Deletion by name is rare and only exercises that path: the client cannot know which incarnation it deletes.
        let (topic, operation) = match id {
            Some(id) if self.rng.per_mille(900) || late => (label(&name, id), Operation::DeleteTopicById { id }),
            Some(_) | None => {
                self.topics[at].needs_recheck = true;
                (name.clone(), Operation::DeleteTopic { name })
            }
        };
        let op = cx.recorder.begin(Op::DeleteTopic { topic });
        self.call_client(at, op, operation, cx);
    }

    fn call_client(&mut self, at: usize, op: OpId, operation: Operation, cx: &mut WorkloadContext<'_>) {
        self.last_call += 1;
        let call = CallId(self.last_call);
        self.pending.insert(call, (at, op));
        cx.calls.push((call, operation));
    }

    /// Returns the time of the next wake-up.
    fn next(&self, now: u64) -> Option<u64> {
        let due_at = |state: &TopicState| match state.stage {
            Stage::ToCreate(at) | Stage::ToDelete(_, at) => Some(at),
            Stage::Exists(_) => state.deletion_times.last().copied().or(state.needs_recheck.then_some(self.faults_end)),
            Stage::Creating | Stage::Deleting(_) => None,
        };
        self.topics.iter().filter_map(due_at).map(|at| at.max(now + 1)).min()
    }
}

impl Program for TopicLifecycle {
    fn label(&self) -> String {
        "topic admin".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if cx.shared.take_deletion_request()
            && let Some(state) = self.topics.iter_mut().find(|state| state.spec.deletions > 0)
            && let Stage::Exists(id) = state.stage
        {
            state.stage = Stage::ToDelete(id, cx.now);
        }
        for at in 0..self.topics.len() {
            let state = &mut self.topics[at];
            if let Stage::Exists(id) = state.stage
                && state.deletion_times.last().is_some_and(|end| *end <= cx.now)
            {
                state.deletion_times.pop();
                state.stage = Stage::ToDelete(id, cx.now);
            }
            if matches!(state.stage, Stage::Exists(_)) && state.needs_recheck && cx.now >= self.faults_end {
                (state.stage, state.needs_recheck) = (Stage::ToCreate(cx.now), false);
            }
            match self.topics[at].stage {
                Stage::ToCreate(when) if when <= cx.now => self.create(at, cx),
                Stage::ToDelete(id, when) if when <= cx.now => self.delete(at, id, cx),
                Stage::ToCreate(_) | Stage::ToDelete(..) | Stage::Creating | Stage::Exists(_) | Stage::Deleting(_) => {}
            }
        }
        cx.wake = self.next(cx.now);
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        let Some((at, op)) = self.pending.remove(&call) else {
            panic!("the client completed the unknown call {call:?}");
        };
        let again = cx.now + RETRY_BACKOFF;
        let TopicState { spec, stage, .. } = &self.topics[at];
        let error = match &result {
            Err(Failure::Definite { error, .. }) => Some(*error),
            Ok(_) | Err(Failure::Unknown { .. }) => None,
        };
        let next = match (*stage, &result) {
            (Stage::Creating, Ok(Outcome::Created { id })) => {
                if spec.deletions > 0 {
                    cx.recorder.topic_created(op, &spec.name, *id);
                }
                Stage::Exists(Some(*id))
            }
            (Stage::Creating, _) if error == Some(ErrorCode::TopicAlreadyExists) => Stage::Exists(None),
            (Stage::Creating, _) => Stage::ToCreate(again),
            (Stage::Deleting(_), result) => {
                let gone = matches!(error, Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId));
                match self.topics[at].stage {
                    _ if result.is_ok() || gone => Stage::ToCreate(cx.now + self.rng.below(3_000_000)),
                    Stage::Deleting(id) => Stage::ToDelete(id, again),
                    other => other,
                }
            }
            (Stage::ToCreate(_) | Stage::Exists(_) | Stage::ToDelete(..), _) => {
                panic!("a call completed for a topic in stage {stage:?}, which has none pending")
            }
        };
        match &result {
            Ok(_) => cx.recorder.end(op, history::Outcome::Done),
            Err(failure) => cx.recorder.fail(op, failure),
        }
        let TopicState { spec, stage, .. } = &mut self.topics[at];
        *stage = next;
        if let (Some(ErrorCode::InvalidReplicationFactor), Some(times)) = (error, &mut self.replication_failures) {
            *times += 1;
            if *times > REPLICATION_RETRIES_MAX && spec.replication == 3 {
                spec.replication = 2;
                cx.shared.expect_few_replicas();
            }
        }
        if matches!(stage, Stage::Exists(_)) {
            cx.shared.insert(&spec.name, spec.partitions as i32, spec.deletions > 0);
        }
        cx.wake = self.next(cx.now);
    }

    fn drain(&mut self) {
        self.topics.iter_mut().for_each(|state| state.deletion_times.clear());
    }

    fn idle(&self) -> bool {
        self.pending.is_empty()
            && self.topics.iter().all(|state| matches!(state.stage, Stage::Exists(_)) && !state.needs_recheck)
    }

    fn waiting_for(&self) -> String {
        let left = self.topics.iter().filter(|state| !matches!(state.stage, Stage::Exists(_)));
        let names: Vec<&str> = left.map(|state| state.spec.name.as_str()).collect();
        format!("the creation of {}", names.join(", "))
    }
}
