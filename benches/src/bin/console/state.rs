//! Creates the topics, records and groups that the pages show.

use std::io;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tidelog_benches::client::{Client, produced};
use tidelog_benches::node::Nodes;
use tidelog_benches::{members, requests};
use tidelog_core::kafka::{RequestBody, ResponseBody};

/// The topic of the producers.
pub(crate) const BUSY: &str = "busy";
pub(crate) const BUSY_PARTITIONS: i32 = 4;
const WIDE: &str = "wide";
/// The number of offsets of each small group.
const OFFSETS: i32 = 10;
const PIPELINED: usize = 100;
const RETRY_MAX: Duration = Duration::from_secs(60);

/// Returns a batch of about 64 KB, with records of 200 bytes.
pub(crate) fn batch() -> Bytes {
    requests::batch(1, 300, 200)
}

pub(crate) fn build(nodes: &Nodes, size: i32) -> io::Result<()> {
    let mut clients =
        nodes.0.iter().map(|(node, _)| Client::connect(node.address())).collect::<io::Result<Vec<_>>>()?;
    let replicas = clients.len().min(3) as i16;
    members::await_coordinator(&mut clients[0])?;
    clients[0].create_topic(BUSY, BUSY_PARTITIONS, replicas)?;
    clients[0].create_topic(WIDE, size, replicas)?;
    let (small, large) = (requests::batch(1, 20, 200), batch());
    let mut all: Vec<_> = (0..size).map(|partition| requests::produce(WIDE, partition, small.clone())).collect();
    all.extend((0..1_000).map(|number| requests::produce(BUSY, number % BUSY_PARTITIONS, large.clone())));
    all.push(requests::commit("all-partitions", WIDE, 0..size).into());
    all.extend((1..size).map(|number| {
        let first = number * OFFSETS % (size - OFFSETS);
        requests::commit(&format!("application-{number:06}"), WIDE, first..first + OFFSETS).into()
    }));
    all.chunks(PIPELINED).try_for_each(|some| send(&mut clients, some.iter().collect()))
}

/// Sends the requests to one broker after the other, until each has reached its leader or coordinator.
fn send(clients: &mut [Client], mut pending: Vec<&RequestBody>) -> io::Result<()> {
    let started = Instant::now();
    while !pending.is_empty() {
        if started.elapsed() > RETRY_MAX {
            return Err(io::Error::other(format!("no broker accepts a {:?} request", pending[0].api_key())));
        }
        for client in &mut *clients {
            pending.iter().try_for_each(|body| client.send(&requests::frame(body, 0)))?;
            for body in std::mem::take(&mut pending) {
                let is_done = match client.receive(&requests::header(body, 0))? {
                    ResponseBody::OffsetCommit(it) => it.topics[0].partitions.iter().all(|it| it.error_code == 0),
                    response => produced(&response)?.is_ok(),
                };
                pending.extend((!is_done).then_some(body));
            }
        }
    }
    Ok(())
}
