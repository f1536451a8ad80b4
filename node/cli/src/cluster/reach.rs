//! The part of `tidelog cluster status` that only a client can observe, by connecting to the brokers itself.

use tidelog_client::{NodeDescription, call};
use tidelog_protocol::level::FeatureLevel;
use tidelog_service::client::Driver;
use tidelog_service::cluster_status::{BrokerState, ClusterState, UNREACHABLE_AFTER, awaits_admission};
use tokio::net::TcpStream;

use crate::client::reach::warn_of_unreachable;

/// How long the status waits for a broker that is probably down.
const SILENT_BROKER_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(1);

fn address_of(broker: &BrokerState) -> Option<(String, u16)> {
    let (host, port) = broker.address.rsplit_once(':')?;
    Some((host.to_owned(), port.parse().ok()?))
}

/// A broker is up if the controller receives its messages, which does not mean that clients can reach it.
pub(super) fn warn_of_wrong_addresses(driver: &Driver, brokers: &[BrokerState]) {
    let up = brokers.iter().filter(|broker| broker.state == "up").filter_map(address_of);
    warn_of_unreachable(&up.filter(|address| !driver.bootstrap().contains(address)).collect::<Vec<_>>());
}

/// To the other nodes, a broker whose messages reach none of them is down. If it responds to this client, its links are
/// broken instead.
pub(super) async fn add_links_of_silent_brokers(driver: &Driver, state: &mut ClusterState) {
    if state.leader.is_none() || state.level < FeatureLevel::LINKS {
        return;
    }
    let mut cut_off = Vec::new();
    for broker in state.brokers.iter().filter(|broker| is_silent_without_reason(broker, state)) {
        let cluster_id = tokio::time::timeout(SILENT_BROKER_TIMEOUT, cluster_id_at(driver, broker)).await;
        if cluster_id.is_ok_and(|id| id.is_some() && id == state.id) {
            cut_off.push(broker.node);
        }
    }
    for node in state.nodes.iter_mut().filter(|node| node.is_running && !cut_off.contains(&node.id)) {
        node.unreachable_from.extend(&cut_off);
    }
}

fn is_silent_without_reason(broker: &BrokerState, state: &ClusterState) -> bool {
    let gives_reason = |node: &NodeDescription| {
        node.unreachable_from.contains(&broker.node)
            || (node.id == broker.node && (node.problem.is_some() || !node.unreachable_from.is_empty()))
    };
    broker.state == "fenced"
        && broker.silent.is_none_or(|silent| silent >= UNREACHABLE_AFTER)
        && !state.nodes.iter().any(gives_reason)
        && !state.members.iter().any(|member| member.node == broker.node && awaits_admission(member))
}

async fn cluster_id_at(driver: &Driver, broker: &BrokerState) -> Option<String> {
    let server = address_of(broker)?;
    // A client would keep trying a port that refuses connections.
    TcpStream::connect(server.clone()).await.ok()?;
    driver.with_server(server).request(call::describe(Some(Vec::new()))).await.ok()?.cluster_id
}
