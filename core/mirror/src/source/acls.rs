//! Copies the ACLs that name a mirrored topic, and removes the copies of those that the source has revoked.
//!
//! No copy gives a principal a right that it lacks on the source topic. The right to write is not copied, and each
//! ALLOW comes with the DENYs that limit it, whatever their patterns. The target's other ACLs are never changed.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use tidelog_client::{Acl, AclFilter, Operation, Outcome, SecurityOperation};
use tidelog_connect::SourceOffsets;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::security::{AclHost, AclOperation, AclPermission, PatternType, ResourceType};

use super::copied_acls::{self, CopiedAcls, Copies};
use crate::clients::{Cluster, Error, Response, Round, clusters, has_code};
use crate::config::{Config, Role};
use crate::context::{Context, Subject, Timer};

const ACLS_PER_REQUEST: usize = 100;
const ALL_USERS: &str = "User:*";

/// A step of a sync. It starts only after the previous one has succeeded.
enum Step {
    ReadSource,
    ListTopics,
    ReadTarget,
    Plan,
    Create(Vec<Acl>),
    Delete(Vec<Acl>),
    Store(CopiedAcls),
    /// Waits until the runtime has committed this many records.
    AwaitCommit(u64),
}

/// What the current sync has read.
#[derive(Default)]
struct Survey {
    /// The source's ACLs of single topics, by topic.
    named: BTreeMap<String, Vec<Acl>>,
    /// The source's DENYs for prefixes and for `*`.
    broad_denials: Vec<Acl>,
    /// The topics in `named` that exist and are mirrored.
    mirrored: BTreeSet<String>,
    target: BTreeSet<Acl>,
}

pub(super) struct AclSync {
    timer: Timer,
    round: Round,
    steps: VecDeque<Step>,
    survey: Survey,
    copied: CopiedAcls,
}

impl AclSync {
    pub(super) fn new(offsets: &SourceOffsets, cx: &Context) -> Self {
        Self {
            timer: Timer::new(cx.config.sync_acls.filter(|_| cx.task.index == 0)),
            round: Round::default(),
            steps: VecDeque::new(),
            survey: Survey::default(),
            copied: copied_acls::read(offsets, &cx.config.naming.source),
        }
    }

    pub(super) fn drive(&mut self, cx: &mut Context) {
        while let Some(responses) = self.round.drive(&mut cx.clients) {
            if let Err(Error { why, .. }) =
                responses.into_iter().try_for_each(|response| self.on_response(response, cx))
            {
                self.steps.clear();
                cx.report(Subject::Acls, &[format!("{why}; correct that, or set sync.topic.acls.enabled=false")]);
            }
            let must_wait = match self.steps.front() {
                None => true,
                Some(Step::Store(_)) => cx.outbox.credit() == 0,
                Some(Step::AwaitCommit(count)) => cx.outbox.committed() < *count,
                Some(_) => false,
            };
            if must_wait {
                // A new sync replaces one that waits for the runtime, so that stuck records delay no revocation.
                if !self.timer.fires(cx) {
                    return;
                }
                self.survey = Survey::default();
                self.steps = [Step::ReadSource, Step::ListTopics, Step::ReadTarget, Step::Plan].into();
            }
            let step = self.steps.pop_front().expect("a sync is in progress");
            self.start(step, cx);
            if self.steps.is_empty() {
                cx.report(Subject::Acls, &[]);
            }
        }
    }

    fn start(&mut self, step: Step, cx: &mut Context) {
        let mut request = |role, action, operation: SecurityOperation| {
            self.round.add(role, action, Operation::Security(operation.into()));
        };
        let mut of_topics = AclFilter::default();
        of_topics.resource_type = ResourceType::Topic;
        match step {
            Step::ReadSource => request(Role::SourceAdmin, "read ACLs", SecurityOperation::DescribeAcls(of_topics)),
            Step::ListTopics if self.survey.named.is_empty() => {}
            Step::ListTopics => self.round = Round::describe(&[Role::SourceAdmin], None),
            // The target needs no authorizer unless there is something to copy.
            Step::ReadTarget if self.survey.mirrored.is_empty() && self.copied.values().all(Copies::is_empty) => {}
            Step::ReadTarget => request(Role::TargetAdmin, "read ACLs", SecurityOperation::DescribeAcls(of_topics)),
            Step::Plan => self.steps = std::mem::take(&mut self.survey).plan(&self.copied, &cx.config),
            Step::Create(acls) => {
                for acls in acls.chunks(ACLS_PER_REQUEST) {
                    request(Role::TargetAdmin, "create ACLs", SecurityOperation::CreateAcls(acls.to_vec()));
                }
            }
            Step::Delete(acls) => {
                for acls in acls.chunks(ACLS_PER_REQUEST) {
                    let filters = acls.iter().cloned().map(AclFilter::from).collect();
                    request(Role::TargetAdmin, "delete revoked ACLs", SecurityOperation::DeleteAcls(filters));
                }
            }
            Step::Store(copied) => self.store(copied, cx),
            Step::AwaitCommit(_) => {}
        }
    }

    fn store(&mut self, copied: CopiedAcls, cx: &mut Context) {
        let changed =
            copied.iter().filter(|(topic, copies)| self.copied.get(*topic).unwrap_or(&Copies::new()) != *copies);
        let records = changed.map(|(topic, copies)| copied_acls::record(&cx.config.naming.source, topic, copies));
        let records = Vec::from_iter(records);
        cx.send(records);
        // An earlier sync may have sent the same state, and given up waiting.
        if copied.values().flatten().any(|(_, is_created)| !is_created) {
            self.steps.push_front(Step::AwaitCommit(cx.outbox.sent()));
        }
        self.copied = copied;
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<(), Error> {
        let Response { role, label, .. } = &response;
        match (&response.result, self.steps.front()) {
            (Ok(Outcome::Acls { acls }), Some(Step::ListTopics)) => self.survey.add_source_acls(acls),
            (Ok(Outcome::Acls { acls }), Some(Step::Plan)) => self.survey.target.extend(acls.iter().cloned()),
            (_, Some(Step::ReadTarget)) => {
                let [source]: [Cluster; 1] = clusters(vec![response], &cx.clients)?;
                let is_mirrored =
                    |name: &&String| source.topics.contains_key(*name) && cx.config.mirrors(name, &source.topics);
                self.survey.mirrored = self.survey.named.keys().filter(is_mirrored).cloned().collect();
            }
            (Ok(_), _) => {}
            // A source without an authorizer has revoked nothing.
            (Err(failure), _) if *role == Role::SourceAdmin && has_code(failure, &[ErrorCode::SecurityDisabled]) => {
                self.steps.clear();
                cx.report(Subject::Acls, &[]);
            }
            (Err(failure), _) => return Err(cx.clients.error(*role, label, failure)),
        }
        Ok(())
    }
}

impl Survey {
    fn add_source_acls(&mut self, acls: &[Acl]) {
        // An ACL for a host name applies to no client, and the target would refuse it.
        for acl in acls.iter().filter(|acl| acl.host.parse::<AclHost>().is_ok()) {
            if acl.pattern_type == PatternType::Literal && acl.resource_name != "*" {
                self.named.entry(acl.resource_name.clone()).or_default().push(acl.clone());
            } else if acl.permission == AclPermission::Deny {
                self.broad_denials.push(acl.clone());
            }
        }
    }

    /// Returns the ACLs that the copy of a topic may have. All are for that one topic, because a pattern would also
    /// cover the target's own topics.
    fn wanted(&self, topic: &str, config: &Config) -> BTreeSet<Acl> {
        let mut acls = Vec::new();
        for mut acl in self.named.get(topic).into_iter().flatten().cloned() {
            match (acl.permission, acl.operation) {
                (AclPermission::Allow, AclOperation::Write) => continue,
                (AclPermission::Allow, AclOperation::All) => acl.operation = AclOperation::Read,
                _ => {}
            }
            acls.push(acl);
        }
        let covers = |deny: &&Acl| match deny.pattern_type {
            PatternType::Prefixed => topic.starts_with(&deny.resource_name),
            _ => true,
        };
        let denials = self.broad_denials.iter().filter(covers).filter(|deny| acls.iter().any(|acl| limits(deny, acl)));
        let name = config.naming.target_topic(topic);
        let copy = |acl: &Acl| {
            let resource = (ResourceType::Topic, name.as_str(), PatternType::Literal);
            Acl::new(resource, (&acl.principal, &acl.host), (acl.operation, acl.permission))
        };
        acls.iter().chain(denials).map(copy).collect()
    }

    /// Returns the steps that update the target. After none of them does a principal have more rights than both before
    /// and after the sync.
    fn plan(&self, copied: &CopiedAcls, config: &Config) -> VecDeque<Step> {
        let (mut missing, mut revoked) = (Vec::new(), Vec::new());
        let (mut during, mut after) = (copied.clone(), CopiedAcls::new());
        // A topic that is no longer mirrored gets no new rights, but its revocations still count.
        for topic in BTreeSet::from_iter(self.mirrored.iter().chain(copied.keys())) {
            let wanted = self.wanted(topic, config);
            let copies = during.entry(topic.clone()).or_default();
            revoked.extend(copies.keys().filter(|acl| !wanted.contains(acl)).cloned());
            for acl in &wanted {
                let is_new = match acl.permission {
                    // An ALLOW is created once. If it is gone, an administrator or a reverse mirror has revoked it.
                    AclPermission::Allow => self.mirrored.contains(topic) && copies.get(acl) != Some(&true),
                    // A DENY that the target has by itself must outlast the source's.
                    _ => !self.target.contains(acl),
                };
                if is_new {
                    copies.insert(acl.clone(), false);
                    missing.extend((!self.has(acl)).then(|| acl.clone()));
                }
            }
            let kept = copies.keys().filter(|acl| wanted.contains(acl));
            after.insert(topic.clone(), kept.map(|acl| (acl.clone(), true)).collect());
        }
        let (allows, denials): (Vec<_>, _) = missing.into_iter().partition(is_allow);
        let (revoked_allows, revoked_denials): (Vec<_>, _) = revoked.into_iter().partition(is_allow);
        VecDeque::from([
            Step::Delete(revoked_allows),
            Step::Create(denials),
            // An ALLOW that a crash left unrecorded would never be removed.
            Step::Store(during),
            Step::Create(allows),
            Step::Delete(revoked_denials),
            Step::Store(after),
        ])
    }

    /// Returns whether the target has an ACL. A copy that came back beside its original, ALLOW ALL, would outlast that.
    fn has(&self, acl: &Acl) -> bool {
        let mut all = acl.clone();
        all.operation = AclOperation::All;
        self.target.contains(acl) || (is_allow(acl) && self.target.contains(&all))
    }
}

fn is_allow(acl: &Acl) -> bool {
    acl.permission == AclPermission::Allow
}

/// Returns whether `deny` may take away a part of what `acl` allows on the same topic. Other DENYs are left out,
/// because one such as that of Write for all users would stop the mirror itself.
fn limits(deny: &Acl, acl: &Acl) -> bool {
    // Most operations imply one of the two that describe.
    let operations = [acl.operation, AclOperation::All, AclOperation::Describe, AclOperation::DescribeConfigs];
    is_allow(acl)
        && operations.contains(&deny.operation)
        && (deny.principal == acl.principal || deny.principal == ALL_USERS || acl.principal == ALL_USERS)
}
