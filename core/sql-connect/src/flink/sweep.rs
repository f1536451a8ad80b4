//! Stops the jobs of the queries that have been terminated.
//!
//! A number is never given to a second query. So a job with a past number that the catalog lacks has no query for good,
//! however old the view of the catalog is.

use std::collections::BTreeSet;

use tidelog_protocol::time::Duration;

use super::api::{self, Endpoint, Request, Response, has_ended};
use crate::flink_record::JobName;
use crate::service::Service;

const INTERVAL: Duration = Duration::from_millis(250);
/// A job cannot take a savepoint while it starts, so the request is repeated after this many listings.
const STOP_PERIOD: u32 = 8;
/// A job is canceled only after these, because that can leave a transaction open, which blocks the output's readers.
const LISTINGS_BEFORE_CANCEL: u32 = 80;
const LISTINGS_MAX: u32 = 120;

/// The host's next action for a [`Sweep`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SweepStep {
    /// Send a request, and pass its result to [`Sweep::next`].
    Send(Request),
    /// Call [`Sweep::next`] after a delay.
    Wait(Duration),
    /// No such job runs any more.
    Done,
    /// One may still run, for this reason. A later sweep tries again.
    Failed(String),
}

/// Lists Flink's jobs and stops some, until none of a terminated query is left.
#[derive(Debug)]
pub struct Sweep {
    service: Service,
    cluster_id: String,
    /// The connectors of the queries in the catalog.
    owned: BTreeSet<String>,
    next_query: u64,
    listings: u32,
    /// The requests that follow the last listing, or `None` if a listing is next or under way.
    pending: Option<Vec<Request>>,
}

impl Sweep {
    pub(crate) fn new(service: Service, cluster_id: String, owned: BTreeSet<String>, next_query: u64) -> Self {
        Self { service, cluster_id, owned, next_query, listings: 0, pending: None }
    }

    /// Takes the result of the last request, or `None` at first and after a delay.
    pub fn next(&mut self, result: Option<Result<Response, String>>) -> SweepStep {
        if self.pending.is_none() {
            let Some(result) = result else {
                return SweepStep::Send(Request::new(Endpoint::Rest, "GET", "/jobs/overview".to_owned()));
            };
            let overview = match api::read(Endpoint::Rest, result) {
                Ok(overview) => overview,
                Err(error) => return SweepStep::Failed(error.to_string()),
            };
            let Some(jobs) = overview["jobs"].as_array() else {
                return SweepStep::Failed(api::Error::Unexpected(Endpoint::Rest.name()).to_string());
            };
            let jobs = jobs.iter().map(|job| ["jid", "name", "state"].map(|key| job[key].as_str().unwrap_or_default()));
            let left: Vec<_> = jobs.filter(|[_, name, state]| !has_ended(state) && self.is_terminated(name)).collect();
            match left.first() {
                None => return SweepStep::Done,
                Some([job, _, state]) if self.listings >= LISTINGS_MAX => {
                    return SweepStep::Failed(format!("the job {job} is still {state}"));
                }
                Some(_) => self.pending = Some(left.iter().filter_map(|[job, ..]| self.request(job)).collect()),
            }
            self.listings += 1;
        }
        // The next listing shows whether a request has had its effect.
        self.pending.as_mut().and_then(Vec::pop).map(SweepStep::Send).unwrap_or_else(|| {
            self.pending = None;
            SweepStep::Wait(INTERVAL)
        })
    }

    fn is_terminated(&self, job_name: &str) -> bool {
        let JobName { group, cluster_id, .. } = JobName::parse(job_name);
        let connector = self.service.connector_of(group);
        cluster_id == self.cluster_id
            && connector.is_some_and(|(name, number)| number < self.next_query && !self.owned.contains(name))
    }

    fn request(&self, job: &str) -> Option<Request> {
        if self.listings >= LISTINGS_BEFORE_CANCEL {
            return Some(Request::cancel(job));
        }
        self.listings.is_multiple_of(STOP_PERIOD).then(|| Request::stop(job))
    }
}
