//! The checks from which the decision about each API is built.

use tidelog_protocol::security::{AclOperation, ResourceType};

use crate::config::Config;
use crate::controller::image::Image;
use crate::effect::Effects;
use crate::event::Event;
use crate::id::TopicId;
use crate::kafka::{ErrorCode, ResponseBody};
use crate::requests::Caller;
use crate::requests::audit::{self, CLUSTER, Resource};
use crate::security::AuditRecord;
use crate::security::authorizer::Authorizer;

/// The number of denials of one request that are audited. A request can name millions of resources.
const AUDITED_DENIALS_MAX: usize = 100;

/// The error is the one to return for the item.
pub(super) type Access = Result<(), ErrorCode>;

pub(super) enum Decision {
    Allowed,
    /// Some items were removed from the request. This response holds their results.
    Partial(ResponseBody),
    /// Nothing is left to handle. This is the complete response.
    Denied(ResponseBody),
}

impl Decision {
    /// Decides about a request as a whole. `response` receives the error code.
    pub(super) fn whole<R: Into<ResponseBody>>(access: Access, response: impl FnOnce(i16) -> R) -> Self {
        access.map_or_else(|error| Self::Denied(response(error.code()).into()), |()| Self::Allowed)
    }

    /// Removes the items for which `denial` returns a result, and puts the results into the list that `list` selects.
    pub(super) fn per_item<T, U, R: Default + Into<ResponseBody>>(
        items: &mut Vec<T>,
        list: impl FnOnce(&mut R) -> &mut Vec<U>,
        mut denial: impl FnMut(&T) -> Option<U>,
    ) -> Self {
        let mut response = R::default();
        let results = list(&mut response);
        items.retain(|item| denial(item).map(|result| results.push(result)).is_none());
        match (results.is_empty(), items.is_empty()) {
            (true, _) => Self::Allowed,
            (false, false) => Self::Partial(response.into()),
            (false, true) => Self::Denied(response.into()),
        }
    }

    /// Passes the request to its handler even if no item is left, because the response has other content too.
    pub(super) fn always_handled(self) -> Self {
        match self {
            Self::Denied(results) => Self::Partial(results),
            other => other,
        }
    }
}

/// Decides about a request whose response has a top-level error code.
macro_rules! denied {
    ($access:expr, $response:ident) => {
        Decision::whole($access, |code| $response { error_code: code, ..Default::default() })
    };
}

pub(super) use denied;

/// The error message of a denied item.
pub(super) fn message() -> Option<String> {
    Some("Authorization failed.".to_owned())
}

/// Checks the operations of one request, and audits the denials.
pub(super) struct Check<'a> {
    /// Used directly for a right that has an alternative, so that its absence is not audited.
    pub(super) authorizer: Authorizer<'a>,
    pub(super) image: &'a Image,
    pub(super) config: &'a Config,
    caller: &'a Caller,
    audit: Option<&'a mut Effects>,
    denials: usize,
}

impl<'a> Check<'a> {
    pub(super) fn new(
        authorizer: Authorizer<'a>,
        image: &'a Image,
        config: &'a Config,
        caller: &'a Caller,
        audit: Option<&'a mut Effects>,
    ) -> Self {
        Self { authorizer, image, config, caller, audit, denials: 0 }
    }

    pub(super) fn version(&self) -> i16 {
        self.caller.header.api_version
    }

    pub(super) fn resource(&mut self, operation: AclOperation, resource: Resource<'_>) -> Access {
        if self.authorizer.allows(operation, resource.0, resource.1) {
            return Ok(());
        }
        self.deny(operation, resource)
    }

    /// Always denies, because the requests of super users are not checked.
    pub(super) fn super_user(&mut self) -> Access {
        self.deny(AclOperation::All, CLUSTER)
    }

    fn deny(&mut self, operation: AclOperation, resource: Resource<'_>) -> Access {
        let error = match resource.0 {
            ResourceType::Topic => ErrorCode::TopicAuthorizationFailed,
            ResourceType::Group => ErrorCode::GroupAuthorizationFailed,
            ResourceType::TransactionalId => ErrorCode::TransactionalIdAuthorizationFailed,
            _ => ErrorCode::ClusterAuthorizationFailed,
        };
        self.denials += 1;
        if let Some(out) = self.audit.as_mut().filter(|_| self.denials <= AUDITED_DENIALS_MAX) {
            let record = AuditRecord { denied: true, ..audit::record(self.caller, operation, resource, error.code()) };
            out.event(Event::Audit(Box::new(record)));
        }
        Err(error)
    }

    pub(super) fn topic(&mut self, operation: AclOperation, name: &str) -> Access {
        self.resource(operation, (ResourceType::Topic, name))
    }

    /// Resolves a topic that a request gives by name or, from version `ids_from`, by id.
    ///
    /// An unknown id is an error here, because a handler that waits could later resolve it to a protected topic.
    pub(super) fn topic_name<'b>(&self, name: &'b str, id: TopicId, ids_from: i16) -> Result<&'b str, ErrorCode>
    where
        'a: 'b,
    {
        match self.version() < ids_from {
            true => Ok(name),
            false => self.image.topic(id).map(|topic| topic.name.as_str()).ok_or(ErrorCode::UnknownTopicId),
        }
    }

    /// Checks a topic that [`Self::topic_name`] resolves.
    pub(super) fn topic_or_id(&mut self, operation: AclOperation, name: &str, id: TopicId, ids_from: i16) -> Access {
        self.topic(operation, self.topic_name(name, id, ids_from)?)
    }

    pub(super) fn group(&mut self, operation: AclOperation, name: &str) -> Access {
        self.resource(operation, (ResourceType::Group, name))
    }

    pub(super) fn transactional_id(&mut self, operation: AclOperation, name: &str) -> Access {
        self.resource(operation, (ResourceType::TransactionalId, name))
    }

    pub(super) fn cluster(&mut self, operation: AclOperation) -> Access {
        self.resource(operation, CLUSTER)
    }

    /// Like [`Self::cluster`], but a denial is not audited.
    pub(super) fn has_cluster_right(&self, operation: AclOperation) -> bool {
        self.authorizer.allows(operation, CLUSTER.0, CLUSTER.1)
    }
}
