//! The source connector, which restores the topics that the sink has written, and then follows new commits. In
//! `GENERIC` mode, it reads the objects of other programs instead.

mod cursor;
mod generic;
mod reader;
mod settings;
mod task;

use std::marker::PhantomData;
use std::time::{Duration, Instant};

use cursor::Cursor;
pub(crate) use settings::Settings;
pub(crate) use task::Task;
use tidelog_connectors_common::settings::{Checked, errors, invalid};
use tidelog_connectors_common::status;
use tidelog_sdk::{Batch, Capability, Config, ConfigError, Descriptor, Error, Json, Offsets, Result, Source};

use crate::service::{self, Service};

/// The task of one `mode`.
pub(crate) trait Mode {
    fn is_idle(&self) -> bool;

    /// Searches for new records while the task is idle. Returns warnings for the task's status.
    fn scan(&mut self) -> Result<Vec<String>>;

    /// Unless the task is idle, adds at least an offset.
    fn poll(&mut self, batch: &mut Batch) -> Result<()>;
}

pub(crate) struct StoreSource<S> {
    task: Box<dyn Mode>,
    poll_interval: Duration,
    next_scan: Instant,
    service: PhantomData<S>,
}

impl<S: Service> StoreSource<S> {
    fn read(config: &Config) -> Checked<(S, (Settings, Option<generic::Selection>))> {
        service::read(config, |it| (Settings::read(it, S::SOURCE_PREFIX, config.task()), generic::Selection::read(it)))
    }
}

impl<S: Service> Source for StoreSource<S> {
    fn descriptor() -> Descriptor {
        let descriptor = Descriptor::source(S::SOURCE[0]).capability(Capability::Replay);
        service::describe::<S>(descriptor, &S::SOURCE[1..], settings::keys(S::SOURCE_PREFIX))
    }

    fn validate(config: &Config) -> Vec<ConfigError> {
        errors(Self::read(config))
    }

    fn check_offset(_: &Config, source: &Json, offset: Json) -> Result<Json> {
        if source["object"].is_string() {
            return generic::Progress::parse(&offset).map(|progress| progress.for_any_content());
        }
        if !source["topic"].is_string() || !source["partition"].is_u64() {
            return Err(Error::config(
                r#"a partition must have the form {"topic": "orders", "partition": 0} or {"object": "a.json"}"#,
            ));
        }
        // A user's offset applies to whatever log is in the store.
        Cursor::parse(&offset).map(|cursor| Cursor { writer: None, ..cursor }.to_offset())
    }

    fn open(config: &Config, offsets: &Offsets) -> Result<Self> {
        let (service, (settings, selection)) = Self::read(config).map_err(invalid)?;
        let (store, poll_interval) = (service.open()?, settings.poll_interval);
        let task: Box<dyn Mode> = match selection {
            Some(selection) => Box::new(generic::Task::new(settings, selection, store, offsets)?),
            None => Box::new(Task::new(settings, store, offsets.clone())),
        };
        Ok(Self { task, poll_interval, next_scan: Instant::now(), service: PhantomData })
    }

    fn poll(&mut self, batch: &mut Batch) -> Result<()> {
        if self.task.is_idle() && self.next_scan <= Instant::now() {
            status::set_warnings(self.task.scan()?);
            self.next_scan = Instant::now() + self.poll_interval;
        }
        self.task.poll(batch)
    }

    fn idle_interval(&self) -> Duration {
        self.next_scan.saturating_duration_since(Instant::now())
    }
}
