//! Questions about what brokers of Apache Kafka have and these do not: permissions, quotas, credentials, partitions that move. User interfaces
//! ask them first, and take an error for a broker that is not well; each is answered as a Kafka broker does that has none of it set up.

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
    cx.answer(caller, response);
}

pub(super) fn describe_client_quotas(cx: &mut Cx<'_>, caller: &Caller) {
    cx.answer(caller, DescribeClientQuotasResponse { entries: Some(Vec::new()), ..Default::default() });
}

pub(super) fn describe_credentials(cx: &mut Cx<'_>, caller: &Caller, request: DescribeUserScramCredentialsRequest) {
    let nothing = |user: String| DescribeUserScramCredentialsResult {
        error_code: ErrorCode::ResourceNotFound.code(),
        error_message: Some(format!("Attempt to describe a user credential that does not exist: {user}")),
        user,
        credential_infos: Vec::new(),
    };
    let results = request.users.into_iter().flatten().map(|user| nothing(user.name)).collect();
    cx.answer(caller, DescribeUserScramCredentialsResponse { results, ..Default::default() });
}

pub(super) fn list_partition_reassignments(cx: &mut Cx<'_>, caller: &Caller) {
    cx.answer(caller, ListPartitionReassignmentsResponse::default());
}
