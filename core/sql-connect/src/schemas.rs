//! The schemas that an engine needs. At most one request is in flight, and an outage is retried for ever.

use tidelog_protocol::backoff::Backoff;
use tidelog_protocol::time::{Duration, Instant};
use tidelog_schemas::client::{Client, Expiry, Query, Request, Response};
use tidelog_sql::format::{ClientRegistry, Lookup, Registry};

/// The backoff doubles with each consecutive outage.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));

#[derive(Debug)]
enum Phase {
    Idle,
    Wanted(Request),
    Sent(Request),
    Backoff(Instant),
}

/// A cache in front of the schema registry. The host sends the requests of [`Self::take_request`].
#[derive(Debug)]
pub struct Schemas {
    client: Option<Client>,
    phase: Phase,
    /// The time for the cache. It stands still while a record waits, so that nothing expires for that record.
    now: Instant,
    has_waited: bool,
    backoff: Backoff,
    outage: Option<String>,
}

impl Schemas {
    /// Creates an empty cache. Without a registry, every lookup is refused.
    pub fn new(has_registry: bool) -> Self {
        let client = has_registry.then(|| Client::new(Expiry::doubting()));
        Self { client, phase: Phase::Idle, now: Instant(0), has_waited: false, backoff: BACKOFF, outage: None }
    }

    /// Empties the cache, which then believes the second response that an id does not exist. That suits a reader that
    /// skips no record, and tries bytes that may have no id at all.
    pub fn shorten_doubts(&mut self) {
        let expiry = Expiry { id_doubt_ms: Some(0), ..Default::default() };
        self.client = self.client.take().map(|_| Client::new(expiry));
    }

    /// Sets the time, and ends a backoff that is over. Call it once before each use.
    pub fn advance(&mut self, now: Instant) {
        if self.deadline().is_some_and(|at| at <= now) {
            self.phase = Phase::Idle;
        }
        if !self.is_waiting() && !std::mem::take(&mut self.has_waited) {
            self.now = now;
        }
    }

    /// Returns the request to send, once.
    pub fn take_request(&mut self) -> Option<Request> {
        let Phase::Wanted(request) = &self.phase else { return None };
        let request = request.clone();
        self.phase = Phase::Sent(request.clone());
        Some(request)
    }

    /// Takes the response to that request, or the reason that there is none.
    pub fn on_response(&mut self, now: Instant, result: Result<Response, String>) {
        let (Phase::Sent(request), Some(client)) = (&self.phase, &mut self.client) else { return };
        let received = client.receive(request, result, millis(now));
        self.outage = received.clone().err().filter(|outage| !outage.is_doubt).map(|outage| outage.message);
        if received.is_err() {
            self.phase = Phase::Backoff(now + self.backoff.fail());
        } else {
            self.phase = Phase::Idle;
            self.backoff.reset();
        }
    }

    /// Returns whether repeating the lookup that was pending would be useless.
    pub fn is_waiting(&self) -> bool {
        !matches!(self.phase, Phase::Idle)
    }

    /// Returns why the last request has failed.
    pub fn outage(&self) -> Option<&str> {
        self.outage.as_deref()
    }

    /// Returns when the backoff ends.
    pub fn deadline(&self) -> Option<Instant> {
        if let Phase::Backoff(until) = self.phase { Some(until) } else { None }
    }
}

impl Registry for Schemas {
    fn get(&mut self, query: &Query) -> Lookup {
        let mut registry = ClientRegistry { client: self.client.as_mut(), now_ms: millis(self.now), request: None };
        let lookup = registry.get(query);
        if let (Some(request), Phase::Idle) = (registry.request, &self.phase) {
            self.phase = Phase::Wanted(request);
            self.has_waited = true;
        }
        lookup
    }
}

fn millis(now: Instant) -> u64 {
    now.since(Instant(0)).as_millis()
}
