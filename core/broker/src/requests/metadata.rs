//! Requests served directly from the metadata image (Metadata, ApiVersions and DescribeCluster), and automatic
//! topic creation.

use std::collections::BTreeMap;

use super::handler::Handler;
use super::pending::{Key, Wait};
use super::view::ViewRoutes;
use super::{Action, Caller, Cx, Kind, Outcome, Waiter, features};
use crate::collections::{CollectTree, SharedSort};
use crate::controller::command::{Command, CreateTopic, TopicKind};
use crate::controller::responses;
use crate::id::RaftGroupId;
use crate::kafka::messages::{ApiVersionsRequest, ApiVersionsResponse, MetadataRequest};
use crate::kafka::{ErrorCode, api_versions_response};
use crate::mutants::Mutant;
use crate::time::Instant;

/// The topics being created because a Metadata request named them (`auto.create.topics.enable`). The request does not
/// wait: the client gets LEADER_NOT_AVAILABLE and retries.
#[derive(Debug, Default)]
pub(super) struct AutoCreates(BTreeMap<String, Waiter>);

impl AutoCreates {
    pub(super) fn metadata(&mut self, cx: &mut Cx<'_>, key: Key, caller: &Caller, request: &MetadataRequest) {
        let Some(image) = cx.view.image() else {
            return cx.close_as_starting(caller);
        };
        let controller = cx.view.leader(RaftGroupId::CONTROLLER).map(|leader| leader.node);
        let version = caller.header.api_version;
        let result = responses::metadata(image, &ViewRoutes(cx.view), controller, version, request);
        let mut response = result.response;
        if cx.planted(Mutant::PreferredUntold) {
            let partitions = response.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
            partitions.for_each(|partition| partition.replica_nodes.shared_sort());
        }
        if cx.config.auto_create {
            let missing = result.missing.into_iter().collect_set();
            let created = |name: &Option<String>| name.as_ref().is_some_and(|name| missing.contains(name));
            for topic in response.topics.iter_mut().filter(|topic| created(&topic.name)) {
                topic.error_code = ErrorCode::LeaderNotAvailable.code();
            }
            for (slot, name) in missing.into_iter().enumerate() {
                self.create(cx, Waiter::new(Kind::AutoCreate, key, slot), name);
            }
        }
        cx.respond(caller, response);
    }

    fn create(&mut self, cx: &mut Cx<'_>, waiter: Waiter, name: String) {
        if self.0.contains_key(&name) {
            return;
        }
        create_topic(cx, waiter, name.clone(), BTreeMap::new());
        self.0.insert(name, waiter);
    }
}

/// Submits the command that creates a topic with the default number of partitions and replicas.
pub(super) fn create_topic(cx: &mut Cx<'_>, waiter: Waiter, name: String, configs: BTreeMap<String, String>) {
    let command = Command::CreateTopic(CreateTopic {
        origin: cx.ids.next_origin(),
        name,
        partitions: -1,
        replication_factor: -1,
        assignment: Vec::new(),
        configs,
        defaults: cx.config.settings.defaults,
        heirs: true,
        kind: cx.view.image().and_then(|image| image.encodable_kind(TopicKind::Records)),
    });
    let deadline = cx.now.mono + cx.config.settings.request_timeout;
    cx.actions.push(Action::Command { waiter, command, deadline });
}

impl Handler for AutoCreates {
    /// The create command succeeded, failed or timed out. In each case a later request may submit another.
    fn resume(&mut self, _: &mut Cx<'_>, waiter: Waiter, _: Outcome) {
        self.0.retain(|_, other| *other != waiter);
    }

    #[inline]
    fn first_deadline(&self) -> Option<(Instant, Key)> {
        None
    }

    fn expire(&mut self, _: &mut Cx<'_>, _: Key) {}

    fn waits(&self, _: Instant, all: &mut Vec<Wait>) {
        all.extend(self.0.values().copied().map(Wait::Command));
    }
}

fn list_versions(cx: &mut Cx<'_>, caller: &Caller) {
    let mut response = api_versions_response(caller.header.api_version, ErrorCode::None);
    features::describe(cx, &mut response);
    cx.respond(caller, response);
}

/// Lists the versions, unless the client expects another broker or cluster at this address. That client must return to
/// its bootstrap servers (KIP-1242).
pub(super) fn api_versions(cx: &mut Cx<'_>, caller: &Caller, request: &ApiVersionsRequest) {
    let error = match (&request.cluster_id, cx.view.image()) {
        _ if !request.is_valid() => ErrorCode::InvalidRequest,
        (None, _) => return list_versions(cx, caller),
        _ if u32::try_from(request.node_id) != Ok(cx.config.node.0) => ErrorCode::RebootstrapRequired,
        // The cluster id is not known yet, so neither response would be true.
        (Some(_), None) => return cx.close_as_starting(caller),
        (Some(cluster), Some(image)) if *cluster != image.cluster().to_string() => ErrorCode::RebootstrapRequired,
        (Some(_), Some(_)) => return list_versions(cx, caller),
    };
    cx.respond(caller, ApiVersionsResponse { error_code: error.code(), ..Default::default() });
}

/// Responds to an unsupported ApiVersions version in version 0, listing the supported versions (KIP-511).
pub(super) fn api_versions_unsupported(cx: &mut Cx<'_>, caller: &Caller) {
    cx.respond(caller, api_versions_response(0, ErrorCode::UnsupportedVersion));
}
