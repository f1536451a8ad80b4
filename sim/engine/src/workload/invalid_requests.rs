//! A liveness check that sends a fixed list of invalid requests, one at a time, each to a random broker.
//!
//! The workload ignores the responses. [`tidelog_properties::fields::invalid_requests`] checks their error codes.

use tidelog_client::Config;
use tidelog_properties::fields::invalid_requests;
use tidelog_protocol::kafka::SUPPORTED;
use tidelog_protocol::rng::Rng;

use super::process::{Process, Workload};

/// The delay before trying another broker after a connection failure, in microseconds.
const RETRY_BACKOFF: u64 = 100_000;

pub(super) fn workload(brokers: u32, config: Config, rng: Rng) -> Box<Workload> {
    Workload::new("invalid requests", config, rng, async move |rng, process| send_all(&process, brokers, rng).await)
}

async fn send_all(process: &Process, brokers: u32, rng: &mut Rng) {
    let count = invalid_requests::all().len();
    for (number, request) in (1..).zip(invalid_requests::all()) {
        process.waits_for(format!("the response to invalid request {number} of {count}"));
        let served = SUPPORTED.iter().find(|(api, ..)| *api == request.api_key());
        let newest = served.map(|(.., newest)| *newest).expect("the API is supported");
        let mut any_broker = || process.connection_to(rng.between(1, brokers.into()) as i32);
        while any_broker().request(newest, request).await.is_none() {
            process.wait(RETRY_BACKOFF).await;
        }
        if number < count {
            process.wait(1).await;
        }
    }
}
