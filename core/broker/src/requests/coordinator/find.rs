//! FindCoordinator. The coordinator for a key is the leader of one partition of `__consumer_offsets`. The first request
//! creates that topic.

use std::collections::BTreeMap;

use super::partition_of;
use crate::config::GroupSettings;
use crate::controller::command::{Command, CreateTopic, Defaults, TopicKind};
use crate::controller::configs::SEGMENT_BYTES_MIN;
use crate::controller::image::Image;
use crate::coordinator;
use crate::kafka::ErrorCode;
use crate::kafka::messages::{Coordinator, FindCoordinatorRequest, FindCoordinatorResponse};
use crate::level::FeatureLevel;
use crate::mutants::Mutant;
use crate::requests::handler::Handler;
use crate::requests::pending::{Key, Table, Wait};
use crate::requests::{Action, Caller, Cx, Kind, Outcome, Waiter, unsupported};
use crate::time::{Duration, Instant};

/// How long a request waits for the topic to be created or a leader to be elected. Some clients retry without backoff,
/// so failing at once would make them spin.
const MAX_WAIT: Duration = Duration::from_secs(1);

/// The topic's replication factor unless one is configured. A smaller cluster uses all its brokers.
const DEFAULT_REPLICATION_FACTOR: usize = 3;

/// Only one command to create the topic is in flight at a time, so its waiter is constant.
const CREATE_WAITER: Waiter = Waiter { kind: Kind::Coordinator, key: Key(0), slot: 0 };

/// Values of `key_type`.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;

/// A pending request.
#[derive(Debug)]
struct Find {
    caller: Caller,
    keys: Vec<String>,
}

/// The handler for FindCoordinator.
#[derive(Debug, Default)]
pub(in crate::requests) struct Finds {
    requests: Table<Find>,
    /// Whether a command to create the topic is in flight.
    creating: bool,
}

impl Find {
    fn waits(&self, _: Key) -> Vec<Wait> {
        vec![Wait::Image]
    }

    fn is_complete(&self, cx: &Cx<'_>) -> bool {
        self.keys.iter().all(|key| find(cx, key).is_some())
    }

    fn respond(self, cx: &mut Cx<'_>) {
        let message = match cx.view.image().map(Image::level) {
            Some(level) if level < FeatureLevel::GROUPS => level.too_low_for("Consumer groups", FeatureLevel::GROUPS),
            _ => "The coordinator is not available.".to_owned(),
        };
        let results = self.keys.iter().map(|key| {
            let found = find(cx, key).ok_or((ErrorCode::CoordinatorNotAvailable, message.as_str()));
            key_result(key, found)
        });
        let results = results.collect();
        send_response(cx, &self.caller, results);
    }
}

/// Returns the replication factor with which the topic is created.
pub(in crate::requests) fn offsets_replication_factor(settings: &GroupSettings, image: &Image) -> usize {
    match settings.offsets_replicas {
        0 => image.controllers().len().clamp(1, DEFAULT_REPLICATION_FACTOR),
        replicas => replicas.into(),
    }
}

/// The id, host and port of the group's coordinator, if it is known.
fn find(cx: &Cx<'_>, group: &str) -> Option<(i32, String, i32)> {
    let leader = cx.view.leader(partition_of(cx.view, TopicKind::Offsets, group)?)?;
    let broker = cx.view.image()?.brokers().get(&leader.node)?;
    Some((i32::try_from(leader.node.0).ok()?, broker.host.clone(), i32::from(broker.port)))
}

fn key_result(key: &str, found: Result<(i32, String, i32), (ErrorCode, &str)>) -> Coordinator {
    match found {
        Ok((node_id, host, port)) => Coordinator { key: key.to_owned(), node_id, host, port, ..Coordinator::default() },
        Err((error, message)) => Coordinator {
            key: key.to_owned(),
            node_id: -1,
            port: -1,
            error_code: error.code(),
            error_message: Some(message.to_owned()),
            ..Coordinator::default()
        },
    }
}

/// Sends the response. Up to version 3 a request has one key, whose result goes in the top-level fields.
fn send_response(cx: &mut Cx<'_>, caller: &Caller, mut coordinators: Vec<Coordinator>) {
    let response = match caller.header.api_version {
        ..=3 => {
            let result = coordinators.pop().unwrap_or_default();
            FindCoordinatorResponse {
                error_code: result.error_code,
                error_message: result.error_message,
                node_id: result.node_id,
                host: result.host,
                port: result.port,
                ..FindCoordinatorResponse::default()
            }
        }
        _ => FindCoordinatorResponse { coordinators, ..FindCoordinatorResponse::default() },
    };
    cx.respond(caller, response);
}

impl Finds {
    pub(in crate::requests) fn start(
        &mut self,
        cx: &mut Cx<'_>,
        key: Key,
        caller: Caller,
        request: FindCoordinatorRequest,
    ) {
        let keys = if caller.header.api_version <= 3 { vec![request.key] } else { request.coordinator_keys };
        let rejected = match request.key_type {
            GROUP => None,
            TRANSACTION => Some(unsupported::reject_transaction(cx, caller.header.api_version)),
            _ => Some((ErrorCode::InvalidRequest, "Unknown coordinator key type: only groups (type 0) are supported.")),
        };
        if let Some(rejected) = rejected {
            let results = keys.iter().map(|key| key_result(key, Err(rejected))).collect();
            return send_response(cx, &caller, results);
        }
        let find = Find { caller, keys };
        if find.is_complete(cx) {
            return find.respond(cx);
        }
        self.requests.insert(key, find, cx.now.mono + MAX_WAIT);
        self.create(cx);
    }

    /// Creates the topic if it is missing and enough brokers have registered. The replication factor never depends on
    /// how many brokers happen to be up.
    fn create(&mut self, cx: &mut Cx<'_>) {
        let Some(image) = cx.view.image() else { return };
        let Some(name) = coordinator::topic(TopicKind::Offsets) else { return };
        let settings = &cx.config.settings.groups;
        let replicas = offsets_replication_factor(settings, image);
        let (exists, registered) = (image.topic_named(name).is_some(), image.brokers().len());
        let under_replicated = cx.planted(Mutant::OffsetsTopicThin);
        if exists || !image.level().formats().groups || self.creating || (registered < replicas && !under_replicated) {
            return;
        }
        self.creating = true;
        // The same configs as in Kafka: groups are removed by tombstones, never by time-based retention.
        let segment_bytes = cx.options.offsets_segment_bytes.max(SEGMENT_BYTES_MIN).to_string();
        let configs =
            [("cleanup.policy", "compact"), ("compression.type", "producer"), ("segment.bytes", &segment_bytes)];
        let configs = configs.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let command = Command::CreateTopic(CreateTopic {
            origin: cx.ids.next_origin(),
            name: name.to_owned(),
            partitions: settings.offsets_partitions,
            replication_factor: i16::try_from(if under_replicated { registered.min(replicas) } else { replicas })
                .unwrap_or(i16::MAX),
            assignment: Vec::new(),
            configs: if image.level().formats().retention { configs.into() } else { BTreeMap::new() },
            defaults: Defaults::default(),
            heirs: false,
            kind: Some(TopicKind::Offsets),
        });
        let deadline = cx.now.mono + cx.config.settings.request_timeout;
        cx.actions.push(Action::Command { waiter: CREATE_WAITER, command, deadline });
    }
}

impl Handler for Finds {
    /// The create command succeeded, failed or timed out. In each case a later request may submit another.
    fn resume(&mut self, _: &mut Cx<'_>, _: Waiter, _: Outcome) {
        self.creating = false;
    }

    #[inline]
    fn first_deadline(&self) -> Option<(Instant, Key)> {
        self.requests.first_deadline()
    }

    fn expire(&mut self, cx: &mut Cx<'_>, key: Key) {
        if let Some(find) = self.requests.remove(key) {
            find.respond(cx);
        }
    }

    fn metadata_changed(&mut self, cx: &mut Cx<'_>) {
        let complete = self.requests.iter().filter(|(_, find)| find.is_complete(cx)).map(|(key, _)| key);
        for key in complete.collect::<Vec<_>>() {
            self.expire(cx, key);
        }
        if self.requests.iter().next().is_some() {
            self.create(cx);
        }
    }

    fn waits(&self, now: Instant, all: &mut Vec<Wait>) {
        self.requests.check(now, Find::waits, all);
        all.extend(self.creating.then_some(Wait::Command(CREATE_WAITER)));
    }
}
