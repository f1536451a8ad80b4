//! The produce and metadata requests of one login. They share its clients, which no other login uses.

use std::task::Poll;

use tidelog_client::{Config, Input};
use tidelog_protocol::time::{Duration, Instant};

use crate::context::Context;
use crate::effect::Effect;
use crate::kafka::Kafka;
use crate::metadata::{Lookup, Query};
use crate::produce::{Batch, Clients, Produce};
use crate::response::{Error, code};
use crate::settings::Settings;

const IDLE_MAX: Duration = Duration::from_secs(300);
const LOOKUPS_MAX: usize = 1_024;

#[derive(Debug)]
pub(crate) struct Session {
    clients: Clients,
    produces: Vec<(u64, Produce)>,
    lookups: Vec<(u64, Lookup)>,
    /// When the last request ended, unless one is running.
    pub(crate) idle_since: Option<Instant>,
}

impl Session {
    /// Its connections have the ids of the links `number` and `number + 1`.
    pub(crate) fn new(number: u64, login: u64, settings: &Settings) -> Self {
        // The session limits the buffer itself, so that it rejects whole requests.
        let config = |allow_auto_topic_creation| Config {
            allow_auto_topic_creation,
            buffer_bytes: usize::MAX / 2,
            ..settings.client.clone()
        };
        let mut main = Kafka::new(number, login, config(false));
        main.client().set_compressor(settings.compressor);
        main.client().isolate_rejected_records();
        let clients = Clients::new(main, Kafka::new(number + 1, login, config(true)));
        Self { clients, produces: Vec::new(), lookups: Vec::new(), idle_since: None }
    }

    pub(crate) fn login(&self) -> u64 {
        self.clients.main.login
    }

    pub(crate) fn produce(&mut self, cx: &mut Context<'_>, id: u64, batch: Batch) {
        let mut produce = Produce::new(batch);
        let own: usize = self.produces.iter().map(|(_, produce)| produce.memory).sum();
        let limit = cx.settings.client.buffer_bytes;
        // An empty buffer takes a request of any size.
        let overflows = |used: usize, limit: usize| used > 0 && used + produce.memory > limit;
        if overflows(own, limit) || overflows(cx.status.buffered_bytes, 2 * limit) {
            let message = "The buffer is full, because the brokers are slow or enforce a quota. Nothing was written: \
                           try again later.";
            let response = produce.fail(cx, Error::new(code::TOO_MANY, message));
            return cx.respond(id, Ok(response));
        }
        cx.status.buffered_bytes += produce.memory;
        self.produces.push((id, produce));
        self.idle_since = None;
    }

    pub(crate) fn look_up(&mut self, cx: &mut Context<'_>, id: u64, query: Query) {
        if self.lookups.len() >= LOOKUPS_MAX {
            return cx
                .respond(id, Err(Error::new(code::TOO_MANY, "Too many requests wait for the brokers: try again.")));
        }
        self.lookups.push((id, Lookup::new(query)));
        self.idle_since = None;
    }

    /// Returns false once the session has been idle for too long.
    pub(crate) fn advance(&mut self, cx: &mut Context<'_>, event: Option<&Input>) -> bool {
        let Self { clients, produces, lookups, idle_since } = self;
        clients.main.drive(cx, event);
        clients.creator.drive(cx, event);
        produces.retain_mut(|(id, produce)| {
            let Poll::Ready(response) = produce.advance(cx, clients) else { return true };
            cx.status.buffered_bytes -= produce.memory;
            cx.respond(*id, Ok(response));
            false
        });
        lookups.retain_mut(|(id, lookup)| {
            lookup.advance(cx, &mut clients.main).map(|it| cx.respond(*id, it)).is_pending()
        });
        clients.main.schedule(cx);
        clients.creator.schedule(cx);
        let is_idle = produces.is_empty() && lookups.is_empty();
        let now = cx.now.mono;
        !(is_idle && cx.has_reached(*idle_since.get_or_insert(now) + IDLE_MAX))
    }

    pub(crate) fn close(&self, out: &mut Vec<Effect>) {
        self.clients.main.close(out);
        self.clients.creator.close(out);
    }
}
