//! `tidelog backup create`.

use std::path::PathBuf;

use clap::Args;
use serde_json::{Value, json};
use tidelog_broker::backup::{self, BackupId, CreateOptions, Created, Destination, Error, Host as _, Missing, Summary};
use tidelog_pattern::Pattern;
use tidelog_protocol::time::{Duration, Timestamp};
use tidelog_service::host::random;
use tidelog_service::warn;

use super::host::{CommandHost, Stores};
use super::{describe, time_text};
use crate::client::{ClientArgs, INTERNAL_TOPICS, print_result};
use crate::error::CommandError;
use crate::{topic_pattern, values};

const CHUNK_BYTES: usize = 8 * 1024 * 1024;

#[derive(Clone, Debug, Args)]
pub(super) struct CreateArgs {
    /// Write to this folder, or to the store that the rsm.config.* settings in this file name
    #[arg(long, value_name = "STORE")]
    store: PathBuf,
    /// Read the remote segments of tiered topics from this store, which is given in the same way
    #[arg(long, value_name = "STORE")]
    remote_store: Option<PathBuf>,
    /// Read at most this many bytes per second, as in 50MB [default: no limit]
    #[arg(long, value_name = "BYTES", value_parser = values::size::<u64>(1_000..=1 << 40))]
    rate: Option<u64>,
    /// Copy everything, and use no data of earlier backups
    #[arg(long)]
    full: bool,
    /// Leave out the records of the topics whose whole name matches, other than internal ones; can be repeated
    #[arg(long, value_name = "REGEX", value_parser = parse_exclusion)]
    exclude: Vec<Exclusion>,
    /// Leave out the partitions and segments that stay offline or damaged for --timeout, instead of failing
    #[arg(long)]
    allow_partial: bool,
    /// Write to the store even if it has lost this cluster's backups, or has only those of another cluster
    #[arg(long)]
    adopt_store: bool,
    #[command(flatten)]
    client: ClientArgs,
}

/// A value of `--exclude`.
#[derive(Clone, Debug)]
pub(super) struct Exclusion {
    pub(super) text: String,
    pattern: Pattern,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum InvalidExclusion {
    #[error("it {0}")]
    Pattern(#[from] tidelog_pattern::InvalidPattern),
    #[error("an internal topic cannot be excluded")]
    Internal,
}

pub(super) fn parse_exclusion(text: &str) -> Result<Exclusion, InvalidExclusion> {
    if INTERNAL_TOPICS.contains(&text) {
        return Err(InvalidExclusion::Internal);
    }
    Ok(Exclusion { text: text.to_owned(), pattern: Pattern::new(text)? })
}

impl Exclusion {
    pub(super) fn matches(&self, topic: &str) -> Result<bool, Error> {
        self.pattern.is_full_match(topic).map_err(|error| Error::Refused(format!("--exclude {}: {error}", self.text)))
    }
}

fn is_excluded(exclusions: &[Exclusion], topic: &str) -> Result<bool, Error> {
    for exclusion in exclusions {
        if exclusion.matches(topic)? {
            return Ok(true);
        }
    }
    Ok(false)
}

pub(super) fn run(args: &CreateArgs) -> Result<(), CommandError> {
    args.client.run_on_brokers(args.client.config(), async |driver| {
        let mut stores = Stores::open(&args.store, true)?;
        args.remote_store.iter().try_for_each(|path| stores.set_remote(path, false))?;
        let store = Destination { location: stores.location(), is_adopted: args.adopt_store };
        let host = &mut CommandHost::with_client(stores, driver);
        let id = BackupId::new(host.now().wall, u64::from_le_bytes(random()));
        let options = CreateOptions {
            id,
            store,
            timeout: Duration::from_secs(args.client.timeout.into()),
            rate: args.rate,
            is_full: args.full,
            allows_partial: args.allow_partial,
            chunk_bytes: CHUNK_BYTES,
        };
        let created = backup::create(host, options, &|topic| is_excluded(&args.exclude, topic)).await;
        let created = created.map_err(|error| match error {
            Error::Changed(..) => {
                format!("could not create a backup: {error}; see `tidelog cluster health`, or raise --timeout")
            }
            _ => format!("could not create a backup: {error}"),
        })?;
        print_warnings(&created, &args.exclude);
        print_result(args.client.json, &to_json(id, &created, host.now().wall), &to_text(id, &created))
    })
}

fn print_warnings(created: &Created, exclusions: &[Exclusion]) {
    for exclusion in exclusions {
        if !created.excluded.iter().any(|topic| exclusion.matches(topic) == Ok(true)) {
            warn!("{}", topic_pattern::no_match(&exclusion.text));
        }
    }
    for missing in &created.missing {
        warn!("the backup lacks {}", tidelog_text::escape(&missing.to_string()));
    }
    for topic in &created.deleted {
        warn!("the backup lacks the deleted topic {topic}, because the command had to choose a later instant");
    }
    if created.damaged_chunks > 0 {
        warn!(
            "{} object(s) of earlier backups are missing or damaged, and this backup does not use them: check the \
             store, and those backups with `tidelog backup verify`",
            created.damaged_chunks
        );
    }
    if created.unreadable_chunks > 0 {
        warn!(
            "{} object(s) of earlier backups are archived or unreadable, and this backup does not use them: check the \
             store's lifecycle rules and permissions",
            created.unreadable_chunks
        );
    }
}

fn to_json(id: BackupId, created: &Created, now: Timestamp) -> Value {
    let missing = |it: &Missing| {
        json!({
            "topic": it.topic,
            "partition": it.partition,
            "first_offset": it.offsets.as_ref().map(|offsets| offsets.start.0),
            "last_offset": it.offsets.as_ref().map(|offsets| offsets.end.0 - 1),
            "reason": it.reason,
        })
    };
    let mut value = describe(id, &created.summary, now);
    value["missing"] = created.missing.iter().map(missing).collect();
    value["excluded"] = json!(created.excluded);
    value["damaged_objects"] = json!(created.damaged_chunks);
    value["unreadable_objects"] = json!(created.unreadable_chunks);
    value
}

fn to_text(id: BackupId, created: &Created) -> String {
    let Summary { topics, partitions, bytes, new_bytes, missing_partitions, time_ms, .. } = created.summary;
    let mut text = format!(
        "created backup {id} at {}: {topics} topics, {partitions} partitions, {bytes} bytes, {new_bytes} of them new",
        time_text(time_ms)
    );
    if missing_partitions > 0 {
        text += &format!("; it lacks data of {missing_partitions} partition(s)");
    }
    if !created.excluded.is_empty() {
        text += &format!("; excluded {}", created.excluded.join(", "));
    }
    text
}
