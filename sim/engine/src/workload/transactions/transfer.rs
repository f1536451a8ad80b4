//! The transfer workload. Each transaction moves an amount between two accounts and adds an entry to the ledger, so the
//! sum of all balances never changes.
//!
//! Each transactional id owns its accounts. A new instance fences its predecessor, reads the balances to the end of the
//! topic, and from then on keeps them in memory. A torn transaction or a zombie's commit therefore changes the sum for
//! good.

use std::collections::BTreeMap;
use std::convert::Infallible;

use tidelog_client::Operation;
use tidelog_properties::transactions::Content;
use tidelog_protocol::rng::Rng;

use super::instance::{Instance, Step, Stop};
use super::reader::scan;
use super::{ACCOUNTS, LEDGER, PARTITIONS, record};
use crate::workload::process::Process;

/// The number of accounts of each transactional id. With this many, compaction often finds an account whose last record
/// was aborted.
const ACCOUNTS_PER_ID: u64 = 24;

/// Makes transfers between the accounts of the transactional id with index `owner`.
pub(super) async fn run(instance: &mut Instance<'_>, owner: u64) -> Result<Infallible, Stop> {
    let mut balances = read_balances(instance).await?;
    loop {
        instance.turn().await?;
        let rng = instance.rng();
        let from = rng.below(ACCOUNTS_PER_ID);
        let amount = rng.between(1, 1_000) as i64;
        let to = (from + rng.between(1, ACCOUNTS_PER_ID - 1)) % ACCOUNTS_PER_ID;
        let written = [(from, -amount), (to, amount)].map(|(nth, change)| {
            let account = owner * ACCOUNTS_PER_ID + nth;
            (account, balances.get(&account).copied().unwrap_or(0) + change)
        });
        let steps = writes(instance.process, written, amount, instance.rng());
        if instance.transact(steps).await? {
            balances.extend(written);
        }
    }
}

async fn read_balances(instance: &mut Instance<'_>) -> Result<BTreeMap<u64, i64>, Stop> {
    let partitions: Vec<_> = (0..PARTITIONS).map(|index| (ACCOUNTS.to_owned(), index)).collect();
    let process = instance.process;
    let read = scan(process, &partitions, async |operation| instance.call(operation).await).await?;
    instance.call(Operation::Assign { partitions: Vec::new() }).await?;
    let mut balances = BTreeMap::new();
    for consumed in read.records {
        let key = consumed.key.as_deref().and_then(|key| std::str::from_utf8(key).ok()?.parse::<u64>().ok());
        let balance = consumed.value.as_deref().and_then(|value| value.get(8..)?.first_chunk().copied());
        balances.extend(key.zip(balance.map(i64::from_be_bytes)));
    }
    Ok(balances)
}

/// Returns the writes of the two new balances and of the ledger's entry.
fn writes(process: &Process, balances: [(u64, i64); 2], amount: i64, rng: &mut Rng) -> Vec<Step> {
    let mut steps = Vec::new();
    for (account, balance) in balances {
        let value = process.history(|history| history.value());
        let partition = (ACCOUNTS.to_owned(), account as i32 % PARTITIONS);
        let record = record(Some(account.to_string()), value, balance, rng);
        steps.push(Step::Write(value, partition, Content::Balance { account, balance }, record));
    }
    let value = process.history(|history| history.value());
    let index = if process.shared(|shared| shared.transactions.has_grown) { rng.below(2) as i32 } else { 0 };
    let entry = Step::Write(value, (LEDGER.to_owned(), index), Content::Plain, record(None, value, amount, rng));
    steps.insert(rng.below(3) as usize, entry);
    steps
}
