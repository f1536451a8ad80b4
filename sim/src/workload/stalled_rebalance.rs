//! After the heal: a consumer gets its part of a group although others hold it up as far as they may. One asks for an id and never comes,
//! one is gone before it knows its id, and the leader never says who does what. Then it commits for longer than its session, says nothing
//! else, and is still a member.

use tidelog_core::client::{CallId, Config, Failure, Input, Outcome};
use tidelog_core::kafka::{ErrorCode, ResponseBody};
use tidelog_core::rng::Rng;

use super::raw_connections::Lines;
use super::raw_member::{COMMIT_VERSION, Consumer, JOIN_UNTOLD_VERSION, JOIN_VERSION, coordinator, find_coordinator};
use crate::scenario::SECOND;
use crate::workload::program::{Program, WorkloadContext};

/// How long the others wait for one that does not join again, or never asks for its part, in milliseconds.
const REBALANCE_MS: i32 = 2_000;
/// How long the newcomer may be silent, in milliseconds.
const SESSION_MS: i32 = 2_000;
/// Nobody waits for the others to be given up: that takes so many milliseconds.
const FOR_EVER_MS: i32 = 120_000;
/// Microseconds between two commits, and how many there are: they last longer than the session.
const COMMIT_EVERY: u64 = SECOND / 2;
const COMMITS: u32 = 7;
/// Microseconds between two steps of the others.
const STEP: u64 = SECOND / 10;

/// Who asked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Who {
    /// Nobody yet: where is the coordinator?
    Finder,
    /// It leads, and says nothing.
    Idler,
    /// It asks for an id.
    Stranger,
    /// It joins, and is gone.
    Ghost,
    Newcomer,
}

/// What comes next, when it is time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Next {
    Find,
    /// The ghost goes, and the newcomer comes.
    Come,
    /// The idler joins again.
    Return,
    Commit,
    /// An answer is waited for.
    Nothing,
    Done,
}

/// See the module.
#[derive(Debug)]
pub(super) struct Newcomer {
    brokers: u32,
    config: Config,
    rng: Rng,
    lines: Lines<Who>,
    next: Next,
    attempt: u32,
    coordinator: i32,
    idler: Consumer,
    consumer: Consumer,
    ghost: u64,
    commits: u32,
    /// As a leader it has joined again as it was, which begins another generation.
    again: Option<i32>,
}

impl Newcomer {
    pub(super) fn new(brokers: u32, config: Config, rng: Rng) -> Self {
        let nobody = Consumer::new(String::new(), 0, 0);
        Self {
            brokers,
            config,
            rng,
            lines: Lines::new(),
            next: Next::Find,
            attempt: 0,
            coordinator: 0,
            idler: nobody.clone(),
            consumer: nobody,
            ghost: 0,
            commits: 0,
            again: None,
        }
    }

    /// Another group, from the beginning: what was to come has not.
    fn begin_anew(&mut self, desk: &mut WorkloadContext<'_>) {
        self.lines.all().into_iter().for_each(|conn| self.lines.cut(conn, &mut desk.net_effects));
        self.attempt += 1;
        let group = format!("newcomers-{}", self.attempt);
        self.idler = Consumer::new(group.clone(), FOR_EVER_MS, REBALANCE_MS);
        self.consumer = Consumer::new(group, SESSION_MS, REBALANCE_MS);
        (self.commits, self.again, self.next) = (0, None, Next::Find);
        desk.wake = Some(desk.now + STEP);
    }

    /// Each has a connection of its own.
    fn ask(&mut self, who: Who, desk: &mut WorkloadContext<'_>) {
        let conn = self.lines.open(self.coordinator, &mut desk.net_effects);
        let (version, body) = match who {
            Who::Finder => (6, find_coordinator(&self.consumer.group)),
            Who::Idler => (JOIN_VERSION, self.idler.join()),
            Who::Stranger | Who::Ghost => {
                let untold = if who == Who::Ghost { JOIN_UNTOLD_VERSION } else { JOIN_VERSION };
                (untold, Consumer::new(self.idler.group.clone(), FOR_EVER_MS, FOR_EVER_MS).join())
            }
            Who::Newcomer if self.consumer.generation < 0 || self.again == Some(self.consumer.generation) => {
                (JOIN_VERSION, self.consumer.join())
            }
            Who::Newcomer if !self.consumer.assigned => (5, self.consumer.sync()),
            Who::Newcomer if self.commits < COMMITS => {
                let places = desk.shared.partitions();
                let place = self.rng.pick(&places).cloned().expect("there are topics after the heal");
                (COMMIT_VERSION, self.consumer.commit(place, i64::from(self.commits)))
            }
            Who::Newcomer => (5, self.consumer.leave()),
        };
        if who == Who::Ghost {
            self.ghost = conn;
        }
        self.lines.send(conn, version, &body, who, &mut desk.net_effects);
    }

    fn after(&mut self, pause: u64, next: Next, desk: &mut WorkloadContext<'_>) {
        (self.next, desk.wake) = (next, Some(desk.now + pause));
    }

    fn told(&mut self, who: Who, answer: &ResponseBody, desk: &mut WorkloadContext<'_>) {
        match (who, answer) {
            (Who::Finder, ResponseBody::FindCoordinator(told)) => match coordinator(told) {
                Some(node) => {
                    self.coordinator = node;
                    self.ask(Who::Idler, desk);
                }
                None => self.begin_anew(desk),
            },
            (Who::Idler, answer) => match self.idler.heard(answer) {
                ErrorCode::MemberIdRequired => self.ask(Who::Idler, desk),
                // The first generation is its own; in the second it is not alone, and silent.
                ErrorCode::None if self.consumer.id.is_empty() => self.ask(Who::Stranger, desk),
                ErrorCode::None => {}
                _ => self.begin_anew(desk),
            },
            (Who::Stranger, _) => {
                self.ask(Who::Ghost, desk);
                self.after(STEP, Next::Come, desk);
            }
            (Who::Newcomer, answer) => self.newcomer_told(answer, desk),
            // The ghost was to be gone before it is answered.
            (Who::Ghost | Who::Finder, _) => self.begin_anew(desk),
        }
    }

    fn newcomer_told(&mut self, answer: &ResponseBody, desk: &mut WorkloadContext<'_>) {
        let before = self.consumer.generation;
        match (self.consumer.heard(answer), answer) {
            (ErrorCode::MemberIdRequired, _) => {
                self.ask(Who::Newcomer, desk);
                self.after(STEP, Next::Return, desk);
            }
            (ErrorCode::None, ResponseBody::JoinGroup(_)) if self.again == Some(self.consumer.generation) => {
                self.begin_anew(desk);
            }
            (ErrorCode::None, ResponseBody::JoinGroup(_)) => self.ask(Who::Newcomer, desk),
            (ErrorCode::None, ResponseBody::SyncGroup(_)) if self.again.is_none() => {
                self.again = Some(before);
                self.ask(Who::Newcomer, desk);
            }
            (ErrorCode::None, ResponseBody::SyncGroup(_)) => self.after(COMMIT_EVERY, Next::Commit, desk),
            (ErrorCode::None, ResponseBody::OffsetCommit(_)) => {
                self.commits += 1;
                self.after(COMMIT_EVERY, Next::Commit, desk);
            }
            (ErrorCode::None, _) => self.next = Next::Done,
            // The idler was given up.
            (ErrorCode::RebalanceInProgress, ResponseBody::SyncGroup(_)) => {
                self.consumer.generation = -1;
                self.ask(Who::Newcomer, desk);
            }
            _ => self.begin_anew(desk),
        }
    }
}

impl Program for Newcomer {
    fn config(&self) -> Config {
        self.config.clone()
    }

    fn is_raw(&self) -> bool {
        true
    }

    fn wake(&mut self, desk: &mut WorkloadContext<'_>) {
        match std::mem::replace(&mut self.next, Next::Nothing) {
            Next::Find if self.attempt == 0 => self.begin_anew(desk),
            Next::Find => {
                self.coordinator = self.rng.between(1, u64::from(self.brokers)) as i32;
                self.ask(Who::Finder, desk);
            }
            Next::Come => {
                self.lines.cut(self.ghost, &mut desk.net_effects);
                self.ask(Who::Newcomer, desk);
            }
            Next::Return => self.ask(Who::Idler, desk),
            Next::Commit => self.ask(Who::Newcomer, desk),
            Next::Nothing => {}
            Next::Done => self.next = Next::Done,
        }
    }

    fn on_network_input(&mut self, input: Input, desk: &mut WorkloadContext<'_>) {
        if matches!(input, Input::Disconnected { conn } if self.lines.all().contains(&conn)) {
            return self.begin_anew(desk);
        }
        for (who, answer) in self.lines.heard(input, &mut desk.net_effects) {
            self.told(who, &answer, desk);
        }
    }

    fn completed(&mut self, call: CallId, _result: Result<Outcome, Failure>, _desk: &mut WorkloadContext<'_>) {
        panic!("nobody called {call:?}");
    }

    fn drain(&mut self) {}

    fn idle(&self) -> bool {
        self.next == Next::Done
    }

    fn waiting_for(&self) -> String {
        let Consumer { group, generation, .. } = &self.consumer;
        format!(
            "its part in group {group}, or is no longer a member (generation {generation}, {} commits)",
            self.commits
        )
    }
}
