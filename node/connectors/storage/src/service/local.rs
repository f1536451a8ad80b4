//! A folder on the worker's machine.

use tidelog_connectors_common::settings::{Compatibility, Reader, string};
use tidelog_sdk::{Key, Result};

use super::Service;
use crate::store::Store;
use crate::store::folder::Folder;

pub(crate) struct Local(String);

impl Service for Local {
    const SINK: &[&str] = &["tidelog.FolderSinkConnector"];
    const SOURCE: &[&str] = &["tidelog.FolderSourceConnector"];
    const PREFIX: &str = "folder.";
    const COMPATIBILITY: Compatibility = Compatibility { ignored: &[], fixed: &[], refused: &[] };

    fn keys() -> Vec<Key> {
        vec![string("folder.path", "The folder. All workers must see the same one.").required()]
    }

    fn read(config: &Reader<'_>) -> Self {
        Self(config.required("folder.path").to_owned())
    }

    fn open(self) -> Result<Box<dyn Store>> {
        Ok(Box::new(Folder { root: std::path::absolute(self.0)? }))
    }
}
