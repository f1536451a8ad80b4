//! A schema registry in memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use tidelog_schemas::Schema;
use tidelog_schemas::client::{Part, Query, Registered};
use tidelog_schemas::wire::SchemaId;

use crate::format::{Lookup, Registry};

/// A registry that responds at once, and checks no compatibility.
#[derive(Clone, Debug, Default)]
pub struct MemoryRegistry {
    schemas: BTreeMap<SchemaId, Arc<Registered>>,
    versions: BTreeMap<String, Vec<Arc<Registered>>>,
    /// By topic, the key and the value that stand for its latest change event.
    pub(super) events: BTreeMap<String, [Option<Bytes>; 2]>,
}

impl MemoryRegistry {
    /// Makes a schema the latest of a subject. Without `id`, an equal schema keeps its own, and a new one gets the
    /// next.
    pub fn add(&mut self, subject: &str, id: Option<i32>, schema: Schema) -> Arc<Registered> {
        let equal = || self.schemas.values().find(|known| known.schema.text() == schema.text()).map(|known| known.id);
        let unused = || (1..i32::MAX).map(SchemaId::Id).find(|id| !self.schemas.contains_key(id));
        let id = id.map(SchemaId::Id).or_else(equal).or_else(unused).unwrap_or(SchemaId::Id(0));
        let versions = self.versions.entry(subject.to_owned()).or_default();
        let mut registered = Registered::new(id, schema);
        registered.version = Some(versions.len() as i32 + 1);
        let registered = Arc::new(registered);
        self.schemas.insert(id, Arc::clone(&registered));
        versions.push(Arc::clone(&registered));
        registered
    }
}

impl Registry for MemoryRegistry {
    fn latest_record(&mut self, topic: &str, part: Part) -> Option<Bytes> {
        self.events.get(topic)?[usize::from(part == Part::Value)].clone()
    }

    fn get(&mut self, query: &Query) -> Lookup {
        let found = match query {
            Query::ById { id, .. } => self.schemas.get(id).cloned(),
            Query::Version { subject, version: None } => self.versions.get(subject).and_then(|all| all.last().cloned()),
            Query::Referenced { subject, version } => {
                self.versions.get(subject).into_iter().flatten().find(|it| it.version == Some(*version)).cloned()
            }
            Query::Register(new) => match Schema::parse(new.schema_type, &new.text, &[]) {
                Ok(schema) => Some(self.add(&new.subject, None, schema)),
                Err(error) => return Lookup::Refused(format!("cannot {query}: {error}")),
            },
            _ => None,
        };
        found.map_or_else(|| Lookup::Refused(format!("cannot {query}: it does not exist")), Lookup::Found)
    }
}
