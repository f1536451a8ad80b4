//! Authorizes every request before a handler sees it.
//!
//! [`authorize`] removes the denied items from a request and keeps their results, which [`finish`] adds to the
//! handler's response. A handler therefore cannot act on a denied item, or reveal whether it exists. [`finish`] also
//! removes from listings what the client may not describe.
//!
//! No API can skip this. Handlers are reached only with an [`Authorized`], which no other module can build, and both
//! [`decide`] and [`response::filter`] match all APIs without a wildcard arm.

mod check;
mod cluster;
mod group_protocols;
mod groups;
mod response;
mod topics;
mod transactions;

use std::sync::Arc;

use tidelog_protocol::security::AclOperation::{Alter, AlterConfigs, Describe, DescribeConfigs, Read, Write};

use super::audit::Resource;
use super::connections::Reply;
use super::reassignments::log_dir_results;
use super::session_epochs;
use super::{Caller, Cx};
use crate::kafka::batch::Batch;
use crate::kafka::messages::*;
use crate::kafka::{ErrorCode, RequestBody, Response, ResponseBody};
use crate::security::authorizer::Authorizer;
use check::{Check, Decision, denied};

type Batches = Vec<Result<Batch, ErrorCode>>;

/// A request that contains only items that its client may access.
pub(super) struct Authorized<'a> {
    body: &'a mut RequestBody,
    batches: Batches,
}

impl Authorized<'_> {
    pub(super) fn body(&self) -> &RequestBody {
        self.body
    }

    #[inline]
    pub(super) fn into_parts(self) -> (RequestBody, Batches) {
        (std::mem::replace(self.body, RequestBody::ApiVersionsUnsupported), self.batches)
    }
}

/// Returns the part of a request that is allowed. If none is, responds and returns `None`.
pub(super) fn authorize<'a>(
    cx: &mut Cx<'_>,
    caller: &mut Caller,
    body: &'a mut RequestBody,
    mut batches: Batches,
) -> Option<Authorized<'a>> {
    let settings = &cx.config.settings.security;
    if !settings.authorizer {
        return Some(Authorized { body, batches });
    }
    let Some(image) = cx.view.image() else {
        cx.close_as_starting(caller);
        return None;
    };
    if let Some(authorizer) = Authorizer::new(settings, &image.security().acls, &caller.session, cx.config.mutants) {
        let mut check = Check::new(authorizer, image, cx.config, caller, settings.audit.then_some(&mut *cx.out));
        match decide(&mut check, body, &mut batches) {
            Decision::Allowed => {}
            Decision::Partial(results) => caller.denied = Some(Arc::new(results)),
            Decision::Denied(response) => {
                let reply = Reply::Respond(Response::to(&caller.header, response));
                cx.connections.reply(caller.conn, caller.id, reply, cx.out);
                return None;
            }
        }
    }
    caller.listed_groups = response::listed_groups(body).map(Arc::new);
    Some(Authorized { body, batches })
}

/// Checks that the client may read a resource now. The topics of ShareFetch and ShareAcknowledge are checked this way,
/// because a share session remembers partitions that later requests do not name.
pub(super) fn check_read(cx: &mut Cx<'_>, caller: &Caller, resource: Resource<'_>) -> Result<(), ErrorCode> {
    let settings = &cx.config.settings.security;
    let image = cx.view.image().ok_or(ErrorCode::NotLeaderOrFollower)?;
    let Some(authorizer) = Authorizer::new(settings, &image.security().acls, &caller.session, cx.config.mutants) else {
        return Ok(());
    };
    Check::new(authorizer, image, cx.config, caller, settings.audit.then_some(&mut *cx.out)).resource(Read, resource)
}

/// Returns a function that checks whether the client may read a topic now. The topics of a fetch session are checked
/// this way.
pub(super) fn topic_reads<'a>(
    cx: &'a mut Cx<'_>,
    caller: &'a Caller,
) -> impl FnMut(&str) -> Result<(), ErrorCode> + 'a {
    let settings = &cx.config.settings.security;
    let config = cx.config;
    let audit = settings.audit.then_some(&mut *cx.out);
    // Without an image, no topic can be found.
    let mut check = cx.view.image().and_then(|image| {
        let authorizer = Authorizer::new(settings, &image.security().acls, &caller.session, config.mutants)?;
        Some(Check::new(authorizer, image, config, caller, audit))
    });
    move |name| check.as_mut().map_or(Ok(()), |check| check.topic(Read, name))
}

/// Completes a response: hides what the client may not see by the current ACLs, and adds the denied items.
pub(super) fn finish(cx: &Cx<'_>, caller: &Caller, body: &mut ResponseBody) {
    if cx.config.settings.security.authorizer
        && let Some(image) = cx.view.image()
        && let Some(authorizer) =
            Authorizer::new(&cx.config.settings.security, &image.security().acls, &caller.session, cx.config.mutants)
    {
        response::filter(cx, caller, authorizer, body);
    }
    if let Some(denied) = &caller.denied {
        response::append(body, ResponseBody::clone(denied));
    }
}

/// The table of which API needs which operation on which resource.
#[deny(clippy::wildcard_enum_match_arm)]
#[expect(clippy::too_many_lines, reason = "one arm for each API")]
fn decide(check: &mut Check<'_>, body: &mut RequestBody, batches: &mut Batches) -> Decision {
    use RequestBody as Api;
    match body {
        // A backup has every record and every password hash, so no ACL grants it.
        Api::DescribeCluster(it) if !it.backup.is_empty() => denied!(check.super_user(), DescribeClusterResponse),
        Api::DescribeCluster(it) if it.include_members || it.include_tiers => {
            denied!(check.cluster(Describe), DescribeClusterResponse)
        }

        // These need no rights, or only their responses are filtered.
        Api::ApiVersions(_)
        | Api::ApiVersionsUnsupported
        | Api::SaslHandshake(_)
        | Api::SaslAuthenticate(_)
        | Api::DescribeCluster(_)
        | Api::ListGroups(_)
        | Api::ListTransactions(_) => Decision::Allowed,

        Api::Produce(it) => topics::produce(check, it, batches),
        // The handler checks the topics with `topic_reads`.
        Api::Fetch(it) if session_epochs::may_be_cached(it) => Decision::Allowed,
        Api::Fetch(it) => topics::fetch(check, it),
        // The handler checks the topics with `check_read`.
        Api::ShareFetch(it) => denied!(check.group(Read, it.group_id.as_deref().unwrap_or("")), ShareFetchResponse),
        Api::ShareAcknowledge(it) => {
            denied!(check.group(Read, it.group_id.as_deref().unwrap_or("")), ShareAcknowledgeResponse)
        }
        Api::Metadata(it) => topics::metadata(check, it),
        Api::DescribeTopicPartitions(it) => topics::describe_partitions(check, it),
        Api::ListOffsets(it) => topics::list_offsets(check, &mut it.topics),
        Api::OffsetForLeaderEpoch(it) => topics::epoch_offsets(check, it),
        Api::DescribeProducers(it) => topics::describe_producers(check, it),
        Api::CreateTopics(it) => topics::create(check, it),
        Api::DeleteTopics(it) => topics::delete(check, it),
        Api::DeleteRecords(it) => topics::delete_records(check, it),
        Api::CreatePartitions(it) => topics::create_partitions(check, it),
        Api::DescribeConfigs(it) => cluster::describe_configs(check, it),
        Api::AlterConfigs(it) => cluster::alter_configs(check, it),
        Api::IncrementalAlterConfigs(it) => cluster::alter_configs_incrementally(check, it),

        Api::JoinGroup(it) => denied!(check.group(Read, &it.group_id), JoinGroupResponse),
        Api::SyncGroup(it) => denied!(check.group(Read, &it.group_id), SyncGroupResponse),
        Api::Heartbeat(it) => denied!(check.group(Read, &it.group_id), HeartbeatResponse),
        Api::LeaveGroup(it) => denied!(check.group(Read, &it.group_id), LeaveGroupResponse),
        Api::ConsumerGroupHeartbeat(it) => group_protocols::consumer_heartbeat(check, it),
        Api::ConsumerGroupDescribe(it) => group_protocols::describe_consumer_groups(check, it),
        Api::ShareGroupHeartbeat(it) => group_protocols::share_heartbeat(check, it),
        Api::ShareGroupDescribe(it) => group_protocols::describe_share_groups(check, it),
        Api::DescribeShareGroupOffsets(it) => group_protocols::describe_offsets(check, it),
        Api::AlterShareGroupOffsets(it) => group_protocols::alter_offsets(check, it),
        Api::DeleteShareGroupOffsets(it) => group_protocols::delete_offsets(check, it),
        Api::FindCoordinator(it) => groups::find_coordinator(check, it),
        Api::OffsetCommit(it) => groups::commit_offsets(check, it),
        Api::OffsetFetch(it) => groups::fetch_offsets(check, it),
        Api::OffsetDelete(it) => groups::delete_offsets(check, it),
        Api::DescribeGroups(it) => groups::describe(check, it),
        Api::DeleteGroups(it) => groups::delete(check, it),

        Api::InitProducerId(it) => transactions::init_producer_id(check, it),
        Api::AddPartitionsToTxn(it) => transactions::add_partitions(check, it),
        Api::AddOffsetsToTxn(it) => {
            denied!(transactions::offsets(check, &it.transactional_id, &it.group_id), AddOffsetsToTxnResponse)
        }
        Api::TxnOffsetCommit(it) => transactions::commit_offsets(check, it),
        Api::EndTxn(it) => denied!(check.transactional_id(Write, &it.transactional_id), EndTxnResponse),
        Api::WriteTxnMarkers(it) => transactions::write_markers(check, it),
        Api::DescribeTransactions(it) => transactions::describe(check, it),

        Api::DescribeAcls(_) => denied!(check.cluster(Describe), DescribeAclsResponse),
        Api::DescribeLogDirs(_) => denied!(check.cluster(Describe), DescribeLogDirsResponse),
        Api::DescribeQuorum(_) => denied!(check.cluster(Describe), DescribeQuorumResponse),
        Api::DescribeUserScramCredentials(_) => denied!(check.cluster(Describe), DescribeUserScramCredentialsResponse),
        Api::ListPartitionReassignments(_) => denied!(check.cluster(Describe), ListPartitionReassignmentsResponse),
        Api::DescribeClientQuotas(_) => denied!(check.cluster(DescribeConfigs), DescribeClientQuotasResponse),
        Api::ListConfigResources(_) => denied!(check.cluster(DescribeConfigs), ListConfigResourcesResponse),
        Api::UpdateFeatures(_) => denied!(check.cluster(Alter), UpdateFeaturesResponse),
        Api::AddRaftVoter(_) => denied!(check.cluster(Alter), AddRaftVoterResponse),
        Api::RemoveRaftVoter(_) => denied!(check.cluster(Alter), RemoveRaftVoterResponse),
        Api::UnregisterBroker(_) => denied!(check.cluster(Alter), UnregisterBrokerResponse),
        Api::CreateAcls(it) => Decision::whole(check.cluster(Alter), |code| cluster::create_acls(it, code)),
        Api::DeleteAcls(it) => Decision::whole(check.cluster(Alter), |code| cluster::delete_acls(it, code)),
        Api::AlterUserScramCredentials(it) => Decision::whole(check.cluster(Alter), |code| cluster::users(it, code)),
        Api::AlterClientQuotas(it) => Decision::whole(check.cluster(AlterConfigs), |code| cluster::quotas(it, code)),
        Api::AlterPartitionReassignments(it) => {
            Decision::whole(check.cluster(Alter), |code| cluster::reassignments(it, code))
        }
        Api::AlterReplicaLogDirs(it) => {
            Decision::whole(check.cluster(Alter), |code| log_dir_results(it, |_, _, _| code))
        }
        Api::ElectLeaders(it) => Decision::whole(check.cluster(Alter), |code| cluster::elections(it, code)),
    }
}
