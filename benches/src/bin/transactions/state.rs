//! Measures the memory and the restart time of one broker as transactional ids and aborted transactions accumulate.
//!
//! This part sends the requests of transaction protocol version 2 directly, because a client library needs a new
//! producer for every id.

use std::net::SocketAddr;
use std::ops::Range;
use std::time::{Instant, UNIX_EPOCH};
use std::{io, thread};

use tidelog_benches::client::{Client, produced};
use tidelog_benches::requests;
use tidelog_core::id::ProducerId;
use tidelog_core::kafka::batch::Builder;
use tidelog_core::kafka::messages::{DescribeTransactionsRequest, EndTxnRequest, InitProducerIdRequest};
use tidelog_core::kafka::{ErrorCode, RequestBody, ResponseBody};
use tidelog_core::time::Timestamp;

use crate::cluster::{Cluster, wait_for};
use crate::{Args, Results};

const TOPIC: &str = "aborted";
const CONNECTIONS: u64 = 64;
/// How many ids are described after a restart. They cover all partitions of `__transaction_state`.
const SAMPLE_IDS: u64 = 1_000;
const PRODUCE_V2: i16 = 12;
const END_TXN_V2: i16 = 5;
/// The errors after which a request is repeated.
const RETRIABLE: [ErrorCode; 6] = [
    ErrorCode::CoordinatorLoadInProgress,
    ErrorCode::CoordinatorNotAvailable,
    ErrorCode::NotCoordinator,
    ErrorCode::ConcurrentTransactions,
    ErrorCode::NotEnoughReplicas,
    ErrorCode::NotLeaderOrFollower,
];

/// Grows the ids and then the aborted transactions, each first to a tenth and then to its full number.
pub(crate) fn measure(cluster: &mut Cluster, args: &Args, results: &mut Results) -> io::Result<()> {
    let address = cluster.address();
    Client::connect(address)?.create_topic(TOPIC, 1, 1)?;
    cluster.coordinator("any")?;
    let (mut ids_before, mut aborts_before) = (0, 0);
    for (ids, aborts) in
        [(0, 0), (args.ids / 10, 0), (args.ids, 0), (args.ids, args.aborts / 10), (args.ids, args.aborts)]
    {
        in_parallel(address, ids_before..ids, |client, _, numbers| {
            numbers.iter().try_for_each(|number| init(client, &format!("id-{number}")).map(drop))
        })?;
        in_parallel(address, aborts_before..aborts, |client, connection, numbers| {
            abort_transactions(client, &format!("aborter-{connection}"), numbers.len())
        })?;
        (ids_before, aborts_before) = (ids, aborts);

        let stage = format!("{ids} ids, {aborts} aborts");
        results.add(format!("{stage}: resident MiB"), cluster.memory_mib()?);
        cluster.kill(1)?;
        let started = Instant::now();
        cluster.restart(1)?;
        await_recovery(cluster, ids)?;
        results.add(format!("{stage}: seconds to restart"), started.elapsed().as_secs_f64());
        results.add(format!("{stage}: resident MiB after the restart"), cluster.memory_mib()?);
    }
    Ok(())
}

/// Divides `numbers` among the connections, and runs `work` with each connection, its index and its share.
fn in_parallel(
    address: SocketAddr,
    numbers: Range<u64>,
    work: impl Fn(&mut Client, u64, &[u64]) -> io::Result<()> + Sync,
) -> io::Result<()> {
    let run = |connection: u64| {
        let share: Vec<u64> = (numbers.start + connection..numbers.end).step_by(CONNECTIONS as usize).collect();
        if share.is_empty() { Ok(()) } else { work(&mut Client::connect(address)?, connection, &share) }
    };
    thread::scope(|scope| {
        let threads: Vec<_> = (0..CONNECTIONS).map(|connection| scope.spawn(move || run(connection))).collect();
        threads.into_iter().try_for_each(|thread| thread.join().map_err(|_| io::Error::other("a client panicked"))?)
    })
}

/// Repeats a request while it fails with a retriable error.
fn call(client: &mut Client, request: &RequestBody, version: i16) -> io::Result<ResponseBody> {
    let mut attempt = || {
        let response = client.call_version(request, version)?;
        let code = match &response {
            ResponseBody::InitProducerId(response) => response.error_code,
            ResponseBody::EndTxn(response) => response.error_code,
            response => produced(response)?.err().unwrap_or(0),
        };
        match code {
            0 => Ok(Some(response)),
            _ if RETRIABLE.iter().any(|error| error.code() == code) => Ok(None),
            _ => Err(io::Error::other(format!("the request failed: {response:?}"))),
        }
    };
    wait_for("a request to succeed", || attempt().transpose())?
}

/// Returns the producer id and the epoch from the response to InitProducerId or EndTxn.
fn identity(response: ResponseBody) -> io::Result<(i64, i16)> {
    match response {
        ResponseBody::InitProducerId(response) => Ok((response.producer_id, response.producer_epoch)),
        ResponseBody::EndTxn(response) => Ok((response.producer_id, response.producer_epoch)),
        response => Err(io::Error::other(format!("unexpected response type: {response:?}"))),
    }
}

fn init(client: &mut Client, transactional_id: &str) -> io::Result<(i64, i16)> {
    let request = RequestBody::InitProducerId(InitProducerIdRequest {
        transactional_id: Some(transactional_id.to_owned()),
        transaction_timeout_ms: 60_000,
        ..InitProducerIdRequest::default()
    });
    identity(call(client, &request, requests::version(&request))?)
}

/// Aborts `count` transactions of one record each.
fn abort_transactions(client: &mut Client, transactional_id: &str, count: usize) -> io::Result<()> {
    let (mut producer_id, mut epoch) = init(client, transactional_id)?;
    let since_epoch = UNIX_EPOCH.elapsed().map_err(io::Error::other)?;
    let now = Timestamp(since_epoch.as_millis() as i64);
    for _ in 0..count {
        let mut batch = Builder::new().producer(ProducerId(producer_id), epoch, 0).transactional();
        batch.push(now, None, Some(b"aborted"), &[]);
        let mut produce = requests::produce(TOPIC, 0, batch.build());
        if let RequestBody::Produce(request) = &mut produce {
            request.transactional_id = Some(transactional_id.to_owned());
        }
        call(client, &produce, PRODUCE_V2)?;
        let mut abort = EndTxnRequest::default();
        transactional_id.clone_into(&mut abort.transactional_id);
        (abort.producer_id, abort.producer_epoch) = (producer_id, epoch);
        (producer_id, epoch) = identity(call(client, &RequestBody::EndTxn(abort), END_TXN_V2)?)?;
    }
    Ok(())
}

/// Waits until the coordinators have loaded their ids, and the topic serves a `read_committed` Fetch.
fn await_recovery(cluster: &Cluster, ids: u64) -> io::Result<()> {
    let mut describe = DescribeTransactionsRequest::default();
    describe.transactional_ids = (0..SAMPLE_IDS).map(|number| format!("id-{number}")).collect();
    let describe = RequestBody::DescribeTransactions(describe);
    wait_for("the coordinators to load all ids", || {
        let ResponseBody::DescribeTransactions(response) = cluster.call(&describe)? else { return None };
        let count = |code| response.transaction_states.iter().filter(|state| state.error_code == code).count() as u64;
        let known = ids.min(SAMPLE_IDS);
        (count(0) == known && count(ErrorCode::TransactionalIdNotFound.code()) == SAMPLE_IDS - known).then_some(())
    })?;
    let mut fetch = requests::fetch(TOPIC, 0, 0);
    if let RequestBody::Fetch(request) = &mut fetch {
        request.isolation_level = 1;
    }
    wait_for("a read_committed Fetch", || {
        let ResponseBody::Fetch(response) = cluster.call(&fetch)? else { return None };
        (response.responses.first()?.partitions.first()?.error_code == 0).then_some(())
    })
}
