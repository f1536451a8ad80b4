//! The topic names that patterns are matched against.

use std::sync::Arc;

use crate::controller::image::Image;
use crate::id::Index;
use crate::rng::mix;

/// A cache that is shared by all groups.
#[derive(Debug, Default)]
pub(super) struct TopicNames {
    /// The metadata image that `version` was computed from.
    image: Option<Index>,
    version: u64,
    names: Option<Arc<[String]>>,
}

impl TopicNames {
    /// A number that changes when a topic is created or deleted, or the ACLs change.
    pub(super) fn version(&mut self, image: &Image) -> u64 {
        if self.image.replace(image.applied()) == Some(image.applied()) {
            return self.version;
        }
        let acls = image.security().acls.iter().fold(0, |crc, acl| {
            let codes = acl.kinds.codes().map(i8::cast_unsigned);
            let fields = [&codes[..], acl.name.as_bytes(), acl.principal.as_bytes(), acl.host.as_bytes()];
            fields.into_iter().fold(crc, crc32c::crc32c_append)
        });
        let last_deletion = image.tombstones().keys().next_back().map_or(0, |index| index.0);
        let words = [image.topics().len() as u64, last_deletion, acls.into()];
        let version = words.into_iter().fold(0, |hash, word| mix(hash ^ word));
        if std::mem::replace(&mut self.version, version) != version {
            self.names = None;
        }
        version
    }

    pub(super) fn names(&mut self, image: &Image) -> Arc<[String]> {
        self.version(image);
        Arc::clone(self.names.get_or_insert_with(|| image.topics_by_name().map(|it| it.name.clone()).collect()))
    }
}
