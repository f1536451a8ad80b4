//! The converters of an attempt that use a schema registry, and the waiting of a record for them.

use std::sync::Arc;

use bytes::Bytes;
use tidelog_schemas::client::{Part, Response};
use tidelog_spi::size::Budget;
use tidelog_spi::{Datum, Value};

use super::api::{FromTask, TaskEffect, TaskSpec};
use crate::convert::Serialized;
use crate::schema_converters::{ConvertError, SchemaConverter};
use crate::time::{Duration, Instant};

/// A record that has waited this long counts as a stall, even if no request has failed yet.
const SLOW_RESPONSE: Duration = Duration::from_secs(4);

/// The converters for keys and for values. Each is `None` if that part needs no registry.
#[derive(Debug)]
pub(super) struct RegistryConverters {
    converters: [Option<SchemaConverter>; 2],
    now: Instant,
    /// When the record that waits was first converted. Nothing that it has fetched since then expires for it.
    waiting_since: Option<Instant>,
}

impl RegistryConverters {
    pub(super) fn new(spec: &TaskSpec) -> Self {
        let formats = spec.overrides.converters.clone();
        let converters = formats.map(|format| Some(SchemaConverter::new(format?, spec.client.mutants)));
        Self { converters, now: Instant(0), waiting_since: None }
    }

    pub(super) fn converts(&self, part: Part) -> bool {
        self.converters[part as usize].is_some()
    }

    pub(super) fn is_used(&self) -> bool {
        self.all().next().is_some()
    }

    fn all(&self) -> impl Iterator<Item = &SchemaConverter> {
        self.converters.iter().flatten()
    }

    /// Sets the time for the records of this step.
    pub(super) fn advance(&mut self, now: Instant) {
        self.now = now;
        self.converters.iter_mut().flatten().for_each(|converter| converter.link.advance(now));
    }

    /// Notes whether the last record waits, or is done with.
    pub(super) fn set_waiting(&mut self, is_waiting: bool) {
        self.waiting_since = is_waiting.then(|| self.waiting_since.unwrap_or(self.now));
    }

    /// Serializes a key or value. Returns `None` if this part needs no registry.
    pub(super) fn write(
        &mut self,
        part: Part,
        topic: &Arc<str>,
        datum: &Datum,
        out: &mut Vec<u8>,
    ) -> Option<Result<Serialized, ConvertError>> {
        let converter = self.converters[part as usize].as_mut()?;
        if matches!(datum.value, Value::Null) {
            return Some(Ok(Serialized::Null));
        }
        let from = out.len();
        let written = converter.write(self.waiting_since.unwrap_or(self.now), topic, datum, out);
        Some(written.map(|()| Serialized::Buffered(from..out.len())))
    }

    /// Deserializes a key or value. Returns `None` if this part needs no registry.
    pub(super) fn read(
        &mut self,
        part: Part,
        topic: &Arc<str>,
        data: Option<&Bytes>,
        headers: &[(String, Option<Bytes>)],
        budget: &mut Budget,
    ) -> Option<Result<Datum, ConvertError>> {
        let converter = self.converters[part as usize].as_mut()?;
        let Some(data) = data else { return Some(Ok(Datum::default())) };
        let header = headers.iter().rfind(|(name, _)| name == part.header()).and_then(|(_, value)| value.as_deref());
        Some(converter.read(self.waiting_since.unwrap_or(self.now), topic, data, header, budget))
    }

    /// Has the host send the requests that records wait for.
    pub(super) fn send_requests(&mut self, attempt: u32, out: &mut Vec<TaskEffect>) {
        for converter in self.converters.iter_mut().flatten() {
            if let Some(request) = converter.link.take_request() {
                let endpoint = Arc::clone(converter.endpoint());
                out.push(TaskEffect::Registry { attempt, id: converter.part() as u64, endpoint, request });
            }
        }
    }

    /// Handles the result of a request, and logs the start and the end of an outage.
    pub(super) fn on_response(&mut self, id: u64, result: Result<Response, String>, log: &mut Vec<FromTask>) {
        let Some(Some(converter)) = self.converters.get_mut(id as usize) else { return };
        let had_outage = converter.link.outage().is_some();
        converter.link.on_response(self.now, result);
        match (had_outage, converter.link.outage()) {
            (false, Some(why)) => log.push(FromTask::Warning(format!("{why}; will retry"))),
            (true, None) => log.push(FromTask::Note("the schema registry responds again".to_owned())),
            _ => {}
        }
    }

    /// Returns whether a record waits, and converting it again would be useless.
    pub(super) fn is_blocked(&self) -> bool {
        self.waiting_since.is_some() && self.all().any(|converter| converter.link.is_busy())
    }

    /// Returns whether a record waits, and the last request has failed.
    pub(super) fn has_outage(&self) -> bool {
        self.is_blocked() && self.all().any(|converter| converter.link.outage().is_some())
    }

    pub(super) fn stall_reason(&self) -> Option<String> {
        let since = self.waiting_since?;
        let busy = self.all().find(|converter| converter.link.is_busy())?;
        let why = busy.link.outage().or((since + SLOW_RESPONSE <= self.now).then_some("it has not responded yet"))?;
        Some(format!("a record is waiting for the schema registry: {why}"))
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.all().filter_map(|converter| converter.link.deadline()).min()
    }
}
