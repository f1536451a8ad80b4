//! Listeners, ACLs, users and quotas on whole brokers.

use tidelog_broker::effect::Input;
use tidelog_broker::security::{Identity, Login};
use tidelog_protocol::id::{ConnId, NodeId};
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::kafka::{ErrorCode, RequestBody};
use tidelog_protocol::security::{ANONYMOUS, AclOperation, ResourceType};

use crate::support::test_cluster::{ONE, TestCluster};

mod acls;
mod brokers;
mod fetch_sessions;
mod request_limits;
mod users_and_quotas;

/// A super user's connection to broker 1.
const ADMIN: ConnId = ConnId(1);
/// The connection of `User:tenant` to broker 1.
const TENANT: ConnId = ConnId(2);

/// Brokers with the authorizer, and a topic named `hidden`.
fn secured(brokers: u32, configure: impl FnOnce(&mut TestCluster)) -> TestCluster {
    let mut cluster = TestCluster::empty(brokers);
    cluster.settings.security.authorizer = true;
    cluster.settings.security.super_users.insert(ANONYMOUS.to_owned());
    configure(&mut cluster);
    (1..=brokers).for_each(|node| cluster.start_empty(NodeId(node)));
    connect(&mut cluster);
    assert_eq!(cluster.create(ONE, ADMIN, ("hidden", 1, brokers as i16), &[]), 0);
    cluster
}

fn connect(cluster: &mut TestCluster) {
    cluster.settle();
    cluster.ready();
    cluster.open(ONE, ADMIN.0);
    identify(cluster, TENANT, Identity::new("", "User:tenant", Login::External));
}

fn identify(cluster: &mut TestCluster, conn: ConnId, identity: Identity) {
    cluster.open(ONE, conn.0);
    cluster.inputs.push_back((ONE, Input::Identified { conn, identity }));
    cluster.settle();
}

/// Sends the newest version of a request as the super user, and returns the errors of the response.
fn administer(cluster: &mut TestCluster, request: impl Into<RequestBody>) -> Vec<ErrorCode> {
    let request = request.into();
    errors(cluster, ADMIN, *request.api_key().served().end(), request)
}

fn errors(cluster: &mut TestCluster, conn: ConnId, api_version: i16, request: RequestBody) -> Vec<ErrorCode> {
    let (api_key, body) = (request.api_key(), cluster.ask(ONE, conn, api_version, request));
    let mut errors = Vec::new();
    tidelog_protocol::kafka::Response { api_key, api_version, correlation_id: 0, body }
        .for_each_error(|code| errors.extend(ErrorCode::from_code(code)));
    errors
}

/// Allows the tenant an operation on all names with a prefix.
fn allowing(operation: AclOperation, resource: ResourceType, prefix: &str) -> CreateAclsRequest {
    let acl = AclCreation {
        resource_type: resource.code(),
        resource_pattern_type: 4,
        resource_name: prefix.into(),
        principal: "User:tenant".into(),
        host: "*".into(),
        operation: operation.code(),
        permission_type: 3,
    };
    CreateAclsRequest { creations: vec![acl] }
}

fn deleting_all_acls() -> DeleteAclsRequest {
    let filter = DeleteAclsFilter {
        resource_type_filter: 1,
        pattern_type_filter: 1,
        operation: 1,
        permission_type: 1,
        ..Default::default()
    };
    DeleteAclsRequest { filters: vec![filter] }
}
