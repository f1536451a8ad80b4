//! SCRAM users and byte-rate quotas.

use tidelog_protocol::kafka::ResponseBody;
use tidelog_protocol::security::Secret;
use tidelog_protocol::time::Duration;

use super::*;
use crate::support::requests::{batch, body_of, fetch, produce};

fn creating_user(iterations: i32, key_bytes: usize) -> AlterUserScramCredentialsRequest {
    let user = ScramCredentialUpsertion {
        name: "tenant".into(),
        mechanism: 1,
        iterations,
        salt: "salt".into(),
        salted_password: Secret::new(vec![7; key_bytes]),
    };
    AlterUserScramCredentialsRequest { upsertions: vec![user], ..Default::default() }
}

pub(super) fn default_user_quota(key: &str, rate: f64) -> AlterClientQuotasRequest {
    let entry = ClientQuotaAlteration {
        entity: vec![EntityData { entity_type: "user".into(), entity_name: None }],
        ops: vec![ClientQuotaOperation { key: key.into(), value: rate.to_bits().cast_signed(), remove: false }],
    };
    AlterClientQuotasRequest { entries: vec![entry], ..Default::default() }
}

#[test]
fn deleting_a_user_closes_only_the_connections_that_used_its_credential() {
    let mut cluster = secured(1, |_| {});
    let connections = |cluster: &TestCluster| cluster.nodes[&ONE].broker.status().connections;
    assert_eq!(administer(&mut cluster, creating_user(4_096, 64)), []);
    identify(&mut cluster, ConnId(3), Identity::new("", "User:tenant", Login::Stored));
    assert_eq!(connections(&cluster), 3);
    let deletion = ScramCredentialDeletion { name: "tenant".into(), mechanism: 1 };
    let request = AlterUserScramCredentialsRequest { deletions: vec![deletion], ..Default::default() };
    assert_eq!(administer(&mut cluster, request.clone()), []);
    identify(&mut cluster, ConnId(4), Identity::new("", "User:tenant", Login::Stored));
    assert_eq!(connections(&cluster), 2);
    assert_eq!(administer(&mut cluster, request), [ErrorCode::ResourceNotFound]);
}

#[test]
fn invalid_credentials_and_quotas_are_rejected() {
    let mut cluster = secured(1, |_| {});
    for (iterations, key_bytes) in [(4_095, 64), (16_385, 64), (4_096, 32)] {
        assert_eq!(administer(&mut cluster, creating_user(iterations, key_bytes)), [ErrorCode::UnacceptableCredential]);
    }
    for rate in [0.0, -1.0, 1.5, f64::NAN, f64::INFINITY] {
        assert_eq!(
            administer(&mut cluster, default_user_quota("producer_byte_rate", rate)),
            [ErrorCode::InvalidRequest]
        );
    }
    assert_eq!(administer(&mut cluster, default_user_quota("request_percentage", 1.0)), [ErrorCode::InvalidRequest]);
}

#[test]
fn client_above_its_quota_is_muted_for_the_reported_time() {
    let mut cluster = secured(1, |cluster| cluster.settings.security.authorizer = false);
    for key in ["producer_byte_rate", "consumer_byte_rate"] {
        assert_eq!(administer(&mut cluster, default_user_quota(key, 10_000.0)), []);
    }
    let request = produce("hidden", batch(None, &[&"x".repeat(30_000)], 1));
    let producer = body_of!(Produce, cluster.ask(ONE, TENANT, 11, request)).throttle_time_ms;
    let consumer = body_of!(Fetch, cluster.ask(ONE, ADMIN, 12, fetch("hidden", 0, 0))).throttle_time_ms;
    assert!([producer, consumer].iter().all(|ms| (1_950..2_050).contains(ms)), "{producer} and {consumer}");
    cluster.pass(Duration::from_millis(1_900));
    assert_eq!(cluster.muted.len(), 2);
    cluster.pass(Duration::from_millis(200));
    assert!(cluster.muted.is_empty());
}

/// A cluster in which each user may produce 1,000 bytes per second.
fn with_produce_quota() -> TestCluster {
    let mut cluster = secured(1, |cluster| cluster.settings.security.authorizer = false);
    assert_eq!(administer(&mut cluster, default_user_quota("producer_byte_rate", 1_000.0)), []);
    cluster.answers.clear();
    cluster
}

/// Sends about `seconds` of that quota on a new connection.
fn burst(cluster: &mut TestCluster, conn: u64, seconds: usize, acks: i16) {
    let conn = cluster.open(ONE, conn);
    let mut request = produce("hidden", batch(None, &[&"x".repeat(seconds * 1_000)], 1));
    if let RequestBody::Produce(request) = &mut request {
        request.acks = acks;
        request.timeout_ms = 30_000;
    }
    cluster.send(ONE, conn, 11, &request);
    cluster.pass(Duration::from_millis(100));
}

/// Takes the offset and the throttle time, in seconds, of each Produce response.
fn take_produced(cluster: &mut TestCluster) -> Vec<(i64, i32)> {
    let produced = |body| {
        let response = body_of!(Produce, body);
        let partition = &response.responses[0].partition_responses[0];
        assert_eq!(partition.error_code, 0);
        (partition.base_offset, (response.throttle_time_ms + 500) / 1_000)
    };
    cluster.answers.drain(..).map(|(.., response)| produced(response.body)).collect()
}

#[test]
fn writes_far_above_a_quota_are_stored_and_muted_for_their_whole_cost() {
    let mut cluster = with_produce_quota();
    burst(&mut cluster, 3, 41, 1);
    let [(first, 40)] = take_produced(&mut cluster)[..] else { panic!("the first response comes at once") };
    burst(&mut cluster, 4, 20, 0);
    burst(&mut cluster, 5, 20, 1);

    // The new connection waits for half of its timeout, which counts towards its throttle time.
    cluster.pass(Duration::from_secs(14));
    assert_eq!(take_produced(&mut cluster), []);
    cluster.pass(Duration::from_secs(2));
    assert_eq!(take_produced(&mut cluster), [(first + 2, 65)]);
    for (seconds, muted) in [(22, 3), (4, 2), (20, 1), (20, 0)] {
        cluster.pass(Duration::from_secs(seconds));
        assert_eq!(cluster.muted.len(), muted);
    }
}

#[test]
fn changing_a_quota_ends_its_mutes_and_other_changes_do_not() {
    let mut cluster = with_produce_quota();
    burst(&mut cluster, 3, 100, 0);
    burst(&mut cluster, 4, 100, 1);
    for (key, muted, responses) in [("consumer_byte_rate", 2, 0), ("producer_byte_rate", 0, 1)] {
        cluster.send(ONE, ADMIN, 1, &default_user_quota(key, 1e9).into());
        cluster.pass(Duration::from_secs(2));
        cluster.answers.retain(|(.., response)| matches!(response.body, ResponseBody::Produce(_)));
        assert_eq!((cluster.muted.len(), take_produced(&mut cluster).len()), (muted, responses));
    }
}
