//! `kafka-console-consumer.sh`, which reads with the code of `tidelog consume`.

mod flags;
mod formatter;

use std::io::Write;
use std::time::{Duration, Instant};

use tidelog_client::{Consumed, call};

use super::connection::Connection;
use super::print;
use super::script::{Script, tidelog_args};
use crate::client::lookup::select_topics;
use crate::client::reach::require_advertised;
use crate::consume::{self, ConsumeArgs, Destination};
use crate::error::CommandError;
use crate::signals::{EXIT_INTERRUPTED, Signals};
use crate::topic_pattern;
use flags::Flags;
use formatter::Formatter;
use tidelog_service::client::Driver;
use tidelog_service::limits;

const REFUSED: [(&str, &str); 3] = [
    ("--blacklist", "select the topics with --include"),
    ("--new-consumer", "remove it, because there is no other consumer"),
    ("--enable-systest-events", "it serves only Kafka's own system tests"),
];

/// Prints and counts the records, and ends the read after `--timeout-ms` without one.
struct Console {
    formatter: Formatter,
    skip_errors: bool,
    count: u64,
    timeout: Option<Duration>,
    /// When the first poll after the latest record began. The time that stdout blocks must not count.
    idle_since: Option<Instant>,
}

impl Destination for Console {
    fn write(&mut self, out: &mut impl Write, record: &Consumed) -> Result<(), CommandError> {
        self.count += 1;
        self.idle_since = None;
        match self.formatter.format(record) {
            Ok(line) => Ok(out.write_all(&line)?),
            Err(why) => {
                let Consumed { topic, partition, offset, .. } = record;
                let message = format!("the record at offset {offset} of {topic}-{partition} {why}");
                if !self.skip_errors {
                    return Err(format!("{message}: choose another, or pass --skip-message-on-error").into());
                }
                tidelog_service::warn!("{message}, so it is skipped");
                Ok(())
            }
        }
    }

    fn wants_more(&mut self) -> bool {
        match (self.idle_since, self.timeout) {
            (Some(since), Some(timeout)) if since.elapsed() >= timeout => {
                print::notice("No record arrived within --timeout-ms.");
                false
            }
            (Some(_), _) => true,
            (None, _) => {
                self.idle_since = Some(Instant::now());
                true
            }
        }
    }
}

pub(super) fn run(script: &Script<'_>) -> Result<(), CommandError> {
    let flags: Flags = script.parse("consume", &REFUSED)?;
    let mut console = Console {
        formatter: Formatter::new(flags.formatter_properties()?)?,
        skip_errors: flags.skip_message_on_error,
        count: 0,
        timeout: flags.timeout_ms.and_then(|ms| u64::try_from(ms).ok()).map(Duration::from_millis),
        idle_since: None,
    };
    let mut properties = flags.connection.properties()?;
    let mut words = flags.consume_words(&mut properties)?;
    let may_create = properties.take_bool("allow.auto.create.topics", true)?;
    let with_internal = !properties.take_bool("exclude.internal.topics", true)?;
    let mut connection = Connection::new(properties, "console-consumer")?;
    connection.config.allow_auto_topic_creation = may_create;
    connection.config.metadata_max_age = limits::CLIENT_METADATA_AGE;
    if let Some(timeout) = console.timeout {
        connection.start_timeout = connection.start_timeout.min(timeout);
    }
    connection.run(async |mut driver| {
        require_advertised(&mut driver).await?;
        let topics = match &flags.include {
            Some(pattern) => matching_topics(&mut driver, pattern, with_internal).await?,
            None => Vec::from_iter(flags.topic.clone()),
        };
        words.extend(topics.iter().map(|topic| format!("--topic={topic}")));
        let mut args: ConsumeArgs = tidelog_args(words)?;
        args.merge_offsets()?;
        if console.formatter.prints_timestamps() {
            for topic in topics {
                if has_log_append_time(&mut driver, &topic).await {
                    console.formatter.log_append_topics.insert(topic);
                }
            }
        }
        read(&args, &mut driver, &mut console).await
    })
}

async fn matching_topics(driver: &mut Driver, pattern: &str, with_internal: bool) -> Result<Vec<String>, CommandError> {
    let (mut topics, _) = select_topics(driver, None).await?;
    topics.retain(|topic| with_internal || !topic_pattern::is_internal(topic));
    let names: Vec<String> = topic_pattern::matching(topics, pattern)?.into_iter().map(|topic| topic.name).collect();
    if names.is_empty() {
        return Err(format!("no topic matches {pattern}: create the topics first, or change --include").into());
    }
    Ok(names)
}

/// The client does not report the timestamp type of a record. A user who cannot read the config gets the default.
async fn has_log_append_time(driver: &mut Driver, topic: &str) -> bool {
    let Ok(configs) = driver.request(call::describe_topic_configs(topic)).await else { return false };
    configs.entries.iter().any(|it| it.name == "message.timestamp.type" && it.value.as_deref() == Some("LogAppendTime"))
}

async fn read(args: &ConsumeArgs, driver: &mut Driver, console: &mut Console) -> Result<(), CommandError> {
    let mut signals = Signals::new()?;
    let reading = consume::read_into(args, driver, console);
    let result = if args.group.is_some() {
        // A member sees the signal too, and commits before it returns.
        signals.run_to_completion(reading).await
    } else {
        tokio::select! {
            result = reading => result,
            () = signals.next() => Ok(()),
        }
    };
    print::notice(&format!("Processed a total of {} messages", console.count));
    match result {
        Ok(()) if signals.received() => std::process::exit(EXIT_INTERRUPTED),
        // As in Kafka, a reader such as `head` may close the pipe.
        Err(CommandError::BrokenPipe) => Ok(()),
        result => result,
    }
}
