//! Checks the locks, delivery counts and acknowledgements of share groups, and finally that the group of the share group
//! workload has skipped no record, and has written the right dead letters.

use tidelog_broker::broker::Broker;
use tidelog_broker::event::Event;
use tidelog_properties::{DeadLetterLogs, DetailedViolation, ShareGroups};
use tidelog_protocol::id::{ConnId, Index, RaftGroupId};
use tidelog_protocol::kafka::{ApiKey, ResponseBody};

use super::fastest_clock::FastestClock;
use super::findings::Findings;
use super::hooks::{Context, Emitted, Oracle, Received, Responded, Run};
use crate::machine::host::Host;
use crate::scenario::{Scenario, ShareGroupSpec};
use crate::workload::topic_names::is_compacted;

pub(super) struct ShareGroupsOracle {
    spec: Option<ShareGroupSpec>,
    checker: ShareGroups,
    clock: FastestClock,
    /// Whether a member has sent a heartbeat. Until then the checker needs no events.
    is_active: bool,
    /// An index of the metadata log from which the workload's group has its configs.
    configured_at: Option<Index>,
    /// Whether a broker may have served that group without its configs.
    may_lack_configs: bool,
    /// Whether a broker without them has received a request for records or with acknowledgements.
    has_served_without_configs: bool,
    is_finished: bool,
}

fn applied(broker: &Broker) -> Index {
    broker.inspect().image().map_or(Index(0), |image| image.applied())
}

/// Whether a broker cannot reach the object store, or other reads have filled its cache.
fn remote_reads_wait(now: u64, host: &Host) -> bool {
    let (Some(store), Some(process)) = (host.config.settings.store, &host.process) else { return false };
    now < host.store_cut_until || process.broker.inspect().remote_cache_bytes() > store.cache_bytes
}

impl ShareGroupsOracle {
    fn tick(&mut self, cx: &Context<'_>) {
        self.checker.at(cx.stamp(), self.clock.now());
    }

    fn observe(&mut self, now: u64, host: &Host) {
        let Some(process) = &host.process else { return };
        self.clock.observe(host.config.node, process.clock.read(now).mono);
        let has_configs = self.configured_at.is_some_and(|index| applied(&process.broker) >= index);
        self.may_lack_configs |= !has_configs && process.broker.accepts_clients();
    }

    /// Compares the deliveries with the logs, once the group's start offsets have passed their ends.
    fn check_logs(&mut self, run: &Run<'_>, spec: ShareGroupSpec, broker: &Broker) {
        let Some(logs) = &run.shared.share_group.passed else { return };
        self.is_finished = true;
        let letter_logs = &run.shared.share_group.dead_letters;
        let letters: Vec<_> = letter_logs.iter().flat_map(|log| log.records.iter().cloned()).collect();
        for ((topic, index), log) in logs {
            let partitions = broker.inspect().topic(topic).map(|(_, partitions)| partitions).unwrap_or_default();
            let Some(&partition) = partitions.get(*index as usize) else { continue };
            let from_earliest = !spec.from_latest && !self.may_lack_configs;
            self.checker.finished(ShareGroupSpec::GROUP, partition, &log.offsets, from_earliest);
            if let Some(dead_letters) = run.scenario.dead_letters() {
                let logs = DeadLetterLogs {
                    source: (topic, *index),
                    records: &log.records,
                    lasting: &log.offsets,
                    from_earliest,
                    letters: &letters,
                    is_complete: !self.has_served_without_configs && letter_logs.iter().all(|it| it.range.start == 0),
                    partitions: letter_logs.len() as i32,
                    copies: dead_letters.copies,
                };
                self.checker.check_dead_letters(ShareGroupSpec::GROUP, partition, logs);
            }
            // Compaction may have removed a committed record since its delivery.
            if spec.read_committed && !self.may_lack_configs && !is_compacted(topic) {
                self.checker.check_isolation(ShareGroupSpec::GROUP, partition, log.range.clone(), &log.offsets);
            }
        }
    }
}

impl Oracle for ShareGroupsOracle {
    fn rules() -> &'static str {
        // The checker also reports `aborted-read`, which is a rule of `transactions`.
        "lock-broken foreign-acknowledgement delivery-count redelivered share-skip share-late \
         dead-letter-lost dead-letter-wrong"
    }

    fn new(scenario: &Scenario) -> Self {
        let spec = scenario.variations.share_group;
        Self {
            spec,
            checker: ShareGroups::new(spec.map(|spec| spec.delivery_limit.into())),
            clock: FastestClock::default(),
            is_active: false,
            configured_at: None,
            may_lack_configs: false,
            has_served_without_configs: false,
            is_finished: false,
        }
    }

    fn on_exit(&mut self, cx: &mut Context<'_>) {
        self.clock.forget(cx.node);
        self.tick(cx);
        self.checker.crashed(cx.node);
    }

    fn on_event(&mut self, cx: &mut Context<'_>, emitted: &Emitted<'_>) {
        if self.is_active {
            self.clock.observe(cx.node, emitted.clocks.mono);
        }
        match *emitted.event {
            Event::Elected { group, .. } if self.is_active => {
                self.tick(cx);
                self.checker.elected(group);
            }
            Event::Applied { group, log_start, .. } if self.spec.is_some() && group != RaftGroupId::CONTROLLER => {
                self.checker.log_starts_at(group, log_start.0);
            }
            _ => {}
        }
    }

    fn on_timer(&mut self, cx: &mut Context<'_>, host: &Host) {
        if self.is_active {
            self.observe(cx.now, host);
            if remote_reads_wait(cx.now, host) {
                self.tick(cx);
                self.checker.postpone_progress();
            }
        }
    }

    fn on_request(&mut self, cx: &mut Context<'_>, received: &Received<'_>) {
        self.is_active |= received.request.header.api_key == ApiKey::ShareGroupHeartbeat;
        if self.is_active && !received.is_model_check() && !received.may_lose_state() {
            self.has_served_without_configs |=
                matches!(received.request.header.api_key, ApiKey::ShareFetch | ApiKey::ShareAcknowledge)
                    && self.configured_at.is_none_or(|index| applied(received.broker) < index);
            self.tick(cx);
            self.checker.requested((cx.node, received.conn, received.id), &received.request.body, received.raft_groups);
        }
    }

    fn on_response(&mut self, cx: &mut Context<'_>, sent: &Responded<'_>) {
        if let ResponseBody::IncrementalAlterConfigs(response) = &sent.response.body
            && response.responses.iter().any(|it| it.resource_name == ShareGroupSpec::GROUP && it.error_code == 0)
        {
            self.configured_at.get_or_insert(applied(sent.broker));
        }
        if self.is_active {
            sent.hosts.iter().filter(|host| host.config.node == cx.node).for_each(|host| self.observe(cx.now, host));
            self.tick(cx);
            self.checker.responded((cx.node, sent.conn, sent.id), &sent.response.body, sent.raft_groups);
        }
    }

    fn on_close(&mut self, cx: &mut Context<'_>, conn: ConnId) {
        self.tick(cx);
        self.checker.closed(cx.node, conn);
    }

    fn on_progress_check(&mut self, run: &Run<'_>, _: &mut Findings) {
        let brokers = run.hosts.iter().filter_map(|host| Some(&host.process.as_ref()?.broker));
        let (Some(spec), false) = (self.spec, self.is_finished) else { return };
        let Some(broker) = brokers.max_by_key(|broker| applied(broker)) else { return };
        let topics = broker.inspect().image().into_iter().flat_map(|image| image.topics().values());
        for partition in topics.filter(|topic| is_compacted(&topic.name)).flat_map(|topic| &topic.partitions) {
            self.checker.compacted(partition.group);
        }
        self.checker.at(run.now.into(), self.clock.now());
        self.checker.expect_progress();
        self.check_logs(run, spec, broker);
    }

    fn on_finish(&mut self, _: &Run<'_>, findings: &mut Findings) {
        findings.situations.extend(self.checker.situations());
    }

    fn is_clean(&self) -> bool {
        self.checker.is_clean()
    }

    fn violations(&self) -> Vec<DetailedViolation> {
        self.checker.violations()
    }
}
