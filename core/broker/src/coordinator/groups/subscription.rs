//! What consumers say to the leader of their group: brokers only look for the topics in it, and pass everything on as it is.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::records::GroupMetadata;
use crate::kafka::wire::Reader;

/// The groups whose members say what they subscribe to.
const CONSUMER: &str = "consumer";

/// What the members of a group subscribe to.
#[derive(Default, Debug)]
pub(crate) struct Subscribed {
    topics: BTreeSet<String>,
    /// What one says can not be read: it may be about any.
    any: bool,
}

impl Subscribed {
    pub(crate) fn covers(&self, topic: &str) -> bool {
        self.any || self.topics.contains(topic)
    }
}

/// What the members of a group of consumers subscribe to; nothing in any other group.
pub(crate) fn subscribed_by(group: &GroupMetadata) -> Subscribed {
    let mut all = Subscribed::default();
    for member in group.members.iter().filter(|_| is_of_consumers(group)) {
        match topics(&member.subscription) {
            Some(topics) => all.topics.extend(topics),
            None => all.any = true,
        }
    }
    all
}

/// Whether it is a group of consumers: of any other nobody knows what it reads.
pub(crate) fn is_of_consumers(group: &GroupMetadata) -> bool {
    group.protocol_type == CONSUMER
}

/// The topics of a subscription (Kafka: `ConsumerProtocolSubscription`, of which every version begins like the first).
fn topics(subscription: &Bytes) -> Option<Vec<String>> {
    let mut reader = Reader::new(subscription.clone(), 0, false);
    let _version: i16 = reader.get().ok()?;
    reader.get().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topics_are_found_in_any_version() {
        let bytes = [0, 3, 0, 0, 0, 1, 0, 1, b't', 0, 0, 0, 0, 9, 9];
        assert_eq!(topics(&Bytes::copy_from_slice(&bytes)), Some(vec!["t".to_owned()]));
        assert_eq!(topics(&Bytes::from_static(&[0, 3, 0, 0, 9])), None);
    }
}
