//! `KAFKA_CREATE_TOPICS`, the variable of the image `wurstmeister/kafka` that lists the topics to create at the start.
//!
//! A node creates those that are missing, and changes no other. It runs on if one cannot be created.

use std::str::FromStr;
use std::sync::mpsc;
use std::time::{Duration, Instant};
use std::{env, thread};

use tidelog_client::{Config, Failure, Operation};
use tidelog_console::Target;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_server::server::Server;
use tidelog_service::caller::Identity;
use tidelog_service::client::{ClientProperties, Driver, Security};
use tidelog_service::{info, warn};

use crate::client::run_client;
use crate::error::CommandError;

pub(crate) const VARIABLE: &str = "KAFKA_CREATE_TOPICS";
/// Each character of its value separates entries.
pub(crate) const SEPARATOR_VARIABLE: &str = "KAFKA_CREATE_TOPICS_SEPARATOR";

/// How long the banner waits for the first attempt at each topic.
const BANNER_DELAY_MAX: Duration = Duration::from_secs(10);
/// How long a node waits for the other brokers that a topic needs.
const RETRY_TIMEOUT: Duration = Duration::from_secs(600);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// An entry of the variable. `None` stands for the broker's default.
#[derive(Debug, PartialEq)]
pub(crate) struct ListedTopic {
    pub(crate) name: String,
    pub(crate) partitions: Option<i32>,
    pub(crate) replicas: Option<i16>,
    pub(crate) configs: Vec<(String, String)>,
}

#[derive(Debug, PartialEq, thiserror::Error)]
#[error("{VARIABLE} has the invalid entry \"{0}\": use NAME:PARTITIONS:REPLICAS[:CLEANUP_POLICY], as in orders:3:1")]
pub(crate) struct InvalidEntry(String);

/// Returns the entries of the variable.
pub(crate) fn from_environment() -> impl Iterator<Item = Result<ListedTopic, InvalidEntry>> {
    let read = |name| env::var_os(name).map(|value| value.to_string_lossy().into_owned());
    parse(&read(VARIABLE).unwrap_or_default(), read(SEPARATOR_VARIABLE).as_deref().unwrap_or(",")).into_iter()
}

fn parse(list: &str, separators: &str) -> Vec<Result<ListedTopic, InvalidEntry>> {
    let mut topics: Vec<Result<ListedTopic, InvalidEntry>> = Vec::new();
    for entry in list.split(|c| separators.contains(c)).map(str::trim).filter(|entry| !entry.is_empty()) {
        // The comma in the policy `compact,delete` does not start a topic.
        if matches!(entry, "compact" | "delete")
            && let Some(Ok(previous)) = topics.last_mut()
            && let Some((_, policy)) = previous.configs.first_mut()
        {
            policy.push(',');
            policy.push_str(entry);
        } else {
            topics.push(parse_entry(entry).ok_or_else(|| InvalidEntry(entry.to_owned())));
        }
    }
    topics
}

fn parse_entry(entry: &str) -> Option<ListedTopic> {
    let mut fields = entry.split(':').map(str::trim);
    let mut next = || fields.next().filter(|field| !field.is_empty());
    let topic = ListedTopic {
        name: next()?.to_owned(),
        partitions: next().map_or(Some(None), |field| count(field).map(Some))?,
        replicas: next().map_or(Some(None), |field| count(field).map(Some))?,
        configs: Vec::from_iter(next().map(|policy| ("cleanup.policy".to_owned(), policy.to_owned()))),
    };
    fields.next().is_none().then_some(topic)
}

fn count<T: FromStr + Copy + Into<i32>>(field: &str) -> Option<T> {
    field.parse().ok().filter(|&count: &T| count.into() >= 1)
}

/// Creates the topics through a listener of `server`. Those that need more brokers are created in the background.
pub(crate) fn create_missing(server: &Server) {
    let entries = from_environment().filter_map(|entry| entry.inspect_err(|error| warn!("{error}")).ok());
    let topics: Vec<ListedTopic> = entries.collect();
    if topics.is_empty() {
        return;
    }
    let Some((bootstrap, security)) = listener_without_login(server) else {
        warn!("{VARIABLE} is ignored, because every listener needs a login: create the topics with `tidelog apply`");
        return;
    };
    let (attempted, first_attempts) = mpsc::channel();
    let thread = thread::Builder::new().name("create-topics".to_owned()).spawn(move || {
        let result = run_client(Config::new(bootstrap), security, async |driver| {
            create_all(driver, topics, attempted).await;
            Ok(())
        });
        if let Err(CommandError::Failed(why)) = result {
            warn!("{VARIABLE} is ignored: {why}");
        }
    });
    if let Err(error) = thread {
        warn!("{VARIABLE} is ignored: could not start a thread ({error})");
    }
    let _ = first_attempts.recv_timeout(BANNER_DELAY_MAX);
}

fn listener_without_login(server: &Server) -> Option<(Vec<(String, u16)>, Security)> {
    let open = server.listeners().iter().filter(|listener| listener.options.sasl.is_none());
    let listener = open.min_by_key(|listener| listener.options.tls.is_some())?;
    match Target::choose(std::slice::from_ref(listener), &ClientProperties::default()).ok()?.into_parts() {
        (bootstrap, Identity::Shared(security)) => Some((bootstrap, security)),
        _ => None,
    }
}

/// Notifies `attempted` whenever it has tried each topic that is left.
async fn create_all(mut driver: Driver, mut topics: Vec<ListedTopic>, attempted: mpsc::Sender<()>) {
    let started = Instant::now();
    let mut is_first_attempt = true;
    while !topics.is_empty() {
        for topic in std::mem::take(&mut topics) {
            let name = &topic.name;
            let create = Operation::CreateTopic {
                name: name.clone(),
                partitions: topic.partitions.unwrap_or(-1),
                replication_factor: topic.replicas.unwrap_or(-1),
                configs: topic.configs.clone(),
            };
            let (may_pass, why) = match driver.run(create).await {
                Ok(_) => {
                    info!("created topic {name} of {VARIABLE}");
                    continue;
                }
                Err(Failure::Definite { error: ErrorCode::TopicAlreadyExists, .. }) => continue,
                Err(Failure::Definite { error, message }) => {
                    (error == ErrorCode::InvalidReplicationFactor || error.is_retriable(), message)
                }
                Err(Failure::Unknown { why }) => (true, why),
            };
            if !may_pass || started.elapsed() >= RETRY_TIMEOUT {
                warn!("could not create topic {name} of {VARIABLE}: {why}");
                continue;
            }
            if is_first_attempt {
                warn!("cannot create topic {name} of {VARIABLE} yet, and will try again: {why}");
            }
            topics.push(topic);
        }
        is_first_attempt = false;
        let _ = attempted.send(());
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic(name: &str, partitions: Option<i32>, replicas: Option<i16>, policy: Option<&str>) -> ListedTopic {
        let configs = Vec::from_iter(policy.map(|policy| ("cleanup.policy".to_owned(), policy.to_owned())));
        ListedTopic { name: name.to_owned(), partitions, replicas, configs }
    }

    #[test]
    fn entries_may_omit_fields_and_have_spaces() {
        let expected = [
            topic("a", Some(3), Some(2), None),
            topic("b", None, None, None),
            topic("c", None, Some(1), Some("compact")),
        ];
        assert_eq!(parse("a:3:2, b,\n c::1:compact,\n", ","), expected.map(Ok));
    }

    #[test]
    fn each_character_of_the_separator_splits() {
        let expected = [topic("a", Some(1), Some(1), Some("compact,delete")), topic("b", Some(2), None, None)];
        assert_eq!(parse("a:1:1:compact,delete\nb:2", "$'\n'"), expected.map(Ok));
    }

    #[test]
    fn comma_in_a_policy_does_not_start_a_topic() {
        let expected = [topic("a", Some(1), Some(1), Some("compact,delete")), topic("b", None, None, None)];
        assert_eq!(parse("a:1:1:compact,delete,b", ","), expected.map(Ok));
    }

    #[test]
    fn malformed_entries_are_named() {
        for entry in [":1:1", "a:x", "a:0:1", "a:1:40000", "a:1:compact", "a:1:1:compact:x", "a:1:1 b:1:1"] {
            assert_eq!(parse(entry, ","), [Err(InvalidEntry(entry.to_owned()))]);
        }
    }
}
