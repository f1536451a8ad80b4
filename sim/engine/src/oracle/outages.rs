//! Checks the decisions that depend on how long a broker has been away: healing waits for its delay, and a change of
//! voters keeps a majority that runs.

use std::collections::BTreeMap;

use tidelog_broker::commit_point::CommitPoint;
use tidelog_broker::event::Event;
use tidelog_properties::{Details, Fact, Subject};
use tidelog_protocol::id::{Index, NodeId, RaftGroupId, ReplicaId, Term};
use tidelog_protocol::time::{Duration, Instant};

use super::hooks::{Context, Emitted, Oracle};
use crate::machine::host::Host;
use crate::report::invariants::group_name;
use crate::scenario::Scenario;

/// What one running broker knows.
#[derive(Default)]
struct Observer {
    /// Since when its metadata has had each broker fenced, on its own clock and in virtual time.
    fenced: BTreeMap<NodeId, (Instant, u64)>,
    /// Its timers may have stood still until this time, or an old message may have arrived then.
    misled_until: u64,
    /// The time in which it notices that a follower is silent, in microseconds.
    notices_within: u64,
}

#[derive(Default)]
struct Group {
    configured: Index,
    voters: Vec<(NodeId, ReplicaId)>,
    last_appended: (Term, Index),
    /// The entries since the latest configuration that a leader has appended while it had to know that some brokers
    /// were down, each with its time and those brokers.
    appended_without: BTreeMap<Index, (u64, Vec<NodeId>)>,
}

#[derive(Default)]
pub(super) struct OutagesOracle {
    is_enabled: bool,
    /// The shortest heal delay that the operator sets.
    heal_delay: Duration,
    observers: BTreeMap<NodeId, Observer>,
    down_since: BTreeMap<NodeId, u64>,
    groups: BTreeMap<RaftGroupId, Group>,
}

impl OutagesOracle {
    fn follow_fencing(&mut self, cx: &Context<'_>, emitted: &Emitted<'_>) {
        let Some(image) = emitted.broker.inspect().image() else { return };
        let fenced = &mut self.observers.entry(cx.node).or_default().fenced;
        fenced.retain(|node, _| image.is_fenced(*node));
        for node in image.brokers().keys().filter(|node| image.is_fenced(**node)) {
            fenced.entry(*node).or_insert((emitted.clocks.mono, cx.now));
        }
    }

    fn check_heal_delay(&mut self, cx: &mut Context<'_>, emitted: &Emitted<'_>) {
        let fenced = &self.observers.entry(cx.node).or_default().fenced;
        // Without a fenced broker, the step has also applied its return.
        let Some((node, &(since, at))) = fenced.iter().min_by_key(|(_, (since, _))| *since) else { return };
        let waited = emitted.clocks.mono.since(since);
        if waited >= self.heal_delay {
            return;
        }
        let action = format!("rebuilds replicas {} ms after broker {node} was fenced", waited.0 / 1_000);
        let details = Details::new(format!("a delay of {} ms", self.heal_delay.0 / 1_000), format!("it {action}"))
            .about([Subject::Broker(*node)])
            .fact(Fact::broker(at, cx.node, format!("learns that broker {node} is fenced")))
            .fact(cx.fact(&action));
        cx.findings.invariant("healed-early", cx.node, format!("Broker {} {action}.", cx.node), details);
    }

    /// Notes the brokers of which the first broker that appends an entry, its leader, must know that they are down.
    fn on_appended(&mut self, cx: &Context<'_>, emitted: &Emitted<'_>, group: RaftGroupId, entry: (Term, Index)) {
        let state = self.groups.entry(group).or_default();
        if entry <= state.last_appended {
            return;
        }
        state.last_appended = entry;
        state.appended_without.remove(&entry.1);
        let observer = self.observers.entry(cx.node).or_default();
        if emitted.after_pause {
            observer.misled_until = cx.now;
        }
        let is_known = |since: u64| since.max(observer.misled_until) + observer.notices_within < cx.now;
        let down: Vec<NodeId> =
            self.down_since.iter().filter(|(_, since)| is_known(**since)).map(|(node, _)| *node).collect();
        if !down.is_empty() && observer.notices_within > 0 {
            state.appended_without.insert(entry.1, (cx.now, down));
        }
    }

    fn on_configured(
        &mut self,
        cx: &mut Context<'_>,
        group: RaftGroupId,
        index: Index,
        voters: &[(NodeId, ReplicaId)],
    ) {
        let state = self.groups.entry(group).or_default();
        if index <= state.configured && !state.voters.is_empty() {
            return;
        }
        state.configured = index;
        let before = std::mem::replace(&mut state.voters, voters.to_vec());
        state.appended_without.retain(|later, _| *later >= index);
        let Some((at, down)) = state.appended_without.remove(&index) else { return };
        let is_running = |node: &NodeId| !down.contains(node);
        let running = voters.iter().map(|(node, _)| *node).filter(is_running).count();
        if before.iter().all(|voter| voters.contains(voter)) || 2 * running > voters.len() {
            return;
        }
        let name = group_name(group);
        let nodes: Vec<u32> = voters.iter().map(|(node, _)| node.0).collect();
        let problem = format!("only {running} of the voters {nodes:?} run");
        let details = Details::new("a voter leaves only if most of the others run", &problem)
            .about([Subject::RaftGroup(group), Subject::Entry(index)])
            .fact(Fact::new(at, format!("The leader of {name} proposes to remove a voter, although {problem}")))
            .fact(cx.fact(format!("makes brokers {nodes:?} the voters of {name}")));
        let message = format!("The leader of {name} removed a voter, although {problem}.");
        cx.findings.invariant("move-lost-majority", cx.node, message, details);
    }

    fn mislead(&mut self, node: NodeId, until: u64) {
        let observer = self.observers.entry(node).or_default();
        observer.misled_until = observer.misled_until.max(until);
    }
}

impl Oracle for OutagesOracle {
    fn rules() -> &'static str {
        "healed-early move-lost-majority"
    }

    fn new(scenario: &Scenario) -> Self {
        let spec = scenario.variations.scaling;
        let heal_delay = Duration::from_millis(spec.map_or(0, |spec| spec.heal_delay_ms));
        Self { is_enabled: spec.is_some(), heal_delay, ..Self::default() }
    }

    fn on_start(&mut self, cx: &mut Context<'_>) {
        self.down_since.remove(&cx.node);
        self.mislead(cx.node, cx.now);
    }

    fn on_exit(&mut self, cx: &mut Context<'_>) {
        self.observers.remove(&cx.node);
        self.down_since.insert(cx.node, cx.now);
    }

    fn on_timer(&mut self, cx: &mut Context<'_>, host: &Host) {
        if self.is_enabled {
            let settings = &host.config.settings;
            self.mislead(cx.node, host.paused_until.max(host.overloaded_until));
            self.observers.entry(cx.node).or_default().notices_within =
                2 * settings.tick.0 * u64::from(settings.election_ticks_max);
        }
    }

    fn on_late_envelope(&mut self, cx: &mut Context<'_>) {
        self.mislead(cx.node, cx.now);
    }

    fn on_event(&mut self, cx: &mut Context<'_>, emitted: &Emitted<'_>) {
        if !self.is_enabled {
            return;
        }
        match emitted.event {
            Event::Started
            | Event::Applied { group: RaftGroupId::CONTROLLER, .. }
            | Event::Installed { group: RaftGroupId::CONTROLLER, .. } => self.follow_fencing(cx, emitted),
            Event::Committing(CommitPoint::Rebuild) => self.check_heal_delay(cx, emitted),
            &Event::Appended { group, index, term, .. } => self.on_appended(cx, emitted, group, (term, index)),
            Event::Configured { group, index, voters, .. } if !voters.is_empty() => {
                self.on_configured(cx, *group, *index, voters)
            }
            _ => {}
        }
    }
}
