//! Measures request decoding, response encoding and batch validation.
//!
//! - *decode*: [`decode_request`] on a frame, including the CRC and record checks of every batch.
//! - *encode*: [`Response::encode`]. It shares record bytes instead of copying them, so its time barely depends on
//!   their size.
//! - *validate*: [`batch::validate`] alone.
//!
//! Each case reuses the same bytes, so they stay in the CPU caches, as bytes just read from a socket would be.
//!
//! ```text
//! cargo bench -p tidelog-benches --bench codec
//! ```

mod requests;

use std::hint::black_box;

use bytes::Bytes;
use criterion::{Criterion, Throughput};
use tidelog_protocol::kafka::messages::{FetchResponse, FetchableTopicResponse, PartitionData};
use tidelog_protocol::kafka::{RequestBody, Response, batch, decode_request};

const MIB: usize = 1024 * 1024;
const TOPIC: &str = "tides";

/// Returns a batch of 1 KiB records that fills 1 MiB.
fn large() -> Bytes {
    requests::batch(1, requests::records_within(MIB, 1024), 1024)
}

fn decode(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("decode_request, Produce");
    let cases = [
        ("1 batch of 1 MiB, records of 1 KiB", vec![large()]),
        ("100 batches of 1 record of 1 KiB", vec![requests::batch(1, 1, 1024); 100]),
        ("100 batches of 1 record of 100 bytes", vec![requests::batch(1, 1, 100); 100]),
    ];
    for (name, batches) in cases {
        let frame = Bytes::from(requests::frame(&requests::produce_each(TOPIC, batches), 1)).slice(4..);
        group.throughput(Throughput::Bytes(frame.len() as u64));
        group.bench_function(name, |bencher| {
            bencher.iter(|| decode_request(black_box(frame.clone())).expect("valid request"));
        });
    }
    group.finish();
}

fn fetch_response(records: Vec<Bytes>) -> Response {
    let partitions = (0..).zip(records).map(|(partition_index, records)| PartitionData {
        partition_index,
        high_watermark: 1_000_000,
        last_stable_offset: 1_000_000,
        log_start_offset: 0,
        records: Some(records.into()),
        ..PartitionData::default()
    });
    let body = FetchResponse {
        responses: vec![FetchableTopicResponse {
            topic: TOPIC.to_owned(),
            partitions: partitions.collect(),
            ..FetchableTopicResponse::default()
        }],
        ..FetchResponse::default()
    };
    let request = RequestBody::from(tidelog_protocol::kafka::messages::FetchRequest::default());
    Response::to(&requests::header(&request, 1), body)
}

fn encode(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("Response::encode, Fetch");
    let cases = [
        ("1 partition with 1 MiB", fetch_response(vec![large()])),
        ("100 partitions with 1 KiB", fetch_response(vec![requests::batch(1, 1, 1024); 100])),
    ];
    for (name, response) in cases {
        let len: usize = response.encode().iter().map(Bytes::len).sum();
        group.throughput(Throughput::Bytes(len as u64));
        group.bench_function(name, |bencher| bencher.iter(|| black_box(&response).encode()));
    }
    group.finish();
}

fn validate(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("batch::validate");
    let cases = [
        ("1 MiB, records of 1 KiB", large()),
        ("1 MiB, records of 100 bytes", requests::batch(1, requests::records_within(MIB, 100), 100)),
        ("1 record of 100 bytes", requests::batch(1, 1, 100)),
    ];
    for (name, bytes) in cases {
        group.throughput(Throughput::Bytes(bytes.len() as u64));
        group.bench_function(name, |bencher| {
            bencher.iter(|| batch::validate(Some(black_box(bytes.clone()))).expect("valid batch"));
        });
    }
    group.finish();
}

fn main() {
    let mut criterion = Criterion::default().configure_from_args();
    decode(&mut criterion);
    encode(&mut criterion);
    validate(&mut criterion);
    criterion.final_summary();
}
