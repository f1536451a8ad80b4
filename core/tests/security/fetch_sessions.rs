//! ACLs and quotas apply to the partitions that a fetch session remembers.

use tidelog_protocol::id::TopicId;
use tidelog_protocol::time::Duration;

use super::users_and_quotas::default_user_quota;
use super::*;
use crate::support::requests::{batch, body_of, fetch, produce};

fn with_sessions() -> TestCluster {
    secured(1, |cluster| cluster.settings.fetch_session_slots = 10)
}

/// A request that opens a session for the first partition of a topic.
fn opening(topic: &str, offset: i64) -> FetchRequest {
    let RequestBody::Fetch(request) = fetch(topic, offset, 0) else { unreachable!() };
    FetchRequest { session_epoch: 0, ..request }
}

/// The error and the high watermark of each listed partition.
fn results(response: &FetchResponse) -> Vec<(i16, i64)> {
    assert_eq!(response.error_code, 0);
    response.responses.iter().flat_map(|it| &it.partitions).map(|it| (it.error_code, it.high_watermark)).collect()
}

#[test]
fn session_follows_changes_of_acls() {
    let denied = [(ErrorCode::TopicAuthorizationFailed.code(), -1)];
    let mut cluster = with_sessions();
    let first = body_of!(Fetch, cluster.ask(ONE, TENANT, 12, opening("hidden", 0)));
    assert_eq!(results(&first), denied);
    let next = |cluster: &mut TestCluster, session_epoch| {
        let request = FetchRequest { session_id: first.session_id, session_epoch, ..Default::default() };
        results(&body_of!(Fetch, cluster.ask(ONE, TENANT, 12, request)))
    };
    assert_eq!(next(&mut cluster, 1), denied);
    assert_eq!(administer(&mut cluster, allowing(AclOperation::Read, ResourceType::Topic, "hid")), []);
    assert_eq!(next(&mut cluster, 2), [(0, 0)]);
    assert_eq!(next(&mut cluster, 3), []);
    assert_eq!(administer(&mut cluster, deleting_all_acls()), []);
    assert_eq!(next(&mut cluster, 4), denied);
}

#[test]
fn session_does_not_reveal_whether_a_denied_topic_exists() {
    let mut cluster = with_sessions();
    let mut result = |version, request| results(&body_of!(Fetch, cluster.ask(ONE, TENANT, version, request)));
    assert_eq!(result(12, opening("missing", 0)), result(12, opening("hidden", 0)));
    // A consumer takes a denial for final, but looks up an unknown id again.
    let mut request = opening("", 0);
    request.topics[0].topic_id = TopicId([9; 16]);
    assert_eq!(result(13, request), [(ErrorCode::UnknownTopicId.code(), -1)]);
}

/// KAFKA-6946.
#[test]
fn fetch_that_a_quota_empties_still_advances_its_session() {
    let mut cluster = with_sessions();
    cluster.ask(ONE, ADMIN, 11, produce("hidden", batch(None, &[&"x".repeat(60_000)], 1)));
    assert_eq!(administer(&mut cluster, default_user_quota("consumer_byte_rate", 1_000.0)), []);
    let session_id = body_of!(Fetch, cluster.ask(ONE, ADMIN, 12, opening("hidden", 0))).session_id;
    cluster.pass(Duration::from_secs(26));
    let request = FetchRequest { session_id, session_epoch: 1, ..opening("hidden", 7) };
    let emptied = body_of!(Fetch, cluster.ask(ONE, ADMIN, 12, request));
    assert_eq!((emptied.session_id, results(&emptied)), (session_id, Vec::new()));
    assert!(emptied.throttle_time_ms > 0);
    cluster.pass(Duration::from_secs(26));
    let request = FetchRequest { session_id, session_epoch: 2, ..Default::default() };
    let response = body_of!(Fetch, cluster.ask(ONE, ADMIN, 12, request));
    assert_eq!(results(&response), [(ErrorCode::OffsetOutOfRange.code(), 1)]);
}
