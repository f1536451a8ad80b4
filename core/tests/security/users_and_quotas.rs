//! SCRAM users and byte-rate quotas.

use tidelog_core::security::Secret;
use tidelog_core::time::Duration;

use super::*;
use crate::support::requests::{batch, fetch, produce};

fn creating_user(iterations: i32, key_bytes: usize) -> AlterUserScramCredentialsRequest {
    let user = build::<ScramCredentialUpsertion>(|it| {
        (it.name, it.mechanism, it.iterations) = ("tenant".into(), 1, iterations);
        (it.salt, it.salted_password) = ("salt".into(), Secret::new(vec![7; key_bytes]));
    });
    build::<AlterUserScramCredentialsRequest>(|it| it.upsertions.push(user))
}

fn default_user_quota(key: &str, rate: f64) -> AlterClientQuotasRequest {
    let entry = build::<ClientQuotaAlteration>(|it| {
        it.entity.push(EntityData { entity_type: "user".into(), entity_name: None });
        it.ops
            .push(build::<ClientQuotaOperation>(|it| (it.key, it.value) = (key.into(), rate.to_bits().cast_signed())));
    });
    build::<AlterClientQuotasRequest>(|it| it.entries.push(entry))
}

#[test]
fn deleting_a_user_closes_only_the_connections_that_used_its_credential() {
    let mut cluster = secured(1, |_| {});
    let connections = |cluster: &TestCluster| cluster.nodes[&ONE].broker.status().connections;
    assert_eq!(administer(&mut cluster, creating_user(4_096, 64)), []);
    identify(&mut cluster, ConnId(3), Identity::new("", "User:tenant", Login::Stored));
    assert_eq!(connections(&cluster), 3);
    let deletion = build::<ScramCredentialDeletion>(|it| (it.name, it.mechanism) = ("tenant".into(), 1));
    let request = build::<AlterUserScramCredentialsRequest>(|it| it.deletions.push(deletion));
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
    let mut cluster = secured(1, |cluster| cluster.options.security.authorizer = false);
    for key in ["producer_byte_rate", "consumer_byte_rate"] {
        assert_eq!(administer(&mut cluster, default_user_quota(key, 10_000.0)), []);
    }
    let request = produce("hidden", batch(None, &[&"x".repeat(30_000)], 1));
    let producer = expect!(Produce, cluster.ask(ONE, TENANT, 11, request)).throttle_time_ms;
    let consumer = expect!(Fetch, cluster.ask(ONE, ADMIN, 12, fetch("hidden", 0, 0))).throttle_time_ms;
    assert!([producer, consumer].iter().all(|ms| (1_950..2_050).contains(ms)), "{producer} and {consumer}");
    cluster.pass(Duration::from_millis(1_900));
    assert_eq!(cluster.muted.len(), 2);
    cluster.pass(Duration::from_millis(200));
    assert!(cluster.muted.is_empty());
}

#[test]
fn reconnecting_does_not_evade_a_quota() {
    let mut cluster = secured(1, |_| {});
    assert_eq!(administer(&mut cluster, default_user_quota("producer_byte_rate", 1_000.0)), []);
    let write = |cluster: &mut TestCluster, conn| {
        let conn = cluster.open(ONE, conn);
        errors(cluster, conn, 11, produce("hidden", batch(None, &[&"x".repeat(27_000)], 1)))
    };
    assert_eq!(write(&mut cluster, 3), []);
    assert_eq!(write(&mut cluster, 4), [ErrorCode::RequestTimedOut]);
    cluster.pass(Duration::from_secs(2));
    assert_eq!(write(&mut cluster, 5), []);
}
