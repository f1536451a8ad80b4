//! The ACLs that the mirror has copied, as source offsets. They tell its copies from the target's own ACLs.
//!
//! Each source topic with copies has an entry that looks like a position in the cluster `acls:ALIAS`, so every reader
//! of positions accepts and ignores it. Kafka allows no lists in an offset, so its field `acls` is JSON text, with
//! `[TOPIC, PRINCIPAL, HOST, OPERATION, PERMISSION, IS_CREATED]` for each copy.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::{Value as Json, json};
use tidelog_client::Acl;
use tidelog_connect::SourceOffsets;
use tidelog_protocol::security::{AclOperation, AclPermission, PatternType, ResourceType};
use tidelog_spi::{SourceOffset, SourceRecord};

use super::offsets;

const KEY: &str = "acls";

/// The copies for one topic, each with whether its creation is known to have succeeded.
pub(super) type Copies = BTreeMap<Acl, bool>;
/// The copies by the name of the source topic.
pub(super) type CopiedAcls = BTreeMap<String, Copies>;

pub(super) fn read(stored: &SourceOffsets, cluster: &str) -> CopiedAcls {
    let mut all = CopiedAcls::new();
    let own = Json::from(format!("{KEY}:{cluster}"));
    for (partition, offset) in stored.iter().filter(|(partition, _)| partition.get("cluster") == Some(&own)) {
        let list = offset.get(KEY).and_then(Json::as_str).and_then(|text| text.parse().ok());
        if let (Some(Json::String(topic)), Some(Json::Array(entries))) = (partition.get("topic"), list) {
            all.insert(topic.clone(), entries.iter().filter_map(parse).collect());
        }
    }
    all
}

fn parse(entry: &Json) -> Option<(Acl, bool)> {
    let code = |index: usize| i8::try_from(entry[index].as_i64()?).ok();
    let acl = Acl::new(
        (ResourceType::Topic, entry[0].as_str()?, PatternType::Literal),
        (entry[1].as_str()?, entry[2].as_str()?),
        (AclOperation::from_code(code(3)?)?, AclPermission::from_code(code(4)?)?),
    );
    Some((acl, entry[5].as_bool()?))
}

/// Returns the record that stores the copies for a topic.
pub(super) fn record(cluster: &str, topic: &str, copies: &Copies) -> SourceRecord {
    let entries = copies.iter().map(|(acl, is_created)| {
        json!([acl.resource_name, acl.principal, acl.host, acl.operation.code(), acl.permission.code(), is_created])
    });
    let partition = offsets::partition(&format!("{KEY}:{cluster}"), &(topic.to_owned(), 0));
    let list = Json::from_iter(entries).to_string();
    let offset = SourceOffset::from([("offset".to_owned(), json!(-1)), (KEY.to_owned(), list.into())]);
    SourceRecord::offset_only(Arc::new(partition), Arc::new(offset))
}
