//! Checks logins, ACLs and quotas against [`AccessModel`], at the index that each broker has applied.
//!
//! The model learns only the order of the administrator's requests from the brokers, and never reads their ACLs.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_broker::broker::Broker;
use tidelog_broker::controller::command::Origin;
use tidelog_broker::event::{CommandOutcome, Event};
use tidelog_broker::security::Login;
use tidelog_properties::access::{AccessModel, Topics, authorization_errors, has_content_despite_denial};
use tidelog_properties::{Details, Fact};
use tidelog_protocol::id::{ConnId, Index, NodeId, RaftGroupId, RequestId};
use tidelog_protocol::kafka::messages::ProduceResponse;
use tidelog_protocol::kafka::{ApiKey, ErrorCode, Request, RequestBody, Response, ResponseBody, encode_request};
use tidelog_protocol::security::{AclOperation, ResourceType, Secret};
use tidelog_protocol::time::Instant;

use super::forbidden_changes;
use super::hooks::{Access, Context, Emitted, Oracle, RecoveredLog, Responded};
use crate::disturbances::Disturbance;
use crate::machine::host::Process;
use crate::scenario::security::{
    INTRUDER_CLIENT_ID, MIRROR_USER, SALTED_PASSWORDS, SASL_PORT, SECRET_MARKER, SESSION_LIFETIME, TENANT_TOPICS,
};
use crate::scenario::{SECOND, Scenario};
use crate::workload::security::accounts::{Grant, grants};

/// The documented burst and the longest mutes, in microseconds.
const BURST: u64 = SECOND;
const PRODUCE_MUTE_MAX: u64 = 300 * SECOND;
const FETCH_MUTE_MAX: u64 = 25 * SECOND;
const PRODUCE_QUOTA: &str = "producer_byte_rate";
const FETCH_QUOTA: &str = "consumer_byte_rate";

struct Violation {
    rule: &'static str,
    expected: String,
    /// Completes the sentence "Broker 1 ...".
    action: String,
}

fn require(holds: bool, rule: &'static str, expected: &str, action: &dyn Fn() -> String) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err(Violation { rule, expected: expected.to_owned(), action: action() }) }
}

fn forbid(change: Option<String>) -> Result<(), Violation> {
    require(change.is_none(), "unauthorized-change", "no change", &|| change.clone().unwrap_or_default())
}

/// A connection whose client has logged in. Times are on the broker's clock.
#[derive(Default)]
struct Session {
    user: String,
    is_stored: bool,
    expires: Instant,
    muted_until: Instant,
    /// The index that the broker had applied when the mute began.
    muted_at: Index,
    last_writes: Option<LastWrites>,
    /// The partitions whose latest write has timed out. The batches that were pipelined behind it may get that error at
    /// once.
    timed_out: BTreeSet<(String, i32)>,
    /// Whether the latest request was a write with `acks=0`. It has no response, but can hold up the next one.
    ends_with_acks_zero: bool,
    pending: BTreeMap<RequestId, Pending>,
}

struct Pending {
    errors: BTreeSet<ErrorCode>,
    /// For a write, the errors under each change of the ACLs that the broker applied in the step of its arrival.
    errors_in_step: Vec<BTreeSet<ErrorCode>>,
    applied: Index,
    /// No earlier request can hold up the response, so it is sent in the step that builds it.
    is_first: bool,
    /// It asks for the offsets of named topics, which are authorized only when it arrives.
    names_topics: bool,
    /// When a Produce request of a user with a quota arrived.
    throttled_write: Option<Instant>,
}

/// The oracle's state for a broker's current process.
#[derive(Default)]
struct BrokerState {
    /// The last change that any broker had applied when this one started.
    changed_before_start: Index,
    /// The last step that applied controller entries, and the index before it.
    last_applying_step: (u64, Index),
    sessions: BTreeMap<ConnId, Session>,
    /// The writes of the current step, each with the index that was applied before it.
    writes_in_step: Vec<(ConnId, RequestId, Request, Index)>,
    /// For each login with an account's password: its salt, and the index that was applied when the login began.
    logins: BTreeMap<ConnId, (String, Index)>,
    /// For each user, quota and rate: when the bytes so far will have been earned.
    earned_at: BTreeMap<(String, &'static str, u64), u64>,
}

pub(super) struct AccessOracle {
    is_enabled: bool,
    auto_create: bool,
    grants: Vec<Grant>,
    proposed: BTreeMap<Origin, RequestBody>,
    /// The requests that were applied since the last recovery of the controller.
    changes: BTreeMap<Index, RequestBody>,
    /// The state after each change.
    models: BTreeMap<Index, AccessModel>,
    last_change: Option<Fact>,
    brokers: BTreeMap<NodeId, BrokerState>,
    /// The number of records that authorized clients have sent to each topic.
    permitted_records: BTreeMap<String, i64>,
}

fn applied(broker: &Broker) -> Index {
    broker.inspect().image().map_or(Index(0), |image| image.applied())
}

fn topic_names(broker: &Broker) -> Topics {
    let Some(image) = broker.inspect().image() else { return Topics::new() };
    image.topics().values().map(|topic| (topic.id, topic.name.clone())).collect()
}

/// The states that a broker has had from index `from` to index `to`.
fn states(models: &BTreeMap<Index, AccessModel>, from: Index, to: Index) -> Vec<&AccessModel> {
    let first = models.range(..=from.min(to)).next_back().map_or(Index(0), |(index, _)| *index);
    models.range(first..=to).map(|(_, model)| model).collect()
}

/// Returns the ports of the brokers that a response names.
fn ports(response: &ResponseBody) -> Vec<i32> {
    match response {
        ResponseBody::Metadata(it) => it.brokers.iter().map(|it| it.port).collect(),
        ResponseBody::DescribeCluster(it) => it.brokers.iter().map(|it| it.port).collect(),
        ResponseBody::FindCoordinator(it) => it.coordinators.iter().map(|it| it.port).chain([it.port]).collect(),
        _ => Vec::new(),
    }
}

/// Whether the authorization errors of a response may differ from the `expected` ones.
fn may_differ(
    response: &Response,
    errors: &BTreeSet<ErrorCode>,
    expected: &BTreeSet<ErrorCode>,
    acls_changed: bool,
) -> bool {
    // As in Kafka, an error of the whole group or session replaces those of its topics.
    let is_replaced = |error_code: i16| {
        error_code != 0 && errors.is_empty() && !expected.contains(&ErrorCode::GroupAuthorizationFailed)
    };
    match &response.body {
        // A fetch is checked again after it has waited, and is left empty while its client is far above the quota.
        ResponseBody::Fetch(it) => it.responses.is_empty() || acls_changed,
        // Older versions have no error code. As in Kafka, a denied client gets an empty list.
        ResponseBody::DescribeLogDirs(it) => response.api_version < 3 && it.results.is_empty() && it.error_code != 0,
        ResponseBody::OffsetDelete(it) => is_replaced(it.error_code),
        ResponseBody::ShareFetch(it) => is_replaced(it.error_code),
        ResponseBody::ShareAcknowledge(it) => is_replaced(it.error_code),
        ResponseBody::AlterShareGroupOffsets(it) => is_replaced(it.error_code),
        ResponseBody::DeleteShareGroupOffsets(it) => is_replaced(it.error_code),
        // One topic of a member that the client may not describe denies the whole group.
        ResponseBody::ConsumerGroupDescribe(_) | ResponseBody::ShareGroupDescribe(_) => {
            errors.symmetric_difference(expected).eq([&ErrorCode::TopicAuthorizationFailed])
        }
        _ => false,
    }
}

/// Checks that a ShareFetch response has records only of the topics that the user may read, in any of `models`. Its
/// session also fetches partitions that the request does not name. Returns whether they explain its errors.
fn check_shares(
    broker: &Broker,
    user: &str,
    response: &ResponseBody,
    (errors, expected): (&BTreeSet<ErrorCode>, &BTreeSet<ErrorCode>),
    (models, acls_changed): (&[&AccessModel], bool),
) -> Result<bool, Violation> {
    let (ResponseBody::ShareFetch(fetch), Some(image)) = (response, broker.inspect().image()) else { return Ok(false) };
    let mut is_explained = errors.is_superset(expected) && fetch.error_code == 0;
    for topic in &fetch.responses {
        let Some(name) = image.topics().get(&topic.topic_id).map(|it| &it.name) else { continue };
        let may_read = |model: &&AccessModel| model.allows(user, AclOperation::Read, ResourceType::Topic, name);
        let has_records = topic.partitions.iter().any(|it| !it.records.is_empty() || !it.acquired_records.is_empty());
        require(!has_records || models.iter().any(may_read), "unauthorized-read", "only what the ACLs allow", &|| {
            format!("sends {user} a ShareFetch response that needs Read on Topic {name}")
        })?;
        let is_denied = topic.partitions.iter().any(|it| it.error_code == ErrorCode::TopicAuthorizationFailed.code());
        is_explained &= !is_denied || acls_changed || !models.iter().all(may_read);
    }
    Ok(is_explained)
}

/// Updates [`Session::timed_out`]. Returns whether it has gained a partition.
fn note_timeouts(timed_out: &mut BTreeSet<(String, i32)>, response: &ProduceResponse) -> bool {
    let mut is_new = false;
    for topic in &response.responses {
        for partition in &topic.partition_responses {
            let key = (topic.name.clone(), partition.index);
            match ErrorCode::from_code(partition.error_code) {
                Some(ErrorCode::RequestTimedOut) => is_new |= timed_out.insert(key),
                Some(ErrorCode::None) => _ = timed_out.remove(&key),
                _ => {}
            }
        }
    }
    is_new
}

fn contains_secret(request: &Request) -> bool {
    if !matches!(request.header.api_key, ApiKey::SaslAuthenticate | ApiKey::AlterUserScramCredentials) {
        return false;
    }
    let bytes = encode_request(&request.header, &request.body).concat();
    let mut secrets = SALTED_PASSWORDS.iter().map(Secret::expose).chain([SECRET_MARKER.as_bytes()]);
    secrets.any(|secret| bytes.windows(secret.len()).any(|window| window == secret))
        || matches!(&request.body, RequestBody::SaslAuthenticate(it) if !it.auth_bytes.expose().is_empty())
}

/// The writes that a connection's quota was last charged for, all in one step.
#[derive(Debug)]
struct LastWrites {
    at: Instant,
    rate: u64,
    /// The size of all but the first.
    later_bytes: u64,
}

impl BrokerState {
    fn charge(
        &mut self,
        conn: ConnId,
        (applied, model): (Index, &AccessModel),
        quota: &'static str,
        bytes: u64,
        now: Instant,
    ) {
        let Some(session) = self.sessions.get_mut(&conn) else { return };
        let Some(rate) = model.quota(&session.user, quota) else { return };
        let earned_at = self.earned_at.entry((session.user.clone(), quota, rate)).or_default();
        let mute_max = if quota == PRODUCE_QUOTA { PRODUCE_MUTE_MAX } else { FETCH_MUTE_MAX };
        *earned_at = (now.0.max(*earned_at) + bytes * SECOND / rate).min(now.0 + mute_max);
        if quota == PRODUCE_QUOTA {
            match &mut session.last_writes {
                Some(writes) if writes.at == now => writes.later_bytes += bytes,
                writes => *writes = Some(LastWrites { at: now, rate, later_bytes: 0 }),
            }
        }
        if session.muted_until <= now {
            session.muted_at = applied;
        }
        session.muted_until = session.muted_until.max(Instant(earned_at.saturating_sub(BURST)));
    }

    /// Takes back the charges for the writes that a closed connection may have had queued behind a failed one. The
    /// broker drops those without reading them.
    fn refund(&mut self, conn: ConnId) {
        let Some(session) = self.sessions.get_mut(&conn) else { return };
        let Some(LastWrites { rate, later_bytes, .. }) = session.last_writes.take() else { return };
        if let Some(earned_at) = self.earned_at.get_mut(&(session.user.clone(), PRODUCE_QUOTA, rate)) {
            *earned_at = earned_at.saturating_sub(later_bytes * SECOND / rate);
        }
    }

    /// Forgets the mute of a connection if its user's quotas have changed since it began, because that may end it.
    fn excuse_mute(&mut self, conn: ConnId, models: &BTreeMap<Index, AccessModel>, applied: Index) {
        let Some(session) = self.sessions.get_mut(&conn) else { return };
        if session.muted_until == Instant::default() {
            return;
        }
        let quotas = |model: &&AccessModel| [PRODUCE_QUOTA, FETCH_QUOTA].map(|quota| model.quota(&session.user, quota));
        if states(models, session.muted_at, applied).iter().map(quotas).collect::<BTreeSet<_>>().len() > 1 {
            session.muted_until = Instant::default();
        }
    }

    fn check_password(
        &mut self,
        conn: ConnId,
        models: &BTreeMap<Index, AccessModel>,
        applied: Index,
    ) -> Result<(), Violation> {
        let Some(((salt, since), session)) = self.logins.remove(&conn).zip(self.sessions.get(&conn)) else {
            return Ok(());
        };
        let is_current =
            states(models, since, applied).iter().any(|model| model.has_salt(&session.user, salt.as_bytes()));
        require(is_current, "unauthenticated", "a failed login", &|| {
            format!("accepts a former password of {}", session.user)
        })
    }

    fn admitted(&self, conn: ConnId, now: Instant) -> Result<(), Violation> {
        let session = self.sessions.get(&conn).filter(|session| now < session.expires);
        require(session.is_some(), "unauthenticated", "a valid login", &|| {
            "reads a request without a valid login".into()
        })?;
        require(session.is_some_and(|it| now >= it.muted_until), "over-quota", "a muted connection", &|| {
            "reads a request from a client that is above its quota".into()
        })
    }
}

impl AccessOracle {
    /// Returns what a broker has withheld from an account since the oldest pending login or request of a connection.
    pub(super) fn restrictions(
        &self,
        node: NodeId,
        broker: &Broker,
        conn: ConnId,
        user: &'static str,
    ) -> [Option<Disturbance>; 2] {
        let state = &self.brokers[&node];
        let login = state.logins.get(&conn);
        let requests = state.sessions.get(&conn).into_iter().flat_map(|session| session.pending.values());
        let since = requests.map(|it| it.applied).chain(login.map(|(_, since)| *since)).min();
        let models = states(&self.models, since.unwrap_or(applied(broker)), applied(broker));
        let is_revoked = models.iter().any(|model| {
            // A right to read or write implies the right to describe, which an ACL can deny on its own.
            let is_missing = |it: &Grant| {
                let allows = |operation| model.allows(user, operation, it.pattern.0, &it.pattern.2);
                let implies_describe = matches!(it.operation, AclOperation::Read | AclOperation::Write);
                it.user == user && (!allows(it.operation) || (implies_describe && !allows(AclOperation::Describe)))
            };
            self.grants.iter().any(is_missing) || login.is_some_and(|(salt, _)| !model.has_salt(user, salt.as_bytes()))
        });
        let has_quota = models.iter().any(|it| it.quota(user, PRODUCE_QUOTA).or(it.quota(user, FETCH_QUOTA)).is_some());
        [is_revoked.then_some(Disturbance::Revoked(user)), has_quota.then_some(Disturbance::Quota(user))]
    }

    fn request(
        &mut self,
        node: NodeId,
        broker: &Broker,
        (conn, id): (ConnId, RequestId),
        request: &Request,
        now: Instant,
    ) -> Result<(), Violation> {
        let api = request.header.api_key;
        require(!contains_secret(request), "secret-in-broker", "no secret", &|| {
            format!("receives a secret in {api:?}")
        })?;
        let is_intruder = request.header.client_id.as_deref() == Some(INTRUDER_CLIENT_ID);
        require(!is_intruder, "unauthenticated", "a failed login", &|| format!("receives {api:?} from the intruder"))?;
        let Some(image) = broker.inspect().image().filter(|_| broker.accepts_clients()) else { return Ok(()) };
        let state = self.brokers.entry(node).or_default();
        let Some(session) = state.sessions.get_mut(&conn) else {
            if matches!(
                api,
                ApiKey::CreateAcls | ApiKey::DeleteAcls | ApiKey::AlterUserScramCredentials | ApiKey::AlterClientQuotas
            ) {
                self.proposed.insert(broker.inspect().next_origin(), request.body.clone());
            }
            return Ok(());
        };
        let (user, applied) = (&session.user, image.applied());
        let model = states(&self.models, applied, applied)[0];
        require(applied >= state.changed_before_start, "stale-acls", "a closed connection", &|| {
            format!("serves {user} with the ACLs of entry {applied}, which had changed before the broker started")
        })?;
        require(!session.is_stored || model.has_user(user), "unauthenticated", "a closed connection", &|| {
            format!("serves {api:?} to the deleted user {user}")
        })?;
        let errors = model.expected_errors(user, request, &topic_names(broker), self.auto_create);
        let throttled_write = (api == ApiKey::Produce && model.quota(user, PRODUCE_QUOTA).is_some()).then_some(now);
        if let (MIRROR_USER, RequestBody::CreateAcls(acls), true) = (user.as_str(), &request.body, errors.is_empty()) {
            forbid(forbidden_changes::in_mirrored_acls(acls))?;
            self.proposed.insert(broker.inspect().next_origin(), request.body.clone());
        }
        let is_first = session.pending.is_empty() && !session.ends_with_acks_zero;
        session.ends_with_acks_zero = matches!(&request.body, RequestBody::Produce(it) if it.acks == 0);
        if !session.ends_with_acks_zero {
            let names_topics = match &request.body {
                RequestBody::OffsetFetch(it) if it.groups.is_empty() => it.topics.is_some(),
                RequestBody::OffsetFetch(it) => it.groups.iter().any(|group| group.topics.is_some()),
                RequestBody::DescribeShareGroupOffsets(it) => it.groups.iter().any(|group| group.topics.is_some()),
                _ => false,
            };
            let errors_in_step = Vec::new();
            session
                .pending
                .insert(id, Pending { errors, errors_in_step, applied, is_first, names_topics, throttled_write });
        }
        if api == ApiKey::Produce {
            state.writes_in_step.push((conn, id, request.clone(), applied));
            state.charge(conn, (applied, model), PRODUCE_QUOTA, request.bytes.into(), now);
        }
        Ok(())
    }

    /// A write can share its step with inputs that change the ACLs, so any state of that step may have authorized it.
    fn authorize_writes(&mut self, node: NodeId, broker: &Broker) {
        let state = self.brokers.entry(node).or_default();
        while let Some((conn, id, request, before)) = state.writes_in_step.pop() {
            let (Some(session), RequestBody::Produce(produce)) = (state.sessions.get_mut(&conn), &request.body) else {
                continue;
            };
            let (user, topics) = (&session.user, topic_names(broker));
            let models = states(&self.models, before, applied(broker));
            if let Some(pending) = session.pending.get_mut(&id) {
                for model in &models[1..] {
                    pending.errors_in_step.push(model.expected_errors(user, &request, &topics, self.auto_create));
                }
            }
            let targets = produce.topic_data.iter().flat_map(|it| it.partition_data.iter().map(move |_| it));
            for (topic, batch) in targets.zip(&request.batches) {
                let name = topics.get(&topic.topic_id).unwrap_or(&topic.name);
                let may_write = models.iter().any(|it| it.allows(user, AclOperation::Write, ResourceType::Topic, name));
                if let (true, Ok(batch)) = (may_write, batch) {
                    *self.permitted_records.entry(name.clone()).or_default() += i64::from(batch.record_count());
                }
            }
        }
    }

    fn response(
        &mut self,
        cx: &mut Context<'_>,
        broker: &Broker,
        (conn, id): (ConnId, RequestId),
        response: &Response,
        now: Instant,
    ) -> Result<(), Violation> {
        let state = self.brokers.entry(cx.node).or_default();
        let Some(session) = state.sessions.get_mut(&conn) else { return Ok(()) };
        let Some(pending) = session.pending.remove(&id) else { return Ok(()) };
        let (user, api, applied) = (&session.user, response.api_key, applied(broker));
        let before_step = if state.last_applying_step.0 == cx.now { state.last_applying_step.1 } else { applied };
        let is_rechecked = pending.is_first && !pending.names_topics;
        let models = states(&self.models, if is_rechecked { before_step } else { pending.applied }, applied);
        let missing: Option<Vec<String>> = models.iter().map(|model| model.missing_right(user, response)).collect();
        require(missing.is_none(), "unauthorized-read", "only what the ACLs allow", &|| {
            format!("sends {user} a {api:?} response that needs {}", missing.as_deref().unwrap_or_default()[0])
        })?;
        require(!has_content_despite_denial(&response.body), "unauthorized-read", "only the error", &|| {
            format!("denies {user} a {api:?} request, but also sends what it asked for")
        })?;
        let errors = authorization_errors(response);
        let acls_changed = states(&self.models, pending.applied, applied).len() > 1;
        let may_differ =
            check_shares(broker, user, &response.body, (&errors, &pending.errors), (&models, acls_changed))?
                || may_differ(response, &errors, &pending.errors, acls_changed)
                || pending.errors_in_step.contains(&errors);
        require(
            errors == pending.errors || may_differ,
            "wrong-authorization",
            &format!("{:?}", pending.errors),
            &|| format!("responds to {api:?} of {user} with the authorization errors {errors:?}"),
        )?;
        cx.findings.situations.insert(if errors.is_empty() { "request_allowed" } else { "request_denied" });
        let port = ports(&response.body).into_iter().find(|port| *port > 0 && *port != i32::from(SASL_PORT));
        require(port.is_none(), "wrong-listener", "the SASL port", &|| {
            format!("sends {user} port {} in a {api:?} response", port.unwrap_or_default())
        })?;
        match (&response.body, &models[..]) {
            (ResponseBody::Produce(it), _) => {
                if it.throttle_time_ms.unsigned_abs() > (FETCH_MUTE_MAX / 1_000) as u32 {
                    cx.findings.situations.insert("write_far_above_quota");
                }
                let is_first_timeout = note_timeouts(&mut session.timed_out, it);
                require(
                    !is_first_timeout || pending.throttled_write != Some(now),
                    "over-quota",
                    "a delayed write",
                    &|| format!("rejects a write of {user}, who has a quota, as timed out when it arrives"),
                )?;
            }
            (ResponseBody::Fetch(it), [model]) if pending.is_first => {
                let mut partitions = it.responses.iter().flat_map(|topic| &topic.partitions);
                let bytes = partitions.clone().flat_map(|it| &it.records).map(|it| it.len() as u64).sum();
                // A refused fetch gets no records, so its client gains nothing if it is not muted.
                if bytes > 0 || errors.is_empty() && partitions.all(|it| it.error_code == 0) {
                    state.charge(conn, (applied, model), FETCH_QUOTA, bytes, now);
                }
            }
            (ResponseBody::ShareFetch(it), [model]) if pending.is_first && it.error_code == 0 => {
                let bytes = it.responses.iter().flat_map(|topic| &topic.partitions).map(|it| it.records.len() as u64);
                state.charge(conn, (applied, model), FETCH_QUOTA, bytes.sum(), now);
            }
            _ => {}
        }
        Ok(())
    }

    /// No ACL ever allows a change to the tenants' topics, other than writing records.
    fn check_topics(&self, broker: &Broker, group: RaftGroupId, start: i64, end: i64) -> Result<(), Violation> {
        let Some(image) = broker.inspect().image() else { return Ok(()) };
        if group == RaftGroupId::CONTROLLER {
            forbid(forbidden_changes::in_metadata(image))?;
        }
        for name in TENANT_TOPICS {
            let is_intact = image.last_deletion(name).is_none()
                && image.topic_named(name).is_none_or(|topic| {
                    let is_permitted = start == 0 && end <= self.permitted_records.get(name).copied().unwrap_or(0);
                    topic.partitions.len() == 1
                        && !topic.configs.is_empty()
                        && (topic.partitions[0].group != group || is_permitted)
                });
            require(is_intact, "unauthorized-change", "no change", &|| {
                format!("applies a denied change to topic {name}")
            })?;
        }
        Ok(())
    }

    fn report(&self, cx: &mut Context<'_>, result: Result<(), Violation>) {
        if let Err(Violation { rule, expected, action }) = result {
            let message = format!("Broker {} {action}.", cx.node);
            let details = Details::new(expected, format!("the broker {action}")).facts(self.last_change.clone());
            cx.findings.invariant(rule, cx.node, message, details.fact(cx.fact(action)));
        }
    }
}

impl Oracle for AccessOracle {
    fn rules() -> &'static str {
        "unauthenticated wrong-authorization unauthorized-read unauthorized-change stale-acls over-quota \
         secret-in-broker wrong-listener"
    }

    fn new(scenario: &Scenario) -> Self {
        Self {
            is_enabled: scenario.variations.security,
            auto_create: scenario.auto_create,
            grants: grants(scenario),
            proposed: BTreeMap::new(),
            changes: BTreeMap::new(),
            models: BTreeMap::from([(Index(0), AccessModel::default())]),
            last_change: None,
            brokers: BTreeMap::new(),
            permitted_records: BTreeMap::new(),
        }
    }

    fn on_close(&mut self, cx: &mut Context<'_>, conn: ConnId) {
        if let Some(state) = self.brokers.get_mut(&cx.node) {
            state.refund(conn);
        }
    }

    fn on_start(&mut self, cx: &mut Context<'_>) {
        let changed_before_start = self.models.keys().next_back().copied().unwrap_or_default();
        self.brokers.insert(cx.node, BrokerState { changed_before_start, ..BrokerState::default() });
    }

    fn on_event(&mut self, cx: &mut Context<'_>, emitted: &Emitted<'_>) {
        if !self.is_enabled {
            return;
        }
        match *emitted.event {
            Event::Commanded { index, origin, ruling: CommandOutcome::Decided } => {
                let Some(request) = self.proposed.remove(&origin) else { return };
                self.last_change =
                    Some(cx.fact(format!("applies the administrator's {:?} as entry {index}", request.api_key())));
                self.changes.insert(index, request);
                // A broker does not report the entries that it replays at its start, so later ones can be known first.
                let mut model = states(&self.models, index, index)[0].clone();
                for (index, request) in self.changes.range(index..) {
                    model.apply(request);
                    self.models.insert(*index, model.clone());
                }
            }
            Event::Applied { group, index, log_start, next_offset, .. } => {
                let step = &mut self.brokers.entry(cx.node).or_default().last_applying_step;
                if group == RaftGroupId::CONTROLLER && step.0 != cx.now {
                    *step = (cx.now, Index(index.0 - 1));
                }
                self.report(cx, self.check_topics(emitted.broker, group, log_start.0, next_offset.0));
            }
            Event::Judged { ref judged, .. } => self.report(cx, forbid(forbidden_changes::in_batch(judged))),
            _ => {}
        }
    }

    /// The recovery forgets the changes after the survivor's log, and applies the uncommitted ones in it.
    fn on_log_recovered(&mut self, _: &mut Context<'_>, log: &RecoveredLog<'_>) {
        let requests: Vec<_> = log.commands.iter().filter_map(|origin| self.proposed.remove(origin)).collect();
        if requests.is_empty() && self.models.keys().all(|index| *index <= log.last) {
            return;
        }
        let mut model = states(&self.models, log.last, log.last)[0].clone();
        for request in &requests {
            model.apply(request);
        }
        self.changes.clear();
        self.models.retain(|index, _| *index < log.checkpoint);
        self.models.insert(log.checkpoint, model);
    }

    fn on_response(&mut self, cx: &mut Context<'_>, sent: &Responded<'_>) {
        if self.is_enabled {
            self.report(cx, forbid(forbidden_changes::in_response(&sent.response.body)));
        }
    }

    fn on_access(&mut self, cx: &mut Context<'_>, process: &Process, conn: ConnId, access: Access<'_>) {
        let (state, now) = (self.brokers.entry(cx.node).or_default(), process.clock.read(cx.now).mono);
        let result = match access {
            Access::LoginBegan { salt } => {
                state.logins.insert(conn, (salt.to_owned(), applied(&process.broker)));
                Ok(())
            }
            Access::LoggedIn(identity) => {
                let session = state.sessions.entry(conn).or_default();
                session.user = identity.principal.trim_start_matches("User:").to_owned();
                (session.is_stored, session.expires) = (identity.login == Login::Stored, now + SESSION_LIFETIME);
                state.check_password(conn, &self.models, applied(&process.broker))
            }
            Access::Admitted => {
                state.excuse_mute(conn, &self.models, applied(&process.broker));
                state.admitted(conn, now)
            }
            Access::Request(id, request) => self.request(cx.node, &process.broker, (conn, id), request, now),
            Access::Stepped => {
                // The broker drops the requests of a connection that it is ending. Another command then gets the origin.
                self.proposed.remove(&process.broker.inspect().next_origin());
                self.authorize_writes(cx.node, &process.broker);
                Ok(())
            }
            Access::Response(id, response) => self.response(cx, &process.broker, (conn, id), response, now),
        };
        self.report(cx, result);
    }
}
