//! Requests that need a controller command.

use super::{Harness, Output};
use crate::controller::command::{Command, RegisterBroker};
use crate::controller::image::Applied;
use crate::id::{DirectoryId, Index, NodeId};
use crate::kafka::messages::{
    AddRaftVoterRequest, CreatableTopic, CreateTopicsRequest, FeatureUpdateKey, InitProducerIdRequest, MetadataRequest,
    MetadataRequestTopic, UpdateFeaturesRequest,
};
use crate::kafka::{ApiKey, ErrorCode, RequestBody, ResponseBody};
use crate::level::{FEATURE, FeatureLevel};
use crate::requests::{Action, Outcome, Requests};

#[test]
fn create_topics_waits_for_leaders() {
    let mut harness = Harness::new();
    let topic =
        CreatableTopic { name: "new".into(), num_partitions: 1, replication_factor: 1, ..CreatableTopic::default() };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 1_000, ..CreateTopicsRequest::default() };
    let output = harness.send(ApiKey::CreateTopics, 5, RequestBody::CreateTopics(request), Vec::new());
    let Action::Command { waiter, command, .. } = output.action() else { panic!("expected a controller command") };
    let result = harness.view.image.apply(Index(3), command);
    let Ok(Applied::TopicCreated { .. }) = result else { panic!("{result:?}") };
    harness.resume(waiter, Outcome::CommandApplied(result)).assert_empty();
    harness.with(Requests::metadata_changed).assert_empty();
    let group = harness.view.image.topic_named("new").expect("the topic exists").partitions[0].group;
    let partition = *harness.partition();
    harness.view.partitions.insert(group, partition);
    let ResponseBody::CreateTopics(response) = harness.with(Requests::metadata_changed).response() else {
        panic!("expected a CreateTopics response")
    };
    assert_eq!(response.topics[0].error_code, 0);
}

#[test]
fn metadata_creates_a_topic_once() {
    let mut harness = Harness::new();
    let mut send = || {
        let topics = Some(vec![MetadataRequestTopic { name: Some("new".into()), ..MetadataRequestTopic::default() }]);
        let request = MetadataRequest { topics, allow_auto_topic_creation: true, ..MetadataRequest::default() };
        harness.send(ApiKey::Metadata, 5, RequestBody::Metadata(request), Vec::new())
    };
    let first = send();
    let second = send();
    assert_eq!((first.responses.len(), first.actions.len()), (1, 1));
    assert_eq!((second.responses.len(), second.actions.len()), (1, 0));
}

#[test]
fn producer_ids_are_issued_in_order_from_one_block() {
    let mut harness = Harness::new();
    let id = |output: Output| match output.response() {
        ResponseBody::InitProducerId(response) => (response.error_code, response.producer_id),
        other => panic!("expected an InitProducerId response: {other:?}"),
    };
    let send = |harness: &mut Harness| {
        let request = RequestBody::InitProducerId(InitProducerIdRequest::default());
        harness.send(ApiKey::InitProducerId, 4, request, Vec::new())
    };
    let Action::Command { waiter, .. } = send(&mut harness).action() else { panic!("expected a controller command") };
    send(&mut harness).assert_empty();
    let output = harness.resume(waiter, Outcome::CommandApplied(Ok(Applied::ProducerIds { first: 2_000, count: 3 })));
    assert_eq!(output.responses.len(), 2);
    assert_eq!(id(send(&mut harness)), (0, 2_002));
}

#[test]
fn broker_without_an_admission_request_is_not_admitted() {
    let mut harness = Harness::new();
    let request = AddRaftVoterRequest { voter_id: 9, timeout_ms: 1_000, ..AddRaftVoterRequest::default() };
    let output = harness.send(ApiKey::AddRaftVoter, 0, RequestBody::AddRaftVoter(request), Vec::new());
    let ResponseBody::AddRaftVoter(response) = output.response() else { panic!("expected an AddRaftVoter response") };
    assert_eq!(response.error_code, ErrorCode::InvalidRequest.code());
}

#[test]
fn feature_level_is_raised_only_if_every_broker_supports_it() {
    let directory = DirectoryId([2; 16]);
    let other = RegisterBroker {
        node: NodeId(2),
        host: "b".into(),
        port: 9092,
        rack: None,
        directory,
        boot: 1,
        retention: None,
    };
    let send = |newest: Option<FeatureLevel>, feature: &str, level: i16, version: i16| {
        let mut harness = Harness::new();
        harness.view.newest = newest;
        harness.view.image.apply(Index(3), Command::RegisterBroker(other.clone())).expect("the broker registers");
        let update =
            FeatureUpdateKey { feature: feature.into(), max_version_level: level, ..FeatureUpdateKey::default() };
        let request = UpdateFeaturesRequest { timeout_ms: 1_000, feature_updates: vec![update], validate_only: false };
        harness.send(ApiKey::UpdateFeatures, version, RequestBody::UpdateFeatures(request), Vec::new())
    };
    let first = Some(FeatureLevel::FIRST);
    let newest = Some(FeatureLevel::NEWEST);
    for (known, feature, level) in
        [(None, FEATURE, 1), (first, FEATURE, 1), (newest, "other", 1), (newest, FEATURE, 99)]
    {
        let ResponseBody::UpdateFeatures(response) = send(known, feature, level, 2).response() else {
            panic!("expected an UpdateFeatures response")
        };
        assert_eq!(response.error_code, ErrorCode::InvalidUpdateVersion.code(), "{feature} {level} {known:?}");
        let ResponseBody::UpdateFeatures(response) = send(known, feature, level, 1).response() else {
            panic!("expected an UpdateFeatures response")
        };
        assert_eq!(response.results[0].error_code, ErrorCode::InvalidUpdateVersion.code());
    }
    let Action::Command { command: Command::RaiseLevel(raise), .. } = send(newest, FEATURE, 1, 2).action() else {
        panic!("expected a controller command")
    };
    assert_eq!(raise.level, FeatureLevel(1));
}
