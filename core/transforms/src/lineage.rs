//! Debezium's `OpenLineage` transform. It changes no record, so a connector can run without its reports.

use tidelog_config::Reader;

use crate::{Record, Transform};

pub(crate) fn open_lineage(_: &Reader<'_>) -> Option<Box<dyn Transform>> {
    Some(Box::new(OpenLineage { has_warned: false }))
}

#[derive(Debug)]
struct OpenLineage {
    has_warned: bool,
}

impl Transform for OpenLineage {
    fn apply(&mut self, record: Record) -> Result<Option<Record>, String> {
        Ok(Some(record))
    }

    fn take_warning(&mut self) -> Option<String> {
        let is_first = !std::mem::replace(&mut self.has_warned, true);
        is_first.then(|| "has no effect, because tidelog sends no OpenLineage events".to_owned())
    }
}
