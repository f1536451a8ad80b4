//! The transfer workload. Each transaction moves an amount between two accounts and adds an entry to the ledger, so the
//! sum of all balances never changes.
//!
//! Each transactional id owns its accounts. A new instance fences its predecessor, reads the balances to the end of the
//! topic, and from then on keeps them in memory. A torn transaction or a zombie's commit therefore changes the sum for
//! good.

use std::collections::BTreeMap;

use tidelog_client::{Operation, Outcome};
use tidelog_properties::transactions::Content;
use tidelog_protocol::rng::Rng;

use super::instance::{Application, Next, Step};
use super::reader::Scan;
use super::{ACCOUNTS, LEDGER, PARTITIONS, record};
use crate::workload::program::WorkloadContext;

/// The number of accounts of each transactional id. With this many, compaction often finds an account whose last record
/// was aborted.
const ACCOUNTS_PER_ID: u64 = 24;

#[derive(Debug)]
pub(super) struct Transfer {
    /// The first of the accounts that this transactional id owns.
    first_account: u64,
    /// The read of the balances, until it is complete.
    scan: Option<Scan>,
    balances: BTreeMap<u64, i64>,
    /// The balances that the open transaction has written.
    written: Vec<(u64, i64)>,
}

impl Transfer {
    pub(super) fn new(owner: u64) -> Self {
        let scan = Scan::new((0..PARTITIONS).map(|index| (ACCOUNTS.to_owned(), index)).collect());
        let first_account = owner * ACCOUNTS_PER_ID;
        Self { first_account, scan: Some(scan), balances: BTreeMap::new(), written: Vec::new() }
    }

    fn load(&mut self, scan: &Scan) {
        for consumed in scan.records() {
            let key = consumed.key.as_deref().and_then(|key| std::str::from_utf8(key).ok()?.parse().ok());
            let balance = consumed.value.as_deref().and_then(|value| value.get(8..)?.first_chunk().copied());
            self.balances.extend(key.zip(balance.map(i64::from_be_bytes)));
        }
    }
}

impl Application for Transfer {
    fn next(&mut self, rng: &mut Rng, cx: &mut WorkloadContext<'_>) -> Next {
        if let Some(operation) = self.scan.as_ref().and_then(Scan::next) {
            return Next::Call(operation);
        }
        if let Some(scan) = self.scan.take() {
            self.load(&scan);
            return Next::Call(Operation::Assign { partitions: Vec::new() });
        }
        let (from, amount) = (rng.below(ACCOUNTS_PER_ID), rng.between(1, 1_000) as i64);
        let to = (from + rng.between(1, ACCOUNTS_PER_ID - 1)) % ACCOUNTS_PER_ID;
        let change = |(nth, amount): (u64, i64)| {
            let account = self.first_account + nth;
            (account, self.balances.get(&account).copied().unwrap_or(0) + amount)
        };
        self.written = [(from, -amount), (to, amount)].map(change).into();
        let mut steps = Vec::new();
        for &(account, balance) in &self.written {
            let (value, partition) = (cx.recorder.value(), (ACCOUNTS.to_owned(), account as i32 % PARTITIONS));
            let record = record(Some(account.to_string()), value, balance, rng);
            steps.push(Step::Write(value, partition, Content::Balance { account, balance }, record));
        }
        let value = cx.recorder.value();
        let index = if cx.shared.transactions.has_grown { rng.below(2) as i32 } else { 0 };
        let entry = Step::Write(value, (LEDGER.to_owned(), index), Content::Plain, record(None, value, amount, rng));
        steps.insert(rng.below(3) as usize, entry);
        Next::Transact(steps)
    }

    fn completed(&mut self, outcome: Outcome, cx: &mut WorkloadContext<'_>) {
        if let Some(scan) = &mut self.scan {
            scan.completed(outcome, cx);
        }
    }

    fn ended(&mut self, committed: bool) {
        self.balances.extend(self.written.drain(..).filter(|_| committed));
    }

    fn reset(&mut self) {
        *self = Self::new(self.first_account / ACCOUNTS_PER_ID);
    }
}
