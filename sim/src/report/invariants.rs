//! Explains violated internal invariants in a Kafka user's terms, and extracts the brokers, Raft groups and clients
//! that a message mentions.
//!
//! The white-box checkers describe a violation in terms of Raft. A report shows the explanation from this module first,
//! and the checker's message as evidence. The client history checkers need no explanation.

use tidelog_core::id::RaftGroupId;

/// The name of a Raft group in findings and in the timeline while a run is in progress.
/// [`super::partition_names`] translates it for the report.
pub(crate) fn group_name(group: RaftGroupId) -> String {
    format!("Raft group {group}")
}

/// The kind of the first subject of a finding: `controller`, `partition`, `broker`, or empty.
pub(crate) fn kind_of(about: &[String]) -> &'static str {
    match about.first().and_then(|first| first.rsplit_once(' ')) {
        Some(("Raft group", "0")) => "controller",
        Some(("Raft group", _)) => "partition",
        Some(("broker", _)) => "broker",
        _ => "",
    }
}

/// Property names, and what their violation means for a user.
const EXPLANATIONS: &[(&[&str], &str)] = &[
    (
        &["two-leaders"],
        "Two brokers lead the same partition at once, and may acknowledge different records at the same offset.",
    ),
    (&["vote-twice"], "A broker voted twice in one election, so a partition may get two leaders."),
    (
        &["elected-without-votes"],
        "A broker became leader without a quorum of durable votes, so a second leader may be elected after a \
             crash.",
    ),
    (
        &["leader-incomplete"],
        "A broker became leader without having all acknowledged records, so consumers will miss them.",
    ),
    (
        &["spoke-early"],
        "A broker sent a vote or acknowledged entries before they were on disk, so it may contradict itself \
             after a power loss.",
    ),
    (
        &["too-few-copies"],
        "A record was acknowledged with fewer replicas than its topic requires, so one disk failure may lose it.",
    ),
    (
        &["shown-otherwise"],
        "A consumer received a record that differs from the one that the partition stores at that offset.",
    ),
    (&["served-early"], "A new leader served clients before it had applied all previously acknowledged records."),
    (&["term-went-back"], "A broker's leader epoch went backwards, so it may follow or vote for a stale leader."),
    (
        &["log-mismatch", "divergence"],
        "Two replicas of a partition store different records, so consumers get different data depending on \
             the leader.",
    ),
    (&["log-gap"], "A replica's log has a gap: records are missing in the middle."),
    (
        &["needless-truncation"],
        "A replica truncated records that did not conflict with the leader's log, so acknowledged records may \
             be lost.",
    ),
    (&["committed-dropped"], "A replica discarded acknowledged records."),
    (&["persisted-unknown"], "A broker reported records as durable that it never wrote."),
    (
        &["durable-lost"],
        "After a restart, a broker is missing records that it had reported as durable, so acknowledged \
             records may be lost.",
    ),
    (
        &["commit-without-quorum"],
        "Records were acknowledged or served to consumers before a quorum had them on disk, so a power loss \
             may lose them.",
    ),
    (
        &["applied-out-of-order", "applied-other-entry"],
        "A replica applied records in a different order than they were committed.",
    ),
    (
        &["offset-went-back"],
        "A partition's log start or log end offset went backwards, so offsets may be assigned twice.",
    ),
    (
        &["checkpoint-ahead", "checkpoint-lost"],
        "A broker recovered a partition in a different state than its checkpoint recorded, so records may be \
             missing or duplicated.",
    ),
    (&["snapshot-regress"], "A replica replaced its log with an older snapshot."),
    (
        &["configuration-split", "configuration-jump", "configuration-forgotten"],
        "Brokers disagree about a partition's replica set, so two quorums may acknowledge records independently.",
    ),
    (
        &["identity-reused", "charters-overlap"],
        "A broker uses a replica identity that belongs to another disk, so records acknowledged from that \
             disk may be lost.",
    ),
    (
        &["state-differs"],
        "Two replicas of a partition have different producer state, so a retried record may be rejected or \
             duplicated after a leader change.",
    ),
    (
        &["epochs-wrong"],
        "A broker returned a wrong end offset for a leader epoch, so a consumer may discard valid records or \
             keep truncated ones.",
    ),
    (
        &["files-damaged"],
        "A replica's files do not contain the records that it acknowledged, so consumers will miss them when \
             it becomes leader.",
    ),
    (&["file-orphaned"], "An unused file is never deleted, so the disk will eventually fill up."),
    (
        &["journal-kept"],
        "A broker's journal grows without bound, so the broker will eventually stop accepting records.",
    ),
    (
        &["lease-overdue"],
        "Files stay pinned for a snapshot transfer that has finished or whose follower is gone, which leaks \
             disk space and memory.",
    ),
    (
        &["journal-unsealed"],
        "An idle broker did not seal its journal, so it would mistake damage to its last write for a torn \
             write and lose acknowledged records.",
    ),
    (
        &["answered-twice", "answered-out-of-order", "answered-after-close"],
        "A client received a response that belongs to another of its requests.",
    ),
    (
        &["called-out-of-order"],
        "A producer received an out-of-order sequence error although it only needed to retry a rejected \
             batch, so it may write duplicates.",
    ),
    (
        &["sequence-gap"],
        "A partition stores a record of an idempotent producer without the preceding ones, so those are lost \
             or reordered.",
    ),
    (
        &["misdated"],
        "A partition stores a record whose timestamp is outside the topic's limits, so it may be deleted too \
         early or too late.",
    ),
    (&["unlike-model"], "An idle cluster's response differs from that of the reference model of Kafka."),
    (
        &["wrong-field"],
        "A successful response contains a wrong field, so the client may use a wrong offset or contact the \
             wrong broker.",
    ),
    (
        &["producer-misjudged"],
        "A broker accepted an idempotent producer's batch twice or rejected a valid one, so records are \
             duplicated or lost.",
    ),
    (
        &["ready-early"],
        "A broker reported ready while it lacked acknowledged records, so a rolling restart may make \
             partitions unavailable.",
    ),
    (
        &["wrong-cluster-state"],
        "A broker reported a wrong ISR or broker list, so alerts stay silent and clients contact a dead broker.",
    ),
    (&["refused-despite-space"], "One full disk made a replicated partition unavailable for writes."),
    (&["never-answered"], "A client never received a response to a request, although its connection stayed open."),
];

/// The explanation of a property, or `None` if its checker's message needs none.
pub(crate) fn explanation_of(property: &str) -> Option<&'static str> {
    EXPLANATIONS.iter().find(|(names, _)| names.contains(&property)).map(|(_, explanation)| *explanation)
}

/// The Raft groups that `text` mentions, named as in the timeline.
pub(crate) fn groups_in(text: &str) -> Vec<String> {
    let mut numbers: Vec<&str> =
        ["Group ", "group ", "GroupId(", "(g"].iter().flat_map(|word| numbers_after(text, word)).collect();
    if text.contains("the controller") {
        numbers.push("0");
    }
    numbers.sort_unstable();
    numbers.dedup();
    numbers.into_iter().map(|number| format!("Raft group {number}")).collect()
}

/// The brokers that `text` mentions, named as in the timeline.
pub(crate) fn brokers_in(text: &str) -> Vec<String> {
    named_in(text, "broker")
}

/// The clients that `text` mentions, named as in the timeline.
pub(crate) fn clients_in(text: &str) -> Vec<String> {
    named_in(text, "client")
}

fn named_in(text: &str, noun: &str) -> Vec<String> {
    let mut names: Vec<String> =
        numbers_after(text, &format!("{noun} ")).map(|number| format!("{noun} {number}")).collect();
    names.sort();
    names.dedup();
    names
}

/// The numbers that directly follow `word` in `text`.
fn numbers_after<'a>(text: &'a str, word: &str) -> impl Iterator<Item = &'a str> {
    let rests: Vec<&str> = text.match_indices(word).map(|(at, found)| &text[at + found.len()..]).collect();
    let numbers = rests.into_iter().filter_map(|rest| rest.split(|c: char| !c.is_ascii_digit()).next());
    numbers.filter(|number| !number.is_empty())
}

/// Whether `text` contains `word` without a digit after it, so that `broker 1` does not match `broker 12`.
pub(crate) fn mentions(text: &str, word: &str) -> bool {
    let mut found = text.match_indices(word);
    found.any(|(at, word)| !text[at + word.len()..].starts_with(|c: char| c.is_ascii_digit()))
}

/// The partitions of `topic` that `text` mentions, as `topic/0`, `topic-0`, or with a topic id as `topic#1f/0`.
pub(crate) fn partitions_in(text: &str, topic: &str) -> Vec<i32> {
    let number = |at: usize| {
        let rest = &text[at + topic.len()..];
        let rest = match rest.strip_prefix('#') {
            Some(topic_id) => topic_id.trim_start_matches(|c: char| c.is_ascii_alphanumeric()),
            None => rest,
        };
        let digits = rest.strip_prefix(['/', '-'])?;
        digits.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
    };
    let mut partitions: Vec<i32> = text.match_indices(topic).filter_map(|(at, _)| number(at)).collect();
    partitions.sort_unstable();
    partitions.dedup();
    partitions
}

/// Lists the brokers of a cluster of `count` brokers, for error messages.
pub(crate) fn brokers(count: u32) -> String {
    match count {
        1 => "the only broker is 1".to_owned(),
        count => {
            let but_last: Vec<String> = (1..count).map(|node| node.to_string()).collect();
            format!("the brokers are {} and {count}", but_last.join(", "))
        }
    }
}

/// Parses the timestamp at the start of an evidence line (`12.345678s ...`) into microseconds.
pub(crate) fn parse_timestamp(line: &str) -> Option<u64> {
    let (time, _) = line.split_once("s ")?;
    let (seconds, micros) = time.split_once('.')?;
    let (seconds, micros): (u64, u64) = (seconds.parse().ok()?, micros.parse().ok()?);
    seconds.checked_mul(1_000_000)?.checked_add(micros)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Saved runs store these kinds in their `failed by` lines.
    #[test]
    fn first_subject_gives_the_kind_of_a_finding() {
        assert_eq!(kind_of(&groups_in("Raft group 0, broker 1")), "controller");
        assert_eq!(kind_of(&groups_in("Raft group 5242880, broker 1")), "partition");
        assert_eq!(kind_of(&brokers_in("Raft group 0, broker 1")), "broker");
        assert_eq!(kind_of(&["topic-0-1 at offset 0".to_owned()]), "");
    }

    #[test]
    fn subjects_and_timestamps_are_extracted_from_messages() {
        assert_eq!(groups_in("Group 0, broker 3: it leads; Group 17 too"), ["Raft group 0", "Raft group 17"]);
        assert_eq!(brokers_in("broker 3 and broker 12 and broker 3"), ["broker 12", "broker 3"]);
        assert_eq!(
            groups_in("group 12 and Some(g3), and the controller"),
            ["Raft group 0", "Raft group 12", "Raft group 3"]
        );
        assert_eq!(clients_in("request 4 on connection 2 of client 11"), ["client 11"]);
        let text = "topic-0/3 and topic-0-1, topic-0#00ff/2 and topic-01/9";
        assert_eq!((partitions_in(text, "topic-0"), partitions_in(text, "topic-2")), (vec![1, 2, 3], vec![]));
        assert!(mentions("broker 12, broker 1", "broker 1") && !mentions("broker 12", "broker 1"));
        assert_eq!(parse_timestamp("59.315268s process 5: polls"), Some(59_315_268));
        assert_eq!(parse_timestamp("durable: replica 1 to 114"), None);
    }
}
