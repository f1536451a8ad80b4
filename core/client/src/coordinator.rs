//! Builds FindCoordinator requests and interprets their responses.

use super::connections::Node;
use super::replies::{AdminReply, classify_error};
use tidelog_protocol::kafka::messages::{FindCoordinatorRequest, FindCoordinatorResponse};
use tidelog_protocol::kafka::{ErrorCode, RequestBody};

/// The group id or transactional id whose coordinator must receive a request.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum CoordinatorKey {
    Group(String),
    Transaction(String),
}

impl CoordinatorKey {
    pub(super) fn to_request(&self) -> RequestBody {
        let (key, key_type) = match self {
            Self::Group(group) => (group, 0),
            Self::Transaction(transactional_id) => (transactional_id, 1),
        };
        FindCoordinatorRequest { key: key.clone(), key_type, coordinator_keys: vec![key.clone()] }.into()
    }

    /// Extracts the coordinator's broker id.
    #[expect(clippy::result_large_err, reason = "the error is the reply to the caller, which is built once")]
    pub(super) fn interpret(&self, response: &FindCoordinatorResponse) -> Result<Node, AdminReply> {
        let one = response.coordinators.first().map(|one| (one.error_code, one.error_message.as_ref(), one.node_id));
        let (error, message, node) =
            one.unwrap_or((response.error_code, response.error_message.as_ref(), response.node_id));
        let subject: &str = match self {
            Self::Group(group) if error == ErrorCode::GroupAuthorizationFailed.code() => &format!("group {group}"),
            Self::Transaction(id) if error == ErrorCode::TransactionalIdAuthorizationFailed.code() => {
                &format!("transactional id {id}")
            }
            Self::Group(_) => "the group coordinator",
            Self::Transaction(_) => "the transaction coordinator",
        };
        classify_error(error, message, subject, false).map_or(Ok(node), Err)
    }
}
