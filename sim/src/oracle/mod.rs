//! What is judged while the world runs: the white-box checkers, and what a host alone can see.

mod deadlines;
pub(crate) mod disk_usage;
pub(crate) mod durability;
mod readiness;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use tidelog_core::broker::{Audit, GroupAudit, GroupStatus};
use tidelog_core::event::{AppliedBatch, BatchOutcome, Event, Missed};
use tidelog_core::id::{
    ConnId, FileId, Index, NodeId, Offset, OpId, ProducerId, RaftGroupId, RequestId, Term, TopicId,
};
use tidelog_core::kafka::batch::{Check, views};
use tidelog_core::kafka::messages::FetchResponse;
use tidelog_core::kafka::{ErrorCode, Records, Request, Response};
use tidelog_properties::Violation;
use tidelog_properties::fields::{Fields, Groups};
use tidelog_properties::gaps::{Gaps, Stands};
use tidelog_properties::groups::ConsumerGroups;
use tidelog_properties::producers::{Offer, Producers};
use tidelog_properties::responses::Responses;
use tidelog_properties::sequences::{Sent, Sequences};
use tidelog_properties::timestamps::Timestamps;
use tidelog_properties::whitebox::Whitebox;

use crate::oracle::durability::Writes;
use crate::report::finding::Finding;
use crate::report::invariants;
use crate::report::verdict::Verdict;
use crate::scenario::Scenario;
use crate::scenario::ablation::Without;
use crate::workload::shared_state::MODEL_CHECK_CLIENT_ID;

/// The oracles of a run.
#[derive(Debug)]
pub(crate) struct Oracle {
    findings: Vec<(Verdict, Finding)>,
    leaders: BTreeMap<RaftGroupId, NodeId>,
    whitebox: Whitebox,
    responses: Responses,
    sequences: Sequences,
    producers: Producers,
    gaps: Gaps,
    timestamps: Timestamps,
    writes: Writes,
    /// Produces with acks=all that are not answered.
    acks_all: BTreeSet<(NodeId, ConnId, RequestId)>,
    /// Requests for producer ids that are not answered, and the id that each had.
    ids_wanted: BTreeMap<(NodeId, ConnId, RequestId), i64>,
    due: deadlines::Deadlines,
    ready: readiness::Readiness,
    fields: Fields,
    groups: ConsumerGroups,
    /// Promises that are not held to, for once.
    without: Without,
}

/// Requests that are owed an answer.
pub(crate) type Owed = Vec<(NodeId, ConnId, RequestId)>;

impl Oracle {
    /// Oracles of the brokers of a scenario.
    pub(crate) fn new(scenario: &Scenario, without: Without) -> Self {
        let (producers_max, silence_ms) = (scenario.sizes.producers, scenario.sizes.producer_silence / 1_000);
        let groups = ConsumerGroups::new();
        Self {
            findings: Vec::new(),
            leaders: BTreeMap::new(),
            whitebox: Whitebox::new(),
            responses: Responses::new(),
            sequences: Sequences::new(),
            producers: Producers::new(producers_max as usize, silence_ms),
            gaps: Gaps::new(),
            timestamps: Timestamps::new(),
            acks_all: BTreeSet::new(),
            ids_wanted: BTreeMap::new(),
            writes: Writes::default(),
            due: deadlines::Deadlines::default(),
            ready: readiness::Readiness::default(),
            fields: Fields::new(),
            groups: if scenario.groups.iter().any(|group| group.kept > 0) { groups.expiring() } else { groups },
            without,
        }
    }

    /// Whether something is wrong already.
    pub(crate) fn broken(&self) -> bool {
        let found = !self.findings.is_empty() || !self.is_clean_inside();
        found && (self.without.is_nothing() || self.found().next().is_some())
    }

    /// Whether nothing is left out.
    pub(crate) fn judges_all(&self) -> bool {
        self.without.is_nothing()
    }

    fn is_clean_inside(&self) -> bool {
        let doors = self.responses.is_clean() && self.sequences.is_clean() && self.producers.is_clean();
        self.whitebox.is_clean() && doors && self.fields.is_clean() && self.groups.is_clean()
    }

    /// Whether more is wrong than that something does not come to its end.
    pub(crate) fn is_broken_inside(&self) -> bool {
        let graver = self.findings.iter().any(|(verdict, _)| *verdict != Verdict::Liveness);
        let found = graver || !self.is_clean_inside();
        found && (self.without.is_nothing() || self.found().any(|(verdict, _)| verdict != Verdict::Liveness))
    }

    /// Drops what is not held to.
    pub(crate) fn retain_promised(&self, findings: &mut Vec<(Verdict, Finding)>) {
        findings.retain(|(_, finding)| self.without.judges(&finding.property));
    }

    /// What is wrong, the gravest first.
    pub(crate) fn found(&self) -> impl Iterator<Item = (Verdict, Finding)> {
        let crossed = self.responses.violations().into_iter().chain(self.sequences.violations());
        let crossed = crossed.chain(self.fields.violations()).chain(self.groups.violations());
        let crossed = crossed.chain(self.producers.violations());
        let inside = self
            .whitebox
            .violations()
            .into_iter()
            .chain(crossed)
            .map(|violation| (Verdict::Invariant, Finding::from(violation)));
        inside.chain(self.findings.clone()).filter(|(_, finding)| self.without.judges(&finding.property))
    }

    /// The process of a broker has ended.
    pub(crate) fn died(&mut self, node: NodeId) {
        self.whitebox.crashed(node);
        self.writes.exited(node);
        self.responses.crashed(node);
        self.sequences.crashed(node);
        self.producers.crashed(node);
        self.acks_all.retain(|(of, ..)| *of != node);
        self.ids_wanted.retain(|(of, ..), _| *of != node);
        self.due.exited(node);
        self.fields.crashed(node);
        self.groups.crashed(node);
    }

    /// A broker hears a question, whose answer is held to its word.
    pub(crate) fn questioned(
        &mut self,
        now: u64,
        line: (NodeId, ConnId),
        id: RequestId,
        request: &Request,
        groups: Groups<'_>,
    ) {
        self.groups.at(now);
        // The model judges every field of what the examiner is told.
        if request.header.client_id.as_deref() == Some(MODEL_CHECK_CLIENT_ID) {
            return self.fields.overheard(request);
        }
        self.fields.asked(line.0, line.1, id, request);
        self.groups.asked(line, id, request, groups);
    }

    /// A broker answers it; of leaders that were elected before `known` it must have heard.
    pub(crate) fn told(
        &mut self,
        line: (NodeId, ConnId),
        id: RequestId,
        response: &Response,
        known: u64,
        groups: Groups<'_>,
    ) {
        self.fields.answered(line, id, response, known, groups);
        self.groups.answered(line, id, response, groups);
    }

    /// A client that judges for itself finds a promise broken.
    pub(crate) fn violated(&mut self, violation: Violation) {
        self.findings.push((Verdict::Invariant, Finding::from(violation)));
    }

    /// A broker tells the replicas of a partition in another order than it should.
    pub(crate) fn misplaced(&mut self, node: NodeId, what: &str) {
        let sentence = format!("broker {node} sent a wrong Metadata response: {what}");
        self.findings.push((Verdict::Invariant, Finding::of_broker("wrong-field", node, sentence)));
    }

    /// The process of a broker starts: it is ready when it has what is committed now.
    pub(crate) fn starts(&mut self, now: u64, node: NodeId) {
        self.ready.started(node);
        self.fields.started(now, node);
    }

    /// A broker hears what was said before it started.
    pub(crate) fn misled(&mut self, node: NodeId) {
        self.ready.exempt(node);
    }

    /// A broker says that it is ready.
    pub(crate) fn ready(&mut self, node: NodeId, groups: &[GroupStatus]) {
        if let Some(sentence) = self.ready.check(node, groups) {
            let about = invariants::brokers_in(&sentence.to_lowercase());
            let finding =
                Finding { property: "ready-early".to_owned(), sentence, evidence: Vec::new(), about, around: None };
            self.findings.push((Verdict::Invariant, finding));
        }
    }

    /// The disk of a broker, which does not run, was replaced by an empty one.
    pub(crate) fn wiped(&mut self, node: NodeId) {
        self.whitebox.wiped(node);
    }

    /// A broker is asked.
    pub(crate) fn asked(&mut self, node: NodeId, conn: ConnId, id: RequestId, acks: Option<i16>) {
        // Nothing but a produce without acknowledgement is owed no answer.
        self.responses.request(node, conn, id, acks != Some(0));
        if acks == Some(-1) {
            self.acks_all.insert((node, conn, id));
        }
    }

    /// A broker is asked to take batches, and owes an answer.
    pub(crate) fn sent(&mut self, node: NodeId, conn: ConnId, id: RequestId, batches: Vec<Option<Offer>>) {
        let sent = |batch: &Option<Offer>| {
            let Offer { group, sequence, count } = (*batch)?;
            let (producer, epoch, first) = sequence?;
            Some(Sent { group, producer, epoch, first, count })
        };
        self.sequences.sent(node, conn, id, batches.iter().map(sent).collect());
        self.producers.sent(node, conn, id, batches);
    }

    /// A broker says what became of them: error code and base offset.
    pub(crate) fn taken(&mut self, node: NodeId, conn: ConnId, id: RequestId, answers: &[(i16, i64)]) {
        self.sequences.answered(node, conn, id, answers.iter().map(|(error, _)| *error));
        self.producers.answered(node, conn, id, answers.iter().copied());
    }

    /// A partition has decided about a batch; `place` is its topic, its number, and the id below which producers may continue in
    /// mid-sequence.
    pub(crate) fn judged(
        &mut self,
        group: RaftGroupId,
        index: Index,
        judged: &AppliedBatch,
        place: Option<(TopicId, i32, ProducerId)>,
    ) {
        if let Some((producer, epoch, first)) = judged.sequence {
            let batch = Sent { group, producer, epoch, first, count: judged.count };
            match judged.fate {
                BatchOutcome::Refused(ErrorCode::OutOfOrderSequenceNumber) => self.sequences.out_of_order(batch),
                BatchOutcome::Appended(_)
                | BatchOutcome::Duplicate(_)
                | BatchOutcome::Refused(ErrorCode::DuplicateSequenceNumber) => {
                    self.sequences.taken(batch);
                }
                BatchOutcome::Refused(_) | BatchOutcome::NoBatch => {}
            }
        }
        self.producers.judged(group, index, judged, place);
    }

    /// A broker is asked for a producer id by one that has this, or none (-1).
    pub(crate) fn wants_id(&mut self, node: NodeId, conn: ConnId, id: RequestId, had: i64) {
        self.ids_wanted.insert((node, conn, id), had);
    }

    /// A broker gives a producer id.
    pub(crate) fn gave_id(&mut self, node: NodeId, conn: ConnId, id: RequestId, producer: i64, epoch: i16) {
        let had = self.ids_wanted.remove(&(node, conn, id)).unwrap_or(-1);
        self.producers.given(node, had, producer, epoch);
    }

    /// A broker is asked to take a batch of these values and timestamps, in a topic that lets it take those of this range now.
    pub(crate) fn offered(&mut self, node: NodeId, records: &[(u64, i64)], range: &RangeInclusive<i64>) {
        self.timestamps.offered(node, records, range);
    }

    /// A broker shows what stands in partitions.
    pub(crate) fn shown(&mut self, fetch: &FetchResponse) {
        for topic in fetch.responses.iter().filter(|topic| topic.topic_id != TopicId::ZERO) {
            for partition in &topic.partitions {
                let bytes = partition.records.as_ref().map(Records::to_bytes).unwrap_or_default();
                for view in views(bytes, Check::Header).flatten() {
                    let header = view.header();
                    let id = ProducerId(header.producer_id);
                    let sequence = (id.0 >= 0).then_some((id, header.producer_epoch, header.base_sequence));
                    let stands = Stands { base: header.base_offset, count: header.record_count, sequence };
                    self.gaps.seen(topic.topic_id, partition.partition_index, stands);
                    self.producers.shown(topic.topic_id, partition.partition_index, stands);
                }
            }
        }
    }

    /// A broker gives out only whole batches with a good checksum, whatever its disk holds. Our own clients would just ask again.
    pub(crate) fn served(&mut self, node: u32, fetch: &FetchResponse) {
        let records = fetch.responses.iter().flat_map(|topic| &topic.partitions).filter_map(|it| it.records.as_ref());
        if let Some(damage) = records.flat_map(|it| views(it.to_bytes(), Check::Crc)).find_map(Result::err) {
            let sentence = format!("broker {node} returned a corrupt batch in a Fetch response: {damage}");
            self.findings.push((Verdict::Invariant, Finding::of_broker("damage-served", node, sentence)));
        }
    }

    /// Everything was read: what stands in partitions is judged, and what stands in topics that bound times.
    pub(crate) fn everything_read<'a>(
        &mut self,
        heirs_below: impl Fn(TopicId) -> Option<ProducerId>,
        bounded: impl Iterator<Item = (&'a str, u64)>,
    ) {
        bounded.for_each(|(topic, value)| self.timestamps.read(topic, value));
        let anew = |topic, partition, base| self.producers.began_anew(topic, partition, base);
        let broken = self.gaps.violations(heirs_below, anew).into_iter().chain(self.timestamps.violations());
        let findings = broken.map(|violation| (Verdict::Invariant, Finding::from(violation)));
        self.findings.extend(findings);
    }

    /// Whether this is the answer to a produce with acks=all. Asked once.
    pub(crate) fn acks_all(&mut self, node: NodeId, conn: ConnId, id: RequestId) -> bool {
        self.acks_all.remove(&(node, conn, id))
    }

    /// A broker acknowledges a record as held by so many replicas.
    pub(crate) fn promised(&mut self, now: u64, node: NodeId, group: RaftGroupId, offset: Offset, needed: usize) {
        self.whitebox.promised(now, node, group, offset, needed);
    }

    /// A broker sends something to another.
    pub(crate) fn spoke(&mut self, now: u64, node: NodeId, group: RaftGroupId, term: Term) {
        self.whitebox.spoke(now, node, group, term);
        self.fields.spoke(group, i32::try_from(term.0).unwrap_or(i32::MAX));
    }

    /// A leader asks another replica to campaign at once: from then on there may be no leader.
    pub(crate) fn hands_over(&mut self, group: RaftGroupId, term: Term) {
        self.fields.spoke(group, i32::try_from(term.0 + 1).unwrap_or(i32::MAX));
    }

    /// A broker was looked into.
    pub(crate) fn audited(&mut self, now: u64, node: NodeId, audit: &Audit) {
        self.whitebox.audited(now, node, audit);
    }

    /// A broker had nothing to do for seconds.
    pub(crate) fn rested(&mut self, now: u64, node: NodeId, audit: &Audit, target: u64) {
        self.whitebox.rested(now, node, audit, target);
    }

    /// A broker does not know a file of its disk.
    pub(crate) fn orphaned(&mut self, now: u64, node: NodeId, file: FileId) {
        self.whitebox.orphaned(now, node, file);
    }

    /// What brokers owe answers to now.
    pub(crate) fn owed(&self) -> Owed {
        self.responses.owed()
    }

    /// What was owed then and is owed now is owed for ever, unless it has time left: who joins a group may wait for long.
    pub(crate) fn finish(&mut self, now: u64, mut before: Owed) {
        before.retain(|(node, conn, id)| !self.due.has_time(now, (*node, *conn), *id));
        self.responses.finish_those(&before);
    }

    /// A broker answers.
    pub(crate) fn answered(&mut self, node: NodeId, conn: ConnId, id: RequestId) {
        self.responses.response(node, conn, id);
    }

    /// A broker's connection is gone.
    pub(crate) fn closed(&mut self, node: NodeId, conn: ConnId) {
        self.responses.closed(node, conn);
        self.sequences.closed(node, conn);
        self.fields.closed(node, conn);
        self.groups.closed(node, conn);
        self.producers.closed(node, conn);
        self.due.closed(node, conn);
    }

    /// A record was dealt with by no member of a group.
    pub(crate) fn skipped(&mut self, group: u32, place: &str) {
        let finding = Finding {
            property: "group-skip".to_owned(),
            sentence: format!(
                "consumer group group-{group} committed an offset past the record in {place}, but no member \
                     received that record"
            ),
            evidence: Vec::new(),
            about: vec![place.to_owned()],
            around: None,
        };
        self.findings.push((Verdict::History, finding));
    }

    /// A broker refuses to run although nothing broke its disk.
    pub(crate) fn refused(&mut self, node: u32, why: &str) {
        let sentence = format!("broker {node} halted, although no fault other than crashes was injected: {why}");
        self.findings.push((Verdict::Invariant, Finding::of_broker("restart", node, sentence)));
    }

    /// A broker writes to its journal long after any client asked it to.
    pub(crate) fn restless(&mut self, node: u32) {
        let sentence = format!("broker {node} keeps writing to its journal, although no client request requires it");
        self.findings.push((Verdict::Liveness, Finding::of_broker("journal-restless", node, sentence)));
    }

    /// A partition has many segments that are far from full.
    pub(crate) fn small_segments(&mut self, node: u32, group: &GroupAudit) {
        let finding = Finding {
            property: "segments-small".to_owned(),
            sentence: format!(
                "broker {node} stores Raft group {} in many segments that are far below the segment size",
                group.group
            ),
            evidence: vec![format!("end offset and size in bytes of each segment: {:?}", group.segments)],
            about: vec![format!("broker {node}")],
            around: None,
        };
        self.findings.push((Verdict::Invariant, finding));
    }

    /// A segment was full long before its last batch came.
    pub(crate) fn large_segment(&mut self, node: u32, file: FileId, bytes: u64, limit: u64) {
        let sentence = format!(
            "broker {node} did not roll {file} at the segment size of {limit} bytes: it has {bytes} bytes \
                 before its last batch"
        );
        self.findings.push((Verdict::Invariant, Finding::of_broker("segments-large", node, sentence)));
    }

    /// A broker has another list of voters than the others, and that is not heeded.
    pub(crate) fn list_ignored(&mut self, node: u32, what: &str) {
        let sentence =
            format!("broker {node} was started with a different voter list than the other brokers, but {what}");
        self.findings.push((Verdict::Invariant, Finding::of_broker("list-ignored", node, sentence)));
    }

    /// A broker finds files damaged although no fault harmed its disk.
    pub(crate) fn harmed(&mut self, node: u32) {
        let sentence = format!(
            "broker {node} found corrupt files, although no fault other than crashes was injected: it relied \
                 on data that was not durable, and can repair the files only from another replica"
        );
        self.findings.push((Verdict::Invariant, Finding::of_broker("damage-made", node, sentence)));
    }

    /// A broker has not read its files though it had the time.
    pub(crate) fn unread(&mut self, node: u32) {
        let sentence = format!(
            "broker {node} has not finished a scrub of its files since it started, so corruption would go \
                 unnoticed"
        );
        self.findings.push((Verdict::Liveness, Finding::of_broker("scrub-overdue", node, sentence)));
    }

    /// A cluster was founded on a disk that was gone before its founder asked.
    pub(crate) fn founded_on_nothing(&mut self, founder: u32, member: u32) {
        let finding = Finding {
            property: "founded-on-nothing".to_owned(),
            sentence: format!(
                "broker {founder} bootstrapped a cluster with the vote of a disk of broker {member} that was \
                     replaced before broker {founder} started"
            ),
            evidence: Vec::new(),
            about: vec![format!("broker {founder}"), format!("broker {member}")],
            around: None,
        };
        self.findings.push((Verdict::Invariant, finding));
    }

    /// A broker was told that a file it needs could not be written, and lives.
    pub(crate) fn went_on(&mut self, node: u32, file: FileId) {
        let sentence = format!(
            "broker {node} kept running after a write to {file} failed, although the contents of the file are \
                 now unknown"
        );
        self.findings.push((Verdict::Invariant, Finding::of_broker("went-on", node, sentence)));
    }

    /// The disk of a broker is full until then.
    pub(crate) fn filled(&mut self, now: u64, node: NodeId, until: u64) {
        self.due.disk_full(now, node, until);
    }

    /// A broker is asked; it promises to have asked others within `promise` microseconds.
    pub(crate) fn due(&mut self, now: u64, line: (NodeId, ConnId), id: RequestId, request: &Request, promise: u64) {
        let allowed = deadlines::allowed(request, promise);
        if deadlines::expects_response(request) {
            self.due.received(now, line, id, allowed, deadlines::needs_disk_space(request));
        } else {
            self.due.reserve(now, line, allowed);
        }
    }

    /// A broker answers; until `excused` it was in no state to.
    pub(crate) fn in_time(&mut self, now: u64, line: (NodeId, ConnId), id: RequestId, excused: u64) {
        if let Some(late) = self.due.responded(now, line, id, excused) {
            self.answered_late(&late);
        }
    }

    /// Looks for answers that are late already.
    pub(crate) fn judge_lateness(&mut self, now: u64, excused: impl Fn(NodeId) -> u64) {
        if let Some(late) = self.due.overdue(now, excused) {
            self.answered_late(&late);
        }
    }

    fn answered_late(&mut self, late: &deadlines::Late) {
        let deadlines::Late { node, conn, id, allowed, took } = *late;
        let what = format!(
            "broker {node} had not responded to request {id} on connection {conn} (pending for {} ms)",
            took / 1_000
        );
        self.late("answered-late", &what, allowed, &[node]);
    }

    /// Something took longer than `limit` microseconds, and nothing disturbed it.
    pub(crate) fn late(&mut self, property: &str, what: &str, limit: u64, nodes: &[NodeId]) {
        let finding = Finding {
            property: property.to_owned(),
            sentence: format!("after {} ms, {what}", limit / 1_000),
            evidence: Vec::new(),
            about: nodes.iter().map(|node| format!("broker {node}")).collect(),
            around: None,
        };
        self.findings.push((Verdict::Liveness, finding));
    }

    /// A broker goes on waiting for a leader after it was told that its connections have closed.
    pub(crate) fn awaits_lost(&mut self, node: u32, lost: NodeId, group: RaftGroupId) {
        let sentence = format!(
            "broker {node} still follows broker {lost} as the leader of {} after it was notified that broker \
                 {lost} is down",
            invariants::group_name(group)
        );
        self.findings.push((Verdict::Liveness, Finding::of_broker("lost-leader-awaited", node, sentence)));
    }

    /// A coordinator removes a member that did not leave, perhaps in the first step after a pause: what members said meanwhile is yet to be
    /// read. A static member may be back until its session ends, whatever others wait for.
    pub(crate) fn member_removed(&mut self, node: u32, event: &Event, paused: bool) {
        let Event::MemberRemoved { group, member, named, missed } = event else { return };
        let property = match missed {
            _ if paused => "pause-blamed",
            Missed::Join if *named => "static-missed",
            Missed::Join | Missed::Session | Missed::Assignment => return,
        };
        let when = if paused { " in its first step after a pause" } else { "" };
        let sentence = format!("broker {node} removed member {member} from consumer group {group}{when}: {missed}");
        self.findings.push((Verdict::Invariant, Finding::of_broker(property, node, sentence)));
    }

    /// The topic that consumer groups need has fewer replicas than there are brokers for it.
    pub(crate) fn thin(&mut self, partition: RaftGroupId, replicas: usize) {
        let finding = Finding {
            property: "offsets-thin".to_owned(),
            sentence: format!(
                "{} stores committed offsets but has only {replicas} replicas",
                invariants::group_name(partition)
            ),
            evidence: Vec::new(),
            about: Vec::new(),
            around: None,
        };
        self.findings.push((Verdict::Invariant, finding));
    }

    /// A broker takes more of its disk than what stands there needs.
    pub(crate) fn wasteful(&mut self, node: u32, what: &str) {
        let sentence = format!("broker {node} uses more disk space than it needs: {what}");
        self.findings.push((Verdict::Invariant, Finding::of_broker("space-kept", node, sentence)));
    }

    /// After everything was healed, something does not come to its end.
    pub(crate) fn stuck(&mut self, what: &str, seconds: u64) {
        let finding = Finding {
            property: "stuck".to_owned(),
            sentence: format!("{seconds} s after all faults ended, {what}"),
            evidence: Vec::new(),
            about: Vec::new(),
            around: None,
        };
        self.findings.push((Verdict::Liveness, finding));
    }

    /// A broker was started on a full disk, and does not do what needs no room.
    pub(crate) fn waits_for_room(&mut self, node: u32, what: &str, millis: u64) {
        let finding = Finding {
            property: "full-start".to_owned(),
            sentence: format!(
                "broker {node} was restarted on a full disk, and after {millis} ms {what}: clients cannot \
                     read from it, or delete a topic to free space"
            ),
            evidence: Vec::new(),
            about: vec![format!("broker {node} ")],
            around: None,
        };
        self.findings.push((Verdict::Liveness, finding));
    }

    /// Whether a group ever had a leader.
    pub(crate) fn led_before(&self, group: RaftGroupId) -> bool {
        self.leaders.contains_key(&group)
    }

    /// Every group that ever had a leader, ascending.
    pub(crate) fn groups(&self) -> Vec<RaftGroupId> {
        self.leaders.keys().copied().collect()
    }

    /// The broker that was elected last.
    pub(crate) fn leader(&self, group: RaftGroupId) -> Option<NodeId> {
        self.leaders.get(&group).copied()
    }

    /// A broker writes to its journal.
    pub(crate) fn journal_write(&mut self, node: NodeId, op: OpId) {
        self.writes.issued(node, op);
    }

    /// An operation of a broker's disk has succeeded.
    pub(crate) fn disk_done(&mut self, node: NodeId, op: OpId) {
        self.writes.done(node, op);
    }

    /// A broker says what happened inside it.
    pub(crate) fn event(&mut self, now: u64, node: NodeId, event: &Event) {
        if let Event::Elected { group, term } = event {
            self.leaders.insert(*group, node);
            self.fields.elected(now, *group, node, i32::try_from(term.0).unwrap_or(i32::MAX));
            self.ready.elected(*group, *term);
        }
        if let Event::Appended { group: RaftGroupId::CONTROLLER, index, .. }
        | Event::Installed { group: RaftGroupId::CONTROLLER, index, .. }
        // It may have lost power before it could say so.
        | Event::Recovered { group: RaftGroupId::CONTROLLER, last: index, .. } = event
        {
            self.fields.held(node, *index);
        }
        if let Event::Applied { group, index, term, next_offset, log_start, .. } = event {
            self.ready.applied(*group, *index);
            let epoch = i32::try_from(term.0).unwrap_or(i32::MAX);
            self.fields.applied(*group, epoch, next_offset.0, log_start.0);
        }
        if let Some(sentence) = self.writes.event(node, event) {
            let about = invariants::brokers_in(&sentence);
            let finding =
                Finding { property: "durable-early".to_owned(), sentence, evidence: Vec::new(), about, around: None };
            self.findings.push((Verdict::Invariant, finding));
        }
        self.whitebox.observe(now, node, event);
    }
}
