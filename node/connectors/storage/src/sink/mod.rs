//! The sink connector, which connects a [`Task`] to the worker, the clock and a store.

mod bad_record;
mod buffer;
mod converters;
mod keys;
mod partitioner;
mod prepare;
mod rotation;
mod settings;
mod shapes;
mod task;
#[cfg(test)]
mod tests;
mod time_pattern;

use std::hash::{BuildHasher as _, RandomState};
use std::marker::PhantomData;

use tidelog_connectors_common::settings::{errors, invalid};
use tidelog_connectors_common::status;
use tidelog_sdk::{Capability, Config, ConfigError, Descriptor, Position, Result, Sink, SinkRecord, TopicPartition};

use crate::log::{self, Author};
use crate::service::{self, Service};
use settings::Settings;
use task::Task;

pub(crate) struct StoreSink<S>(Task, PhantomData<S>);

fn now() -> i64 {
    jiff::Timestamp::now().as_millisecond()
}

impl<S: Service> Sink for StoreSink<S> {
    const RAW_JSON: bool = true;

    fn descriptor() -> Descriptor {
        let descriptor = Descriptor::sink(S::SINK[0]).capability(Capability::OwnFlush);
        service::describe::<S>(descriptor, &S::SINK[1..], keys::keys(S::PREFIX))
    }

    fn validate(config: &Config) -> Vec<ConfigError> {
        errors(service::read::<S, _>(config, |config| Settings::read(config, S::PREFIX)))
    }

    fn open(config: &Config) -> Result<Self> {
        let (service, settings) = service::read::<S, _>(config, |it| Settings::read(it, S::PREFIX)).map_err(invalid)?;
        let (store, attempt) = (service.open()?, RandomState::new().hash_one(now()));
        let can_copy = log::probe(&*store, &settings.topics_dir, attempt)?;
        let (topics_dir, owner) = (settings.topics_dir.clone(), settings.owner.clone());
        let author = Author { store, topics_dir, owner, attempt, can_copy };
        Ok(Self(Task::new(settings, author), PhantomData))
    }

    fn put(&mut self, records: &[SinkRecord]) -> Result<()> {
        let (now, replayed) = (now(), self.0.replayed);
        self.0.check_converters(records)?;
        self.0.look_ahead(records);
        records.iter().try_for_each(|record| self.0.put(record, now))?;
        status::set_warnings(self.0.warnings.iter().cloned().collect());
        if replayed == 0 && self.0.replayed > 0 {
            tidelog_sdk::info("Skipping offsets that the store already has. To write them again, change topics.dir.");
        }
        Ok(())
    }

    fn flush(&mut self) -> Result<()> {
        self.0.flush(now())
    }

    fn flush_due(&mut self) -> Result<Vec<Position>> {
        self.0.flush_due(now())
    }

    fn assigned(&mut self, partitions: &[TopicPartition]) -> Result<()> {
        partitions.iter().try_for_each(|it| self.0.assign(&it.topic, it.partition))
    }

    fn revoked(&mut self, partitions: &[TopicPartition]) -> Result<()> {
        partitions.iter().for_each(|it| self.0.revoke(&it.topic, it.partition));
        Ok(())
    }
}
