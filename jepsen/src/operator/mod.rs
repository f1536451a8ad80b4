//! Changes the members and moves replicas during the other faults, with the commands that an operator would run.
//!
//! The operator works in rounds. Each reads `tidelog cluster status`, and then runs the commands that follow from it. A
//! command may fail under faults, so later rounds repeat those that a decommission needs. After the faults, all changes
//! must end, the balancer must come to rest, and the replicas must be where the metadata image says.
//!
//! | Module | Purpose |
//! |---|---|
//! | `members` | Which nodes join and leave |
//! | `placement` | The final check |
//! | `cli`, `status` | The commands, and their output |

mod cli;
mod members;
pub(crate) mod mistakes;
mod placement;
mod status;

use std::collections::VecDeque;
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use serde::de::{DeserializeOwned, IgnoredAny};
use tidelog_properties::Violation;

use crate::cluster::Cluster;
use crate::context::Context;
use crate::out;
use crate::plan::NodeId;
use crate::rng::Rng;
use crate::stopped::{Stopped, failed};
use crate::verdict::Report;
use cli::{Cli, Request, Response, Running};
use members::{MemberCounts, Members};
use placement::{Placement, Topic};
use status::Status;

/// The number of node ids beyond those of the founders. With so few, the ids of removed nodes are soon used again.
pub(crate) const SPARE_IDS: u32 = 2;
/// The replication factor of all topics. With fewer replicas, a lost node would take a majority with it.
pub(crate) const REPLICAS: u32 = 3;
/// The broker settings of a run with an operator. They make it likely that a moved coordinator is in use.
pub(crate) const SETTINGS: [&str; 2] = ["offsets.topic.num.partitions=4", "transaction.state.log.num.partitions=4"];

/// The range of the pause between two rounds, in milliseconds.
const PAUSE_MS: (u64, u64) = (200, 1200);
/// The range of the throttle, in bytes per second.
const THROTTLE: (u64, u64) = (500_000, 5_000_000);
/// Under faults, a shorter run may not get to each kind of change.
const LONG_RUN: Duration = Duration::from_secs(300);
const TICK: Duration = Duration::from_millis(10);
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
const USAGE_ERROR: i32 = 2;
const FAILURE: &str = "cannot change the cluster";

/// The numbers of changes. Moves are counted per partition.
#[derive(Clone, Copy, Debug, Default)]
struct Counts {
    members: MemberCounts,
    moves: u64,
    cancelled_moves: u64,
}

impl Counts {
    fn labelled(self) -> [(&'static str, u64); 6] {
        [
            ("nodes joined", self.members.joined),
            ("running nodes removed", self.members.removed_running),
            ("lost nodes removed", self.members.removed_lost),
            ("decommissions cancelled", self.members.cancelled),
            ("moves requested", self.moves),
            ("moves cancelled", self.cancelled_moves),
        ]
    }
}

/// The nemesis of `--membership`.
#[derive(Debug)]
pub(crate) struct Operator {
    cli: Cli,
    rng: Rng,
    patience: Duration,
    members: Members,
    topics: Vec<Topic>,
    running: Option<(Request, Running)>,
    /// The remaining commands of this round.
    queue: VecDeque<Request>,
    next_round: Instant,
    /// Whether the faults have ended, after which no change starts and the counts stay as they are.
    is_finishing: bool,
    /// The first change that had not ended in the latest status.
    unfinished: Option<String>,
    counts: Counts,
    misplaced: Vec<String>,
}

impl Operator {
    /// Prepares a cluster without faults for its changes.
    pub(crate) fn new(context: &Context, binary: &Path, cluster: &Cluster) -> Result<Self, Stopped> {
        let mut operator = Self {
            cli: Cli::new(binary, context.python.logs()),
            rng: Rng::new(context.seed, "operator"),
            patience: context.patience,
            members: Members::new(context.seed, cluster.ids().len()),
            topics: Vec::new(),
            running: None,
            queue: VecDeque::new(),
            next_round: Instant::now(),
            is_finishing: false,
            unfinished: None,
            counts: Counts::default(),
            misplaced: Vec::new(),
        };
        let deadline = Instant::now() + context.patience;
        let request = Request::ConfigureBalancer;
        loop {
            match operator.run(&request, cluster).map_err(failed(FAILURE))?.code {
                Some(0) => break,
                Some(USAGE_ERROR) => return Err("--membership needs a tidelog release after 0.2.0".to_owned().into()),
                _ if deadline <= Instant::now() => {
                    return Err(format!("`tidelog {request}` failed; see operator.log").into());
                }
                _ => std::thread::sleep(CHECK_INTERVAL),
            }
        }
        operator.topics = operator.query(&Request::Topics, cluster)?;
        Ok(operator)
    }

    /// Handles the result of a command, or starts the next one. It does not wait for the cluster.
    pub(crate) fn step(&mut self, cluster: &mut Cluster, log: &dyn Fn(String)) -> Result<(), Stopped> {
        self.try_step(cluster, log).map_err(failed(FAILURE))
    }

    fn try_step(&mut self, cluster: &mut Cluster, log: &dyn Fn(String)) -> io::Result<()> {
        if let Some((request, running)) = &mut self.running {
            let Some(response) = running.poll()? else { return Ok(()) };
            let request = request.clone();
            self.running = None;
            self.next_round = Instant::now() + Duration::from_millis(self.rng.range(PAUSE_MS.0, PAUSE_MS.1));
            return self.handle(&request, &response, cluster, log);
        }
        let is_due = !self.queue.is_empty() || self.next_round <= Instant::now();
        if is_due && let Some(&server) = self.rng.pick(&cluster.running_addresses()) {
            let request = self.queue.pop_front().unwrap_or(Request::Status);
            let running = self.cli.start(&request, server)?;
            self.running = Some((request, running));
        }
        Ok(())
    }

    fn handle(
        &mut self,
        request: &Request,
        response: &Response,
        cluster: &mut Cluster,
        log: &dyn Fn(String),
    ) -> io::Result<()> {
        let is_success = response.is_success();
        let counted_lines = if self.is_finishing { 0 } else { response.lines::<IgnoredAny>()?.len() as u64 };
        match *request {
            Request::Status => {
                // Nodes come and go even while no broker responds.
                if !self.is_finishing {
                    self.members.start_changes(cluster, log)?;
                }
                self.members.replace_nodes(cluster, log)?;
                return response.lines()?.iter().try_for_each(|status| self.plan_round(status, cluster, log));
            }
            Request::Topics if is_success => self.topics = response.lines()?,
            Request::Decommission(node) if !is_success => self.members.decommission_failed(node),
            Request::CancelDecommission(_) if is_success => self.members.decommission_cancelled(),
            Request::Move { .. } => self.counts.moves += counted_lines,
            Request::CancelMoves(_) => self.counts.cancelled_moves += counted_lines,
            _ => {}
        }
        if *request != Request::Topics {
            log(format!("operator: {request}{}", if is_success { "" } else { " (failed)" }));
        }
        Ok(())
    }

    fn plan_round(&mut self, status: &Status, cluster: &mut Cluster, log: &dyn Fn(String)) -> io::Result<()> {
        self.queue.extend(self.members.advance(status, cluster, log)?);
        if self.is_finishing {
            let leaving = self.members.leaving().map(|node| format!("node {node} was not removed"));
            self.unfinished = status.unfinished(&cluster.ids()).or(leaving);
            // Repeat this, because an earlier command that set the throttle may take effect late.
            self.queue.extend((!status.moves.running.is_empty()).then_some(Request::Throttle(None)));
        } else {
            let requests = self.change_replicas(status);
            self.queue.extend(requests);
        }
        Ok(())
    }

    /// Returns the commands for one random change.
    fn change_replicas(&mut self, status: &Status) -> Vec<Request> {
        if self.topics.is_empty() {
            return vec![Request::Topics];
        }
        let request = match self.rng.below(16) {
            0..4 => self.random_move(status),
            4..7 => {
                // A move of little data ends before the next round could cancel it.
                let Some(Request::Move { topic, partition, to }) = self.random_move(status) else { return Vec::new() };
                return vec![Request::Move { topic: topic.clone(), partition, to }, Request::CancelMoves(topic)];
            }
            7..9 => self.rng.pick(&status.moves.running).map(|it| Request::CancelMoves(it.topic.clone())),
            9 => Some(Request::Throttle(Some(self.rng.range(THROTTLE.0, THROTTLE.1)))),
            10..12 => Some(Request::Throttle(None)),
            12 => Some(Request::Unpin),
            13 => Some(Request::Elect),
            // The internal topics appear when they are first used.
            _ => Some(Request::Topics),
        };
        request.into_iter().collect()
    }

    /// Returns a move to random brokers, which may be down.
    fn random_move(&mut self, status: &Status) -> Option<Request> {
        let topic = self.rng.pick(&self.topics)?;
        let partition = self.rng.one_in(2).then(|| self.rng.below(topic.partitions.len() as u64));
        let mut hosts = status.hosts();
        let mut to: Vec<NodeId> = Vec::new();
        for _ in 0..REPLICAS {
            let node = *self.rng.pick(&hosts)?;
            hosts.retain(|&other| other != node);
            to.push(node);
        }
        Some(Request::Move { topic: topic.topic.clone(), partition, to })
    }

    /// Completes the changes after the faults have ended. Returns a message if that times out.
    pub(crate) fn finish(
        &mut self,
        cluster: &mut Cluster,
        check_abort: &dyn Fn() -> Result<(), Stopped>,
        log: &dyn Fn(String),
    ) -> Result<Option<String>, Stopped> {
        self.is_finishing = true;
        self.counts.members = self.members.counts;
        self.unfinished = Some("`tidelog cluster status` fails".to_owned());
        // A decommission has to end first, and then the balancer's moves.
        let timeout = 2 * self.patience;
        let deadline = Instant::now() + timeout;
        while self.unfinished.is_some() && Instant::now() < deadline {
            check_abort()?;
            self.step(cluster, log)?;
            std::thread::sleep(TICK);
        }
        self.running = None;
        if self.unfinished.is_none() {
            log(format!("operator: all changes have ended; the members are {:?}", cluster.ids()));
        }
        Ok(self.unfinished.as_ref().map(|change| format!("{} s after the faults ended, {change}", timeout.as_secs())))
    }

    /// Waits until the replicas are where the image says, and records the differences if that times out. The clients
    /// must have stopped. It checks nothing unless [`Self::finish`] succeeded.
    pub(crate) fn check_placement(
        &mut self,
        cluster: &Cluster,
        check_abort: &dyn Fn() -> Result<(), Stopped>,
    ) -> Result<(), Stopped> {
        let deadline = Instant::now() + self.patience;
        while self.unfinished.is_none() {
            check_abort()?;
            let placement = Placement {
                topics: self.query(&Request::Topics, cluster)?,
                sizes: self.query(&Request::Sizes, cluster)?,
                metrics: cluster.ids().into_iter().map(|id| (id, cluster.metrics(id).unwrap_or_default())).collect(),
            };
            self.misplaced = placement.differences(REPLICAS as usize);
            if self.misplaced.is_empty() || deadline <= Instant::now() {
                break;
            }
            std::thread::sleep(CHECK_INTERVAL);
        }
        Ok(())
    }

    fn query<T: DeserializeOwned>(&mut self, request: &Request, cluster: &Cluster) -> Result<Vec<T>, Stopped> {
        self.run(request, cluster).and_then(|response| response.lines()).map_err(failed("cannot describe the topics"))
    }

    fn run(&mut self, request: &Request, cluster: &Cluster) -> io::Result<Response> {
        let server = self.rng.pick(&cluster.running_addresses()).copied();
        self.cli.run(request, server.ok_or_else(|| io::Error::other("no node is running"))?)
    }

    /// Prints the counts, and adds the misplaced replicas and the reasons why the run is vacuous.
    pub(crate) fn report(&self, report: &mut Report) {
        let counts = self.counts.labelled();
        let texts = counts.map(|(label, count)| format!("{count} {label}"));
        out::print(format_args!("membership, during the faults: {}", texts.join(", ")));
        if report.time >= LONG_RUN {
            let missing = counts.into_iter().filter(|(_, count)| *count == 0);
            report.vacuous.extend(missing.map(|(label, _)| format!("there were no {label} during the faults")));
        }
        if !self.misplaced.is_empty() {
            let sentence = "The replicas are not where the metadata image says.".to_owned();
            report.violations.push(Violation { kind: "misplaced-replica", sentence, evidence: self.misplaced.clone() });
        }
    }
}
