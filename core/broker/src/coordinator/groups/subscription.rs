//! Extracts the subscribed topics from consumers' protocol metadata. The broker treats the rest of that metadata as
//! opaque.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::records::GroupMetadata;
use crate::kafka::wire::Reader;

/// The protocol type whose member metadata is a subscription.
pub(crate) const CONSUMER: &str = "consumer";

/// The topics that the members of a group subscribe to.
#[derive(Default, Debug)]
pub(crate) struct Subscribed {
    topics: BTreeSet<String>,
    /// A subscription is unknown, so every topic counts as subscribed.
    any: bool,
}

impl Subscribed {
    pub(crate) fn everything() -> Self {
        Self { topics: BTreeSet::new(), any: true }
    }

    pub(crate) fn covers(&self, topic: &str) -> bool {
        self.any || self.topics.contains(topic)
    }
}

/// Collects the subscriptions of all members. The result is empty for other protocol types.
pub(crate) fn subscribed_by(group: &GroupMetadata) -> Subscribed {
    let mut all = Subscribed::default();
    for member in group.members.iter().filter(|_| is_consumer_protocol(group)) {
        match topics(&member.subscription) {
            Some(topics) => all.topics.extend(topics),
            None => all.any = true,
        }
    }
    all
}

/// Whether the group uses the consumer protocol. For other groups, the broker cannot determine which topics they read.
pub(crate) fn is_consumer_protocol(group: &GroupMetadata) -> bool {
    group.protocol_type == CONSUMER
}

/// Parses the topic list of a `ConsumerProtocolSubscription`. All versions start with the same fields.
fn topics(subscription: &Bytes) -> Option<Vec<String>> {
    let mut reader = Reader::new(subscription.clone(), 0, false);
    let _version: i16 = reader.get().ok()?;
    reader.get().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topics_are_parsed_from_any_version() {
        let bytes = [0, 3, 0, 0, 0, 1, 0, 1, b't', 0, 0, 0, 0, 9, 9];
        assert_eq!(topics(&Bytes::copy_from_slice(&bytes)), Some(vec!["t".to_owned()]));
        assert_eq!(topics(&Bytes::from_static(&[0, 3, 0, 0, 9])), None);
    }
}
