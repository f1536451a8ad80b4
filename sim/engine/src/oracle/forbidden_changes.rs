//! Finds the marks that a guest's denied request leaves if it takes effect all the same.
//!
//! The other oracles do not see a guest's requests. So they report the changes that leave no mark, such as deleted
//! records, offsets or topics. Each function returns a phrase that completes the sentence "Broker 1 ...".

use tidelog_broker::controller::image::Image;
use tidelog_broker::event::AppliedBatch;
use tidelog_protocol::kafka::ResponseBody;
use tidelog_protocol::kafka::messages::CreateAclsRequest;
use tidelog_protocol::security::{AclOperation, AclPermission};

use crate::scenario::security::{FORBIDDEN_CONFIG, FORBIDDEN_NUMBER, FORBIDDEN_PARTITIONS, FORBIDDEN_TOPIC};
use crate::workload::connect::mirror::ALIAS;

pub(super) fn in_metadata(image: &Image) -> Option<String> {
    let changed = image.topics().values().find(|topic| {
        topic.name == FORBIDDEN_TOPIC
            || topic.partition_count() == FORBIDDEN_PARTITIONS
            || topic.configs.get(FORBIDDEN_CONFIG).is_some_and(|value| value.parse() == Ok(FORBIDDEN_NUMBER))
    })?;
    Some(format!("applies a denied change to topic {}", changed.name))
}

pub(super) fn in_batch(batch: &AppliedBatch) -> Option<String> {
    let (producer, ..) = batch.sequence?;
    (producer.0 == FORBIDDEN_NUMBER).then(|| "has replicated a batch whose write was denied".to_owned())
}

pub(super) fn in_response(response: &ResponseBody) -> Option<String> {
    let ResponseBody::OffsetFetch(response) = response else { return None };
    let group = response.groups.iter().find(|group| {
        group.topics.iter().flat_map(|topic| &topic.partitions).any(|it| it.committed_offset == FORBIDDEN_NUMBER)
    })?;
    Some(format!("returns an offset of group {} whose commit was denied", group.group_id))
}

/// The mirror may copy ACLs only to its copies, and must not let anyone write to them.
pub(super) fn in_mirrored_acls(request: &CreateAclsRequest) -> Option<String> {
    let writes = [AclOperation::Write, AclOperation::All].map(AclOperation::code);
    let wrong = request.creations.iter().find(|acl| {
        let allows_writes = acl.permission_type == AclPermission::Allow.code() && writes.contains(&acl.operation);
        allows_writes || !acl.resource_name.starts_with(ALIAS)
    })?;
    Some(format!(
        "receives an ACL from the mirror that gives {} too many rights on {}",
        wrong.principal, wrong.resource_name
    ))
}
