//! A request for a feature that tidelog lacks fails at once, with a code that clients treat as final and a message.

use tidelog_core::kafka::messages::*;
use tidelog_core::kafka::{ApiKey, ErrorCode};

use super::{Client, T0, error, ms};

fn with<T: Default>(set: impl FnOnce(&mut T)) -> T {
    let mut message = T::default();
    set(&mut message);
    message
}

#[track_caller]
fn assert_error((code, message): (i16, &Option<String>), expected: ErrorCode, text: &str) {
    assert_eq!(error(code), expected);
    assert!(message.as_ref().is_some_and(|message| message.contains(text)), "{message:?}");
}

#[test]
fn other_group_protocols_and_sasl_are_rejected_and_logged() {
    let mut client = Client::of_one();
    client.cluster.notes.clear();
    let it = told!(ConsumerGroupHeartbeat, client.ask(1, ConsumerGroupHeartbeatRequest::default()));
    assert_error((it.error_code, &it.error_message), ErrorCode::UnsupportedVersion, "group.protocol=classic");
    let it = told!(ShareGroupHeartbeat, client.ask(1, ShareGroupHeartbeatRequest::default()));
    assert_error((it.error_code, &it.error_message), ErrorCode::UnsupportedVersion, "share groups");
    let it = told!(SaslHandshake, client.ask(1, SaslHandshakeRequest::default()));
    assert_eq!((error(it.error_code), it.mechanisms.len()), (ErrorCode::IllegalSaslState, 0));

    assert_eq!(client.cluster.notes.len(), 3);
    for ((_, note), feature) in client.cluster.notes.iter().zip(["group.protocol", "share", "SASL"]) {
        assert!(note.contains(feature), "{note}");
    }
}

/// Admin clients try ConsumerGroupDescribe first if a broker advertises it.
#[test]
fn admin_clients_are_left_to_describe_groups_with_the_classic_api() {
    assert_eq!(ApiKey::from_code(69), None);
}

#[test]
fn changes_to_acls_fail_for_each_item_without_an_authorizer() {
    let mut client = Client::of_one();
    let request = with::<CreateAclsRequest>(|it| it.creations = vec![AclCreation::default(); 2]);
    let [_, it] = &told!(CreateAcls, client.ask(3, request)).results[..] else { panic!("one result per ACL") };
    assert_error((it.error_code, &it.error_message), ErrorCode::SecurityDisabled, "Authorizer");

    let request = with::<DeleteAclsRequest>(|it| it.filters.push(DeleteAclsFilter::default()));
    let it = &told!(DeleteAcls, client.ask(3, request)).filter_results[0];
    assert_error((it.error_code, &it.error_message), ErrorCode::SecurityDisabled, "Authorizer");
}

#[test]
fn only_the_current_assignment_is_accepted() {
    let mut client = Client::of_one();
    let partitions = [(0, Some(vec![1])), (0, Some(vec![2])), (1, None), (2, None)]
        .map(|wanted| with::<ReassignablePartition>(|it| (it.partition_index, it.replicas) = wanted));
    let topic = with::<ReassignableTopic>(|it| (it.name, it.partitions) = ("t".into(), partitions.into()));
    let request = with::<AlterPartitionReassignmentsRequest>(|it| it.topics.push(topic));
    let response = told!(AlterPartitionReassignments, client.ask(0, request));
    let errors: Vec<_> = response.responses[0].partitions.iter().map(|it| error(it.error_code)).collect();
    use ErrorCode::{NoReassignmentInProgress, UnknownTopicOrPartition, UnsupportedVersion};
    assert_eq!(errors, [ErrorCode::None, UnsupportedVersion, NoReassignmentInProgress, UnknownTopicOrPartition]);
}

#[test]
fn election_requests_report_whether_the_preferred_replica_leads() {
    fn elect(client: &mut Client, election_type: i8, partitions: Option<&[i32]>) -> Vec<ErrorCode> {
        let topic = |partitions: &[i32]| {
            vec![with::<ElectLeadersTopic>(|it| (it.topic, it.partitions) = ("t".into(), partitions.into()))]
        };
        let mut request = with::<ElectLeadersRequest>(|it| it.election_type = election_type);
        request.topic_partitions = partitions.map(topic);
        let topics = told!(ElectLeaders, client.ask(2, request)).replica_election_results;
        topics.iter().flat_map(|topic| &topic.partition_result).map(|it| error(it.error_code)).collect()
    }

    let mut client = Client::new(3, 1, |_| {});
    let expected = [ErrorCode::ElectionNotNeeded, ErrorCode::UnknownTopicOrPartition];
    assert_eq!(elect(&mut client, 0, Some(&[0, 1])), expected);
    assert_eq!(elect(&mut client, 0, None), []);
    assert_eq!(elect(&mut client, 5, Some(&[0])), [ErrorCode::InvalidRequest]);

    client.cluster.cut_off.insert(client.node);
    client.node = client.other();
    client.cluster.pass(ms(15_000));
    assert!(client.leader(T0).leader_id >= 0);
    assert_eq!(elect(&mut client, 0, None), [ErrorCode::PreferredLeaderNotAvailable]);
    assert_eq!(elect(&mut client, 1, Some(&[0])), [ErrorCode::ElectionNotNeeded]);
}
