//! Turns a change of the catalog into one write of records and connectors.
//!
//! A query's own topics are created before that write, so a crash leaves at most an empty topic behind. Its start
//! offsets are resolved before it too, so the query sees every record that is produced after the statement has returned.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;

use tidelog_client::{ErrorCode, Failure, IsolationLevel, OffsetSpec, Operation, Outcome, Topic};
use tidelog_connect::TargetState;
use tidelog_connect::shared::{SharedTask, SharedWrite};
use tidelog_protocol::id::TopicId;
use tidelog_sql::analyze::Change;
use tidelog_sql::catalog::{Catalog, Edit, Query};
use tidelog_sql::plan::WindowKind;
use tidelog_sql::source::SourceKind;

use crate::binding::{Binding, BoundInput, BoundResults, differ};
use crate::class::{connector_settings, is_native};
use crate::inherit::Template;
use crate::limits::Limits;
use crate::round::{CallResult, Round};
use crate::service::{Service, connector_name};
use crate::task::GAP_HINT;

/// The start of the key of a binding. The id of its query follows.
pub(crate) const BINDING_KEY: &str = "binding-";
/// How often the brokers are asked for a topic that has just been created.
const DESCRIBE_TRIES: u32 = 5;
/// The least `max.message.bytes` of a results topic, so that it suffices to raise that of the output.
const RESULTS_MESSAGE_BYTES: i64 = 8 * 1024 * 1024;

/// The reason that a change cannot be written.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum PrepareError {
    /// A topic of a query is missing.
    #[error("The topic {0} does not exist")]
    Missing(String),
    /// A call of the server has failed.
    #[error("The server cannot {action}: {failure}")]
    Failed {
        /// The action that it attempted.
        action: String,
        /// The failure.
        failure: Failure,
    },
}

/// The state that a change applies to.
pub(crate) struct Known<'a> {
    pub(crate) catalog: &'a Catalog,
    pub(crate) bindings: &'a BTreeMap<String, Binding>,
    pub(crate) version: i64,
    pub(crate) tasks: &'a BTreeMap<String, SharedTask>,
}

/// Which of a query's topics are bound to their current ids.
#[derive(Debug)]
enum Scope {
    None,
    Topic(String),
    All,
}

#[derive(Debug)]
struct Item {
    query: Query,
    old: Option<Binding>,
    new: Binding,
    scope: Scope,
    /// Whether the change has an edit of the query.
    is_edited: bool,
    /// Whether the query's error topic, and its changelog if it has none yet, must exist.
    needs_topics: bool,
    /// Whether the configs of the output have been requested.
    has_limits: bool,
}

#[derive(Clone, Copy, Debug)]
struct Found {
    id: TopicId,
    partitions: u32,
}

/// The kinds of a query's own topics.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Own {
    Errors,
    Changelog,
    Results,
}

#[derive(Debug)]
enum Purpose {
    Describe,
    /// A lookup that the client repeats until it knows a leader of the topic.
    Await,
    /// One of the lookups for the [`Template`] of an output.
    Template(String),
    /// The configs of the output of the item with this index.
    Limits(usize),
    Create(String, u32),
    End(String, u32),
}

/// Finds out what the queries of a change need, and creates their topics.
#[derive(Debug)]
pub struct Preparation {
    service: Service,
    write: SharedWrite,
    items: Vec<Item>,
    cluster_id: String,
    /// The topics that have been described. `None` is a missing one.
    topics: BTreeMap<String, Option<Found>>,
    /// The metadata of those that exist, and the results of the lookups for their templates.
    described: BTreeMap<String, (Topic, Vec<CallResult>)>,
    /// The `retention.ms` that the statement gives its topic.
    retention: Option<i64>,
    /// The topics that have just been created, so that some brokers may not know them yet.
    created: BTreeSet<String>,
    tries: u32,
    ends: BTreeMap<(String, u32), i64>,
    pending: Vec<Purpose>,
}

impl Item {
    fn new(query: &Query, scope: Scope, known: &Known<'_>) -> Self {
        let old = known.bindings.get(&query.id).cloned();
        let scope = if old.is_none() { Scope::All } else { scope };
        let needs_topics = matches!(scope, Scope::All);
        Self {
            query: query.clone(),
            new: old.clone().unwrap_or_default(),
            old,
            scope,
            is_edited: false,
            needs_topics,
            has_limits: false,
        }
    }

    /// Makes a new version of the connector, which restarts its task, if that has failed.
    fn restart_if_failed(&mut self, known: &Known<'_>) {
        let task = known.tasks.get(&connector_name(&self.query));
        let task = task.filter(|task| matches!(task.state, "FAILED" | "RESTARTING"));
        if let Some(trace) = task.and_then(|task| task.trace.as_ref()) {
            self.new.restarts += 1;
            self.new.accepted_gaps += u32::from(trace.contains(GAP_HINT));
            self.needs_topics = true;
        }
    }

    fn output(&self) -> &str {
        self.query.plan.sink().map_or("", |sink| &sink.topic)
    }

    fn binds(&self, topic: &str) -> bool {
        match &self.scope {
            Scope::None => false,
            Scope::Topic(only) => only == topic,
            Scope::All => true,
        }
    }

    /// Returns the topics of its streams and tables that must be described.
    fn topics(&self) -> impl Iterator<Item = &str> {
        let inputs = self.query.plan.inputs.iter().map(|input| input.source.topic.as_str());
        let output = (self.needs_topics || self.binds(self.output())).then(|| self.output());
        inputs.filter(|topic| self.binds(topic)).chain(output)
    }

    fn needs_changelog(&self) -> bool {
        self.needs_topics
            && is_native(&self.query)
            && self.query.plan.is_stateful()
            && self.new.changelog == TopicId::ZERO
    }

    /// A results topic must have all rows, so only a new query gets one.
    fn needs_results(&self) -> bool {
        let is_table = self.query.plan.sink().is_some_and(|sink| sink.kind == SourceKind::Table);
        self.old.is_none() && is_native(&self.query) && is_table
    }

    /// Returns its own topics that must exist.
    fn own_topics(&self, service: &Service) -> impl Iterator<Item = (String, Own)> + use<> {
        let query = &self.query;
        let errors = (self.needs_topics && is_native(query)).then(|| (service.error_topic(query), Own::Errors));
        let changelog = self.needs_changelog().then(|| (service.changelog_topic(query), Own::Changelog));
        let results = self.needs_results().then(|| (service.results_topic(query), Own::Results));
        [errors, changelog, results].into_iter().flatten()
    }

    /// Returns how long pull queries find a window: as long as the statement or else the output says, and at least
    /// while the window is open. -1 is forever.
    fn results_retention(&self, stated: Option<i64>, output: &Template) -> i64 {
        let is_kept = output.value("cleanup.policy").is_some_and(|policy| !policy.contains("delete"));
        let of_output = if is_kept { None } else { output.value("retention.ms").and_then(|it| it.parse().ok()) };
        let window = self.query.plan.aggregation.as_ref().and_then(|aggregation| aggregation.window);
        let open = window.map_or(0, |window| {
            let (WindowKind::Tumbling { size } | WindowKind::Hopping { size, .. } | WindowKind::Session { gap: size }) =
                window.kind;
            size.saturating_add(window.grace)
        });
        stated.or(of_output).filter(|millis| *millis >= 0).map_or(-1, |millis| millis.max(open))
    }

    fn configs(&self, own: Own, retention: Option<i64>, output: &Template) -> Vec<(String, String)> {
        let is_windowed = self.query.plan.sink().is_some_and(|sink| sink.window.is_some());
        let expires = own == Own::Results && is_windowed;
        let policy = match own {
            Own::Errors => "delete",
            _ if expires => "compact,delete",
            _ => "compact",
        };
        let mut configs = Vec::new();
        let mut set = |name: &str, value: &dyn ToString| configs.push((name.to_owned(), value.to_string()));
        set("cleanup.policy", &policy);
        // A broker whose clock is behind must not stop the query.
        set("message.timestamp.after.max.ms", &i64::MAX);
        if own == Own::Results {
            set("message.timestamp.before.max.ms", &i64::MAX);
            set("message.timestamp.type", &"CreateTime");
        }
        if expires {
            set("retention.ms", &self.results_retention(retention, output));
            set("retention.bytes", &-1);
        }
        configs.extend(output.message_bytes(if own == Own::Results { RESULTS_MESSAGE_BYTES } else { 0 }));
        configs.extend(output.min_in_sync());
        configs
    }

    /// Returns whether a new query reads this input from its current end.
    fn starts_at_end(&self, input: usize) -> bool {
        self.old.is_none()
            && self.query.plan.inputs[input].source.kind == SourceKind::Stream
            && self.query.settings.get("auto.offset.reset").is_none_or(|reset| reset != "earliest")
    }
}

impl Preparation {
    pub(crate) fn new(service: Service, change: &Change, known: &Known<'_>) -> Self {
        let mut write = SharedWrite { version: known.version, ..SharedWrite::default() };
        let mut items = Vec::new();
        let mut users = BTreeSet::new();
        for edit in &change.edits {
            write.records.extend([edit.encode()]);
            match edit {
                Edit::Query(_, Some(query)) => {
                    let is_defined = change.query_id.is_some();
                    let mut item = Item::new(query, if is_defined { Scope::All } else { Scope::None }, known);
                    item.is_edited = true;
                    if !is_defined && !query.is_paused {
                        item.restart_if_failed(known);
                    }
                    items.push(item);
                }
                Edit::Query(id, None) => {
                    write.records.insert(format!("{BINDING_KEY}{id}"), None);
                    write.connectors.extend(known.catalog.queries().get(id).map(|query| (connector_name(query), None)));
                }
                Edit::Source(name, Some(_)) => {
                    users.extend(known.catalog.readers(name).chain(known.catalog.writers(name)).map(|query| &query.id));
                }
                Edit::Source(_, None) | Edit::Type(..) | Edit::NextQuery(_) => {}
            }
        }
        // A statement that replaces a stream or table, even without a difference, accepts its topic as it is now.
        // That does not apply to the queries of other streams and tables on the same topic.
        for query in known.catalog.queries().values() {
            let scope = match &change.topic {
                _ if items.iter().any(|item| item.query.id == query.id) => continue,
                _ if change.query_id.as_ref() == Some(&query.id) => Scope::All,
                Some(topic) if users.contains(&query.id) => Scope::Topic(topic.name.clone()),
                _ => continue,
            };
            items.push(Item::new(query, scope, known));
        }
        let created = change.topic.iter().map(|topic| topic.name.clone()).collect();
        let mut stated = change.topic.iter().flat_map(|topic| &topic.configs);
        let retention = stated.find(|(name, _)| *name == "retention.ms").and_then(|(_, value)| value.parse().ok());
        let (cluster_id, topics, described, ends, pending) = Default::default();
        Self { service, write, items, cluster_id, topics, described, retention, created, tries: 0, ends, pending }
    }

    /// Takes the results of the last round, of which there are none at first. Ends with `None` if nothing changes.
    pub fn next(&mut self, results: Vec<Result<Outcome, Failure>>) -> Result<Round<Option<SharedWrite>>, PrepareError> {
        for (purpose, result) in std::mem::take(&mut self.pending).into_iter().zip(results) {
            self.on_result(purpose, result)?;
        }
        let mut calls = self.describe()?;
        if calls.is_empty() {
            calls = self.look_up_templates();
        }
        if calls.is_empty() {
            calls.extend(self.create().into_iter().chain(self.look_up_ends()).chain(self.look_up_limits()));
        }
        if calls.is_empty() {
            return Ok(Round::Done(self.finish()));
        }
        let (pending, operations) = calls.into_iter().unzip();
        self.pending = pending;
        Ok(Round::Call(operations))
    }

    /// Returns the queries that the write binds to other topics, although the change has no edit of them. Call it after
    /// the last round.
    pub fn rebound_queries(&self) -> impl Iterator<Item = &Query> {
        let rebound = self.items.iter().filter(|item| !item.is_edited && item.old != Some(self.bind(item)));
        rebound.map(|item| &item.query)
    }

    fn on_result(&mut self, purpose: Purpose, result: CallResult) -> Result<(), PrepareError> {
        let failed = |action: String, failure| Err(PrepareError::Failed { action, failure });
        match (purpose, result) {
            (Purpose::Describe, Ok(Outcome::Cluster { cluster_id, topics, .. })) => {
                self.cluster_id = cluster_id.unwrap_or_default();
                for topic in topics {
                    if topic.error == ErrorCode::TopicAuthorizationFailed {
                        let failure = Failure::Definite { error: topic.error, message: "it has no access".to_owned() };
                        return failed(format!("describe topic {}", topic.name), failure);
                    }
                    let partitions = topic.partitions.len() as u32;
                    self.topics
                        .insert(topic.name.clone(), (partitions > 0).then_some(Found { id: topic.id, partitions }));
                    self.described.insert(topic.name.clone(), (topic, Vec::new()));
                }
            }
            (Purpose::Template(topic), result) => {
                self.described.entry(topic).and_modify(|(_, results)| results.push(result));
            }
            (Purpose::Limits(index), Ok(Outcome::TopicConfigs { entries, .. })) => {
                self.items[index].new.output_limits = Some(Limits::new(&entries));
            }
            // The server may lack the right to read configs.
            (Purpose::Limits(_), _) => {}
            (Purpose::Describe | Purpose::Await, Err(failure)) => return failed("describe topics".to_owned(), failure),
            (Purpose::Await, Ok(_)) => {
                self.topics.retain(|name, found| found.is_some() || !self.created.contains(name))
            }
            (Purpose::Create(topic, partitions), Ok(Outcome::Created { id })) => {
                self.topics.insert(topic, Some(Found { id, partitions }));
            }
            (
                Purpose::Create(topic, _),
                Err(Failure::Unknown { .. } | Failure::Definite { error: ErrorCode::TopicAlreadyExists, .. }),
            ) => _ = self.created.insert(topic),
            (Purpose::Create(topic, _), Err(failure)) => return failed(format!("create topic {topic}"), failure),
            (Purpose::End(topic, partition), Ok(Outcome::Offset { offset: Some(offset), .. })) => {
                self.ends.insert((topic, partition), offset.0);
            }
            (Purpose::End(topic, partition), Err(failure)) => {
                return failed(format!("look up the end of {topic}-{partition}"), failure);
            }
            (_, Ok(_)) => {
                let why = "the brokers have sent an incomplete response".to_owned();
                return failed("describe topics".to_owned(), Failure::Unknown { why });
            }
        }
        Ok(())
    }

    fn describe(&mut self) -> Result<Vec<(Purpose, Operation)>, PrepareError> {
        let required: BTreeSet<String> = self.items.iter().flat_map(Item::topics).map(str::to_owned).collect();
        let own = self.items.iter().flat_map(|item| item.own_topics(&self.service)).map(|(name, _)| name);
        let all: BTreeSet<String> = required.iter().cloned().chain(own).collect();
        let unknown: Vec<String> = all.iter().filter(|topic| !self.topics.contains_key(*topic)).cloned().collect();
        if !unknown.is_empty() {
            self.tries += 1;
            self.topics.extend(unknown.iter().map(|topic| (topic.clone(), None)));
            return Ok(vec![(Purpose::Describe, Operation::Describe { topics: Some(unknown) })]);
        }
        let mut calls = Vec::new();
        for topic in all.into_iter().filter(|topic| self.topics[topic].is_none()) {
            if self.created.contains(&topic) && self.tries <= DESCRIBE_TRIES {
                calls.push((Purpose::Await, Operation::ListOffsets { topic, partition: 0, at: OffsetSpec::Latest }));
            } else if self.created.contains(&topic) || required.contains(&topic) {
                return Err(PrepareError::Missing(topic));
            }
        }
        Ok(calls)
    }

    fn found(&self, topic: &str) -> Option<Found> {
        self.topics.get(topic).copied().flatten()
    }

    fn missing_topics<'a>(&'a self, item: &Item) -> impl Iterator<Item = (String, Own)> + use<'a> {
        item.own_topics(&self.service).filter(|(name, _)| self.found(name).is_none())
    }

    fn look_up_templates(&self) -> Vec<(Purpose, Operation)> {
        let creating = self.items.iter().filter(|item| self.missing_topics(item).next().is_some());
        let outputs: BTreeSet<&str> = creating.map(Item::output).collect();
        let mut calls = Vec::new();
        for (topic, results) in outputs.into_iter().filter_map(|name| self.described.get(name)) {
            if results.is_empty() {
                calls
                    .extend(Template::lookups(topic).into_iter().map(|it| (Purpose::Template(topic.name.clone()), it)));
            }
        }
        calls
    }

    /// A query's own topics are as durable as its output.
    fn create(&self) -> Vec<(Purpose, Operation)> {
        let mut calls = Vec::new();
        for item in &self.items {
            let Some((output, results)) = self.described.get(item.output()) else { continue };
            let template = Template::new(&self.service, output, results.clone());
            for (name, own) in self.missing_topics(item) {
                let partitions = if own == Own::Results { output.partitions.len() as i32 } else { 1 };
                let configs = item.configs(own, self.retention, &template);
                let purpose = Purpose::Create(name.clone(), partitions.cast_unsigned());
                let replication_factor = template.requested_replicas();
                calls.push((purpose, Operation::CreateTopic { name, partitions, replication_factor, configs }));
            }
        }
        calls
    }

    /// The task of a query on Flink has no client to do this.
    fn look_up_limits(&mut self) -> Vec<(Purpose, Operation)> {
        let mut calls = Vec::new();
        for (index, item) in self.items.iter_mut().enumerate() {
            if item.is_edited && !is_native(&item.query) && !std::mem::replace(&mut item.has_limits, true) {
                calls
                    .push((Purpose::Limits(index), Operation::DescribeTopicConfigs { name: item.output().to_owned() }));
            }
        }
        calls
    }

    fn look_up_ends(&self) -> Vec<(Purpose, Operation)> {
        let mut wanted = BTreeSet::new();
        for item in &self.items {
            for (_, input) in item.query.plan.inputs.iter().enumerate().filter(|(index, _)| item.starts_at_end(*index))
            {
                let count = self.found(&input.source.topic).map_or(0, |found| found.partitions);
                wanted.extend((0..count).map(|partition| (input.source.topic.clone(), partition)));
            }
        }
        let call = |(topic, partition): (String, u32)| {
            let purpose = Purpose::End(topic.clone(), partition);
            let level = IsolationLevel::ReadCommitted;
            let at = OffsetSpec::Latest;
            (purpose, Operation::ListOffsetsWithIsolation { topic, partition: partition as i32, at, level })
        };
        wanted.into_iter().filter(|key| !self.ends.contains_key(key)).map(call).collect()
    }

    fn bind(&self, item: &Item) -> Binding {
        let mut binding = item.new.clone();
        let current = |topic: &str| if item.binds(topic) { self.found(topic) } else { None };
        let inputs = item.query.plan.inputs.iter().enumerate().filter_map(|(index, input)| {
            let topic = &input.source.topic;
            match (item.new.inputs.get(index), current(topic)) {
                (old, Some(found)) if old.is_none_or(|old| differ(old.id, found.id)) => {
                    let ends = (0..found.partitions).map(|partition| self.ends[&(topic.clone(), partition)]);
                    Some(BoundInput { id: found.id, offsets: item.starts_at_end(index).then(|| ends.collect()) })
                }
                (old, _) => old.cloned(),
            }
        });
        binding.inputs = inputs.collect();
        if !is_native(&item.query) && binding.cluster_id.is_empty() {
            binding.cluster_id.clone_from(&self.cluster_id);
        }
        if let Some(found) = current(item.output()).filter(|it| item.old.is_none() || differ(it.id, item.new.output)) {
            binding.output = found.id;
            binding.output_partitions = found.partitions;
        }
        if item.needs_changelog() {
            binding.changelog =
                self.found(&self.service.changelog_topic(&item.query)).map_or(TopicId::ZERO, |it| it.id);
        }
        if item.needs_results() {
            let found = self.found(&self.service.results_topic(&item.query));
            binding.results =
                found.and_then(|it| Some(BoundResults { id: it.id, partitions: NonZeroU32::new(it.partitions)? }));
        } else if !is_native(&item.query) {
            binding.results = None;
        }
        binding
    }

    fn finish(&mut self) -> Option<SharedWrite> {
        let mut write = std::mem::take(&mut self.write);
        for item in &self.items {
            let binding = self.bind(item);
            if item.is_edited || item.old.as_ref() != Some(&binding) {
                let stops_task = item.query.is_paused && is_native(&item.query);
                let target = if stops_task { TargetState::Paused } else { TargetState::Started };
                let settings = connector_settings(&self.service, &item.query, &binding);
                write.records.insert(format!("{BINDING_KEY}{}", item.query.id), Some(binding.encode()));
                write.connectors.insert(connector_name(&item.query), Some((settings, target)));
            }
        }
        (!write.records.is_empty()).then_some(write)
    }
}
