//! DescribeCluster, with `include_fenced_brokers` (KIP-1073) and tidelog's own fields.

use super::view::ViewRoutes;
use super::{Caller, Cx, members, replicas};
use crate::controller::image::Image;
use crate::controller::{responses, restore};
use crate::id::RaftGroupId;
use crate::kafka::ErrorCode;
use crate::kafka::messages::{DescribeClusterBroker, DescribeClusterRequest};
use crate::mutants::Mutant;

pub(super) fn describe(cx: &mut Cx<'_>, caller: &Caller, request: &DescribeClusterRequest) {
    let own = cx.planted(Mutant::ControllerIsMe).then_some(cx.config.node);
    let controller = own.or_else(|| cx.view.leader(RaftGroupId::CONTROLLER).map(|leader| leader.node));
    let Some(image) = cx.view.image() else {
        return cx.close_as_starting(caller);
    };
    let mut response = responses::describe_live_cluster(image, &ViewRoutes(cx.view), controller, request);
    if response.error_code != ErrorCode::None.code() {
        return cx.respond(caller, response);
    }
    if request.includes_fenced_brokers() {
        response.brokers = registered_brokers(image, &response.brokers);
    }
    if request.include_members {
        response.members = members::describe(cx, image);
        response.wanted_voters = cx.view.wanted_voters() as i32;
    }
    if request.include_tiers {
        response.tiers = replicas::describe_tiers(cx, image);
    }
    response.is_paused = request.include_pause && restore::is_paused(image);
    cx.respond(caller, response);
}

/// Lists all registered brokers, and marks those that Metadata omits as fenced.
fn registered_brokers(image: &Image, live: &[DescribeClusterBroker]) -> Vec<DescribeClusterBroker> {
    let mut brokers = Vec::new();
    for (node, info) in image.brokers().iter().filter(|(node, _)| image.is_broker(**node)) {
        let broker_id = i32::try_from(node.0).unwrap_or(-1);
        brokers.push(DescribeClusterBroker {
            broker_id,
            host: info.host.clone(),
            port: info.port.into(),
            rack: info.rack.clone(),
            is_fenced: live.iter().all(|listed| listed.broker_id != broker_id),
        });
    }
    brokers
}
