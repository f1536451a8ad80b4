//! One Kafka client for each login, for all calls except those that read topics.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_client::link::Link;
use tidelog_client::{CallId, Failure, Input, Operation, Outcome};
use tidelog_protocol::time::{Duration, Instant, Now};

use crate::effect::Effect;

/// How long a client stays open after its last call. It is longer than any call takes.
const IDLE_MAX: Duration = Duration::from_secs(300);

pub(crate) type Results = Vec<Result<Outcome, Failure>>;

/// Concurrent calls whose results a job takes together. The value is the id of the first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Batch(u64);

struct Running {
    job: u64,
    results: Vec<Option<Result<Outcome, Failure>>>,
    missing: usize,
}

struct Client {
    number: u64,
    link: Link,
    used: Instant,
}

#[derive(Default)]
pub(crate) struct Clients {
    by_login: BTreeMap<u64, Client>,
    batches: BTreeMap<Batch, Running>,
    next_call: u64,
}

impl Clients {
    pub(crate) fn logins(&self) -> impl Iterator<Item = u64> {
        self.by_login.keys().copied()
    }

    pub(crate) fn has_login(&self, login: u64) -> bool {
        self.by_login.contains_key(&login)
    }

    pub(crate) fn open(&mut self, now: Now, login: u64, number: u64, mut link: Link) {
        link.client.isolate_rejected_records();
        self.by_login.insert(login, Client { number, link, used: now.mono });
    }

    /// Queues operations for the next [`Self::drive`], on a client that is open.
    pub(crate) fn start(&mut self, now: Now, job: u64, login: u64, operations: Vec<Operation>) -> Batch {
        let batch = Batch(self.next_call);
        self.batches.insert(batch, Running { job, results: vec![None; operations.len()], missing: operations.len() });
        self.next_call += operations.len().max(1) as u64;
        if let Some(client) = self.by_login.get_mut(&login) {
            client.used = now.mono;
            client.link.call_all((batch.0..).map(CallId).zip(operations).collect());
        }
        batch
    }

    /// Returns the results in the order of the operations, once all have arrived.
    pub(crate) fn results(&self, batch: Batch) -> Option<Results> {
        let running = self.batches.get(&batch)?;
        (running.missing == 0).then(|| running.results.iter().flatten().cloned().collect())
    }

    pub(crate) fn forget(&mut self, batch: Batch) {
        self.batches.remove(&batch);
    }

    pub(crate) fn forget_job(&mut self, job: u64) {
        self.batches.retain(|_, running| running.job != job);
    }

    /// Returns false if the link with this number is not one of these clients.
    pub(crate) fn on_net(&mut self, now: Now, number: u64, event: &Input, out: &mut Vec<Effect>) -> bool {
        let Some((login, client)) = self.by_login.iter_mut().find(|(_, it)| it.number == number) else { return false };
        client.link.on_net(now, event, &mut |effect| out.push(Effect::Net(*login, effect)));
        true
    }

    /// Starts the queued calls, runs the timers, and adds the jobs whose batches are complete to `ready`.
    pub(crate) fn drive(&mut self, now: Now, ready: &mut BTreeSet<u64>, out: &mut Vec<Effect>) {
        self.by_login.retain(|login, Client { link, used, .. }| {
            let mut net = |effect| out.push(Effect::Net(*login, effect));
            link.flush(now, &mut net);
            for (CallId(call), result) in link.take_completed() {
                let Some((first, running)) = self.batches.range_mut(..=Batch(call)).next_back() else { continue };
                let Some(slot) = running.results.get_mut((call - first.0) as usize) else { continue };
                *slot = Some(result);
                running.missing -= 1;
                ready.extend((running.missing == 0).then_some(running.job));
                *used = now.mono;
            }
            let is_used = now.mono < *used + IDLE_MAX;
            if !is_used {
                link.close(&mut net);
            }
            is_used
        });
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.by_login.values().filter_map(|client| client.link.deadline()).min()
    }
}
