//! What is answered from the metadata image at once; and topics that are created because a client asked Metadata for them.

use std::collections::{BTreeMap, BTreeSet};

use super::pending::{Key, Wait};
use super::{Ask, Caller, Cx, Kind, Waiter, features};
use crate::controller::answers;
use crate::controller::command::{Command, CreateTopic, TopicKind};
use crate::controller::describe::{self, BrokerSettings};
use crate::id::RaftGroupId;
use crate::kafka::messages::{DescribeClusterRequest, DescribeConfigsRequest, MetadataRequest};
use crate::kafka::{ErrorCode, api_versions_response};
use crate::mutants::Mutant;

/// Topics that are being created because a client asked for them (Kafka: `auto.create.topics.enable`). No request waits for one: the
/// client asks again.
#[derive(Debug, Default)]
pub(super) struct AutoCreates(BTreeMap<String, Waiter>);

impl AutoCreates {
    pub(super) fn metadata(&mut self, cx: &mut Cx<'_>, key: Key, caller: &Caller, request: &MetadataRequest) {
        let Some(image) = cx.view.image() else {
            return cx.close_as_starting(caller);
        };
        let controller = cx.view.leader(RaftGroupId::CONTROLLER).map(|leader| leader.node);
        let version = caller.header.api_version;
        let answer = answers::metadata(image, &|group| cx.view.leader(group), controller, version, request);
        let mut response = answer.response;
        if cx.planted(Mutant::PreferredUntold) {
            let partitions = response.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
            partitions.for_each(|partition| partition.replica_nodes.sort_unstable());
        }
        if cx.config.auto_create {
            let missing: BTreeSet<String> = answer.missing.into_iter().collect();
            let created = |name: &Option<String>| name.as_ref().is_some_and(|name| missing.contains(name));
            for topic in response.topics.iter_mut().filter(|topic| created(&topic.name)) {
                topic.error_code = ErrorCode::LeaderNotAvailable.code();
            }
            for (slot, name) in missing.into_iter().enumerate() {
                self.create(cx, Waiter::new(Kind::AutoCreate, key, slot), name);
            }
        }
        cx.answer(caller, response);
    }

    fn create(&mut self, cx: &mut Cx<'_>, waiter: Waiter, name: String) {
        if self.0.contains_key(&name) {
            return;
        }
        let command = Command::CreateTopic(CreateTopic {
            origin: cx.numbers.origin(),
            name: name.clone(),
            partitions: -1,
            replication_factor: -1,
            assignment: Vec::new(),
            configs: BTreeMap::new(),
            defaults: cx.config.settings.defaults,
            heirs: true,
            kind: cx.view.image().and_then(|image| image.kind_to_say(TopicKind::Records)),
        });
        let deadline = cx.now.mono + cx.config.settings.request_timeout;
        cx.asks.push(Ask::Command { waiter, command, deadline });
        self.0.insert(name, waiter);
    }

    /// The topic was created, or refused, or neither is known: the next request for it begins anew.
    pub(super) fn resume(&mut self, waiter: Waiter) {
        self.0.retain(|_, other| *other != waiter);
    }

    /// For checks: what is waited for.
    pub(super) fn waits(&self, all: &mut Vec<Wait>) {
        all.extend(self.0.values().copied().map(Wait::Command));
    }
}

pub(super) fn api_versions(cx: &mut Cx<'_>, caller: &Caller) {
    let mut response = api_versions_response(caller.header.api_version, ErrorCode::None);
    features::describe(cx, &mut response);
    cx.answer(caller, response);
}

/// KIP-511: a version that is not known is answered in version 0, with what is.
pub(super) fn api_versions_unsupported(cx: &mut Cx<'_>, caller: &Caller) {
    cx.answer(caller, api_versions_response(0, ErrorCode::UnsupportedVersion));
}

pub(super) fn describe_cluster(cx: &mut Cx<'_>, caller: &Caller, request: &DescribeClusterRequest) {
    let own = cx.planted(Mutant::ControllerIsMe).then_some(cx.config.node);
    let controller = own.or_else(|| cx.view.leader(RaftGroupId::CONTROLLER).map(|leader| leader.node));
    let Some(image) = cx.view.image() else {
        return cx.close_as_starting(caller);
    };
    cx.answer(caller, answers::describe_cluster(image, controller, request));
}

pub(super) fn describe_configs(cx: &mut Cx<'_>, caller: &Caller, request: &DescribeConfigsRequest) {
    let settings = BrokerSettings {
        node: cx.config.node,
        auto_create_topics: cx.config.auto_create,
        defaults: cx.config.settings.defaults,
        topics: cx.config.settings.topics.clone(),
    };
    let Some(image) = cx.view.image() else {
        return cx.close_as_starting(caller);
    };
    let mut response = describe::describe_configs(image, &settings, request);
    if cx.planted(Mutant::SettingsCalledDefault) {
        let configs = response.results.iter_mut().flat_map(|result| &mut result.configs);
        configs.for_each(|config| config.config_source = 5);
    }
    cx.answer(caller, response);
}
