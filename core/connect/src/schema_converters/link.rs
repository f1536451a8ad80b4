//! A converter's requests to its schema registry. At most one is in flight, and an outage is retried for ever.

use std::sync::Arc;

use tidelog_schemas::client::{Client, Expiry, Miss, Query, Registered, Request, Response};
use tidelog_spi::mapping::MappingError;

use crate::backoff::Backoff;
use crate::mutants::{Mutant, Mutants};
use crate::time::{Duration, Instant};

/// The backoff doubles with each consecutive outage.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));

/// The reason that a key or value has not been converted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ConvertError {
    /// The converter needs a response of the registry. This says nothing about the record.
    Waiting,
    /// The record is bad, or the registry has refused its schema.
    Invalid(MappingError),
}

impl From<MappingError> for ConvertError {
    fn from(error: MappingError) -> Self {
        Self::Invalid(error)
    }
}

#[derive(Debug)]
enum Phase {
    Idle,
    Wanted(Request),
    Sent(Request),
    Backoff(Instant),
}

/// The cache of a registry's answers, and the request that a record waits for.
#[derive(Debug)]
pub struct RegistryLink {
    client: Client,
    phase: Phase,
    backoff: Backoff,
    /// The failure of the last request.
    outage: Option<String>,
    mutants: Mutants,
}

impl RegistryLink {
    pub(super) fn new(latest_ms: Option<u64>, mutants: Mutants) -> Self {
        let mut expiry = Expiry::doubting();
        expiry.latest_ms = latest_ms;
        Self { client: Client::new(expiry), phase: Phase::Idle, backoff: BACKOFF, outage: None, mutants }
    }

    pub(super) fn get(&mut self, query: &Query, now: Instant) -> Result<Arc<Registered>, ConvertError> {
        let result = self.client.get(query, millis(now));
        self.complete(result)
    }

    /// Like [`Self::get`], if "not found" is an ordinary result.
    pub(super) fn probe(&mut self, query: &Query, now: Instant) -> Result<Arc<Registered>, ConvertError> {
        let result = self.client.probe(query, millis(now));
        self.complete(result)
    }

    fn complete(&mut self, result: Result<Arc<Registered>, Miss>) -> Result<Arc<Registered>, ConvertError> {
        result.map_err(|miss| match miss {
            Miss::Send(request) => {
                if let Some(why) = self.outage.take_if(|_| self.mutants.planted(Mutant::RegistryOutageSkipsRecord)) {
                    return MappingError::new(why).into();
                }
                if let Phase::Idle = self.phase {
                    self.phase = Phase::Wanted(request);
                }
                ConvertError::Waiting
            }
            Miss::Refused(refusal) => MappingError::new(refusal).into(),
            Miss::Invalid(error) => MappingError::new(error).into(),
        })
    }

    /// Returns the request to send, once.
    pub fn take_request(&mut self) -> Option<Request> {
        let Phase::Wanted(request) = &self.phase else { return None };
        let request = request.clone();
        self.phase = Phase::Sent(request.clone());
        Some(request)
    }

    /// Handles the result of that request.
    pub fn on_response(&mut self, now: Instant, result: Result<Response, String>) {
        let Phase::Sent(request) = &self.phase else { return };
        let received = self.client.receive(request, result, millis(now));
        self.outage = received.clone().err().filter(|outage| !outage.is_doubt).map(|outage| outage.message);
        if received.is_err() {
            self.phase = Phase::Backoff(now + self.backoff.fail());
        } else {
            self.phase = Phase::Idle;
            self.backoff.reset();
        }
    }

    /// Ends the backoff if it is over.
    pub fn advance(&mut self, now: Instant) {
        if self.deadline().is_some_and(|at| at <= now) {
            self.phase = Phase::Idle;
        }
    }

    /// Returns whether converting the waiting record again would be useless.
    pub(crate) fn is_busy(&self) -> bool {
        !matches!(self.phase, Phase::Idle)
    }

    pub(crate) fn outage(&self) -> Option<&str> {
        self.outage.as_deref()
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        if let Phase::Backoff(until) = self.phase { Some(until) } else { None }
    }
}

fn millis(now: Instant) -> u64 {
    now.since(Instant(0)).as_millis()
}
