//! Applies files that were written for a real cluster to a test broker, which is alone and has its own registry.

use super::declarations::Declarations;
use super::topic_file::DeclaredTopic;
use super::{ApplyArgs, Report, apply, read};
use crate::create_topics::{self, ListedTopic};
use crate::error::CommandError;

/// Creates what the files declare, and those of `listed` that they do not. Prints only errors and warnings.
pub(crate) fn run_on_test_broker(args: &ApplyArgs, listed: Vec<ListedTopic>) -> Result<(), CommandError> {
    let mut declared = if args.files.is_empty() { Declarations::default() } else { read(args)? };
    for ListedTopic { name, partitions, configs, .. } in listed {
        if declared.topics.iter().all(|topic| topic.name != name) {
            let file = create_topics::VARIABLE.to_owned();
            let configs = configs.into_iter().map(|(key, value)| (key, Some(value))).collect();
            declared.topics.push(DeclaredTopic { file, name, partitions, replication_factor: None, configs });
        }
    }
    for topic in &mut declared.topics {
        topic.replication_factor = Some(1);
        topic.configs.remove("min.insync.replicas");
    }
    for connector in &mut declared.connectors {
        connector.use_one_replica();
        if let Some(url) = &args.schema_registry {
            connector.set_registry(url);
        }
    }
    apply(args, declared, &Report { json: false, dry_run: false, is_silent: true })
}
