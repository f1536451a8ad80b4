//! Explains which parts of a result are missing, for the commands and the console.

use tidelog_client::Topic;

/// The internal topics whose leaders are the coordinators of groups and of transactions.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";

/// The reason that a partition could not be read.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Unavailable {
    Unknown,
    NoLeader,
    NoResponse { leader: i32 },
}

impl Unavailable {
    /// Finds the reason in the metadata of `topics`.
    pub fn of(topics: &[Topic], (name, index): &(String, i32)) -> Self {
        let partitions = topics.iter().filter(|topic| topic.name == *name).flat_map(|topic| &topic.partitions);
        match partitions.into_iter().find(|partition| partition.partition == *index).map(|it| it.leader) {
            None => Self::Unknown,
            Some(None) => Self::NoLeader,
            Some(Some(leader)) => Self::NoResponse { leader },
        }
    }
}

impl std::fmt::Display for Unavailable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Unknown => f.write_str("no metadata"),
            Self::NoLeader => f.write_str("no leader"),
            Self::NoResponse { leader } => write!(f, "no result from broker {leader}"),
        }
    }
}

/// Returns why a listing of groups or transactions is incomplete, or `None` if every coordinator has contributed.
///
/// `coordinators` is their internal topic, if it exists and the user may describe it. `brokers` has the ID of each
/// broker that was asked, and whether it responded.
pub fn missing_coordinators(coordinators: Option<&Topic>, brokers: &[(i32, bool)]) -> Option<String> {
    let mut silent: Vec<i32> = match coordinators {
        Some(topic) => topic.partitions.iter().filter_map(|partition| partition.leader).collect(),
        None => brokers.iter().map(|(id, _)| *id).collect(),
    };
    silent.retain(|id| !brokers.contains(&(*id, true)));
    silent.sort_unstable();
    silent.dedup();
    let mut causes: Vec<String> = silent.iter().map(|id| format!("broker {id} did not respond")).collect();
    if let Some(Topic { name, partitions, .. }) = coordinators {
        let leaderless = partitions.iter().filter(|partition| partition.leader.is_none()).count();
        if leaderless > 0 {
            causes.push(format!("{leaderless} of the {} partitions of {name} have no leader", partitions.len()));
        }
    }
    (!causes.is_empty()).then(|| causes.join(", and "))
}

#[cfg(test)]
mod tests {
    use tidelog_client::Partition;
    use tidelog_protocol::id::TopicId;
    use tidelog_protocol::kafka::ErrorCode;

    use super::*;

    #[test]
    fn listing_is_complete_only_if_every_coordinator_has_responded() {
        let led_by = |leader| {
            let partition = Partition { partition: 0, leader, leader_epoch: 0, replicas: vec![], in_sync: vec![] };
            Topic { name: "t".to_owned(), id: TopicId::ZERO, error: ErrorCode::None, partitions: vec![partition] }
        };
        let missing = |topic: Option<Topic>| missing_coordinators(topic.as_ref(), &[(1, true), (2, false)]);
        assert_eq!(missing(Some(led_by(Some(1)))), None);
        assert_eq!(missing(Some(led_by(Some(3)))).as_deref(), Some("broker 3 did not respond"));
        assert_eq!(missing(Some(led_by(None))).as_deref(), Some("1 of the 1 partitions of t have no leader"));
        assert_eq!(missing(None).as_deref(), Some("broker 2 did not respond"));
    }
}
