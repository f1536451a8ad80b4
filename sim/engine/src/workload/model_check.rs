//! The model check: sends random valid and invalid requests in every API version, and compares each response with the
//! reference [`Model`].
//!
//! It runs after the faults have ended. It sends one request at a time while the cluster is stable, and checks the
//! response once the cluster is stable again. If a leader changed in between, the correct response is unknown, and the
//! check is aborted without a finding. A check with fewer requests is a prefix of a longer one.

mod draw;

use std::pin::pin;

use futures_util::future::{Either, select};
use tidelog_client::Config;
use tidelog_properties::DetailedViolation;
use tidelog_properties::model::{Cluster, Exchange, Model};
use tidelog_protocol::kafka::{RequestHeader, ResponseBody, decode_request, encode_request};
use tidelog_protocol::rng::Rng;

use self::draw::{GeneratedRequest, RequestGenerator};
use super::process::{Process, Workload};
use crate::scenario::{SECOND, Scenario};
use crate::workload::shared_state::{MODEL_CHECK_CLIENT_ID, ModelCheckResult};

/// The interval between checks for a stable cluster, in microseconds.
const POLL_INTERVAL: u64 = 5_000;
/// The maximum wait for a stable cluster, in microseconds.
const STABLE_TIMEOUT: u64 = 10 * SECOND;
/// The maximum number of retries of a request whose response may reflect stale metadata. The backoff grows by
/// [`RETRY_BACKOFF_STEP`] microseconds each time.
const RETRIES_MAX: u64 = 12;
const RETRY_BACKOFF_STEP: u64 = 50_000;

/// Why the check ends without a finding.
struct Abort(&'static str);

const DISCONNECTED: Abort = Abort("a connection was closed");

pub(super) fn workload(scenario: &Scenario, requests: u32, config: Config, mut rng: Rng) -> Box<Workload> {
    let generator = RequestGenerator::new(scenario, &mut rng);
    let checker = ModelChecker { rng, generator, has_store: scenario.variations.tiering.is_some(), requests };
    Workload::new("model checker", config, checker, ModelChecker::run).connecting_as(MODEL_CHECK_CLIENT_ID, 9092)
}

struct ModelChecker {
    rng: Rng,
    generator: RequestGenerator,
    has_store: bool,
    requests: u32,
}

impl ModelChecker {
    async fn run(&mut self, process: Process) {
        let result = match select(pin!(self.check_all(&process)), process.disconnection()).await {
            Either::Left((result, _)) => result,
            Either::Right(_) => Err(DISCONNECTED),
        };
        let result = result.unwrap_or_else(|Abort(why)| ModelCheckResult::Aborted(why));
        process.close_connections();
        process.shared(|shared| shared.model_check.result = Some(result));
    }

    async fn check_all(&mut self, process: &Process) -> Result<ModelCheckResult, Abort> {
        process.waits_for("a stable cluster");
        let mut model = Model::new(stable_cluster(process, |_| false).await?).with_store(self.has_store);
        for number in 1..=self.requests {
            process.waits_for(format!("the response to request {number} of {} of the model check", self.requests));
            let request = self.generator.draw(&model, &mut self.rng);
            if let Some(violation) = check_request(process, &mut model, &request).await? {
                return Ok(ModelCheckResult::Failed(violation));
            }
        }
        Ok(ModelCheckResult::Passed)
    }
}

/// Sends a request, and returns the violation if its response does not match the model.
async fn check_request(
    process: &Process,
    model: &mut Model,
    request: &GeneratedRequest,
) -> Result<Option<DetailedViolation>, Abort> {
    let mut retries = 0;
    loop {
        let deadline = process.time() + STABLE_TIMEOUT;
        let sent = process.history(|history| history.stamp());
        let exchange = send(process, request).await?;
        let received = process.history(|history| history.stamp());
        process.wait(1).await;
        let is_stale = |cluster: &Cluster| exchange.is_ahead_of(cluster) && process.time() < deadline;
        let cluster = stable_cluster(process, is_stale).await?;
        check_steady(model.cluster(), &cluster)?;
        let off_preferred_leader =
            cluster.topics.values().flat_map(|(_, all)| all).any(|it| it.replicas[0] != it.leader);
        match model.check_detailed(&exchange, cluster, [sent, received]) {
            Ok(()) => return Ok(None),
            Err((_, may_be_stale)) if may_be_stale && retries < RETRIES_MAX => retries += 1,
            Err(_) if off_preferred_leader => return Err(Abort("a leadership transfer may be in progress")),
            Err((violation, _)) => return Ok(Some(*violation)),
        }
        process.wait(retries * RETRY_BACKOFF_STEP).await;
        let cluster = stable_cluster(process, |_| false).await?;
        check_steady(model.cluster(), &cluster)?;
    }
}

async fn send(process: &Process, request: &GeneratedRequest) -> Result<Exchange, Abort> {
    let GeneratedRequest { node, version, body } = request;
    let sent_at = process.time();
    let mut response = process.connection_to(*node).request(*version, body).await.ok_or(DISCONNECTED)?;
    // The model has no disks, so it reports their size as unknown.
    if let ResponseBody::DescribeLogDirs(response) = &mut response {
        for directory in &mut response.results {
            (directory.total_bytes, directory.usable_bytes) = (-1, -1);
        }
    }
    let header = RequestHeader { api_key: body.api_key(), api_version: *version, correlation_id: 0, client_id: None };
    let frame = encode_request(&header, body).concat().split_off(4);
    let request = decode_request(frame.into()).expect("the broker decoded the same request");
    Ok(Exchange { node: *node, request, told: response, took_ms: (process.time() - sent_at) / 1_000 })
}

/// Waits for a view of a stable cluster that is not stale. The simulator refreshes the view at each wake-up.
async fn stable_cluster(process: &Process, is_stale: impl Fn(&Cluster) -> bool) -> Result<Cluster, Abort> {
    let mut unstable_since = None;
    loop {
        if let Some(cluster) = process.shared(|shared| shared.model_check.cluster.take()) {
            if !is_stale(&cluster) {
                return Ok(cluster);
            }
        } else if process.time() > *unstable_since.get_or_insert(process.time()) + STABLE_TIMEOUT {
            return Err(Abort("the cluster did not become stable"));
        }
        process.wait(POLL_INTERVAL).await;
    }
}

/// Checks that the feature level, the controller and the placement of all remaining partitions are unchanged.
fn check_steady(before: &Cluster, after: &Cluster) -> Result<(), Abort> {
    let mut topics = before.topics.iter();
    let same = topics.all(|(name, (_, placed))| after.topics.get(name).is_none_or(|(_, now)| now.starts_with(placed)));
    if !same || before.controller != after.controller || before.level != after.level {
        return Err(Abort("a leader or the feature level has changed"));
    }
    Ok(())
}
