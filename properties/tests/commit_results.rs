//! The results of OffsetCommit. Their module is private and self-contained, so this program compiles its source.

#[path = "../src/commit_results.rs"]
mod matching;

use matching::error_codes;
use tidelog_protocol::id::TopicId;
use tidelog_protocol::kafka::messages::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic, OffsetCommitResponse, OffsetCommitResponsePartition,
    OffsetCommitResponseTopic,
};

#[test]
fn results_are_matched_by_topic_name_or_id() {
    let by_name = [("a", TopicId::ZERO), ("b", TopicId::ZERO)];
    let by_id = [("", TopicId([1; 16])), ("", TopicId([2; 16]))];
    for topics in [by_name, by_id] {
        let requested = topics.map(|(name, topic_id)| OffsetCommitRequestTopic {
            name: name.to_owned(),
            topic_id,
            partitions: vec![OffsetCommitRequestPartition::default()],
        });
        let results = topics.into_iter().zip([3, 0]).map(|((name, topic_id), error_code)| {
            let partitions = vec![OffsetCommitResponsePartition { partition_index: 0, error_code }];
            OffsetCommitResponseTopic { name: name.to_owned(), topic_id, partitions }
        });
        let response = OffsetCommitResponse { throttle_time_ms: 0, topics: results.rev().collect() };
        assert_eq!(error_codes(&requested, &response), [3, 0]);
    }
}
