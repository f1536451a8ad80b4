//! DescribeCluster with `include_fenced_brokers` (KIP-1073), or with tidelog's own fields.

use super::unsupported::build;
use super::view::ViewRoutes;
use super::{Caller, Cx, members};
use crate::controller::image::BrokerInfo;
use crate::controller::{responses, restore};
use crate::id::{NodeId, RaftGroupId};
use crate::kafka::ErrorCode;
use crate::kafka::messages::{
    DescribeClusterRequest, DescribeClusterV2Broker, DescribeClusterV2Request, DescribeClusterV2Response,
};

/// Lists all registered brokers, and marks those that Metadata omits as fenced.
pub(super) fn describe_cluster(cx: &mut Cx<'_>, caller: &Caller, request: &DescribeClusterV2Request) {
    let Some(image) = cx.view.image() else {
        return cx.close_as_starting(caller);
    };
    let DescribeClusterV2Request {
        include_cluster_authorized_operations,
        endpoint_type,
        include_members,
        include_tiers,
        include_pause,
        ..
    } = *request;
    let request = DescribeClusterRequest { include_cluster_authorized_operations, endpoint_type };
    let controller = cx.view.leader(RaftGroupId::CONTROLLER).map(|leader| leader.node);
    let live = responses::describe_live_cluster(image, &ViewRoutes(cx.view), controller, &request);
    let is_paused = include_pause && restore::is_paused(image);
    let is_complete = live.brokers.len() == image.broker_count() && !(include_members || include_tiers || is_paused);
    if live.error_code != ErrorCode::None.code() || is_complete {
        return cx.respond(caller, live);
    }
    let broker = |(node, info): (&NodeId, &BrokerInfo)| {
        build::<DescribeClusterV2Broker>(|it| {
            it.broker_id = i32::try_from(node.0).unwrap_or(-1);
            (it.host, it.port, it.rack) = (info.host.clone(), info.port.into(), info.rack.clone());
            it.is_fenced = live.brokers.iter().all(|listed| listed.broker_id != it.broker_id);
        })
    };
    let mut response = DescribeClusterV2Response::default();
    response.brokers = image.brokers().iter().filter(|(node, _)| image.is_broker(**node)).map(broker).collect();
    if include_members {
        response.members = members::describe(cx, image);
        response.wanted_voters = cx.view.wanted_voters() as i32;
    }
    if include_tiers {
        response.tiers = super::replicas::describe_tiers(cx, image);
    }
    response.is_paused = is_paused;
    response.cluster_id = live.cluster_id;
    response.controller_id = live.controller_id;
    response.cluster_authorized_operations = live.cluster_authorized_operations;
    cx.respond(caller, response);
}
