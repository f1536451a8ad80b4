//! Receives events in the forward protocol. A chunk is acknowledged only when all of its events are in Kafka.

mod budget;
mod chunk;
mod config;
mod connection;
mod listener;
mod record;
mod schema;
mod value;

use std::collections::VecDeque;

use tidelog_connectors_common::settings::{errors, invalid};
use tidelog_connectors_common::{status, tls};
use tidelog_sdk::{Batch, Config, ConfigError, Descriptor, Error, Offsets, Result, Source, json};

use crate::msgpack::Reader;
use chunk::Chunk;
use config::{ListenerConfig, Mapping};
use connection::{Responder, Response};
use listener::Listener;

pub(crate) struct FluentdSource {
    /// `None` once the task has closed.
    listener: Option<Listener>,
    mapping: Mapping,
    chunk_bytes_max: usize,
    /// A chunk that did not fit into the last batch, with the number of bytes that have been read.
    unfinished: Option<(Chunk, usize, Responder)>,
    /// Each response waits until this many records are committed.
    responses: VecDeque<(u64, Responder, Response)>,
    pushed: u64,
    committed: u64,
    /// Whether events have arrived that their sender would not repeat.
    has_had_unacknowledged: bool,
}

impl Source for FluentdSource {
    fn descriptor() -> Descriptor {
        config::descriptor()
    }

    fn validate(config: &Config) -> Vec<ConfigError> {
        [errors(ListenerConfig::read(config)), errors(Mapping::read(config))].concat()
    }

    fn open(config: &Config, _: &Offsets) -> Result<Self> {
        let mapping = Mapping::read(config).map_err(invalid)?;
        let config = ListenerConfig::read(config).map_err(invalid)?;
        let tls = config.tls.as_ref().map(tls::server).transpose()?.map(Into::into);
        let context = format!("cannot listen on {}:{}", config.host, config.port);
        Ok(Self {
            mapping,
            chunk_bytes_max: config.chunk_bytes_max,
            listener: Some(Listener::start(config, tls).map_err(|error| Error::from(error).context(context))?),
            unfinished: None,
            responses: VecDeque::new(),
            pushed: 0,
            committed: 0,
            has_had_unacknowledged: false,
        })
    }

    fn poll(&mut self, batch: &mut Batch) -> Result<()> {
        while !batch.is_full() {
            if let Some((chunk, position, responder)) = self.unfinished.take() {
                self.push_chunk(chunk, position, responder, batch)?;
                continue;
            }
            let Some(received) = self.listener.as_ref().and_then(Listener::receive) else { break };
            match Chunk::parse(&received.message, self.chunk_bytes_max) {
                Ok(chunk) => self.unfinished = Some((chunk, 0, received.responder)),
                Err(reason) => self.responses.push_back((self.pushed, received.responder, Err(reason))),
            }
            // Messages without events never fill the batch, and must not keep this call from returning.
            if self.unfinished.as_ref().is_none_or(|(chunk, ..)| chunk.entries.is_empty()) {
                tidelog_sdk::wake();
                break;
            }
        }
        // No commit follows a message without events.
        self.committed(self.committed)
    }

    fn committed(&mut self, through: u64) -> Result<()> {
        self.committed = through;
        let due = self.responses.partition_point(|(end, ..)| *end <= through);
        for (_, responder, response) in self.responses.drain(..due) {
            responder.send(response);
        }
        Ok(())
    }

    fn close(&mut self) -> Result<()> {
        self.unfinished = None;
        self.responses.clear();
        if let Some(listener) = self.listener.take() {
            listener.stop();
        }
        Ok(())
    }
}

impl FluentdSource {
    fn push_chunk(
        &mut self,
        mut chunk: Chunk,
        mut position: usize,
        responder: Responder,
        batch: &mut Batch,
    ) -> Result<()> {
        while position < chunk.entries.len() {
            if batch.is_full() {
                self.unfinished = Some((chunk, position, responder));
                return Ok(());
            }
            let end = position + Reader(&chunk.entries[position..]).values(1).map_err(Error::bug)?.0.len();
            let number = match chunk.apply_group_marker(position..end) {
                true => batch.push_offset(&json!({}), json!({}))?,
                false => self.mapping.push(&chunk, Reader(&chunk.entries[position..end]), batch)?,
            };
            (self.pushed, position) = (number + 1, end);
        }
        if chunk.ack.is_none() && !chunk.entries.is_empty() && !self.has_had_unacknowledged {
            self.has_had_unacknowledged = true;
            status::report(format!(
                "the sender of tag {:?} requests no acknowledgements, so its events can be lost when the task stops: \
                 set require_ack_response or its equivalent",
                chunk.tag
            ));
        }
        self.responses.extend(chunk.ack.map(|ack| (self.pushed, responder, Ok(ack))));
        Ok(())
    }
}
