//! The names of the groups, topics and connectors of the servers that share a `ksql.service.id`.

use tidelog_sql::catalog::Query;

const ID_BYTES_MAX: usize = 80;
const DEFAULT_REPLICAS: i16 = 3;
const CHANGELOG: &str = "changelog";
const ERRORS: &str = "errors";
const RESULTS: &str = "results";
const WORKER_TOPICS: [(&str, &str, &str); 3] =
    [("config", "configs", "1"), ("offset", "offsets", "5"), ("status", "statuses", "1")];

/// The servers that share a catalog.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Service {
    id: String,
    replicas: Option<i16>,
}

/// A service id that cannot be a part of a topic's name.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("is invalid: use 1 to {ID_BYTES_MAX} letters, digits, '.', '_' and '-'")]
pub struct InvalidServiceId;

/// Returns the name of a query's connector. Unlike the query's id, it is never used again.
pub fn connector_name(query: &Query) -> String {
    format!("{}-{}", query.id, query.number)
}

impl Service {
    /// Checks a value of `ksql.service.id`.
    pub fn new(id: &str) -> Result<Self, InvalidServiceId> {
        let is_legal = id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
        if !is_legal || !(1..=ID_BYTES_MAX).contains(&id.len()) {
            return Err(InvalidServiceId);
        }
        Ok(Self { id: id.to_owned(), replicas: None })
    }

    /// Sets the value of `ksql.internal.topic.replicas`.
    pub fn set_replicas(&mut self, replicas: Option<i16>) {
        self.replicas = replicas;
    }

    /// Returns the highest replication factor that a topic inherits if the server cannot see whether replicas are
    /// moving.
    pub(crate) fn replicas_max(&self) -> i16 {
        self.replicas.unwrap_or_default().max(DEFAULT_REPLICAS)
    }

    /// Returns the id.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the workers' group. The names of all other groups, topics and transactional producers contain it.
    pub fn group(&self) -> String {
        format!("_tidelog-sql-{}", self.id)
    }

    /// Returns the settings of the service's workers, apart from their brokers and security.
    pub fn worker_settings(&self) -> Vec<(String, String)> {
        let mut settings = vec![
            ("group.id".to_owned(), self.group()),
            ("exactly.once.source.support".to_owned(), "enabled".to_owned()),
        ];
        for (key, suffix, partitions) in WORKER_TOPICS {
            settings.push((format!("{key}.storage.topic"), format!("{}-{suffix}", self.group())));
            settings.push((format!("{key}.storage.partitions"), partitions.to_owned()));
            settings.extend(self.replicas.map(|it| (format!("{key}.storage.replication.factor"), it.to_string())));
        }
        settings
    }

    /// Returns the group that shows a query's positions to lag tools.
    pub fn consumer_group(&self, query: &Query) -> String {
        self.group_of(&connector_name(query))
    }

    pub(crate) fn group_of(&self, connector: &str) -> String {
        format!("{}-{connector}", self.group())
    }

    /// Returns the topic that holds the state of a stateful query.
    pub fn changelog_topic(&self, query: &Query) -> String {
        format!("{}-{CHANGELOG}", self.consumer_group(query))
    }

    /// Returns the topic that explains the records which a query has skipped.
    pub fn error_topic(&self, query: &Query) -> String {
        format!("{}-{ERRORS}", self.consumer_group(query))
    }

    /// Returns the topic that holds the rows of a query's table for pull queries.
    pub fn results_topic(&self, query: &Query) -> String {
        format!("{}-{RESULTS}", self.consumer_group(query))
    }

    /// Returns whether the service has created a topic for its own use.
    pub fn owns_topic(&self, topic: &str) -> bool {
        let is_of_workers = |suffix| WORKER_TOPICS.iter().any(|(_, known, _)| *known == suffix);
        self.query_of(topic).is_some() || topic.strip_prefix(&self.group_of("")).is_some_and(is_of_workers)
    }

    /// Returns the connector and the number of the query whose own topic this is.
    pub(crate) fn query_of<'a>(&self, topic: &'a str) -> Option<(&'a str, u64)> {
        let (group, kind) = topic.rsplit_once('-')?;
        if [CHANGELOG, ERRORS, RESULTS].contains(&kind) { self.connector_of(group) } else { None }
    }

    /// Returns the connector and the number of the query whose consumer group this is.
    pub(crate) fn connector_of<'a>(&self, group: &'a str) -> Option<(&'a str, u64)> {
        let connector = group.strip_prefix(&self.group_of(""))?;
        // A query's id has no hyphen, so the groups of a service with a longer id have no number here.
        Some((connector, connector.split_once('-')?.1.parse().ok()?))
    }
}
