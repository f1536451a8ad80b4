//! The transactional workloads. They have their own topics, and report to the checkers of
//! [`tidelog_properties::transactions`].
//!
//! | topic | records |
//! |---|---|
//! | [`ACCOUNTS`] | balances, compacted |
//! | [`LEDGER`] | one entry for each transfer, and the raw producer's records; an operator deletes old ones |
//! | [`INPUT`], [`OUTPUT`] | the source and the target of the copy loop |
//! | [`SCRATCH`] | the raw producer's unchecked records; the topic is recreated during its transactions |

mod abandoned;
mod admin;
mod copy;
mod instance;
mod mixed_commits;
mod monitor;
mod raw;
mod reader;
mod transfer;

use bytes::{BufMut, BytesMut};
use tidelog_client::{Config, Record};
use tidelog_properties::transactions::Partition;
use tidelog_protocol::rng::Rng;

use crate::random::streams;
use crate::scenario::{Scenario, TransactionSpec};
use crate::workload::program::{Program, client_config};
use crate::workload::topic_names::{ACCOUNTS, LEDGER, OUTPUT};
pub(crate) use abandoned::ABANDONED_TIMEOUT;
use instance::Instance;
pub(crate) use raw::VERIFICATION_DELAY_MAX;

const INPUT: &str = "txn-input";
const SCRATCH: &str = "txn-scratch";
/// The partition count of [`ACCOUNTS`] and [`INPUT`]. The other topics start with one partition.
const PARTITIONS: i32 = 2;

const TRANSFER_IDS: [&str; 2] = ["transfer-0", "transfer-1"];
const COPY_IDS: [&str; 2] = ["copy-0", "copy-1"];
const RAW_ID: &str = "raw";
const ABANDONED_ID: &str = "abandoned";
const MIXED_ID: &str = "mixed-commits";
pub(crate) const COPY_GROUP: &str = "copy";

/// The delay before a retry, in microseconds.
const RETRY_BACKOFF: u64 = 200_000;

/// The substreams of the clients that start after the faults have ended.
const ABANDONED_STREAM: u64 = 100;
const FINAL_READER_STREAM: u64 = 101;

/// Returns the partitions whose transactional records are checked. `has_grown` adds the ledger's second partition.
pub(crate) fn checked_partitions(spec: &TransactionSpec, has_grown: bool) -> Vec<Partition> {
    let accounts = (0..PARTITIONS).filter(|_| spec.transfers).map(|index| (ACCOUNTS.to_owned(), index));
    let ledger = (0..=has_grown.into()).map(|index| (LEDGER.to_owned(), index));
    accounts.chain(ledger).chain(spec.copies.then(|| (OUTPUT.to_owned(), 0))).collect()
}

/// Builds a record whose value starts with the unique number `value` and a balance.
fn record(key: Option<String>, value: u64, balance: i64, rng: &mut Rng) -> Record {
    let mut bytes = BytesMut::new();
    bytes.put_u64(value);
    bytes.put_i64(balance);
    bytes.put_bytes(b't', if rng.per_mille(100) { rng.below(1_000) } else { rng.below(60) } as usize);
    Record { key: key.map(Into::into), value: Some(bytes.freeze()), ..Record::default() }
}

/// Returns the client configuration and the random stream of the `nth` client.
fn client(scenario: &Scenario, name: &str, nth: u64) -> (Config, Rng) {
    let mut rng = Rng::stream(scenario.seed, &[streams::TRANSACTIONS, 1, nth]);
    (client_config(scenario, name, &mut rng), rng)
}

/// Creates the clients that run during the fault phase.
pub(super) fn programs(scenario: &Scenario, spec: TransactionSpec) -> Vec<Box<dyn Program>> {
    let mut programs: Vec<Box<dyn Program>> = vec![
        admin::workload(spec, scenario, client(scenario, "txn-admin", 0)),
        reader::workload(spec, client(scenario, "txn-reader", 1)),
        monitor::workload(scenario, &spec, client(scenario, "txn-monitor", 2)),
    ];
    if spec.raw {
        programs.push(raw::workload(scenario, spec, client(scenario, "txn-raw", 3)));
    }
    for nth in 0..spec.instances {
        for (owner, ids) in (0..).zip(TRANSFER_IDS.into_iter().zip(COPY_IDS)) {
            let stream = 10 + 4 * u64::from(nth) + 2 * owner;
            if spec.transfers {
                let run = async move |instance: &mut Instance<'_>| transfer::run(instance, owner).await;
                programs.push(instance::workload((ids.0, nth), scenario, client(scenario, "transfer", stream), run));
            }
            if spec.copies {
                let copy_loop = copy::CopyLoop::new(scenario, 2 * nth + owner as u32);
                let run = async move |instance: &mut Instance<'_>| copy_loop.run(instance).await;
                programs.push(instance::workload((ids.1, nth), scenario, client(scenario, "copy", stream + 1), run));
            }
        }
    }
    if spec.mixed_commits {
        programs.push(mixed_commits::workload(client(scenario, "txn-mixed", 4)));
    }
    programs
}

/// Creates a producer that opens a transaction with a record and an offset, and never ends it.
pub(crate) fn abandoning_producer(scenario: &Scenario) -> Box<dyn Program> {
    abandoned::workload(client(scenario, "txn-abandoned", ABANDONED_STREAM))
}

/// Creates the consumer that reads the transactional topics and the copy loop's offsets at the end of a run.
pub(crate) fn final_reader(scenario: &Scenario, has_grown: bool) -> Option<Box<dyn Program>> {
    let (config, _) = client(scenario, "txn-final-reader", FINAL_READER_STREAM);
    Some(reader::final_reader(scenario.variations.transactions?, has_grown, config))
}
