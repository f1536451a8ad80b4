//! Topics with a `compression.type`: the leader stores every batch with the topic's codec.

use bytes::Bytes;
use tidelog_protocol::id::{ConnId, ProducerId};
use tidelog_protocol::kafka::batch::{Builder, Check, Compression, Compressor, StoredView, views};
use tidelog_protocol::kafka::messages::ProduceRequest;
use tidelog_protocol::kafka::{ErrorCode, RequestBody};
use tidelog_protocol::time::Timestamp;

use crate::support::requests::produce;
use crate::support::test_cluster::{ONE, TestCluster};

const CONN: ConnId = ConnId(1);

fn broker(configs: &[(&str, &str)]) -> TestCluster {
    let mut cluster = TestCluster::new(1);
    cluster.open(ONE, CONN.0);
    assert_eq!(cluster.create(ONE, CONN, ("t", 1, 1), configs), 0);
    cluster
}

/// A few kilobytes of text on which a higher level makes a difference.
fn text() -> String {
    (0..1_500_u32).map(|number| format!("item {} ", number * number % 997)).collect()
}

/// One record of an idempotent producer.
fn compressed(codec: Compression, sequence: i32) -> Bytes {
    let mut builder = Builder::new().producer(ProducerId(7), 0, sequence);
    builder.push(Timestamp(5), Some(b"key"), Some(text().as_bytes()), &[("header".to_owned(), None)]);
    builder.build_with(Compressor::new(codec))
}

fn stored(cluster: &mut TestCluster, offset: i64) -> StoredView {
    let records = cluster.fetch(ONE, CONN, "t", offset, 0).records.expect("the fetch succeeds");
    views(records.to_bytes(), Check::Crc).next().expect("there is a batch").expect("it is intact")
}

#[test]
fn every_codec_is_converted_to_the_topics() {
    for (name, target) in ["uncompressed", "gzip", "snappy", "lz4", "zstd"].into_iter().zip(Compression::ALL) {
        let mut cluster = broker(&[("compression.type", name)]);
        for (sequence, source) in (0..).zip(Compression::ALL) {
            let sent = compressed(source, sequence);
            let offset = cluster.produce(ONE, CONN, "t", sent.clone()).base_offset;
            assert_eq!(offset, i64::from(sequence));
            assert_eq!(cluster.produce(ONE, CONN, "t", sent).base_offset, offset, "a retry is deduplicated");
            let batch = stored(&mut cluster, offset);
            assert_eq!((batch.header().compression, batch.header().base_sequence), (target, sequence));
            let [record] = &batch.records().expect("the records decode")[..] else { panic!("{batch:?}") };
            assert_eq!(
                (&record.value, record.timestamp, record.headers.len()),
                (&Some(text().into()), Timestamp(5), 1)
            );
        }
    }
}

#[test]
fn higher_level_stores_fewer_bytes() {
    for (codec, levels) in [("gzip", ["1", "9"]), ("lz4", ["9", "17"]), ("zstd", ["-50", "12"])] {
        let [fast, small] = levels.map(|level| {
            let mut cluster = broker(&[("compression.type", codec), (&format!("compression.{codec}.level"), level)]);
            cluster.produce(ONE, CONN, "t", compressed(Compression::None, 0));
            stored(&mut cluster, 0).bytes().len()
        });
        assert!(small < fast, "{codec}: {small} and {fast} bytes");
    }
}

#[test]
fn size_limit_applies_before_and_after_recompression() {
    for (topic, sent) in
        [("uncompressed", Compression::Gzip), ("snappy", Compression::Gzip), ("gzip", Compression::None)]
    {
        let limit = compressed(Compression::Gzip, 0).len().to_string();
        let mut cluster = broker(&[("compression.type", topic), ("max.message.bytes", &limit)]);
        let response = cluster.produce(ONE, CONN, "t", compressed(sent, 0));
        assert_eq!(response.error_code, ErrorCode::MessageTooLarge.code(), "{sent:?} to {topic}");
        assert_eq!(cluster.partition(ONE).next_offset.0, 0);
    }
}

#[test]
fn broker_default_applies_unless_the_topic_keeps_the_producers_codec() {
    let mut cluster = broker(&[]);
    let changes = [((4, ""), "zstd", Compression::Zstd), ((2, "t"), "producer", Compression::Snappy)];
    for (sequence, (resource, value, expected)) in (0..).zip(changes) {
        assert_eq!(cluster.set_config((ONE, CONN), resource, ("compression.type", Some(value))), Ok(()));
        cluster.produce(ONE, CONN, "t", compressed(Compression::Snappy, sequence));
        assert_eq!(stored(&mut cluster, sequence.into()).header().compression, expected);
    }
}

#[test]
fn request_with_more_batches_than_jobs_is_appended_in_order() {
    let mut cluster = broker(&[("compression.type", "lz4")]);
    let RequestBody::Produce(mut request) = produce("t", Bytes::new()) else { unreachable!() };
    request.topic_data = (0..40)
        .flat_map(|sequence| match produce("t", compressed(Compression::ALL[sequence % 5], sequence as i32)) {
            RequestBody::Produce(ProduceRequest { topic_data, .. }) => topic_data,
            _ => unreachable!(),
        })
        .collect();
    cluster.ask(ONE, CONN, 11, request);
    assert_eq!(cluster.partition(ONE).next_offset.0, 40);
}
