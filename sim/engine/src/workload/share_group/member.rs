//! A member of the share group. It accepts, releases, rejects, renews or abandons each record, and sometimes leaves or
//! crashes while it holds records.

use std::collections::BTreeMap;

use tidelog_client::{AcknowledgeType, AcquiredRecord, Config, Failure, Outcome, ShareConfig, ShareConsumerOperation};
use tidelog_protocol::id::{Offset, TopicId};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use super::RETRY_BACKOFF;
use crate::scenario::ShareGroupSpec;
use crate::workload::process::{CallResult, InFlight, Process, Workload};

/// A member polls only while fewer acknowledgement calls than this are pending.
const ACKNOWLEDGING_MAX: usize = 3;

pub(super) fn workload(spec: ShareGroupSpec, topics: Vec<String>, (config, rng): (Config, Rng)) -> Box<Workload> {
    let run = async move |rng: &mut Rng, process: Process| {
        let mut member =
            Member { spec, rng, process, calls: InFlight::new(), held: BTreeMap::new(), wants_to_leave: false };
        member.run(&topics).await;
    };
    Workload::new("share group member", config, rng, run).with_turns(spec.pause)
}

/// One incarnation of the member.
struct Member<'a> {
    spec: ShareGroupSpec,
    rng: &'a mut Rng,
    process: Process,
    /// Each call is tagged with whether the member waits for it. It does not wait for acknowledgements.
    calls: InFlight<bool>,
    /// The records to decide on, each with the time from which that is due.
    held: BTreeMap<(TopicId, i32, Offset), (u64, AcquiredRecord)>,
    wants_to_leave: bool,
}

impl Member<'_> {
    async fn run(&mut self, topics: &[String]) {
        self.process.waits_for("the share group to finish");
        // Whether the latest subscription lacks a topic. After the faults, that is a reason to leave once.
        let mut is_partial = false;
        while !self.process.shared(|shared| shared.share_group.passed.is_some()) {
            if !self.is_admitted() || self.calls.len() >= ACKNOWLEDGING_MAX {
                self.wait(RETRY_BACKOFF).await;
                continue;
            }
            self.wants_to_leave |= is_partial && self.process.is_draining();
            // Members with different subscriptions take another path through the assignor.
            is_partial = topics.len() > 1 && self.happens(300);
            if !self.subscribe(topics.to_vec(), is_partial).await {
                continue;
            }
            while self.is_admitted() && !self.wants_to_leave && !(is_partial && self.process.is_draining()) {
                let pause = if self.calls.len() < ACKNOWLEDGING_MAX { self.poll().await } else { RETRY_BACKOFF };
                self.wait(pause).await;
            }
            let (_, pause) = self.call(ShareConsumerOperation::Unsubscribe).await;
            is_partial &= !self.process.is_draining();
            self.wants_to_leave = false;
            self.held.clear();
            self.wait(pause).await;
        }
        while self.calls.next().await.is_some() {}
    }

    fn is_admitted(&self) -> bool {
        self.process.shared(|shared| {
            let group = &shared.share_group;
            group.passed.is_none() && group.admits_from.is_some_and(|from| from <= self.process.time())
        })
    }

    /// Draws whether the member does something unusual. After the faults, it never does.
    fn happens(&mut self, per_mille: u64) -> bool {
        !self.process.is_draining() && self.rng.per_mille(per_mille)
    }

    /// Returns whether the member has subscribed.
    async fn subscribe(&mut self, mut topics: Vec<String>, is_partial: bool) -> bool {
        if is_partial {
            topics.swap_remove(self.rng.below(topics.len() as u64) as usize);
        }
        let mut config = ShareConfig::new(ShareGroupSpec::GROUP, topics);
        config.acquires_whole_batches = self.rng.per_mille(500);
        let (result, pause) = self.call(ShareConsumerOperation::Subscribe(config)).await;
        self.wait(if result.is_ok() { pause } else { RETRY_BACKOFF }).await;
        result.is_ok()
    }

    /// Acknowledges the records that are due, and acquires more. Returns the pause until the next turn.
    async fn poll(&mut self) -> u64 {
        self.acknowledge_due();
        let max_records = if self.process.is_draining() { 1_000 } else { self.rng.between(1, 40) as usize };
        let max_wait = Duration::from_millis(self.rng.between(10, 300));
        let (result, mut pause) = self.call(ShareConsumerOperation::Poll { max_records, max_wait }).await;
        match result {
            Ok(Outcome::Acquired { records, .. }) => {
                if self.spec.stalls > 0 && !records.is_empty() && self.happens(self.spec.stalls) {
                    pause = self.rng.between(self.spec.lock * 19 / 20, self.spec.lock * 5 / 4);
                }
                self.hold(records);
                pause
            }
            Ok(other) => panic!("unexpected outcome of a poll: {other:?}"),
            Err(failure) => {
                // An error that the client does not retry has ended the membership, unless it came from a partition.
                self.wants_to_leave |= matches!(failure, Failure::Definite { error: ErrorCode::InvalidRequest, .. });
                RETRY_BACKOFF
            }
        }
    }

    /// Returns the result of an operation, and the usual pause after it.
    async fn call(&mut self, operation: ShareConsumerOperation) -> (CallResult, u64) {
        self.calls.push(true, self.process.call(operation.into()));
        loop {
            let (is_awaited, result) = self.calls.next().await.expect("the call is in flight");
            let pause = self.draw_pause();
            if is_awaited {
                return (result, pause);
            }
        }
    }

    async fn wait(&mut self, micros: u64) {
        let mut timer = self.process.wait(micros);
        while self.calls.next_before(&mut timer).await.is_some() {
            self.draw_pause();
        }
    }

    /// The result of an acknowledgement draws a pause too. None follows it, but the saved runs depend on the draw.
    fn draw_pause(&mut self) -> u64 {
        if self.process.is_draining() { 1 } else { self.rng.between(1, self.spec.pause) }
    }

    /// Draws what to do with a record. `None` abandons it.
    fn decide(&mut self) -> Option<AcknowledgeType> {
        let ShareGroupSpec { releases, rejects, renewals, abandons, .. } = self.spec;
        let choices = [
            (releases, Some(AcknowledgeType::Release)),
            (rejects, Some(AcknowledgeType::Reject)),
            (renewals, Some(AcknowledgeType::Renew)),
            (abandons, None),
        ];
        let choice = choices.into_iter().find(|(share, _)| self.happens(*share));
        choice.map_or(Some(AcknowledgeType::Accept), |(_, kind)| kind)
    }

    fn acknowledge_due(&mut self) {
        let mut acknowledgements = Vec::new();
        for (key, (due, record)) in std::mem::take(&mut self.held) {
            if due > self.process.time() {
                self.held.insert(key, (due, record));
                continue;
            }
            let Some(kind) = self.decide() else { continue };
            acknowledgements.push(record.acknowledge(kind));
            if kind == AcknowledgeType::Renew {
                let due = self.draw_slow_decision();
                self.held.insert(key, (due, record));
            }
        }
        if !acknowledgements.is_empty() {
            let linger = Duration::from_millis(if self.rng.per_mille(500) { 50 } else { 0 });
            let operation = ShareConsumerOperation::Acknowledge { acknowledgements, linger };
            self.calls.push(false, self.process.call(operation.into()));
        }
    }

    /// Returns a time at which much of a lock is used up, and sometimes all of it.
    fn draw_slow_decision(&mut self) -> u64 {
        self.process.time() + self.rng.between(self.spec.lock / 3, self.spec.lock * 11 / 10)
    }

    fn hold(&mut self, records: Vec<AcquiredRecord>) {
        self.process.history(|history| history.reads(records.len()));
        self.process.shared(|shared| shared.count_work("share_records_acquired", records.len() as u64));
        if !records.is_empty() {
            self.wants_to_leave |= self.happens(self.spec.leaves);
            if self.happens(self.spec.crashes) {
                self.process.exit_at_next_timer(self.rng.between(1, self.spec.session));
            }
        }
        for acquired in records {
            let due = if self.happens(self.spec.renewals) { self.draw_slow_decision() } else { self.process.time() };
            let key = (acquired.record.topic_id, acquired.record.partition, acquired.record.offset);
            self.held.insert(key, (due, acquired));
        }
    }
}
