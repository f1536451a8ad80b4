//! FindCoordinator: which broker coordinates a group, and the topic whose partitions do, which is made at the first question.
//!
//! A coordinator is the leader of one partition of the topic. Does not know what groups are.

use std::collections::BTreeMap;

use super::partition_of;
use crate::controller::command::{Command, CreateTopic, Defaults, TopicKind};
use crate::controller::image::Image;
use crate::coordinator;
use crate::kafka::ErrorCode;
use crate::kafka::messages::{Coordinator, FindCoordinatorRequest, FindCoordinatorResponse};
use crate::level::FeatureLevel;
use crate::mutants::Mutant;
use crate::requests::pending::{Key, Table, Wait};
use crate::requests::{Ask, Caller, Cx, Kind, Waiter};
use crate::time::Duration;

/// How long a question is held while the topic is made, or a leader is elected: clients ask again, some of them at once.
const PATIENCE: Duration = Duration::from_secs(1);

/// How many replicas the topic has unless it is set, if there are so many brokers.
const REPLICAS: usize = 3;

/// There is one command to make the topic at a time.
const CREATES: Waiter = Waiter { kind: Kind::Coordinator, key: Key(0), slot: 0 };

/// The types of keys.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;

/// A request under way.
#[derive(Debug)]
pub(in crate::requests) struct Find {
    caller: Caller,
    keys: Vec<String>,
}

/// The requests under way.
#[derive(Debug, Default)]
pub(in crate::requests) struct Finds {
    pub(in crate::requests) requests: Table<Find>,
    /// The topic is being made.
    creates: bool,
}

impl Find {
    /// For checks: what is waited for.
    pub(in crate::requests) fn waits(&self, _: Key) -> Vec<Wait> {
        vec![Wait::Image]
    }

    fn is_complete(&self, cx: &Cx<'_>) -> bool {
        self.keys.iter().all(|key| find(cx, key).is_some())
    }

    fn answer(self, cx: &mut Cx<'_>) {
        let message = match cx.view.image().map(Image::level) {
            Some(level) if level < FeatureLevel::GROUPS => level.too_low_for("Consumer groups", FeatureLevel::GROUPS),
            _ => "The coordinator is not available.".to_owned(),
        };
        let answers = self.keys.iter().map(|key| {
            let found = find(cx, key).ok_or((ErrorCode::CoordinatorNotAvailable, message.as_str()));
            answer(key, found)
        });
        let answers = answers.collect();
        respond(cx, &self.caller, answers);
    }
}

/// The broker that coordinates a group, if it can be reached.
fn find(cx: &Cx<'_>, group: &str) -> Option<(i32, String, i32)> {
    let leader = cx.view.leader(partition_of(cx.view, TopicKind::Offsets, group)?)?;
    let broker = cx.view.image()?.brokers().get(&leader.node)?;
    Some((i32::try_from(leader.node.0).ok()?, broker.host.clone(), i32::from(broker.port)))
}

fn answer(key: &str, found: Result<(i32, String, i32), (ErrorCode, &str)>) -> Coordinator {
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

/// Up to version 3 there is one key, and its answer is the whole.
fn respond(cx: &mut Cx<'_>, caller: &Caller, mut coordinators: Vec<Coordinator>) {
    let response = match caller.header.api_version {
        ..=3 => {
            let one = coordinators.pop().unwrap_or_default();
            FindCoordinatorResponse {
                error_code: one.error_code,
                error_message: one.error_message,
                node_id: one.node_id,
                host: one.host,
                port: one.port,
                ..FindCoordinatorResponse::default()
            }
        }
        _ => FindCoordinatorResponse { coordinators, ..FindCoordinatorResponse::default() },
    };
    cx.answer(caller, response);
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
        let refused = match request.key_type {
            GROUP => None,
            // Transactions are not here yet: a code that every client takes for final.
            TRANSACTION => Some((ErrorCode::TransactionalIdAuthorizationFailed, "There are no transactions yet.")),
            _ => Some((ErrorCode::InvalidRequest, "The type of the key is not known.")),
        };
        if let Some(refused) = refused {
            let answers = keys.iter().map(|key| answer(key, Err(refused))).collect();
            return respond(cx, &caller, answers);
        }
        let find = Find { caller, keys };
        if find.is_complete(cx) {
            return find.answer(cx);
        }
        self.requests.insert(key, find, cx.now.mono + PATIENCE);
        self.create(cx);
    }

    /// Has the topic made, if it is not there, and as many brokers are registered as are to hold it: never as many as happen to be up.
    fn create(&mut self, cx: &mut Cx<'_>) {
        let Some(image) = cx.view.image() else { return };
        let Some(name) = coordinator::topic(TopicKind::Offsets) else { return };
        let settings = &cx.config.settings.groups;
        let replicas = match settings.offsets_replicas {
            0 => image.controllers().len().clamp(1, REPLICAS),
            replicas => replicas.into(),
        };
        let (known, registered) = (image.topic_named(name).is_some(), image.brokers().len());
        let thin = cx.planted(Mutant::OffsetsTopicThin);
        if known || !image.level().formats().groups || self.creates || (registered < replicas && !thin) {
            return;
        }
        self.creates = true;
        // As Kafka has it. Groups are forgotten one by one, never by age.
        let configs = [("cleanup.policy", "compact"), ("segment.bytes", "104857600")];
        let configs = configs.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let command = Command::CreateTopic(CreateTopic {
            origin: cx.numbers.origin(),
            name: name.to_owned(),
            partitions: settings.offsets_partitions,
            replication_factor: i16::try_from(if thin { registered.min(replicas) } else { replicas })
                .unwrap_or(i16::MAX),
            assignment: Vec::new(),
            configs: if image.level().formats().retention { configs.into() } else { BTreeMap::new() },
            defaults: Defaults::default(),
            heirs: false,
            kind: Some(TopicKind::Offsets),
        });
        let deadline = cx.now.mono + cx.config.settings.request_timeout;
        cx.asks.push(Ask::Command { waiter: CREATES, command, deadline });
    }

    /// The topic was made, or refused, or neither is known.
    pub(in crate::requests) fn resume(&mut self) {
        self.creates = false;
    }

    /// Answers what is known by now.
    pub(in crate::requests) fn image_moved(&mut self, cx: &mut Cx<'_>) {
        let complete = self.requests.iter().filter(|(_, find)| find.is_complete(cx)).map(|(key, _)| key);
        for key in complete.collect::<Vec<_>>() {
            self.expire(cx, key);
        }
        if self.requests.iter().next().is_some() {
            self.create(cx);
        }
    }

    pub(in crate::requests) fn expire(&mut self, cx: &mut Cx<'_>, key: Key) {
        if let Some(find) = self.requests.remove(key) {
            find.answer(cx);
        }
    }

    /// For checks: what is waited for.
    pub(in crate::requests) fn waits(&self, all: &mut Vec<Wait>) {
        all.extend(self.creates.then_some(Wait::Command(CREATES)));
    }
}
