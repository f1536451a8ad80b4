//! Read-only APIs for features that tidelog does not have: ACLs, quotas, SCRAM credentials and partition reassignment.
//!
//! Admin UIs send these requests first and treat a failure as an unhealthy broker. Each gets the response of a Kafka
//! broker on which the feature is not configured.

use super::{Caller, Cx};
use crate::kafka::ErrorCode;
use crate::kafka::messages::{
    DescribeAclsResponse, DescribeClientQuotasResponse, DescribeUserScramCredentialsRequest,
    DescribeUserScramCredentialsResponse, DescribeUserScramCredentialsResult, ListPartitionReassignmentsResponse,
};

pub(super) fn describe_acls(cx: &mut Cx<'_>, caller: &Caller) {
    let response = DescribeAclsResponse {
        error_code: ErrorCode::SecurityDisabled.code(),
        error_message: Some("No Authorizer is configured on the broker".to_owned()),
        ..DescribeAclsResponse::default()
    };
    cx.respond(caller, response);
}

pub(super) fn describe_client_quotas(cx: &mut Cx<'_>, caller: &Caller) {
    cx.respond(caller, DescribeClientQuotasResponse { entries: Some(Vec::new()), ..Default::default() });
}

pub(super) fn describe_credentials(cx: &mut Cx<'_>, caller: &Caller, request: DescribeUserScramCredentialsRequest) {
    let not_found = |user: String| DescribeUserScramCredentialsResult {
        error_code: ErrorCode::ResourceNotFound.code(),
        error_message: Some(format!("Attempt to describe a user credential that does not exist: {user}")),
        user,
        credential_infos: Vec::new(),
    };
    let results = request.users.into_iter().flatten().map(|user| not_found(user.name)).collect();
    cx.respond(caller, DescribeUserScramCredentialsResponse { results, ..Default::default() });
}

pub(super) fn list_partition_reassignments(cx: &mut Cx<'_>, caller: &Caller) {
    cx.respond(caller, ListPartitionReassignmentsResponse::default());
}
