//! Finds the state of a job that Flink has forgotten.
//!
//! No API lists checkpoints by their directory, and the server may not reach their storage. So a batch job lists them
//! with the connector `filesystem`. That hides `_metadata`, so a listed checkpoint may be incomplete.

use serde_json::Map;

use super::api::{Endpoint, Error, Request, Transport};
use super::gateway::Submission;
use super::settings::Settings;

/// The kinds of stored state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    Checkpoint,
    /// A job that has stopped with one has deleted its checkpoints.
    Savepoint,
}

/// Starts a script whose rows are the paths of a job's state, the newest last. Returns `None` if Flink has no
/// directory for them.
pub(super) fn list(
    transport: &dyn Transport,
    settings: &Settings,
    job: &str,
    kind: Kind,
) -> Result<Option<Submission>, Error> {
    let keys = match kind {
        Kind::Checkpoint => ["execution.checkpointing.dir", "state.checkpoints.dir"],
        Kind::Savepoint => ["execution.checkpointing.savepoint-dir", "state.savepoints.dir"],
    };
    let cluster = Request::new(Endpoint::Rest, "GET", "/jobmanager/config".to_owned()).send(transport)?;
    let cluster = cluster.as_array().into_iter().flatten();
    let cluster = cluster.filter_map(|entry| entry["key"].as_str().zip(entry["value"].as_str()));
    let mut all = settings.config.iter().map(|(key, value)| (key.as_str(), value.as_str())).chain(cluster);
    let Some((_, base)) = all.find(|(key, _)| keys.contains(key)) else { return Ok(None) };
    let base = base.trim_end_matches('/').replace('\'', "''");
    let (directory, start, order) = match kind {
        Kind::Checkpoint => (format!("{base}/{job}"), "chk".to_owned(), "CHAR_LENGTH(`found`), `found`"),
        Kind::Savepoint => (base, format!("savepoint-{job:.6}"), "MAX(`modified`)"),
    };
    let pattern = format!(".*/({start}-[0-9a-f]+)/[^/]+");
    let table = format!(
        "CREATE TEMPORARY TABLE `files` (`line` BYTES, `path` STRING METADATA FROM 'file.path', \
        `modified` TIMESTAMP_LTZ(3) METADATA FROM 'file.modification-time', \
        `found` AS '{directory}/' || REGEXP_EXTRACT(`path`, '{pattern}', 1)) WITH ('connector' = 'filesystem', \
        'format' = 'raw', 'path' = '{directory}', 'source.path.regex-pattern' = '{pattern}')"
    );
    let select = format!("SELECT `found` FROM `files` GROUP BY `found` ORDER BY {order}");
    let properties = [
        ("execution.runtime-mode", "BATCH"),
        ("parallelism.default", "1"),
        ("pipeline.name", &format!("List the state of {job}")),
        ("restart-strategy.type", "none"),
    ];
    let properties: Map<_, _> = properties.into_iter().map(|(name, value)| (name.to_owned(), value.into())).collect();
    Submission::open(transport, properties, vec![table, select]).map(Some)
}
