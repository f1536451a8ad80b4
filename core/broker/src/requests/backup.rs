//! The broker's part of a backup's cut: it pins partitions, holds proposals, and reads the pinned files.
//!
//! [`crate::backup`] explains the cut. The command decides whether a cut is consistent, so only its result is
//! replicated. A command that dies or repeats itself cannot stop the cluster: holds take at most a tenth of the
//! time, and pins have a lease.

use bytes::Bytes;
use prost::Message as _;

use super::backup_audit::BackupAudit;
use super::handler::Handler;
use super::pending::{Key, Table, Wait};
use super::{Action, Caller, Cx, Kind, Outcome, Waiter};
use crate::backup_protocol::{Pin, PinnedRange, READ_BYTES_MAX, Request, Response, Step, Stored};
use crate::collections::VecMap;
use crate::controller::command::{AllocateProducerIds, Command, RecordBackup};
use crate::event::Event;
use crate::id::RaftGroupId;
use crate::kafka::ErrorCode;
use crate::kafka::messages::DescribeClusterResponse;
use crate::level::FeatureLevel;
use crate::slices::SLICE_INTERVAL;
use crate::time::{Duration, Instant, Timestamp};

const HOLD_MAX: Duration = Duration::from_secs(2);
/// A hold is followed by this many times its length without one.
const PAUSE_FACTOR: u64 = 9;
/// How long each step of a hold waits for Raft.
const STEP_MAX: Duration = Duration::from_millis(900);
/// The interval at which a hold pins the partitions that have settled.
const HOLD_POLL: Duration = Duration::from_millis(1);
const READ_MAX: Duration = Duration::from_secs(10);
const RECORD_MAX: Duration = Duration::from_secs(3);
const LEASE: Duration = Duration::from_secs(20);
/// A command that has been silent for this long gives way to another one.
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// The pins of each command can hold one copy of the leaders' states and of their unwritten batches in memory.
const RUNS_MAX: usize = 2;
/// The most commands that are known to be alive, with or without a lease.
const ALIVE_MAX: usize = 64;

/// Work on the replicas for a backup. Each outcome is immediate.
#[derive(Debug)]
pub(crate) enum PinAction {
    /// Begins or ends the hold.
    Hold(bool),
    /// Pins a slice of these Raft groups, or of all led partitions. Yields [`Outcome::Pinned`].
    Pin {
        run: u64,
        groups: Option<Vec<RaftGroupId>>,
    },
    /// Yields the term and the commit index of each led partition in [`Outcome::Pinned`].
    ListCommitted,
    /// Yields the end of the range that is in memory as [`Outcome::Piece`]. If that is not all of it, the start follows.
    Read {
        run: u64,
        range: PinnedRange,
    },
    Scrub(RaftGroupId),
    Release {
        run: u64,
    },
}

#[derive(Debug)]
enum Stage {
    /// These Raft groups are still to be pinned. A hold gives up on them at `until`.
    Pinning { groups: Vec<RaftGroupId>, until: Option<Instant> },
    /// Waits for the controller, and then for the pin of the image.
    Committing,
    /// Waits for so many read barriers of these positions.
    Confirming { positions: Vec<Pin>, left: usize },
    /// Waits for the end of the range, and then for its start.
    Reading { len: usize, end: Option<Bytes> },
    /// Waits for the controller to record a backup.
    Recording,
}

#[derive(Debug)]
struct Pending {
    caller: Caller,
    run: u64,
    stage: Stage,
    pins: Vec<Pin>,
}

#[derive(Debug)]
struct Run {
    attempt: u32,
    last_request: Instant,
}

/// The last request of each command, even of one without a lease. A prune deletes the work of those that are missing.
#[derive(Debug, Default)]
struct Alive(Vec<(u64, Instant)>);

impl Alive {
    fn note(&mut self, run: u64, step: Step, now: Instant) {
        self.0.retain(|(other, at)| *other != run && now.since(*at) < SILENCE_MAX);
        if step != Step::Release && self.0.len() < ALIVE_MAX {
            self.0.push((run, now));
        }
    }

    /// Returns the commands that were alive at the last request.
    fn runs(&self) -> Vec<u64> {
        self.0.iter().map(|(run, _)| *run).collect()
    }
}

/// The handler for the requests of backups.
#[derive(Debug, Default)]
pub(super) struct Backups {
    requests: Table<Pending>,
    runs: VecMap<u64, Run>,
    alive: Alive,
    audit: BackupAudit,
    /// The run that holds the proposals, and since when.
    hold: Option<(u64, Instant)>,
    next_hold: Instant,
}

fn refusal(text: &str) -> Response {
    Response { refusal: text.to_owned(), ..Response::default() }
}

fn respond(cx: &mut Cx<'_>, caller: &Caller, response: &Response) {
    // The cluster id keeps the message from being empty, which would mean that the broker has no backups.
    let cluster = cx.view.image().map_or(Bytes::from_static(&[0]), |image| image.cluster().0.to_vec().into());
    let backup = Response { cluster, ..response.clone() }.encode_to_vec().into();
    cx.respond(caller, DescribeClusterResponse { backup, ..Default::default() });
}

fn act(cx: &mut Cx<'_>, key: Key, action: PinAction) {
    cx.actions.push(Action::Backup { waiter: Waiter::new(Kind::Backup, key, 0), action });
}

fn describe(cx: &Cx<'_>) -> Response {
    let Some(image) = cx.view.image() else { return refusal("the broker is starting") };
    let brokers = image.brokers().keys().filter(|node| image.is_broker(**node) && !cx.view.is_offline(**node));
    let leaderless = image.topics_by_name().find_map(|topic| {
        let partition = topic.partitions.iter().position(|it| cx.view.leader(it.group).is_none())?;
        Some(format!("{}-{partition}", topic.name))
    });
    Response {
        brokers: brokers.map(|node| node.0).collect(),
        leaderless,
        stores: image.backups.stores.clone(),
        ..Response::default()
    }
}

/// Submits the record of a stored backup to the controller.
fn record(cx: &mut Cx<'_>, key: Key, stored: Option<Stored>) -> Result<(Stage, Duration), Box<Response>> {
    let stored = stored.ok_or_else(|| refusal("the request names no store"))?;
    // Brokers of a lower level could not decode the command.
    if cx.view.image().is_none_or(|image| image.level() < FeatureLevel::BACKUP_RECORDS) {
        return Err(refusal("the broker is starting, or its feature level is too low").into());
    }
    let complete_at = stored.is_complete.then_some(Timestamp(cx.time.stamp.0.saturating_sub_unsigned(stored.age_ms)));
    let command =
        Command::RecordBackup(RecordBackup { origin: cx.ids.next_origin(), store: stored.store, complete_at });
    let waiter = Waiter::new(Kind::Backup, key, 0);
    cx.actions.push(Action::Command { waiter, command, deadline: cx.now.mono + RECORD_MAX });
    Ok((Stage::Recording, RECORD_MAX))
}

impl Backups {
    pub(super) fn start(&mut self, cx: &mut Cx<'_>, key: Key, caller: Caller, bytes: Bytes) {
        let request = Request::decode(bytes).ok();
        let Some((step, request)) = request.and_then(|it| Some((Step::try_from(it.step).ok()?, it))) else {
            let response = DescribeClusterResponse {
                error_code: ErrorCode::InvalidRequest.code(),
                error_message: Some("This broker does not support the request of this backup.".to_owned()),
                ..Default::default()
            };
            return cx.respond(&caller, response);
        };
        if step == Step::Release {
            self.audit.end(cx, &caller, &request);
        }
        match self.begin(cx, key, &request, step) {
            Ok((stage, timeout)) => {
                if step == Step::PinImage {
                    self.audit.watch(request.run, &caller);
                }
                let pending = Pending { caller, run: request.run, stage, pins: Vec::new() };
                self.requests.insert(key, pending, cx.now.mono + timeout);
            }
            Err(response) => respond(cx, &caller, &response),
        }
    }

    /// Returns the first stage of a request with its timeout, or else the response.
    fn begin(
        &mut self,
        cx: &mut Cx<'_>,
        key: Key,
        request: &Request,
        step: Step,
    ) -> Result<(Stage, Duration), Box<Response>> {
        let run = request.run;
        let now = cx.now.mono;
        self.alive.note(run, step, now);
        if !matches!(step, Step::Describe | Step::Record | Step::Release) {
            self.renew(cx, request, step).map_err(refusal)?;
        }
        if step == Step::Prepare && request.attempt == 1 {
            cx.out.event(Event::Progress("a backup has begun".to_owned()));
        }
        let range = request.range.unwrap_or_default();
        match step {
            Step::Describe => return Err(describe(cx).into()),
            Step::Prepare | Step::Hold => {
                if step == Step::Hold {
                    self.begin_hold(cx, run)?;
                }
                act(cx, key, PinAction::Pin { run, groups: None });
                let until = (step == Step::Hold).then_some(now + STEP_MAX);
                return Ok((Stage::Pinning { groups: Vec::new(), until }, STEP_MAX));
            }
            Step::PinImage => {
                // This command exists at every feature level, and an unused block of ids changes nothing.
                let command = Command::AllocateProducerIds(AllocateProducerIds { origin: cx.ids.next_origin() });
                let waiter = Waiter::new(Kind::Backup, key, 0);
                cx.actions.push(Action::Command { waiter, command, deadline: now + STEP_MAX });
                return Ok((Stage::Committing, STEP_MAX));
            }
            Step::Confirm => {
                act(cx, key, PinAction::ListCommitted);
                self.end_hold_of(cx, run);
                return Ok((Stage::Confirming { positions: Vec::new(), left: 0 }, HOLD_MAX));
            }
            Step::Read if range.len > READ_BYTES_MAX || range.at > u64::MAX / 2 => {
                return Err(refusal("the range is invalid").into());
            }
            Step::Read => {
                act(cx, key, PinAction::Read { run, range });
                return Ok((Stage::Reading { len: range.len as usize, end: None }, READ_MAX));
            }
            Step::Renew => return Err(Box::new(Response { running: self.alive.runs(), ..Response::default() })),
            Step::Record => return record(cx, key, request.stored.clone()),
            Step::Scrub => act(cx, key, PinAction::Scrub(RaftGroupId(range.group))),
            Step::Release => self.release(cx, run),
        }
        Err(Box::default())
    }

    /// Starts or extends the lease of a run.
    fn renew(&mut self, cx: &mut Cx<'_>, request: &Request, step: Step) -> Result<(), &'static str> {
        match self.runs.get(&request.run) {
            Some(run) if request.attempt < run.attempt => return Err("the request belongs to an earlier cut"),
            Some(_) => {}
            None if step != Step::Prepare => return Err("the broker has restarted, or the backup was silent too long"),
            None => {
                if self.runs.len() >= RUNS_MAX {
                    self.release_silent(cx, SILENCE_MAX);
                }
                if self.runs.len() >= RUNS_MAX {
                    return Err("two other backups are running");
                }
            }
        }
        self.runs.insert(request.run, Run { attempt: request.attempt, last_request: cx.now.mono });
        Ok(())
    }

    fn begin_hold(&mut self, cx: &mut Cx<'_>, run: u64) -> Result<(), Box<Response>> {
        let now = cx.now.mono;
        match self.hold {
            Some((holder, _)) if holder == run => Ok(()),
            Some(_) => Err(refusal("another backup is making its cut").into()),
            None if now < self.next_hold => Err(Box::new(Response {
                retry_after_ms: self.next_hold.since(now).min(LEASE).as_millis() + 1,
                ..refusal("the broker has held its writes recently, or is shutting down")
            })),
            None => {
                self.hold = Some((run, now));
                act(cx, Key(0), PinAction::Hold(true));
                Ok(())
            }
        }
    }

    fn end_hold_of(&mut self, cx: &mut Cx<'_>, run: u64) {
        let Some((_, since)) = self.hold.take_if(|(holder, _)| *holder == run) else { return };
        let held = cx.now.mono.since(since).min(HOLD_MAX);
        self.next_hold = cx.now.mono + Duration(held.0 * PAUSE_FACTOR);
        act(cx, Key(0), PinAction::Hold(false));
    }

    fn release(&mut self, cx: &mut Cx<'_>, run: u64) {
        self.end_hold_of(cx, run);
        self.runs.remove(&run);
        act(cx, Key(0), PinAction::Release { run });
    }

    fn release_silent(&mut self, cx: &mut Cx<'_>, silence: Duration) {
        let silent = self.runs.iter().filter(|(_, run)| cx.now.mono.since(run.last_request) >= silence);
        for run in silent.map(|(run, _)| *run).collect::<Vec<_>>() {
            cx.out.event(Event::Note("a backup has stopped without finishing, so its files are released".to_owned()));
            self.audit.abandon(cx, run);
            self.release(cx, run);
        }
    }

    pub(super) fn has_run(&self, run: u64) -> bool {
        self.runs.contains_key(&run)
    }

    /// Ends the hold for good, because leadership transfers need the held proposals to end.
    pub(super) fn shut_down(&mut self, cx: &mut Cx<'_>) {
        if let Some((run, _)) = self.hold {
            self.end_hold_of(cx, run);
        }
        self.next_hold = Instant(u64::MAX);
    }

    fn finish(&mut self, cx: &mut Cx<'_>, key: Key, response: Response) {
        if let Some(Pending { caller, pins, .. }) = self.requests.remove(key) {
            respond(cx, &caller, &Response { pins, ..response });
        }
    }
}

impl Handler for Backups {
    fn resume(&mut self, cx: &mut Cx<'_>, waiter: Waiter, outcome: Outcome) {
        let key = waiter.key;
        let Some(pending) = self.requests.get_mut(key) else { return };
        let response = match (&mut pending.stage, outcome) {
            (Stage::Pinning { groups, until }, Outcome::Pinned { pins, rest }) => {
                if until.is_some() {
                    pending.pins.extend(pins);
                }
                *groups = rest;
                if !groups.is_empty() && until.is_none_or(|until| cx.now.mono < until) {
                    let pause = if until.is_some() { HOLD_POLL } else { SLICE_INTERVAL };
                    return self.requests.set_deadline(key, cx.now.mono + pause);
                }
                Response::default()
            }
            // A pin without a lease would never be released.
            (Stage::Committing, Outcome::CommandApplied(Ok(_))) if self.runs.contains_key(&pending.run) => {
                return act(cx, key, PinAction::Pin { run: pending.run, groups: Some(vec![RaftGroupId::CONTROLLER]) });
            }
            (Stage::Committing, Outcome::Pinned { pins, .. }) if !pins.is_empty() => {
                pending.pins = pins;
                Response::default()
            }
            (Stage::Recording, Outcome::CommandApplied(Ok(_))) => Response::default(),
            (Stage::Committing | Stage::Recording, _) => refusal("the controller has no leader, or is slow"),
            (Stage::Confirming { positions, left }, Outcome::Pinned { pins, .. }) if !pins.is_empty() => {
                for (slot, pin) in pins.iter().enumerate() {
                    let waiter = Waiter::new(Kind::Backup, key, slot);
                    cx.actions.push(Action::Barrier { group: RaftGroupId(pin.group), waiter });
                }
                *left = pins.len();
                *positions = pins;
                return;
            }
            (Stage::Confirming { positions, left }, Outcome::Confirmed(is_leader)) => {
                if is_leader {
                    pending.pins.push(positions[waiter.index()].clone());
                }
                *left -= 1;
                if *left > 0 {
                    return;
                }
                Response::default()
            }
            (Stage::Reading { len, end: end @ None }, Outcome::Piece(Some(bytes))) if bytes.len() < *len => {
                *end = Some(bytes);
                return;
            }
            (Stage::Reading { end, .. }, Outcome::Piece(Some(start))) => {
                let end = end.take().filter(|end| !end.is_empty());
                Response { bytes: end.map_or(start.clone(), |end| [start, end].concat().into()), ..Response::default() }
            }
            (Stage::Reading { .. }, _) => refusal("its files were deleted or moved, or cannot be read"),
            (Stage::Pinning { .. } | Stage::Confirming { .. }, _) => Response::default(),
        };
        self.finish(cx, key, response);
    }

    #[inline]
    fn first_deadline(&self) -> Option<(Instant, Key)> {
        self.requests.first_deadline()
    }

    fn expire(&mut self, cx: &mut Cx<'_>, key: Key) {
        let Some(Pending { run, stage, .. }) = self.requests.get_mut(key) else { return };
        let response = match stage {
            Stage::Pinning { groups, .. } if self.runs.contains_key(run) => {
                act(cx, key, PinAction::Pin { run: *run, groups: Some(std::mem::take(groups)) });
                return self.requests.set_deadline(key, cx.now.mono + STEP_MAX);
            }
            // The command names the partitions that are missing.
            Stage::Pinning { .. } | Stage::Confirming { .. } => Response::default(),
            Stage::Committing | Stage::Recording => refusal("the controller has no leader, or is slow"),
            Stage::Reading { .. } => refusal("the read has timed out"),
        };
        self.finish(cx, key, response);
    }

    fn metadata_changed(&mut self, cx: &mut Cx<'_>) {
        // This runs on each tick, and the next one would be too late.
        if let Some((run, _)) =
            self.hold.filter(|(_, since)| cx.now.mono + cx.config.settings.tick >= *since + HOLD_MAX)
        {
            self.end_hold_of(cx, run);
        }
        self.release_silent(cx, LEASE);
    }

    fn waits(&self, now: Instant, all: &mut Vec<Wait>) {
        let wait = |pending: &Pending, key| match pending.stage {
            Stage::Pinning { .. } => vec![Wait::Slice],
            Stage::Committing | Stage::Recording => vec![Wait::Command(Waiter::new(Kind::Backup, key, 0))],
            Stage::Confirming { .. } | Stage::Reading { .. } => vec![Wait::Replicas],
        };
        self.requests.check(now, wait, all);
    }
}
