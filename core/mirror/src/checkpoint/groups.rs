//! Reads the offsets of the source's groups, emits checkpoints, and commits the translated offsets in the target.
//!
//! An offset that cannot be translated is not committed (KAFKA-12635), and a group is never moved back. The target's
//! coordinator rejects the commit if the group has members, so no separate check can race with a consumer that joins.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_client::{GroupOffset, Operation, Outcome};
use tidelog_connect::SourceOffsets;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::mutants::Mutant;

use super::emitter::{Emitter, Translation};
use super::store::SyncStore;
use crate::clients::{Cluster, Error, Response, Round, clusters, has_code};
use crate::config::{Config, Role};
use crate::context::{Context, Subject, Timer};
use crate::formats::TopicIds;

/// The errors of a commit for a group that has members.
const GROUP_IS_ACTIVE: [ErrorCode; 3] =
    [ErrorCode::UnknownMemberId, ErrorCode::IllegalGeneration, ErrorCode::RebalanceInProgress];

enum Phase {
    Idle,
    Describing,
    ListingGroups,
    ReadingSource,
    ReadingTarget,
    Committing,
}

pub(super) struct GroupSync {
    timer: Timer,
    refresh: Timer,
    phase: Phase,
    round: Round,
    emitter: Emitter,
    groups: BTreeSet<String>,
    /// The selected source topics that have a target topic.
    topics: BTreeMap<String, TopicIds>,
    /// The offsets that this pass may commit, by group.
    translated: BTreeMap<String, Vec<GroupOffset>>,
    problems: Vec<String>,
}

impl GroupSync {
    pub(super) fn new(offsets: &SourceOffsets, config: &Config) -> Self {
        Self {
            timer: Timer::new(config.emit_checkpoints.into_iter().chain(config.sync_group_offsets).min()),
            refresh: Timer::at_least_once(config.refresh_groups),
            phase: Phase::Idle,
            round: Round::default(),
            emitter: Emitter::new(config.naming.checkpoints_topic(), offsets),
            groups: BTreeSet::new(),
            topics: BTreeMap::new(),
            translated: BTreeMap::new(),
            problems: Vec::new(),
        }
    }

    pub(super) fn drive(&mut self, store: &SyncStore, cx: &mut Context) -> Result<(), Error> {
        while let Some(responses) = self.round.drive(&mut cx.clients) {
            self.phase = match self.phase {
                Phase::Idle if !self.timer.fires(cx) => break,
                Phase::Idle => {
                    self.round = Round::describe(&[Role::SourceAdmin, Role::TargetAdmin], None);
                    Phase::Describing
                }
                Phase::Describing => self.on_described(clusters(responses, &cx.clients)?, cx),
                Phase::ListingGroups => self.on_listed(responses, cx),
                Phase::ReadingSource => self.on_source_offsets(responses, store, cx),
                Phase::ReadingTarget => self.on_target_offsets(responses, cx),
                Phase::Committing => self.on_committed(responses, cx),
            };
        }
        Ok(())
    }

    fn on_described(&mut self, [source, target]: [Cluster; 2], cx: &mut Context) -> Phase {
        let selected = source.topics.into_values().filter(|topic| cx.config.topics.accepts(&topic.name));
        let pairs = selected.filter_map(|topic| {
            let copy = target.topics.get(&cx.config.naming.target_topic(&topic.name))?;
            Some((topic.name, [topic.id, copy.id]))
        });
        self.topics = pairs.collect();
        if self.refresh.fires(cx) {
            for broker in source.brokers {
                self.round.add(Role::SourceAdmin, "", Operation::ListGroups { broker });
            }
        }
        Phase::ListingGroups
    }

    fn on_listed(&mut self, responses: Vec<Response>, cx: &Context) -> Phase {
        // After a partial listing, the groups of the missing broker are kept.
        if !responses.is_empty() && responses.iter().all(|response| response.result.is_ok()) {
            self.groups.clear();
        }
        for Response { role, result, .. } in responses {
            match result {
                Ok(Outcome::Groups { groups }) => {
                    let consumers =
                        groups.into_iter().filter(|(_, kind, _)| !["connect", "share"].contains(&&kind[..]));
                    let names = consumers.map(|(name, ..)| name);
                    self.groups.extend(names.filter(|name| cx.owns(name, 0) && cx.config.groups.accepts(name)));
                }
                Ok(_) => {}
                Err(failure) => {
                    self.problems.push(cx.clients.error(role, "list the groups", &failure).why);
                    self.refresh.fire_by(cx.clients.now.mono);
                }
            }
        }
        for group in &self.groups {
            self.round.add(Role::SourceAdmin, group, Operation::ListGroupOffsets { group: group.clone() });
        }
        Phase::ReadingSource
    }

    fn on_source_offsets(&mut self, responses: Vec<Response>, store: &SyncStore, cx: &mut Context) -> Phase {
        for response in responses {
            let Some((group, offsets)) = self.offsets(response, cx) else { continue };
            let all: Vec<_> = offsets.into_iter().filter_map(|offset| self.translate(offset, store, cx)).collect();
            // Without credit, the checkpoints are left to a later pass.
            if cx.config.emit_checkpoints.is_some() && cx.outbox.credit() > 0 {
                cx.send(all.iter().filter_map(|it| self.emitter.checkpoint(&group, it)).collect());
            }
            if cx.config.sync_group_offsets.is_some() && !all.is_empty() {
                self.round.add(Role::TargetAdmin, &group, Operation::ListGroupOffsets { group: group.clone() });
                self.translated.insert(group, all.into_iter().map(|it| it.target).collect());
            }
        }
        Phase::ReadingTarget
    }

    fn translate(&self, mut offset: GroupOffset, store: &SyncStore, cx: &Context) -> Option<Translation> {
        let (source, ids) = (offset.next.0, *self.topics.get(&offset.topic)?);
        offset.next.0 = store.translate(&offset.topic, offset.partition, ids, source)?;
        offset.next.0 += i64::from(cx.planted(Mutant::MirrorTranslatesAhead));
        offset.topic = cx.config.naming.target_topic(&offset.topic);
        Some(Translation { source, target: offset, ids })
    }

    fn on_target_offsets(&mut self, responses: Vec<Response>, cx: &Context) -> Phase {
        for response in responses {
            let mut offsets = self.translated.remove(&response.label).unwrap_or_default();
            let Some((group, current)) = self.offsets(response, cx) else { continue };
            let current: BTreeMap<_, _> = current.iter().map(|it| ((&it.topic, it.partition), it.next)).collect();
            offsets.retain(|it| current.get(&(&it.topic, it.partition)) < Some(&it.next));
            if !offsets.is_empty() {
                self.round.add(
                    Role::TargetAdmin,
                    &group,
                    Operation::AlterGroupOffsets { group: group.clone(), offsets },
                );
            }
        }
        Phase::Committing
    }

    fn on_committed(&mut self, responses: Vec<Response>, cx: &mut Context) -> Phase {
        for Response { role, label, result } in responses {
            if let Some(failure) = result.err().filter(|failure| !has_code(failure, &GROUP_IS_ACTIVE)) {
                self.problems.push(cx.clients.error(role, &format!("commit for group {label:?}"), &failure).why);
            }
        }
        cx.report(Subject::Groups, &std::mem::take(&mut self.problems));
        Phase::Idle
    }

    /// Returns the group and the offsets of a response, or notes why there are none.
    fn offsets(&mut self, response: Response, cx: &Context) -> Option<(String, Vec<GroupOffset>)> {
        match response.result {
            Ok(Outcome::GroupOffsets { offsets }) => Some((response.label, offsets)),
            Err(failure) if !has_code(&failure, &[ErrorCode::GroupIdNotFound]) => {
                let action = format!("read the offsets of group {:?}", response.label);
                self.problems.push(cx.clients.error(response.role, &action, &failure).why);
                None
            }
            _ => Some((response.label, Vec::new())),
        }
    }
}
