//! Another implementation of the protocol reads our bytes and writes them back the same, in every version both know.
//!
//! It is given our own bytes only: hostile counts can make it abort.

use crate::protocol::draw::{Drawer, draw_request, draw_response};
use crate::support::codec::{every_version, frame, header};
#[allow(dead_code)]
use bytes::{Bytes, BytesMut};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages as theirs;
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion};
use proptest::prelude::*;
use tidelog_protocol::kafka::*;

/// The bytes of a header and a body, after their reading and writing.
fn through<H, B>(mut bytes: Bytes, header_version: i16, version: i16) -> Vec<u8>
where
    H: Encodable + Decodable,
    B: Encodable + Decodable,
{
    let header = H::decode(&mut bytes, header_version).expect("they read our header");
    let body = B::decode(&mut bytes, version).expect("they read our body");
    assert!(bytes.is_empty(), "they read all of it: {} bytes left", bytes.len());
    let mut out = BytesMut::new();
    header.encode(&mut out, header_version).expect("they write the header");
    body.encode(&mut out, version).expect("they write the body");
    out.to_vec()
}

fn request_through<B: Encodable + Decodable + HeaderVersion>(bytes: Bytes, version: i16) -> Vec<u8> {
    through::<theirs::RequestHeader, B>(bytes, B::header_version(version), version)
}

fn answer_through<B: Encodable + Decodable + HeaderVersion>(bytes: Bytes, version: i16) -> Vec<u8> {
    through::<theirs::ResponseHeader, B>(bytes, B::header_version(version), version)
}

#[expect(clippy::too_many_lines, reason = "one arm for each API")]
fn any_request_through(api_key: ApiKey, bytes: Bytes, version: i16) -> Vec<u8> {
    match api_key {
        ApiKey::Produce => request_through::<theirs::ProduceRequest>(bytes, version),
        ApiKey::Fetch => request_through::<theirs::FetchRequest>(bytes, version),
        ApiKey::ListOffsets => request_through::<theirs::ListOffsetsRequest>(bytes, version),
        ApiKey::Metadata => request_through::<theirs::MetadataRequest>(bytes, version),
        ApiKey::OffsetCommit => request_through::<theirs::OffsetCommitRequest>(bytes, version),
        ApiKey::OffsetFetch => request_through::<theirs::OffsetFetchRequest>(bytes, version),
        ApiKey::FindCoordinator => request_through::<theirs::FindCoordinatorRequest>(bytes, version),
        ApiKey::JoinGroup => request_through::<theirs::JoinGroupRequest>(bytes, version),
        ApiKey::Heartbeat => request_through::<theirs::HeartbeatRequest>(bytes, version),
        ApiKey::LeaveGroup => request_through::<theirs::LeaveGroupRequest>(bytes, version),
        ApiKey::SyncGroup => request_through::<theirs::SyncGroupRequest>(bytes, version),
        ApiKey::DescribeGroups => request_through::<theirs::DescribeGroupsRequest>(bytes, version),
        ApiKey::ListGroups => request_through::<theirs::ListGroupsRequest>(bytes, version),
        ApiKey::ApiVersions => request_through::<theirs::ApiVersionsRequest>(bytes, version),
        ApiKey::CreateTopics => request_through::<theirs::CreateTopicsRequest>(bytes, version),
        ApiKey::DeleteTopics => request_through::<theirs::DeleteTopicsRequest>(bytes, version),
        ApiKey::InitProducerId => request_through::<theirs::InitProducerIdRequest>(bytes, version),
        ApiKey::OffsetForLeaderEpoch => request_through::<theirs::OffsetForLeaderEpochRequest>(bytes, version),
        ApiKey::DescribeConfigs => request_through::<theirs::DescribeConfigsRequest>(bytes, version),
        ApiKey::DeleteGroups => request_through::<theirs::DeleteGroupsRequest>(bytes, version),
        ApiKey::OffsetDelete => request_through::<theirs::OffsetDeleteRequest>(bytes, version),
        ApiKey::DescribeQuorum => request_through::<theirs::DescribeQuorumRequest>(bytes, version),
        ApiKey::DescribeCluster => request_through::<theirs::DescribeClusterRequest>(bytes, version),
        ApiKey::AddRaftVoter => request_through::<theirs::AddRaftVoterRequest>(bytes, version),
        ApiKey::RemoveRaftVoter => request_through::<theirs::RemoveRaftVoterRequest>(bytes, version),
        ApiKey::UnregisterBroker => request_through::<theirs::UnregisterBrokerRequest>(bytes, version),
        ApiKey::DeleteRecords => request_through::<theirs::DeleteRecordsRequest>(bytes, version),
        ApiKey::DescribeAcls => request_through::<theirs::DescribeAclsRequest>(bytes, version),
        ApiKey::AlterConfigs => request_through::<theirs::AlterConfigsRequest>(bytes, version),
        ApiKey::DescribeLogDirs => request_through::<theirs::DescribeLogDirsRequest>(bytes, version),
        ApiKey::CreatePartitions => request_through::<theirs::CreatePartitionsRequest>(bytes, version),
        ApiKey::IncrementalAlterConfigs => request_through::<theirs::IncrementalAlterConfigsRequest>(bytes, version),
        ApiKey::ListPartitionReassignments => {
            request_through::<theirs::ListPartitionReassignmentsRequest>(bytes, version)
        }
        ApiKey::DescribeClientQuotas => request_through::<theirs::DescribeClientQuotasRequest>(bytes, version),
        ApiKey::DescribeUserScramCredentials => {
            request_through::<theirs::DescribeUserScramCredentialsRequest>(bytes, version)
        }
        ApiKey::DescribeProducers => request_through::<theirs::DescribeProducersRequest>(bytes, version),
        ApiKey::UpdateFeatures => request_through::<theirs::UpdateFeaturesRequest>(bytes, version),
        ApiKey::SaslAuthenticate => request_through::<theirs::SaslAuthenticateRequest>(bytes, version),
        ApiKey::SaslHandshake => request_through::<theirs::SaslHandshakeRequest>(bytes, version),
        ApiKey::CreateAcls => request_through::<theirs::CreateAclsRequest>(bytes, version),
        ApiKey::DeleteAcls => request_through::<theirs::DeleteAclsRequest>(bytes, version),
        ApiKey::AlterReplicaLogDirs => request_through::<theirs::AlterReplicaLogDirsRequest>(bytes, version),
        ApiKey::ElectLeaders => request_through::<theirs::ElectLeadersRequest>(bytes, version),
        ApiKey::AlterPartitionReassignments => {
            request_through::<theirs::AlterPartitionReassignmentsRequest>(bytes, version)
        }
        ApiKey::AlterClientQuotas => request_through::<theirs::AlterClientQuotasRequest>(bytes, version),
        ApiKey::AlterUserScramCredentials => {
            request_through::<theirs::AlterUserScramCredentialsRequest>(bytes, version)
        }
        ApiKey::ConsumerGroupHeartbeat => request_through::<theirs::ConsumerGroupHeartbeatRequest>(bytes, version),
        ApiKey::AddPartitionsToTxn => request_through::<theirs::AddPartitionsToTxnRequest>(bytes, version),
        ApiKey::AddOffsetsToTxn => request_through::<theirs::AddOffsetsToTxnRequest>(bytes, version),
        ApiKey::EndTxn => request_through::<theirs::EndTxnRequest>(bytes, version),
        ApiKey::WriteTxnMarkers => request_through::<theirs::WriteTxnMarkersRequest>(bytes, version),
        ApiKey::TxnOffsetCommit => request_through::<theirs::TxnOffsetCommitRequest>(bytes, version),
        ApiKey::DescribeTransactions => request_through::<theirs::DescribeTransactionsRequest>(bytes, version),
        ApiKey::ListTransactions => request_through::<theirs::ListTransactionsRequest>(bytes, version),
        ApiKey::ShareGroupHeartbeat => request_through::<theirs::ShareGroupHeartbeatRequest>(bytes, version),
        ApiKey::ConsumerGroupDescribe => request_through::<theirs::ConsumerGroupDescribeRequest>(bytes, version),
        ApiKey::ListConfigResources => request_through::<theirs::ListConfigResourcesRequest>(bytes, version),
        ApiKey::DescribeTopicPartitions => request_through::<theirs::DescribeTopicPartitionsRequest>(bytes, version),
        ApiKey::ShareGroupDescribe => request_through::<theirs::ShareGroupDescribeRequest>(bytes, version),
        ApiKey::ShareFetch => request_through::<theirs::ShareFetchRequest>(bytes, version),
        ApiKey::ShareAcknowledge => request_through::<theirs::ShareAcknowledgeRequest>(bytes, version),
        ApiKey::DescribeShareGroupOffsets => {
            request_through::<theirs::DescribeShareGroupOffsetsRequest>(bytes, version)
        }
        ApiKey::AlterShareGroupOffsets => request_through::<theirs::AlterShareGroupOffsetsRequest>(bytes, version),
        ApiKey::DeleteShareGroupOffsets => request_through::<theirs::DeleteShareGroupOffsetsRequest>(bytes, version),
    }
}

#[expect(clippy::too_many_lines, reason = "one arm for each API")]
fn any_answer_through(api_key: ApiKey, bytes: Bytes, version: i16) -> Vec<u8> {
    match api_key {
        ApiKey::Produce => answer_through::<theirs::ProduceResponse>(bytes, version),
        ApiKey::Fetch => answer_through::<theirs::FetchResponse>(bytes, version),
        ApiKey::ListOffsets => answer_through::<theirs::ListOffsetsResponse>(bytes, version),
        ApiKey::Metadata => answer_through::<theirs::MetadataResponse>(bytes, version),
        ApiKey::OffsetCommit => answer_through::<theirs::OffsetCommitResponse>(bytes, version),
        ApiKey::OffsetFetch => answer_through::<theirs::OffsetFetchResponse>(bytes, version),
        ApiKey::FindCoordinator => answer_through::<theirs::FindCoordinatorResponse>(bytes, version),
        ApiKey::JoinGroup => answer_through::<theirs::JoinGroupResponse>(bytes, version),
        ApiKey::Heartbeat => answer_through::<theirs::HeartbeatResponse>(bytes, version),
        ApiKey::LeaveGroup => answer_through::<theirs::LeaveGroupResponse>(bytes, version),
        ApiKey::SyncGroup => answer_through::<theirs::SyncGroupResponse>(bytes, version),
        ApiKey::DescribeGroups => answer_through::<theirs::DescribeGroupsResponse>(bytes, version),
        ApiKey::ListGroups => answer_through::<theirs::ListGroupsResponse>(bytes, version),
        ApiKey::ApiVersions => answer_through::<theirs::ApiVersionsResponse>(bytes, version),
        ApiKey::CreateTopics => answer_through::<theirs::CreateTopicsResponse>(bytes, version),
        ApiKey::DeleteTopics => answer_through::<theirs::DeleteTopicsResponse>(bytes, version),
        ApiKey::InitProducerId => answer_through::<theirs::InitProducerIdResponse>(bytes, version),
        ApiKey::OffsetForLeaderEpoch => answer_through::<theirs::OffsetForLeaderEpochResponse>(bytes, version),
        ApiKey::DescribeConfigs => answer_through::<theirs::DescribeConfigsResponse>(bytes, version),
        ApiKey::DeleteGroups => answer_through::<theirs::DeleteGroupsResponse>(bytes, version),
        ApiKey::OffsetDelete => answer_through::<theirs::OffsetDeleteResponse>(bytes, version),
        ApiKey::DescribeQuorum => answer_through::<theirs::DescribeQuorumResponse>(bytes, version),
        ApiKey::DescribeCluster => answer_through::<theirs::DescribeClusterResponse>(bytes, version),
        ApiKey::AddRaftVoter => answer_through::<theirs::AddRaftVoterResponse>(bytes, version),
        ApiKey::RemoveRaftVoter => answer_through::<theirs::RemoveRaftVoterResponse>(bytes, version),
        ApiKey::UnregisterBroker => answer_through::<theirs::UnregisterBrokerResponse>(bytes, version),
        ApiKey::DeleteRecords => answer_through::<theirs::DeleteRecordsResponse>(bytes, version),
        ApiKey::DescribeAcls => answer_through::<theirs::DescribeAclsResponse>(bytes, version),
        ApiKey::AlterConfigs => answer_through::<theirs::AlterConfigsResponse>(bytes, version),
        ApiKey::DescribeLogDirs => answer_through::<theirs::DescribeLogDirsResponse>(bytes, version),
        ApiKey::CreatePartitions => answer_through::<theirs::CreatePartitionsResponse>(bytes, version),
        ApiKey::IncrementalAlterConfigs => answer_through::<theirs::IncrementalAlterConfigsResponse>(bytes, version),
        ApiKey::ListPartitionReassignments => {
            answer_through::<theirs::ListPartitionReassignmentsResponse>(bytes, version)
        }
        ApiKey::DescribeClientQuotas => answer_through::<theirs::DescribeClientQuotasResponse>(bytes, version),
        ApiKey::DescribeUserScramCredentials => {
            answer_through::<theirs::DescribeUserScramCredentialsResponse>(bytes, version)
        }
        ApiKey::DescribeProducers => answer_through::<theirs::DescribeProducersResponse>(bytes, version),
        ApiKey::UpdateFeatures => answer_through::<theirs::UpdateFeaturesResponse>(bytes, version),
        ApiKey::SaslAuthenticate => answer_through::<theirs::SaslAuthenticateResponse>(bytes, version),
        ApiKey::SaslHandshake => answer_through::<theirs::SaslHandshakeResponse>(bytes, version),
        ApiKey::CreateAcls => answer_through::<theirs::CreateAclsResponse>(bytes, version),
        ApiKey::DeleteAcls => answer_through::<theirs::DeleteAclsResponse>(bytes, version),
        ApiKey::AlterReplicaLogDirs => answer_through::<theirs::AlterReplicaLogDirsResponse>(bytes, version),
        ApiKey::ElectLeaders => answer_through::<theirs::ElectLeadersResponse>(bytes, version),
        ApiKey::AlterPartitionReassignments => {
            answer_through::<theirs::AlterPartitionReassignmentsResponse>(bytes, version)
        }
        ApiKey::AlterClientQuotas => answer_through::<theirs::AlterClientQuotasResponse>(bytes, version),
        ApiKey::AlterUserScramCredentials => {
            answer_through::<theirs::AlterUserScramCredentialsResponse>(bytes, version)
        }
        ApiKey::ConsumerGroupHeartbeat => answer_through::<theirs::ConsumerGroupHeartbeatResponse>(bytes, version),
        ApiKey::AddPartitionsToTxn => answer_through::<theirs::AddPartitionsToTxnResponse>(bytes, version),
        ApiKey::AddOffsetsToTxn => answer_through::<theirs::AddOffsetsToTxnResponse>(bytes, version),
        ApiKey::EndTxn => answer_through::<theirs::EndTxnResponse>(bytes, version),
        ApiKey::WriteTxnMarkers => answer_through::<theirs::WriteTxnMarkersResponse>(bytes, version),
        ApiKey::TxnOffsetCommit => answer_through::<theirs::TxnOffsetCommitResponse>(bytes, version),
        ApiKey::DescribeTransactions => answer_through::<theirs::DescribeTransactionsResponse>(bytes, version),
        ApiKey::ListTransactions => answer_through::<theirs::ListTransactionsResponse>(bytes, version),
        ApiKey::ShareGroupHeartbeat => answer_through::<theirs::ShareGroupHeartbeatResponse>(bytes, version),
        ApiKey::ConsumerGroupDescribe => answer_through::<theirs::ConsumerGroupDescribeResponse>(bytes, version),
        ApiKey::ListConfigResources => answer_through::<theirs::ListConfigResourcesResponse>(bytes, version),
        ApiKey::DescribeTopicPartitions => answer_through::<theirs::DescribeTopicPartitionsResponse>(bytes, version),
        ApiKey::ShareGroupDescribe => answer_through::<theirs::ShareGroupDescribeResponse>(bytes, version),
        ApiKey::ShareFetch => answer_through::<theirs::ShareFetchResponse>(bytes, version),
        ApiKey::ShareAcknowledge => answer_through::<theirs::ShareAcknowledgeResponse>(bytes, version),
        ApiKey::DescribeShareGroupOffsets => {
            answer_through::<theirs::DescribeShareGroupOffsetsResponse>(bytes, version)
        }
        ApiKey::AlterShareGroupOffsets => answer_through::<theirs::AlterShareGroupOffsetsResponse>(bytes, version),
        ApiKey::DeleteShareGroupOffsets => answer_through::<theirs::DeleteShareGroupOffsetsResponse>(bytes, version),
    }
}

/// The versions that the other codec supports too. It predates the newest versions of a few APIs.
fn versions_of_both() -> impl Iterator<Item = (ApiKey, i16)> {
    every_version().filter(|(api_key, version)| match api_key {
        ApiKey::OffsetCommit | ApiKey::OffsetFetch => *version < 10,
        ApiKey::ListOffsets => *version < 11,
        ApiKey::TxnOffsetCommit => *version < 6,
        ApiKey::DescribeLogDirs | ApiKey::ApiVersions => *version < 5,
        ApiKey::DeleteGroups => *version < 3,
        ApiKey::WriteTxnMarkers | ApiKey::ShareFetch | ApiKey::ShareAcknowledge => *version < 2,
        ApiKey::DescribeShareGroupOffsets => *version < 1,
        _ => true,
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(tidelog_testkit::size(4, 48)))]

    #[test]
    fn requests(seed: u64) {
        for (api_key, version) in versions_of_both() {
            let body = draw_request(api_key, &mut Drawer::new(seed, version));
            let ours = frame(&encode_request(&header(api_key, version), &body));
            let theirs = any_request_through(api_key, ours.clone(), version);
            prop_assert!(theirs == ours, "{:?} {}: {:?}", api_key, version, body);
            prop_assert!(decode_request(theirs.into()).is_ok());
        }
    }

    #[test]
    fn answers(seed: u64) {
        for (api_key, version) in versions_of_both() {
            let body = draw_response(api_key, &mut Drawer::new(seed, version));
            let ours = frame(&Response::to(&header(api_key, version), body.clone()).encode());
            let theirs = any_answer_through(api_key, ours.clone(), version);
            prop_assert!(theirs == ours, "{:?} {}: {:?}", api_key, version, body);
        }
    }
}

#[test]
fn error_codes() {
    for code in -2..200 {
        let (ours, theirs) = (ErrorCode::from_code(code), ResponseError::try_from_code(code));
        match (ours, theirs) {
            (Some(ErrorCode::None), None) => assert_eq!(code, 0),
            (None, Some(ResponseError::Unknown(_))) => {}
            // The other codec predates Kafka 4.4.
            (Some(_), Some(ResponseError::Unknown(134..=136))) => {}
            (Some(ours), Some(theirs)) => {
                assert_eq!((ours.code(), theirs.code()), (code, code));
                assert_eq!(ours.is_retriable(), theirs.is_retriable(), "{ours}");
                let camel: String = ours.name().split('_').map(capital).collect();
                assert_eq!(camel, format!("{theirs:?}"));
            }
            other => panic!("{code}: {other:?}"),
        }
    }
}

fn capital(word: &str) -> String {
    word[..1].to_owned() + &word[1..].to_lowercase()
}
