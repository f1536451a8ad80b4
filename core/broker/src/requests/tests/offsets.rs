//! ListOffsets and DeleteRecords.

use super::{Harness, WALL};
use crate::id::Offset;
use crate::kafka::messages::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic, ListOffsetsPartition, ListOffsetsRequest,
    ListOffsetsTopic,
};
use crate::kafka::{ApiKey, RequestBody, ResponseBody};
use crate::level::FeatureLevel;
use crate::log::Lookup;
use crate::requests::{Action, Outcome, Search};
use crate::time::Timestamp;

#[test]
fn delete_records_succeeds_with_a_zero_timeout() {
    let mut harness = Harness::new();
    harness.view.image = harness.view.image.clone().with_initial_members(FeatureLevel::NEWEST, []);
    let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset: -1 }];
    let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions }];
    let request = DeleteRecordsRequest { topics, timeout_ms: 0 };
    let action = harness.send(ApiKey::DeleteRecords, 2, request.into(), Vec::new()).action();
    let Action::StartLogAt { waiter, .. } = action else { panic!("{action:?}") };
    harness.advance(999).assert_empty();
    let response = harness.resume(waiter, Outcome::LogStartApplied(Offset(20))).response();
    let ResponseBody::DeleteRecords(response) = response else { panic!("{response:?}") };
    let partition = &response.topics[0].partitions[0];
    assert_eq!((partition.error_code, partition.low_watermark), (0, 20));
}

#[test]
fn list_offsets_waits_for_a_read_barrier() {
    let found = |timestamp: i64| {
        let mut harness = Harness::new();
        let partition = ListOffsetsPartition { timestamp, ..ListOffsetsPartition::default() };
        let topics = vec![ListOffsetsTopic { name: "t".into(), partitions: vec![partition] }];
        let request = ListOffsetsRequest { replica_id: -1, isolation_level: 0, topics, ..Default::default() };
        let output = harness.send(ApiKey::ListOffsets, 5, RequestBody::ListOffsets(request), Vec::new());
        let Action::Barrier { waiter, .. } = output.action() else { panic!("expected a read barrier") };
        let mut output = harness.resume(waiter, Outcome::Confirmed(true));
        if timestamp >= 0 {
            let Action::Find { waiter, search, .. } = output.action() else { panic!("expected a log search") };
            assert_eq!(search, Search::Since(Offset(10), Timestamp(timestamp)));
            output = harness.resume(waiter, Outcome::Found(Lookup::None));
        }
        let ResponseBody::ListOffsets(response) = output.response() else { panic!("expected a ListOffsets response") };
        (response.topics[0].partitions[0].error_code, response.topics[0].partitions[0].offset)
    };
    assert_eq!(found(-1), (0, 100));
    assert_eq!(found(-2), (0, 10));
    assert_eq!(found(WALL.0), (0, -1));
}
